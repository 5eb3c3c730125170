//! The commands of iroh-blobs: add a file, and fetch a blob or some of its chunks.

use std::{path::PathBuf, time::Instant};

use anyhow::Result;
use iroh::{Endpoint, EndpointAddr};
use iroh_blobs::{
    BlobFormat,
    api::{
        Store,
        blobs::{AddPathOptions, ExportMode, ExportOptions, ImportMode},
    },
    protocol::{ChunkRanges, ChunkRangesExt, GetRequest},
    ticket::BlobTicket,
};
use serde_json::{Value, json};

const CHUNK_BYTES: u64 = 1024;

/// Serve the file where it lies.
pub async fn add(store: Store, own: EndpointAddr, path: PathBuf) -> Result<Value> {
    let options = AddPathOptions {
        path,
        format: BlobFormat::Raw,
        mode: ImportMode::TryReference,
    };
    let hash = store.add_path_with_opts(options).await?.hash;
    let ticket = BlobTicket::new(own, hash, BlobFormat::Raw);
    Ok(json!({"hash": hash.to_string(), "ticket": ticket.to_string()}))
}

/// Fetch on a new connection and write to `path`: the blob, or the bytes of the `chunks` (start, end) in a row.
pub async fn get(
    store: Store,
    endpoint: Endpoint,
    ticket: String,
    path: PathBuf,
    chunks: Option<Vec<(u64, u64)>>,
) -> Result<Value> {
    let started = Instant::now();
    let ticket: BlobTicket = ticket.parse()?;
    let hash = ticket.hash();
    let connection = endpoint
        .connect(ticket.addr().clone(), iroh_blobs::ALPN)
        .await?;
    let request = match (&chunks, ticket.format()) {
        (_, BlobFormat::HashSeq) => GetRequest::all(hash),
        (None, _) => GetRequest::blob(hash),
        (Some(chunks), _) => {
            let mut ranges = ChunkRanges::empty();
            for (start, end) in chunks {
                ranges |= ChunkRanges::chunks(*start..*end);
            }
            GetRequest::blob_ranges(hash, ranges)
        }
    };
    let stats = store
        .remote()
        .execute_get(connection.clone(), request)
        .complete()
        .await?;
    connection.close(0u32.into(), b"");
    if let Some(chunks) = chunks {
        let mut bytes = Vec::new();
        for (start, end) in chunks {
            let range = start * CHUNK_BYTES..end * CHUNK_BYTES;
            bytes.extend(store.export_ranges(hash, range).concatenate().await?);
        }
        std::fs::write(path, bytes)?;
    } else {
        let options = ExportOptions {
            hash,
            mode: ExportMode::TryReference,
            target: path,
        };
        store.export_with_opts(options).await?;
    }
    Ok(json!({
        "payload_bytes": stats.payload_bytes_read,
        "elapsed_us": started.elapsed().as_micros() as u64,
    }))
}

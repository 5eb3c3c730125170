//! n0's relay for iroh endpoints, by plain HTTP, for interop tests.
//!
//! `relay-server [IP:PORT [--quic | --v3 [URL...]]]`, by default on a free port of loopback. With `--v3` it demands
//! protocol version 3, signed for its address or one of the URLs. With `--quic` it also provides QUIC address
//! discovery, at the default port. Only line out: `{"event":"ready","url","certificate"}`; the certificate is in hex and
//! used only for QUIC. Ends at EOF on stdin.

use std::{
    env, io,
    net::{SocketAddr, TcpListener},
};

use anyhow::{Context, Result};
use data_encoding::HEXLOWER;
use iroh_relay::{
    defaults::DEFAULT_RELAY_QUIC_PORT,
    http::ProtocolVersion,
    server::{QuicConfig, RelayConfig, RelayUrls, Server, ServerConfig},
};
use rustls::pki_types::PrivatePkcs8KeyDer;
use serde_json::json;
use tokio::io::{AsyncReadExt, stdin};
use tracing_subscriber::EnvFilter;

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| "warn".into()))
        .init();
    let address: SocketAddr = match env::args().nth(1) {
        Some(text) => text.parse()?,
        None => ([127, 0, 0, 1], 0).into(),
    };
    let mut config = ServerConfig::default();
    let mut relay = RelayConfig::from_http_listener(TcpListener::bind(address)?)?;
    if env::args().nth(2).as_deref() == Some("--v3") {
        let mut urls = vec![format!("http://{}/", relay.http_bind_addr).parse()?];
        for url in env::args().skip(3) {
            urls.push(url.parse()?);
        }
        relay.relay_urls = Some(RelayUrls::new(urls)?);
        relay.min_protocol_version = ProtocolVersion::V3;
    }
    config.relay = Some(relay);
    let mut certificate = None;
    if env::args().nth(2).as_deref() == Some("--quic") {
        let made = rcgen::generate_simple_self_signed([address.ip().to_string()])?;
        let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
        let mut quic = QuicConfig::new((address.ip(), DEFAULT_RELAY_QUIC_PORT));
        quic.server_config = Some(
            rustls::ServerConfig::builder_with_provider(
                rustls::crypto::ring::default_provider().into(),
            )
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_single_cert(vec![made.cert.der().clone()], key.into())?,
        );
        config.quic = Some(quic);
        certificate = Some(HEXLOWER.encode(made.cert.der()));
    }
    let server = Server::spawn(config).await?;
    let address = server.http_addr().context("HTTP is on")?;
    println!(
        "{}",
        json!({"event": "ready", "url": format!("http://{address}/"), "certificate": certificate})
    );
    stdin().read_to_end(&mut Vec::new()).await?;
    Ok(())
}

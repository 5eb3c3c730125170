//! Nodes of n0-mainline, the DHT crate behind iroh's address lookup, driven by JSON lines on stdio.
//!
//! `dht-peer COUNT [--bootstrap IP:PORT,...] [--client]` starts COUNT nodes. They form a new network or join that of
//! the bootstrap nodes; with `--client` they are read-only and answer no queries. First line out: `ready`, once every
//! node has a contact. Ends at EOF on stdin.

mod net;
#[path = "../../iroh-peer/src/output.rs"]
mod output;

use std::{env, io, process, thread};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tracing_subscriber::EnvFilter;

use crate::{net::Net, output::Output};

#[tokio::main]
async fn main() {
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| "warn".into()))
        .init();
    let output = Output::start();
    let code = match run(output.clone()).await {
        Ok(()) => 0,
        Err(error) => {
            eprintln!("dht-peer: {error:#}");
            1
        }
    };
    output.flush();
    // The stdin thread may be blocked in a read that cannot be cancelled.
    process::exit(code);
}

async fn run(output: Output) -> Result<()> {
    let mut args = env::args().skip(1);
    let count = args.next().context("COUNT expected")?.parse()?;
    let mut bootstrap = Vec::new();
    let mut is_client = false;
    while let Some(name) = args.next() {
        match name.as_str() {
            "--client" => is_client = true,
            "--bootstrap" => {
                let list = args.next().context("--bootstrap needs a value")?;
                bootstrap = list.split(',').map(str::to_owned).collect();
            }
            _ => anyhow::bail!("unknown option {name}"),
        }
    }
    let mut net = Net::start(count, bootstrap, is_client).await?;
    let addresses = net.addresses().await?;
    output.event(
        "ready",
        json!({"addresses": addresses, "pid": process::id()}),
    );
    let mut lines = read_stdin();
    while let Some(line) = lines.recv().await {
        let value: Value = serde_json::from_str(&line).unwrap_or_default();
        let name = value["command"].as_str().unwrap_or_default().to_owned();
        let id = value["id"].clone();
        let answer = match serde_json::from_value(value) {
            Ok(command) => net.execute(command).await,
            Err(error) => Err(error.into()),
        };
        match answer {
            Ok(fields) => output.ok(&id, &name, fields),
            Err(error) => output.error(&id, &name, format!("{error:#}")),
        }
    }
    Ok(())
}

/// Read lines of stdin in a separate thread; the channel ends at EOF.
fn read_stdin() -> UnboundedReceiver<String> {
    let (sender, receiver) = unbounded_channel();
    thread::spawn(move || {
        for line in io::stdin().lines().map_while(Result::ok) {
            if !line.trim().is_empty() && sender.send(line).is_err() {
                break;
            }
        }
    });
    receiver
}

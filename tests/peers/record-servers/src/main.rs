//! n0's DNS server and the pkarr relay on free ports, for interop tests.
//!
//! `record-servers DIRECTORY [--bind IP] [--dht HOST:PORT[,...]] [--limit]`: n0's server stores its data in DIRECTORY and
//! listens on `--bind`, loopback by default; the pkarr relay always listens on loopback. The pkarr relay stores its
//! records in a Mainline DHT, so it runs only if `--dht` names bootstrap nodes. `--limit` enables the limit of PUTs that
//! n0's public server has.
//! Only line out: `{"event":"ready","iroh_url","dns","origin","relay_url"}`. Ends at EOF on stdin.

use std::{
    env, io,
    net::{IpAddr, Ipv4Addr},
};

use anyhow::{Context, Result, anyhow, bail};
use iroh_dns_server::{
    Server,
    config::{Config, MetricsConfig, RateLimitConfig},
};
use pkarr_relay::Relay;
use serde_json::json;
use tokio::io::{AsyncReadExt, stdin};
use tracing_subscriber::EnvFilter;

const ORIGIN: &str = "irohdns.example.";

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt()
        .with_writer(io::stderr)
        .with_ansi(false)
        .with_env_filter(EnvFilter::try_from_default_env().unwrap_or_else(|_| "warn".into()))
        .init();
    let mut args = env::args().skip(1);
    let mut config = Config::default();
    config.data_dir = Some(args.next().context("a directory is needed")?.into());
    config.pkarr_put_rate_limit = RateLimitConfig::Disabled;
    let mut dht: Vec<String> = Vec::new();
    let mut bind = IpAddr::V4(Ipv4Addr::LOCALHOST);
    while let Some(name) = args.next() {
        match name.as_str() {
            "--dht" => {
                let nodes = args.next().context("--dht needs a value")?;
                dht = nodes.split(',').map(str::to_owned).collect();
            }
            "--bind" => bind = args.next().context("--bind needs a value")?.parse()?,
            "--limit" => config.pkarr_put_rate_limit = RateLimitConfig::Simple,
            _ => bail!("unknown option {name}"),
        }
    }
    config.https = None;
    config.metrics = Some(MetricsConfig::disabled());
    config.dns.port = 0;
    config.dns.bind_addr = Some(bind);
    config.dns.origins = vec![ORIGIN.to_owned(), ".".to_owned()]; // its zone needs a start of authority at the root
    let http = config.http.as_mut().context("the default has HTTP")?;
    http.port = 0;
    http.bind_addr = Some(bind);

    let server = Server::bind(config)
        .await
        .map_err(|error| anyhow!("{error:#}"))?;
    let relay = match dht.is_empty() {
        true => None,
        false => Some(Relay::run_test(&dht).await?),
    };
    let address = server.http_addr().context("HTTP is on")?;
    let ready = json!({
        "event": "ready",
        "iroh_url": format!("http://{address}/pkarr"),
        "dns": server.dns_addr().to_string(),
        "origin": ORIGIN,
        "relay_url": relay.as_ref().map(|relay| {
            format!("http://127.0.0.1:{}", relay.relay_address().port())
        }),
    });
    println!("{ready}");
    stdin().read_to_end(&mut Vec::new()).await?;
    Ok(())
}

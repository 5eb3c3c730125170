//! The endpoint, the gossip instance and the joined topics; executes commands one after the other.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail};
use data_encoding::BASE64;
use iroh::{
    Endpoint, EndpointAddr, EndpointId, RelayMap, RelayMode, RelayUrl, SecretKey,
    address_lookup::{
        AddrFilter, DnsAddressLookup, PkarrPublisher, PkarrResolver, memory::MemoryLookup,
    },
    dns::DnsResolver,
    endpoint::{NetReportConfig, PortmapperConfig, presets},
    protocol::Router,
    tls::CaTlsConfig,
};
use iroh_blobs::{BlobsProtocol, api::Store, store::fs::FsStore};
use iroh_gossip::{Gossip, TopicId};
use iroh_mainline_address_lookup::DhtAddressLookup;
use iroh_mdns_address_lookup::MdnsAddressLookup;
use iroh_metrics::{MetricsGroup, MetricsGroupSet};
use iroh_tickets::endpoint::EndpointTicket;
use n0_future::StreamExt;
use n0_mainline::DhtBuilder;
use serde_json::{Map, Value, json};
use tokio::time::timeout;

use crate::{
    blobs,
    commands::{Command, Request, parse_peer},
    connections::Connections,
    output::Output,
    topic::{Job, Topic, What},
};

/// The gossip actor answers in microseconds; one that needs longer is stuck, and the test must fail.
const ACTOR_TIMEOUT: Duration = Duration::from_secs(5);
/// iroh waits up to 5 s for acknowledgements of peers that may be gone, and drains for 3 s.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(9);

/// iroh measures the relays' latencies for 3 s when they do not support QUIC.
const RELAY_TIMEOUT: Duration = Duration::from_secs(15);

/// Start-up options, see `main`.
#[derive(Debug)]
pub struct Options {
    pub bind: SocketAddr,
    pub secret_key: SecretKey,
    pub max_message_size: Option<usize>,
    /// Bootstrap nodes of the Mainline DHT where the endpoint publishes all its addresses and looks peers up.
    pub dht: Vec<String>,
    /// The pkarr relay that all addresses of the endpoint are published at.
    pub publish: Option<String>,
    /// The pkarr relay where peers are looked up.
    pub pkarr: Option<String>,
    /// The DNS server and the origin below which peers are looked up.
    pub dns: Option<(SocketAddr, String)>,
    /// Publish all addresses on the local network, and look peers up there.
    pub mdns: bool,
    /// The home relay.
    pub relay: Option<String>,
    /// Use no UDP at all.
    pub relay_only: bool,
    /// The only certificate to trust, in DER.
    pub relay_certificate: Option<Vec<u8>>,
    /// Print no messages.
    pub quiet: bool,
    /// Sign and verify every message.
    pub signed: bool,
    /// The folder of the blob store.
    pub blobs: Option<PathBuf>,
}

pub struct Node {
    router: Router,
    gossip: Gossip,
    lookup: MemoryLookup,
    connections: Connections,
    topics: BTreeMap<TopicId, Topic>,
    output: Output,
    is_quiet: bool,
    signing_key: Option<SecretKey>,
    store: Option<Store>,
}

impl Node {
    /// Bind one socket. Relays, port mapping and address lookup are off, except for gossip's own lookup, the given
    /// addresses and the options.
    pub async fn start(options: Options, output: Output) -> Result<Self> {
        let signing_key = options.signed.then(|| options.secret_key.clone());
        let lookup = MemoryLookup::new();
        let connections = Connections::new(output.clone());
        let mut builder = Endpoint::builder(presets::Minimal)
            .secret_key(options.secret_key)
            .relay_mode(match &options.relay {
                Some(url) => {
                    RelayMode::Custom(RelayMap::from(url.parse::<RelayUrl>().context("--relay")?))
                }
                None => RelayMode::Disabled,
            })
            .clear_address_lookup()
            .address_lookup(lookup.clone())
            .portmapper_config(PortmapperConfig::Disabled)
            .net_report_config(match &options.relay {
                Some(_) => NetReportConfig::default(), // it finds the relay's latency
                None => NetReportConfig::minimal(),
            })
            .hooks(connections.clone())
            .clear_ip_transports();
        if let Some(certificate) = options.relay_certificate {
            builder = builder.ca_tls_config(CaTlsConfig::custom_roots([certificate.into()]));
        }
        if !options.relay_only {
            builder = builder.bind_addr(options.bind)?;
        }
        if !options.dht.is_empty() {
            let mut dht = DhtBuilder::default();
            dht.bootstrap(&options.dht).port(0); // not 6881, where a test may have its own node
            builder = builder.address_lookup(
                DhtAddressLookup::builder()
                    .dht_builder(dht)
                    .addr_filter(AddrFilter::unfiltered()),
            );
        }
        if let Some(url) = options.publish {
            builder = builder.address_lookup(
                PkarrPublisher::builder(url.parse().context("--publish")?)
                    .addr_filter(AddrFilter::unfiltered()),
            );
        }
        if let Some(url) = options.pkarr {
            builder =
                builder.address_lookup(PkarrResolver::builder(url.parse().context("--pkarr")?));
        }
        if let Some((server, origin)) = options.dns {
            builder = builder
                .dns_resolver(DnsResolver::with_nameserver(server))
                .address_lookup(DnsAddressLookup::builder(origin));
        }
        if options.mdns {
            builder = builder.address_lookup(MdnsAddressLookup::builder());
        }
        let endpoint = builder.bind().await?;
        if options.relay.is_some() {
            timeout(RELAY_TIMEOUT, endpoint.online())
                .await
                .context("no relay serves us")?;
        }
        let mut gossip = Gossip::builder();
        if let Some(size) = options.max_message_size {
            gossip = gossip.max_message_size(size);
        }
        let gossip = gossip.spawn(endpoint.clone());
        let mut router = Router::builder(endpoint).accept(iroh_gossip::ALPN, gossip.clone());
        let mut store = None;
        if let Some(folder) = options.blobs {
            let opened = FsStore::load(folder).await?;
            router = router.accept(iroh_blobs::ALPN, BlobsProtocol::new(&opened, None));
            store = Some(opened.into());
        }
        Ok(Self {
            router: router.spawn(),
            store,
            gossip,
            lookup,
            connections,
            topics: BTreeMap::new(),
            output,
            is_quiet: options.quiet,
            signing_key,
        })
    }

    fn addr(&self) -> EndpointAddr {
        let endpoint = self.router.endpoint();
        let mut addr = endpoint
            .bound_sockets()
            .iter()
            .fold(EndpointAddr::new(endpoint.id()), |addr, socket| {
                addr.with_ip_addr(*socket)
            });
        for url in endpoint.addr().relay_urls() {
            addr = addr.with_relay_url(url.clone());
        }
        addr
    }

    /// The fields of `ready`: id and addresses.
    pub fn ready(&self) -> Value {
        let endpoint = self.router.endpoint();
        let (sockets, addr) = (endpoint.bound_sockets(), self.addr());
        json!({
            "endpoint_id": endpoint.id().to_string(),
            "addresses": sockets.iter().map(SocketAddr::to_string).collect::<Vec<_>>(),
            "ticket": EndpointTicket::new(addr).to_string(),
            "pid": std::process::id(),
            "max_message_size": self.gossip.max_message_size(),
        })
    }

    /// Execute one request and answer it, now or (publishing, probing) when it is done. False after `quit`.
    pub async fn handle(&mut self, request: Request) -> bool {
        let Request { id, name, command } = request;
        let quit = matches!(command, Ok(Command::Quit {}));
        let answer = match command {
            Ok(command) => self.execute(&id, command).await,
            Err(error) => Err(error),
        };
        match answer {
            Ok(Some(fields)) => self.output.ok(&id, &name, fields),
            Ok(None) => {} // a task answers
            Err(error) => self.output.error(&id, &name, format!("{error:#}")),
        }
        !quit
    }

    /// Leave every topic and close all connections. Does nothing the second time.
    pub async fn close(&mut self) -> Result<()> {
        for (_, topic) in std::mem::take(&mut self.topics) {
            topic.leave().await;
        }
        timeout(CLOSE_TIMEOUT, self.router.shutdown())
            .await
            .context("shutdown did not end in time")??;
        Ok(())
    }

    async fn execute(&mut self, id: &Value, command: Command) -> Result<Option<Value>> {
        match command {
            Command::Join {
                topic_id,
                bootstrap,
            } => {
                let peers = bootstrap
                    .iter()
                    .map(|peer| self.learn(peer))
                    .collect::<Result<Vec<_>>>()?;
                self.join(topic_id, peers).await.map(Some)
            }
            Command::Leave { topic_id } => {
                let topic = self.topics.remove(&topic_id).context("topic not joined")?;
                topic.leave().await;
                self.output
                    .event("left", json!({"topic_id": topic_id.to_string()}));
                Ok(Some(json!({})))
            }
            Command::Publish {
                topic_id,
                payload_b64,
                scope,
            } => {
                let content = BASE64.decode(payload_b64.as_bytes())?;
                self.topic(topic_id)?.publish(Job {
                    id: id.clone(),
                    scope,
                    what: What::One(content.into()),
                });
                Ok(None)
            }
            Command::PublishMany {
                topic_id,
                count,
                size,
                seed,
                rate_per_s,
                scope,
            } => {
                if rate_per_s.is_some_and(|rate| !(rate.is_finite() && rate > 0.0)) {
                    bail!("rate_per_s must be positive");
                }
                self.topic(topic_id)?.publish(Job {
                    id: id.clone(),
                    scope,
                    what: What::Many {
                        count,
                        size,
                        seed,
                        rate_per_s,
                    },
                });
                Ok(None)
            }
            Command::AddAddress { peer } => {
                let peer = self.learn(&peer)?;
                Ok(Some(json!({"peer": peer.to_string()})))
            }
            Command::Neighbors { topic_id } => Ok(Some(
                json!({"neighbors": self.topic(topic_id)?.neighbors()}),
            )),
            Command::ConnectProbe {
                peer,
                alpn,
                timeout_ms,
                hold_ms,
                say,
            } => {
                self.probe(
                    id.clone(),
                    parse_peer(&peer)?,
                    alpn,
                    Duration::from_millis(timeout_ms),
                    Duration::from_millis(hold_ms),
                    say,
                );
                Ok(None)
            }
            Command::Reach { peer, timeout_ms } => {
                self.reach(
                    id.clone(),
                    parse_peer(&peer)?,
                    Duration::from_millis(timeout_ms),
                );
                Ok(None)
            }
            Command::BlobAdd { path } => {
                let store = self.store.clone().context("start with --blobs")?;
                blobs::add(store, self.addr(), path).await.map(Some)
            }
            Command::BlobGet {
                ticket,
                path,
                chunks,
            } => {
                let store = self.store.clone().context("start with --blobs")?;
                let getting =
                    blobs::get(store, self.router.endpoint().clone(), ticket, path, chunks);
                let (id, output) = (id.clone(), self.output.clone());
                tokio::spawn(async move {
                    match getting.await {
                        Ok(fields) => output.ok(&id, "blob_get", fields),
                        Err(error) => output.error(&id, "blob_get", format!("{error:#}")),
                    }
                });
                Ok(None)
            }
            Command::Stats {} => Ok(Some(self.stats())),
            Command::Close {} | Command::Quit {} => {
                self.close().await?;
                Ok(Some(json!({})))
            }
        }
    }

    async fn join(&mut self, topic_id: TopicId, peers: Vec<EndpointId>) -> Result<Value> {
        if let Some(topic) = self.topics.get(&topic_id) {
            timeout(ACTOR_TIMEOUT, topic.join_peers(peers))
                .await
                .context("gossip does not answer")??;
            return Ok(json!({"created": false}));
        }
        let topic = timeout(ACTOR_TIMEOUT, self.gossip.subscribe(topic_id, peers))
            .await
            .context("gossip does not answer")??;
        let key = self.signing_key.clone();
        let topic = Topic::start(topic_id, topic, self.output.clone(), self.is_quiet, key);
        self.topics.insert(topic_id, topic);
        Ok(json!({"created": true}))
    }

    fn probe(
        &self,
        id: Value,
        peer: EndpointAddr,
        alpn: String,
        limit: Duration,
        hold: Duration,
        say: Option<String>,
    ) {
        let endpoint = self.router.endpoint().clone();
        let output = self.output.clone();
        tokio::spawn(async move {
            let started = Instant::now();
            match timeout(limit, endpoint.connect(peer, alpn.as_bytes())).await {
                Err(_) => output.error(&id, "connect_probe", "timeout"),
                // The alternate form names the causes: the TLS alert or the close reason is the last of them.
                Ok(Err(error)) => output.error(&id, "connect_probe", format!("{error:#}")),
                Ok(Ok(connection)) => {
                    let exchange = async {
                        let Some(text) = say else { return Ok(None) };
                        let (mut send, mut receive) = connection.open_bi().await?;
                        send.write_all(text.as_bytes()).await?;
                        send.finish()?;
                        let answer = receive.read_to_end(1 << 20).await?;
                        anyhow::Ok(Some(String::from_utf8(answer)?))
                    };
                    let heard = match exchange.await {
                        Ok(heard) => heard,
                        Err(error) => {
                            return output.error(&id, "connect_probe", format!("{error:#}"));
                        }
                    };
                    let mut binding = [0u8; 32];
                    let label = b"EXPORTER-Channel-Binding";
                    let _ = connection.export_keying_material(&mut binding, label, b"");
                    output.ok(
                        &id,
                        "connect_probe",
                        json!({
                            "peer": connection.remote_id().to_string(),
                            "alpn": String::from_utf8_lossy(connection.alpn()),
                            "elapsed_us": started.elapsed().as_micros() as u64,
                            "heard": heard,
                            "binding": binding,
                        }),
                    );
                    tokio::time::sleep(hold).await;
                    connection.close(0u32.into(), b"probe");
                    connection.closed().await;
                }
            }
        });
    }

    fn reach(&self, id: Value, peer: EndpointAddr, limit: Duration) {
        let endpoint = self.router.endpoint().clone();
        let output = self.output.clone();
        tokio::spawn(async move {
            let started = Instant::now();
            let connection = match timeout(limit, endpoint.connect(peer, iroh_gossip::ALPN)).await {
                Err(_) => return output.error(&id, "reach", "timeout"),
                Ok(Err(error)) => return output.error(&id, "reach", format!("{error:#}")),
                Ok(Ok(connection)) => connection,
            };
            let connected = started.elapsed();
            let mut paths = connection.paths_stream();
            let direct = timeout(limit, async {
                while let Some(paths) = paths.next().await {
                    if paths.iter().any(|path| path.is_selected() && path.is_ip()) {
                        return Some(started.elapsed());
                    }
                }
                None
            })
            .await
            .unwrap_or(None);
            output.ok(
                &id,
                "reach",
                json!({
                    "connected_us": connected.as_micros() as u64,
                    "direct_us": direct.map(|direct| direct.as_micros() as u64),
                }),
            );
        });
    }

    fn stats(&self) -> Value {
        let endpoint = self.router.endpoint().metrics();
        let mut groups = Map::new();
        for group in endpoint.groups() {
            groups.insert(group.name().to_owned(), counters(group));
        }
        json!({
            "connections": {
                "opened": endpoint.socket.num_conns_opened.get(),
                "closed": endpoint.socket.num_conns_closed.get(),
                "live": self.connections.live(),
            },
            "topics": self.topics.values().map(Topic::stats).collect::<Vec<_>>(),
            "gossip": counters(&**self.gossip.metrics()),
            "endpoint": groups,
        })
    }

    fn topic(&self, topic_id: TopicId) -> Result<&Topic> {
        self.topics.get(&topic_id).context("topic not joined")
    }

    /// Remember the addresses that a peer string carries and return its id.
    fn learn(&self, peer: &str) -> Result<EndpointId> {
        let peer = parse_peer(peer)?;
        let id = peer.id;
        if !peer.is_empty() {
            self.lookup.add_endpoint_info(peer);
        }
        Ok(id)
    }
}

/// The non-zero counters of a metrics group by name.
fn counters(group: &dyn MetricsGroup) -> Value {
    let values = group
        .iter()
        .map(|item| (item.name(), item.value().to_f32()));
    let named = values
        .filter(|(_, value)| *value != 0.0)
        .map(|(name, value)| (name.to_owned(), json!(value as u64)));
    Value::Object(named.collect())
}

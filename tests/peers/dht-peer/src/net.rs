//! The nodes and their commands.

use anyhow::{Context, Result, ensure};
use data_encoding::HEXLOWER;
use futures_util::StreamExt;
use n0_mainline::{Dht, MutableItem, SigningKey};
use serde::Deserialize;
use serde_json::{Value, json};

/// One line of stdin, `{"id": any, "command": name, "node": 0, ...}`; bytes are hex. Every answer is `ok` or `error`.
#[derive(Debug, Deserialize)]
#[serde(tag = "command", rename_all = "snake_case")]
pub enum Command {
    /// Sign a byte string and put it at the closest nodes.
    Put {
        node: usize,
        seed: String,
        value: String,
        seq: i64,
        #[serde(default)]
        salt: String,
        cas: Option<i64>,
    },
    /// Answers `items`, every `[value, seq]` in the order of arrival.
    Get {
        node: usize,
        key: String,
        #[serde(default)]
        salt: String,
    },
    PutImmutable {
        node: usize,
        value: String,
    },
    /// Answers `value`, null when no node has it.
    GetImmutable {
        node: usize,
        target: String,
    },
    /// Announce `port`, or with null the node's own port.
    Announce {
        node: usize,
        info_hash: String,
        port: Option<u16>,
    },
    /// Answers `peers`.
    Peers {
        node: usize,
        info_hash: String,
    },
    /// A node's view of itself and of the network.
    Info {
        node: usize,
    },
    /// Stop these nodes; their numbers are not reused.
    Stop {
        nodes: Vec<usize>,
    },
}

pub struct Net(Vec<Option<Dht>>);

impl Net {
    /// Start `count` nodes and wait until each has contacts.
    pub async fn start(count: usize, mut bootstrap: Vec<String>, is_client: bool) -> Result<Self> {
        let mut nodes = Vec::new();
        let begins = bootstrap.is_empty();
        for index in 0..count {
            let mut builder = Dht::builder();
            // Port 0, because the default is 6881 if that is free.
            builder.bootstrap(&bootstrap).port(0);
            if !is_client {
                builder.server_mode();
            }
            let node = builder.build()?;
            if begins && index == 0 {
                let port = node.info().await?.local_addr().port();
                bootstrap = vec![format!("127.0.0.1:{port}")];
            }
            nodes.push(node);
        }
        for node in nodes.iter().skip(usize::from(begins)) {
            ensure!(node.bootstrapped().await?, "a node met nobody");
        }
        Ok(Self(nodes.into_iter().map(Some).collect()))
    }

    /// The addresses of the nodes, which listen on every interface.
    pub async fn addresses(&self) -> Result<Vec<String>> {
        let mut addresses = Vec::new();
        for node in self.0.iter().flatten() {
            let port = node.info().await?.local_addr().port();
            addresses.push(format!("127.0.0.1:{port}"));
        }
        Ok(addresses)
    }

    pub async fn execute(&mut self, command: Command) -> Result<Value> {
        match command {
            Command::Put {
                node,
                seed,
                value,
                seq,
                salt,
                cas,
            } => {
                let signer = SigningKey::from_bytes(&array(&seed)?);
                let (value, salt) = (bytes(&value)?, bytes(&salt)?);
                let item = MutableItem::new(&signer, &value, seq, some(&salt));
                self.node(node)?.put_mutable(item, cas).await?;
                Ok(json!({}))
            }
            Command::Get { node, key, salt } => {
                let (key, salt) = (array(&key)?, bytes(&salt)?);
                let found = self.node(node)?.get_mutable(&key, some(&salt), None);
                let items: Vec<_> = found
                    .await?
                    .map(|item| json!([HEXLOWER.encode(item.value()), item.seq()]))
                    .collect()
                    .await;
                Ok(json!({"items": items}))
            }
            Command::PutImmutable { node, value } => {
                let target = self.node(node)?.put_immutable(&bytes(&value)?).await?;
                Ok(json!({"target": target.to_string()}))
            }
            Command::GetImmutable { node, target } => {
                let value = self.node(node)?.get_immutable(target.parse()?).await?;
                Ok(json!({"value": value.map(|value| HEXLOWER.encode(&value))}))
            }
            Command::Announce {
                node,
                info_hash,
                port,
            } => {
                let info_hash = info_hash.parse()?;
                self.node(node)?.announce_peer(info_hash, port).await?;
                Ok(json!({}))
            }
            Command::Peers { node, info_hash } => {
                let found = self.node(node)?.get_peers(info_hash.parse()?).await?;
                let peers: Vec<_> = found.collect::<Vec<_>>().await.concat();
                Ok(json!({"peers": peers}))
            }
            Command::Info { node } => {
                let info = self.node(node)?.info().await?;
                Ok(json!({
                    "node_id": info.id().to_string(),
                    "public_address": info.public_address(),
                    "contacts": info.routing_table_size(),
                    "is_serving": info.server_mode(),
                }))
            }
            Command::Stop { nodes } => {
                for index in nodes {
                    self.0.get_mut(index).context("no such node")?.take();
                }
                Ok(json!({}))
            }
        }
    }

    fn node(&self, index: usize) -> Result<&Dht> {
        let place = self.0.get(index).context("no such node")?;
        place.as_ref().context("this node was stopped")
    }
}

fn bytes(hex: &str) -> Result<Vec<u8>> {
    Ok(HEXLOWER.decode(hex.as_bytes())?)
}

fn array(hex: &str) -> Result<[u8; 32]> {
    bytes(hex)?.try_into().ok().context("32 bytes expected")
}

/// An empty salt means no salt.
fn some(salt: &[u8]) -> Option<&[u8]> {
    (!salt.is_empty()).then_some(salt)
}

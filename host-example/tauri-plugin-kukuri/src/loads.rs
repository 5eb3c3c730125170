//! Ends the feeds of `node.subscribe` with the load of the page that has made them.

use std::collections::HashMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;

use crate::error::{Error, Result};
use crate::keep::{Kukuri, Reader};

#[derive(Default)]
pub(crate) struct Loads {
    /// Key: a webview's label. Value: what the names of the feeds of its present load begin with.
    prefixes: Mutex<HashMap<String, String>>,
    last_number: AtomicU64,
}

impl Loads {
    /// Returns the id of a new feed, once the sidecar has accepted it.
    pub(crate) async fn subscribe(&self, kukuri: &Kukuri, page: &str, filter: Value) -> Result<u64> {
        if !filter["subscription"].is_null() {
            return Err(Error::new("invalid_params", "each feed is new: leave out `subscription`"));
        }
        let number = self.last_number.fetch_add(1, Ordering::Relaxed);
        let first = format!("kukuri-load {number} ");
        let prefix = self.prefixes.lock().unwrap().entry(page.into()).or_insert(first).clone();
        let reader = Reader { page: page.into(), name: format!("{prefix}{number}") };
        let feed = kukuri.subscribe_anew(reader.clone(), filter).await?;
        let has_gone = self.prefixes.lock().unwrap().get(page) != Some(&prefix);
        if has_gone || feed.is_over() {
            kukuri.unsubscribe(|one, _| *one == reader).await;
        }
        feed.refusal().map_or(Ok(feed.id), Err)
    }

    /// The load ends at once, so that the returned work cannot hit the feeds of the next one.
    pub(crate) fn end(&self, kukuri: &Kukuri, page: &str) -> impl Future<Output = ()> + use<> {
        let (kukuri, prefix) = (kukuri.clone(), self.prefixes.lock().unwrap().remove(page));
        async move {
            if let Some(prefix) = prefix {
                kukuri.unsubscribe(|reader, _| reader.name.starts_with(&prefix)).await;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::storage_key::StorageKey;

    // Tauri's mock runtime loads no page, so this test stands in for its hook.
    #[tokio::test]
    async fn a_load_takes_only_its_own_feeds_with_it() {
        let config = json!({
            "enable_dht": false, "enable_dns": false, "enable_local": false, "enable_pkarr": false,
            "net": { "bind_v4": "127.0.0.1:0", "bind_v6": null },
        });
        let client = json!({ "name": "test" });
        let initialize = json!({ "api_version": 1, "client": client, "ephemeral": true });
        let kukuri = Kukuri::new(initialize, config, None);
        let loads = Loads::default();
        let subscribe = |page| loads.subscribe(&kukuri, page, json!({}));
        let used = async || {
            let metrics: Value = kukuri.call("metrics.get", json!({})).await.unwrap();
            metrics["limits"]["subscriptions"]["used"].clone()
        };

        // This load ends while its call waits for the first process.
        let start = async {
            loads.end(&kukuri, "main").await;
            tokio::spawn(kukuri.clone().run(StorageKey::default(), || crate::find::find(None, None)));
        };
        let (early, ()) = tokio::join!(biased; subscribe("main"), start);
        assert!(kukuri.feed("main", early.unwrap()).is_none());
        assert_eq!(used().await, 0);

        let named = Reader { page: "main".into(), name: "main".into() };
        let named = kukuri.subscribe(named, json!({}), None).await.id;
        let old = [subscribe("main").await.unwrap(), subscribe("main").await.unwrap()];
        let other = subscribe("other").await.unwrap();
        let ending = loads.end(&kukuri, "main");
        let new = subscribe("main").await.unwrap();
        assert_eq!(used().await, 5);
        ending.await;
        assert_eq!(used().await, 3);
        assert!(old.iter().all(|id| kukuri.feed("main", *id).is_none()));
        let left = [("main", named), ("main", new), ("other", other)];
        assert!(left.iter().all(|(page, id)| kukuri.feed(page, *id).is_some()));
        kukuri.close().await;
    }
}

//! Gets the key that seals the profile from the app, and keeps it for restarts.

use std::sync::Arc;

use serde_json::Value;
use tokio::sync::Mutex;

use crate::error::{Error, Result};

/// 32 random bytes as 64 hex digits. Pages see the text of an error.
pub type KeyResult = std::result::Result<String, Box<dyn std::error::Error + Send + Sync>>;

/// It has neither `Debug` nor `Serialize`, so that it cannot get into a log or a page.
#[derive(Clone, Default)]
pub(crate) struct StorageKey {
    supply: Option<Arc<dyn Fn() -> KeyResult + Send + Sync>>,
    known: Arc<Mutex<Option<String>>>,
}

impl StorageKey {
    pub(crate) fn new(supply: impl Fn() -> KeyResult + Send + Sync + 'static) -> Self {
        Self { supply: Some(Arc::new(supply)), known: Arc::default() }
    }

    pub(crate) fn is_used(&self) -> bool {
        self.supply.is_some()
    }

    /// None if the app does not seal its profile.
    pub(crate) async fn get(&self) -> Result<Option<Value>> {
        let Some(supply) = self.supply.clone() else { return Ok(None) };
        let mut known = self.known.lock().await;
        if known.is_none() {
            // A keychain blocks while it asks the user.
            let key = tokio::task::spawn_blocking(move || supply())
                .await
                .map_err(|_| unavailable("its function has panicked"))?
                .map_err(unavailable)?;
            if key.len() != 64 || !key.bytes().all(|digit| digit.is_ascii_hexdigit()) {
                return Err(unavailable("its function must return 32 random bytes, as 64 hex digits"));
            }
            *known = Some(key.to_ascii_lowercase());
        }
        Ok(known.clone().map(Value::from))
    }

    /// The next `get` asks the app again.
    pub(crate) async fn forget(&self) {
        *self.known.lock().await = None;
    }
}

fn unavailable(cause: impl std::fmt::Display) -> Error {
    Error::new("keychain_error", format!("no storage key: {cause}"))
}

//! Keeps a provider's name registered while the app or any page holds it. The latest holder's params apply.

use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Value, json};
use tokio::sync::Mutex;

use crate::error::Result;
use crate::process::Process;

const REGISTER: &str = "provider.register";
pub(crate) const METHODS: [&str; 2] = [REGISTER, "provider.unregister"];

struct Claim {
    /// It ends with this process.
    run: u64,
    /// A webview's label, or None for the app.
    page: Option<String>,
    params: Value,
}

/// The claims in the order of their calls. The lock is held during a call, so that the sidecar has the same order.
#[derive(Default)]
pub(crate) struct Providers(Mutex<Vec<Claim>>);

impl Providers {
    /// Make a call of one of `METHODS` for `page`.
    pub(crate) async fn call(
        &self,
        process: &Process,
        page: Option<&str>,
        method: &str,
        params: Value,
    ) -> Result<Box<RawValue>> {
        let mut claims = self.0.lock().await;
        let is_kept = |one: &Claim| {
            one.run == process.run && (one.page.as_deref() != page || one.params["name"] != params["name"])
        };
        if method == REGISTER {
            let answer = process.call(method, &params, None).await?;
            claims.retain(is_kept);
            claims.push(Claim { run: process.run, page: page.map(String::from), params });
            return Ok(answer);
        }
        claims.retain(is_kept);
        let Some(heir) = latest(&claims, &params) else { return process.call(method, &params, None).await };
        process.call(REGISTER, heir, None).await?;
        Ok(to_raw_value(&json!({ "was_registered": true })).expect("plain JSON"))
    }

    /// A window has closed. A name that only it held stays, as the app may answer for it or rely on its refusals.
    pub(crate) async fn release(&self, process: &Process, page: &str) {
        let mut claims = self.0.lock().await;
        claims.retain(|one| one.run == process.run);
        let gone: Vec<_> = claims.extract_if(.., |one| one.page.as_deref() == Some(page)).collect();
        for one in gone {
            if let Some(heir) = latest(&claims, &one.params) {
                let _ = process.call(REGISTER, heir, None).await; // It may have died.
            }
        }
    }
}

/// The params of the latest claim to the name in `params`.
fn latest<'a>(claims: &'a [Claim], params: &Value) -> Option<&'a Value> {
    claims.iter().map(|one| &one.params).rfind(|one| one["name"] == params["name"])
}

#[cfg(test)]
mod tests {
    use super::*;

    // Tauri's mock runtime tells of no closed window, so this test stands in for its hook.
    #[tokio::test]
    async fn a_name_stays_while_anybody_holds_it() {
        let process = Process::spawn(&crate::find::find(None, None).unwrap(), None).unwrap();
        let providers = Providers::default();
        let params = json!({ "name": "directory", "kinds": ["resolve"] });
        for page in [None, Some("first"), Some("second")] {
            providers.call(&process, page, REGISTER, params.clone()).await.unwrap();
        }
        providers.release(&process, "second").await;
        for (page, expected) in [(Some("first"), true), (None, true), (None, false)] {
            let answer = providers.call(&process, page, METHODS[1], json!({ "name": "directory" })).await;
            let answer: Value = serde_json::from_str(answer.unwrap().get()).unwrap();
            assert_eq!(answer["was_registered"], expected);
        }
        process.close().await;
    }
}

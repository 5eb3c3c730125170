//! What pages may call. `permissions/` says which methods; the guest's types are in guest-js.

use std::time::Duration;

use serde_json::{Value, json, value::RawValue};
use tauri::{Manager, Runtime, State as Managed, Webview, command};

use crate::cancel::Cancelled;
use crate::error::{Error, Result};
use crate::feed::{Event, Position};
use crate::keep::{Kukuri, Reader, State, timeout_of};
use crate::loads::Loads;
use crate::restore::Places;
use crate::scope::Scope;

const INVITE: &str = "topic.invite";
/// What scopes call `topic.invite` in a group, where it writes to the group's log and can link a device.
const GROUP_INVITE: &str = "group.invite";
/// The methods that take `more`. Their permission does not depend on their params.
const WRITES: [&str; 4] = ["state.set", "state.delete", "topic.publish", "group.send_private"];
const MAX_MORE: usize = 63;

/// With `more`, the params of further calls that must keep their order, the result is a list of `Ok` and `Err`.
#[command]
#[allow(clippy::too_many_arguments)] // Pages pass them side by side.
pub(crate) async fn call<R: Runtime>(
    kukuri: Managed<'_, Kukuri>,
    webview: Webview<R>,
    scope: Scope,
    method: String,
    params: Value,
    timeout_ms: Option<u64>,
    id: Option<u64>,
    more: Option<Vec<Value>>,
) -> Result<Box<RawValue>> {
    let limit = timeout_ms.map_or(timeout_of(&method), Duration::from_millis);
    let invalid = |error: serde_json::Error| Error::new("invalid_result", format!("{method}: {error}"));
    if let Some(mut more) = more {
        if !WRITES.contains(&method.as_str()) || more.len() > MAX_MORE {
            return Err(Error::new("invalid_params", format!("`more` takes up to {MAX_MORE} writes")));
        }
        require(&scope, &method)?;
        more.insert(0, params);
        let answers = kukuri.call_in_order(limit, &method, &more).await?;
        return serde_json::value::to_raw_value(&answers).map_err(invalid);
    }
    if method == INVITE {
        return invite(&kukuri, &scope, limit, params).await;
    }
    if method == "profile.restore" {
        return Err(Error::new(
            "not_allowed",
            "a page restores with Kukuri.restore, which needs kukuri:restore",
        ));
    }
    if sets_keepers(&method, &params) {
        return Err(Error::new("not_allowed", "no page may set keepers, former_keepers or keeper_copies"));
    }
    for needed in needed_methods(&method, &params) {
        require(&scope, needed)?;
    }
    let params = with_masks(&method, params)?;
    let cancelled = webview.state::<Cancelled>();
    let page = webview.label();
    let ask = cancelled.guard(page, id, kukuri.call_for(Some(page), limit, &method, &params));
    if !method.starts_with("blob.") && method != "profile.backup" {
        return ask.await;
    }
    let granted = scope.require_path(&webview, &method, &params["path"])?;
    let answer = ask.await?;
    let mut result: Value = serde_json::from_str(answer.get()).map_err(invalid)?;
    granted.hide(&mut result);
    serde_json::value::to_raw_value(&result).map_err(invalid)
}

/// End the call that this page has made with `id`.
#[command]
pub(crate) fn cancel<R: Runtime>(webview: Webview<R>, id: u64) {
    webview.state::<Cancelled>().add(webview.label(), id);
}

/// Unpack a backup, which becomes the profile when the app next starts.
#[command]
pub(crate) async fn restore<R: Runtime>(
    places: Managed<'_, Places>,
    webview: Webview<R>,
    scope: Scope,
    path: String,
    password: Option<String>,
    new_device: Option<bool>,
) -> Result<Box<RawValue>> {
    if scope.denied.has_method("profile.restore") {
        require(&scope, "profile.restore")?;
    }
    scope.require_path(&webview, "profile.restore", &json!(path))?;
    places.restore(&path, password.as_deref(), new_device.unwrap_or(false)).await
}

fn require(scope: &Scope, method: &str) -> Result<()> {
    // Streams reach any local port, so not even `allow-call` can grant them.
    if method.starts_with("stream.") {
        return Err(Error::new("not_allowed", format!("no page may call {method}: call it from Rust")));
    }
    if scope.denied.has_method(method) {
        return Err(Error::new(
            "not_allowed",
            format!("{method} is not allowed for this page: a deny rule names it"),
        ));
    }
    if scope.names(method) {
        return Ok(());
    }
    let permission = match method {
        INVITE => "kukuri:invite",
        "account.get" | "group.invitations" | "group.members" | "group.wait" => "kukuri:default",
        _ if method.starts_with("group.") => "kukuri:groups",
        _ if method.starts_with("account.") => "kukuri:account",
        "profile.backup" => "kukuri:backup",
        _ if method.starts_with("blob.") => "kukuri:files",
        _ => "kukuri:talk or another",
    };
    let message = format!("{method} is not allowed for this page: its capability needs {permission}");
    Err(Error::new("not_allowed", message))
}

/// `topic.invite`, whose permission depends on whether the topic is a group. Denying it denies both.
async fn invite(kukuri: &Kukuri, scope: &Scope, limit: Duration, params: Value) -> Result<Box<RawValue>> {
    if scope.denied.has_method(INVITE) || !scope.names(GROUP_INVITE) {
        require(scope, INVITE)?;
    }
    let require_for = |is_group| require(scope, if is_group { GROUP_INVITE } else { INVITE });
    match kukuri.call_within(limit, "group.members", json!({ "topic_id": params["topic_id"] })).await {
        Ok(_) => require_for(true)?,
        Err(error) if &*error.kind == "mode_mismatch" => require_for(false)?,
        Err(error) => return Err(error),
    }
    let answer = kukuri.call_within(limit, INVITE, params).await?;
    // Between the two calls the id may have been left, and joined as the other kind of topic.
    let made: Value = serde_json::from_str(answer.get()).unwrap_or_default();
    require_for(made["invitation_id"].is_string())?;
    Ok(answer)
}

fn sets_keepers(method: &str, params: &Value) -> bool {
    let fields = ["keepers", "former_keepers", "keeper_copies"];
    method == "config.set" && fields.into_iter().any(|field| params["patch"].get(field).is_some())
}

/// Has the sidecar keep the secrets of the configuration from the page.
fn with_masks(method: &str, mut params: Value) -> Result<Value> {
    if method == "config.get" || method == "config.set" {
        if !params.is_object() && !params.is_null() {
            return Err(Error::new("invalid_params", "params must be an object"));
        }
        params["masked"] = json!(true);
    }
    Ok(params)
}

/// The method, and any other whose work its params ask for.
fn needed_methods<'a>(method: &'a str, params: &Value) -> Vec<&'a str> {
    let mut needed = vec![method];
    if method == "account.finish_move" {
        needed.push("topic.leave");
    }
    if method == "group.set_role" && params["role"] == "owner" {
        needed.push("group.make_owner");
    }
    if needed.contains(&"topic.leave") && params["remove_blobs"].as_bool() == Some(true) {
        needed.push("blob.clear");
    }
    needed
}

/// Begin a feed, or take over the one that an earlier load of the page had by this name; returns its id.
/// Without a name it is a feed of `node.subscribe`, which ends with this load.
/// With `with_warnings`, the result is `{ feed, warnings }`.
#[command]
pub(crate) async fn subscribe<R: Runtime>(
    kukuri: Managed<'_, Kukuri>,
    webview: Webview<R>,
    name: Option<String>,
    filter: Value,
    after: Option<Position>,
    with_warnings: Option<bool>,
) -> Result<Value> {
    let page = webview.label();
    let id = match name {
        Some(name) => kukuri.subscribe(Reader { page: page.into(), name }, filter, after).await.id,
        None => webview.state::<Loads>().subscribe(&kukuri, page, filter).await?,
    };
    if with_warnings != Some(true) {
        return Ok(json!(id));
    }
    let warnings = kukuri.feed(page, id).map(|feed| feed.warnings.lock().unwrap().clone());
    Ok(json!({ "feed": id, "warnings": warnings.unwrap_or_default() }))
}

/// The next events; none at the end. Pages pull, so that a slow one costs this process a bounded queue.
#[command]
pub(crate) async fn next<R: Runtime>(
    kukuri: Managed<'_, Kukuri>,
    webview: Webview<R>,
    feed: u64,
) -> Result<Vec<Event>> {
    match kukuri.feed(webview.label(), feed) {
        Some(feed) => feed.next().await,
        None => Ok(vec![]),
    }
}

#[command]
pub(crate) async fn unsubscribe<R: Runtime>(
    kukuri: Managed<'_, Kukuri>,
    webview: Webview<R>,
    feed: u64,
) -> Result<()> {
    kukuri.unsubscribe(|reader, one| reader.page == webview.label() && one.id == feed).await;
    Ok(())
}

/// What the process is at, as soon as that is not `known`.
#[command]
pub(crate) async fn state(kukuri: Managed<'_, Kukuri>, known: Value) -> Result<State> {
    let mut state = kukuri.state();
    let news = state.wait_for(|state| serde_json::to_value(state).is_ok_and(|state| state != known)).await;
    news.map(|state| state.clone()).map_err(|_| Error::new("sidecar_ended", "the app is ending"))
}

#[command]
pub(crate) fn start(kukuri: Managed<'_, Kukuri>) {
    kukuri.start();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managing_does_not_cover_keepers() {
        assert!(sets_keepers("config.set", &json!({ "patch": { "keepers": null } })));
        assert!(sets_keepers("config.set", &json!({ "patch": { "former_keepers": [] } })));
        assert!(sets_keepers("config.set", &json!({ "patch": { "keeper_copies": 2 } })));
        assert!(!sets_keepers("config.set", &json!({ "patch": { "offline": true } })));
    }

    #[test]
    fn leaving_removes_files_only_with_their_permission() {
        assert_eq!(
            needed_methods("topic.leave", &json!({ "remove_blobs": true })),
            ["topic.leave", "blob.clear"]
        );
        assert_eq!(
            needed_methods("account.finish_move", &json!({ "remove_blobs": true })),
            ["account.finish_move", "topic.leave", "blob.clear"]
        );
        for params in [json!({}), json!({ "remove_blobs": false }), json!([true]), Value::Null] {
            assert_eq!(needed_methods("topic.leave", &params), ["topic.leave"]);
        }
    }
}

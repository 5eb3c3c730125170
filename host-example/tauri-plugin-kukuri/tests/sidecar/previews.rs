//! A dry run needs the permission of its act, and reaches the sidecar as the page has written it.

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri_plugin_kukuri::{KukuriExt, Options};

use super::page::{Page, Rules};

/// Returns a page that may call `methods`, and the id of a group that its app owns.
fn open(methods: &[&str]) -> (Page, Value) {
    let rules = Rules { allow: vec![json!({ "methods": methods })], ..Rules::default() };
    let page = Page::open(Options { ephemeral: true, ..Options::default() }, rules);
    let made: Value = block_on(page.app.kukuri().call("group.create", json!({ "name": "club" }))).unwrap();
    (page, made["topic_id"].clone())
}

#[test]
fn a_dry_run_leaves_the_group_in_place() {
    let (page, id) = open(&["topic.leave", "group.members"]);
    let group = json!({ "topic_id": id });
    let leave = |params: Value| page.call("topic.leave", &params);
    assert_eq!(leave(json!({ "topic_id": id, "dry_run": true })), "ok");
    assert_eq!(leave(json!({ "topic_id": id, "dry_run": "true" })), "invalid_params");
    assert_eq!(leave(json!({ "topic_id": id, "dryRun": true })), "invalid_params");
    assert_eq!(leave(json!({ "topic_id": id, "dry_run": true, "remove_blobs": true })), "not_allowed");
    assert_eq!(page.call("group.members", &group), "ok");
    assert_eq!(page.call("topic.leave", &group), "ok");
    assert_eq!(page.call("group.members", &group), "unknown_topic");
}

#[test]
fn single_methods_manage_people_and_export_no_key() {
    let (page, id) = open(&["group.remove", "group.set_role"]);
    let dry = json!({ "topic_id": id, "dry_run": true });
    for method in ["group.remove", "group.set_role"] {
        // Only the sidecar misses `endpoint_id`, so the call has passed the plugin.
        assert_eq!(page.call(method, &dry), "invalid_params");
    }
    for method in ["group.export", "topic.leave", "account.remove", "account.leave"] {
        assert_eq!(page.call(method, &dry), "not_allowed");
    }
}

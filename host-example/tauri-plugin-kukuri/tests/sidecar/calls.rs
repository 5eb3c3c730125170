//! Calls for which the plugin keeps state.

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri_plugin_kukuri::{KukuriExt, Options, State};

use super::page::{Page, Rules};

fn open() -> Page {
    let allow = vec![json!({ "methods": ["ping", "node.set_offline"] })];
    Page::open(Options { ephemeral: true, ..Options::default() }, Rules { allow, ..Rules::default() })
}

#[test]
fn a_cancellation_may_overtake_its_call() {
    let page = open();
    assert_eq!(page.invoke("cancel", json!({ "id": 1 })), "ok");
    let ping = |id| page.invoke("call", json!({ "method": "ping", "params": {}, "id": id }));
    assert_eq!([ping(1), ping(2)], ["cancelled", "ok"]);
}

#[test]
fn the_offline_switch_outlasts_the_process() {
    let page = open();
    for offline in [true, false] {
        assert_eq!(page.call("node.set_offline", &json!({ "offline": offline })), "ok");
        assert_eq!(page.call("node.set_offline", &json!({ "offline": !offline, "a": 1 })), "invalid_params");
        let killed = block_on(super::pid(&page.app));
        super::kill(killed);
        block_on(super::reaches(
            &page.app,
            |state| matches!(state, State::Running { pid, .. } if *pid != killed),
        ));
        let info: Value = block_on(page.app.kukuri().call("node.info", json!({}))).unwrap();
        assert_eq!(info["working_offline"], offline);
    }
}

#[test]
fn writes_in_one_command_keep_their_order_and_need_their_permission() {
    let allow = vec![json!({ "methods": ["ping", "state.set"] })];
    let options = Options { ephemeral: true, ..Options::default() };
    let page = Page::open(options, Rules { allow, ..Rules::default() });
    let call = |method, params: Value| -> Value { block_on(page.app.kukuri().call(method, params)).unwrap() };
    let joined = call("topic.join", json!({ "topic": "writes", "mode": "signed", "state": {} }));
    let id = &joined["topic_id"];
    let write = |at| json!({ "topic_id": id, "key": "a", "value_b64": format!("{at:04}") });
    let send = |method, count| {
        let more: Vec<Value> = (1..=count).map(write).collect();
        page.invoke("call", json!({ "method": method, "params": {}, "more": more }))
    };
    assert_eq!([62, 63, 64].map(|count| send("state.set", count)), ["ok", "ok", "invalid_params"]);
    assert_eq!([send("state.delete", 1), send("ping", 1)], ["not_allowed", "invalid_params"]);
    assert_eq!(call("state.get", json!({ "topic_id": id, "key": "a" }))["value_b64"], "0063");
}

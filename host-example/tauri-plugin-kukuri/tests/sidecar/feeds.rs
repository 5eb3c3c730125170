//! The feeds of `node.subscribe`, which a page asks for without a name.

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri_plugin_kukuri::{KukuriExt, Options};

use super::page::{Page, Rules};

fn open() -> Page {
    Page::open(Options { ephemeral: true, ..Options::default() }, Rules::default())
}

fn subscribe(page: &Page, filter: Value) -> Result<Value, String> {
    page.ask("subscribe", json!({ "filter": filter }))
}

/// Of each event of the next batch, its topic or else its type.
fn next(page: &Page, feed: &Value) -> Vec<Value> {
    let batch = page.ask("next", json!({ "feed": feed })).unwrap();
    let name = |one: &Value| one["event"].get("topic_id").unwrap_or(&one["event"]["type"]).clone();
    batch.as_array().unwrap().iter().map(name).collect()
}

fn join(page: &Page, topic: &str) -> Value {
    let params = json!({ "topic": topic, "rendezvous": { "schemes": [] } });
    block_on(page.app.kukuri().call::<Value>("topic.join", params)).unwrap()["topic_id"].take()
}

#[test]
fn a_refusal_is_the_answer_of_subscribe() {
    let page = open();
    for (filter, most) in [(json!({}), 16), (json!({ "passive": true }), 4)] {
        let feeds: Vec<_> = (0..most).map(|_| subscribe(&page, filter.clone()).unwrap()).collect();
        assert_eq!(subscribe(&page, filter.clone()).unwrap_err(), "limit_reached");
        assert_eq!(page.invoke("unsubscribe", json!({ "feed": feeds[0] })), "ok");
        subscribe(&page, filter).unwrap();
    }
    for filter in [json!({ "types": 5 }), json!({ "subscription": 2 })] {
        assert_eq!(subscribe(&page, filter).unwrap_err(), "invalid_params");
    }
}

#[test]
fn a_restart_is_told_once_between_the_events_of_the_two_processes() {
    let page = open();
    let states = json!({ "types": ["topic.state"] });
    let [first, second, silent] = [states.clone(), states.clone(), json!({ "types": [] })]
        .map(|filter| subscribe(&page, filter).unwrap());
    let named = page.ask("subscribe", json!({ "name": "main", "filter": states })).unwrap();
    let old = join(&page, "old");
    assert_eq!(next(&page, &first)[0], old);

    super::kill(block_on(super::pid(&page.app)));
    assert_eq!(next(&page, &silent), ["restarted"]);
    let young = join(&page, "young");
    let all = |feed| {
        let mut seen = vec![];
        while !seen.contains(&young) {
            seen.extend(next(&page, feed));
        }
        seen.dedup_by(|one, other| one == other && *one != "restarted");
        seen
    };
    assert_eq!(all(&second), [old.clone(), json!("restarted"), young.clone()]);
    assert_eq!(all(&named), [old, young.clone()]);
}

#[test]
fn a_page_that_asks_gets_the_warnings_about_its_filter() {
    let page = open();
    let filter = json!({ "types": ["topic.mesage"] });
    let answer = page.ask("subscribe", json!({ "filter": filter, "withWarnings": true })).unwrap();
    assert!(answer["feed"].is_u64());
    assert!(answer["warnings"][0].as_str().unwrap().contains("did you mean 'topic.message'"));
    assert!(subscribe(&page, filter).unwrap().is_u64());
}

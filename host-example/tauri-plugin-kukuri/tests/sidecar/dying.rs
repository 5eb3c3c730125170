//! An app that dies without closing the plugin.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri::test::MockRuntime;
use tauri_plugin_kukuri::{KukuriExt, Options};

const HOST_PROFILE: &str = "KUKURI_TEST_HOST_PROFILE";
const LAST_WORDS: &str = "bGFzdCB3b3Jkcw==";

fn app_in(profile: PathBuf) -> tauri::App<MockRuntime> {
    super::app(Options { data_dir: Some(profile), ..Options::default() })
}

fn call(app: &tauri::App<MockRuntime>, method: &str, params: Value) -> Value {
    block_on(app.kukuri().call(method, params)).unwrap()
}

/// The app of the next test: it writes, and dies without Tauri's exit event.
#[test]
#[ignore = "another test runs it in a process of its own"]
fn a_host_writes_and_dies() {
    let app = app_in(std::env::var_os(HOST_PROFILE).unwrap().into());
    let topic = call(&app, "group.create", json!({ "name": "diary" }))["topic_id"].take();
    println!("\nwritten in {}", topic.as_str().unwrap());
    call(
        &app,
        "topic.publish",
        json!({ "topic_id": topic, "payload_b64": LAST_WORDS, "if_isolated": "queue" }),
    );
    std::process::exit(0);
}

#[test]
fn the_sidecar_saves_and_ends_when_its_app_dies() {
    let profile = super::profile("dying");
    let mut host = std::process::Command::new(std::env::current_exe().unwrap());
    host.args(["--exact", "--ignored", "--nocapture", "dying::a_host_writes_and_dies"]);
    let said = String::from_utf8(host.env(HOST_PROFILE, &profile).output().unwrap().stdout).unwrap();
    let topic = said.lines().find_map(|line| line.strip_prefix("written in ")).expect(&said);

    // A killed sidecar may have saved by luck, but only one that ends by itself takes its pid out of the lock.
    let began = Instant::now();
    while std::fs::metadata(profile.join("lock")).unwrap().len() > 0 {
        assert!(began.elapsed() < super::PATIENCE, "the sidecar has not ended by itself");
        std::thread::sleep(Duration::from_millis(20));
    }

    // A sidecar that had stayed would keep the profile locked.
    let app = app_in(profile.clone());
    let history = call(&app, "topic.history", json!({ "topic_id": topic }));
    assert_eq!(history["messages"][0]["payload_b64"], LAST_WORDS);
    block_on(app.kukuri().close());
    std::fs::remove_dir_all(profile).unwrap();
}

//! An app starts the sidecar with a file of defaults.

use std::fs;

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri::test::{MockRuntime, mock_builder, mock_context, noop_assets};
use tauri_plugin_kukuri::{KukuriBuilder, KukuriExt, Options, State};

use super::{kill, on_loopback, pid, profile, reaches};

type App = tauri::App<MockRuntime>;

fn open(builder: KukuriBuilder<MockRuntime>, options: Options) -> App {
    let plugin = builder.options(on_loopback(options)).build();
    mock_builder().plugin(plugin).build(mock_context(noop_assets())).expect("the app starts")
}

/// The two settings that the file has.
async fn settings(app: &App) -> Value {
    let answer: Value = app.kukuri().call("config.get", json!({})).await.unwrap();
    json!([answer["config"]["max_peers"], answer["config"]["connect"]["timeout_ms"]])
}

#[test]
fn the_file_holds_across_restarts_and_a_saved_choice_overrides_it() {
    let root = profile("config file");
    let (file, data_dir) = (root.join("defaults.json"), root.join("profile"));
    fs::create_dir_all(&root).unwrap();
    fs::write(&file, r#"{ "max_peers": 7, "connect": { "timeout_ms": 4321 } }"#).unwrap();
    let builder = || KukuriBuilder::<MockRuntime>::new().config_file(&file).sealed(|_| Ok("a".repeat(64)));
    let options = Options { data_dir: Some(data_dir.clone()), ..Options::default() };

    let app = open(builder(), options.clone());
    block_on(async {
        assert_eq!(settings(&app).await, json!([7, 4321]));
        let first = pid(&app).await;
        kill(first);
        reaches(&app, |state| matches!(state, State::Running { pid, .. } if *pid != first)).await;
        assert_eq!(settings(&app).await, json!([7, 4321]));
        let choice = json!({ "patch": { "max_peers": 9 }, "persist": true });
        app.kukuri().call::<Value>("config.set", choice).await.unwrap();
        app.kukuri().close().await;
    });
    assert!(data_dir.join("lock").is_dir(), "only in a sealed profile is it a folder");

    let app = open(builder(), options);
    assert_eq!(block_on(settings(&app)), json!([9, 4321]));
    block_on(app.kukuri().close());
    fs::remove_dir_all(&root).unwrap();
}

#[test]
#[cfg(target_os = "linux")]
fn a_relative_file_is_a_resource_and_is_named_if_it_is_missing() {
    use tauri::Manager;

    let options = Options { ephemeral: true, ..Options::default() };
    let app = open(KukuriBuilder::new().config_file("missing.json"), options);
    let error = block_on(app.kukuri().call::<Value>("ping", json!({}))).unwrap_err();
    let file = app.path().resource_dir().unwrap().join("missing.json");
    assert_eq!(error.kind, "sidecar_ended");
    let last_words = error.details["last_words"].as_str().unwrap();
    assert!(last_words.contains(file.to_str().unwrap()), "{last_words}");
}

/// A further field of `Options` would keep this from compiling.
#[test]
fn options_that_list_all_four_fields_start_a_sidecar() {
    let app = super::app(Options { config: None, data_dir: None, ephemeral: true, program: None });
    block_on(app.kukuri().call::<Value>("ping", json!({}))).unwrap();
    block_on(app.kukuri().close());
}

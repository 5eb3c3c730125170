//! An app seals its profile with a key that its pages can neither read nor set.

use std::fs;
use std::path::Path;
use std::sync::Mutex;

use serde_json::json;
use tauri::async_runtime::block_on;
use tauri_plugin_kukuri::{KeyResult, KukuriExt, Options, State, sealed};

use super::page::{Page, Rules};

fn key(digit: &str) -> KeyResult {
    Ok(digit.repeat(64))
}

/// The keychain gives these answers in turn, and then panics.
fn open(root: &Path, profile: &str, answers: Vec<KeyResult>) -> Page {
    let allow = vec![json!({ "methods": ["node.info", "initialize", "profile.backup"], "paths": [root] })];
    let options = super::on_loopback(Options { data_dir: Some(root.join(profile)), ..Options::default() });
    let answers = Mutex::new(answers);
    let plugin = sealed(Some(options), move |_| answers.lock().unwrap().remove(0));
    Page::with(plugin, Rules { allow, ..Rules::default() })
}

fn outcome(page: &Page) -> String {
    page.call("node.info", &json!({}))
}

fn try_again(page: &Page) -> String {
    let mut state = page.app.kukuri().state();
    page.app.kukuri().start();
    block_on(state.changed()).unwrap();
    outcome(page)
}

#[test]
fn without_a_key_nothing_starts() {
    let root = super::profile("no-key");
    let page = open(&root, "own", vec![Err("locked".into()), key(""), key("x")]);
    let initialize =
        json!({ "api_version": 1, "client": { "name": "page" }, "storage_key_hex": key("b").unwrap() });
    assert_eq!(page.call("initialize", &initialize), "keychain_error");
    assert_eq!([(); 3].map(|()| try_again(&page)), ["keychain_error"; 3]);
    assert!(!root.exists());
}

#[test]
fn the_key_serves_restarts_and_restores() {
    let root = super::profile("sealed");
    let page = open(&root, "own", vec![key("a")]);
    let killed = block_on(super::pid(&page.app));
    super::kill(killed);
    block_on(super::reaches(
        &page.app,
        |state| matches!(state, State::Running { pid, .. } if *pid != killed),
    ));
    let mut backup = json!({ "path": root.join("backup"), "password": "thorn" });
    assert_eq!(page.call("profile.backup", &backup), "ok");
    backup["storageKey"] = key("b").unwrap().into();
    assert_eq!(page.invoke("restore", backup), "ok");
    assert_eq!(outcome(&open(&root, "own", vec![key("a")])), "profile_in_use");
    drop(page);

    let page = open(&root, "own", vec![key("b"), key("a")]);
    assert_eq!(outcome(&page), "profile_locked");
    assert_eq!(try_again(&page), "ok");
    drop(page);
    fs::remove_dir_all(root).unwrap();
}

#[test]
#[cfg(unix)]
fn a_restart_that_finds_the_profile_locked_is_the_last() {
    let root = super::profile("locked");
    assert_eq!(outcome(&open(&root, "foreign", vec![key("b")])), "ok");
    let page = open(&root, "own", vec![key("a")]);
    let pid = block_on(super::pid(&page.app));
    fs::rename(root.join("own"), root.join("aside")).unwrap();
    fs::rename(root.join("foreign"), root.join("own")).unwrap();
    super::kill(pid);
    block_on(super::reaches(&page.app, |state| matches!(state, State::Failed { .. })));
    assert_eq!(outcome(&page), "profile_locked");
    fs::remove_dir_all(root).unwrap();
}

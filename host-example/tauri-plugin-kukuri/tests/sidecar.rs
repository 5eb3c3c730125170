//! The plugin in an app without a window, with the real sidecar: KUKURI_SIDECAR_BIN names it.

#[path = "sidecar/calls.rs"]
mod calls;
#[path = "sidecar/config_file.rs"]
mod config_file;
#[path = "sidecar/deny.rs"]
mod deny;
#[path = "sidecar/dying.rs"]
mod dying;
#[path = "sidecar/feeds.rs"]
mod feeds;
#[cfg(target_os = "linux")]
#[path = "sidecar/life.rs"]
mod life;
#[path = "sidecar/page.rs"]
mod page;
#[path = "sidecar/permissions.rs"]
mod permissions;
#[path = "sidecar/previews.rs"]
mod previews;
#[path = "sidecar/restore.rs"]
mod restore;
#[path = "sidecar/sealed.rs"]
mod sealed;
#[cfg(unix)]
#[path = "sidecar/settings.rs"]
mod settings;

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::{Value, json};
use tauri::async_runtime::block_on;
use tauri::test::{MockRuntime, mock_builder, mock_context, noop_assets};
use tauri_plugin_kukuri::{Event, Feed, KukuriExt, Options, Position, Reader, State, with};
use tokio::time::timeout;

/// Hangs fail; nothing is as slow as this.
const PATIENCE: Duration = Duration::from_secs(60);

fn app(options: Options) -> tauri::App<MockRuntime> {
    mock_builder()
        .plugin(with(on_loopback(options)))
        .build(mock_context(noop_assets()))
        .expect("the app starts")
}

fn on_loopback(options: Options) -> Options {
    let config = json!({
        "enable_dht": false, "enable_dns": false, "enable_local": false, "enable_pkarr": false,
        "net": { "bind_v4": "127.0.0.1:0", "bind_v6": null },
    });
    Options { config: Some(config), ..options }
}

fn ephemeral() -> tauri::App<MockRuntime> {
    app(Options { ephemeral: true, ..Options::default() })
}

fn profile(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("kukuri-plugin-{name}-{}", std::process::id()))
}

async fn reaches(app: &tauri::App<MockRuntime>, fits: impl FnMut(&State) -> bool) -> State {
    let mut state = app.kukuri().state();
    timeout(PATIENCE, state.wait_for(fits)).await.expect("in time").expect("alive").clone()
}

async fn pid(app: &tauri::App<MockRuntime>) -> u32 {
    match reaches(app, |state| matches!(state, State::Running { .. })).await {
        State::Running { pid, .. } => pid,
        _ => unreachable!(),
    }
}

fn reader(name: &str) -> Reader {
    Reader { page: "main".into(), name: name.into() }
}

/// The next event of one type, with its position.
async fn hear(feed: &Feed, wanted: &str) -> (Position, Value) {
    let search = async {
        loop {
            let events = feed.next().await.expect("not refused");
            assert!(!events.is_empty(), "the feed ended before {wanted}");
            for Event { run, event } in events {
                let event: Value = serde_json::from_str(event.get()).unwrap();
                if event["type"] == wanted {
                    return (Position { run, seq: event["seq"].as_u64().unwrap() }, event);
                }
            }
        }
    };
    timeout(PATIENCE, search).await.expect("in time")
}

fn kill(pid: u32) {
    let pid = pid.to_string();
    let (program, arguments) =
        if cfg!(windows) { ("taskkill", vec!["/F", "/PID", &pid]) } else { ("kill", vec!["-9", &pid]) };
    assert!(std::process::Command::new(program).args(arguments).status().unwrap().success());
}

/// What the plugin queues for one reader.
const QUEUED: usize = 4096;

/// Send the direct messages with these numbers as ids, in order. Each must succeed.
async fn send(from: &tauri::App<MockRuntime>, to: &tauri::App<MockRuntime>, numbers: Range<usize>) {
    let ticket = to.kukuri().call::<Value>("node.ticket", json!({})).await.unwrap()["ticket"].take();
    for number in numbers {
        let message =
            json!({ "endpoint_id": ticket, "payload_b64": "aGk=", "message_id": number.to_string() });
        from.kukuri().call::<Value>("peer.send", message).await.unwrap();
    }
}

/// The next events must be the direct messages with these numbers. Returns their positions.
async fn receive(feed: &Feed, numbers: Range<usize>) -> Vec<Position> {
    let mut positions = Vec::new();
    while positions.len() < numbers.len() {
        let events = timeout(PATIENCE, feed.next()).await.expect("in time").expect("not refused");
        assert!(!events.is_empty(), "the feed ended");
        for Event { run, event } in events {
            let event: Value = serde_json::from_str(event.get()).unwrap();
            assert_eq!(event["message_id"], (numbers.start + positions.len()).to_string(), "{event}");
            positions.push(Position { run, seq: event["seq"].as_u64().unwrap() });
        }
    }
    positions
}

/// The direct message `number` gets no receipt, because it waits in the receiving sidecar.
async fn is_held_back(from: &tauri::App<MockRuntime>, to: &tauri::App<MockRuntime>, number: usize) {
    let ticket = to.kukuri().call::<Value>("node.ticket", json!({})).await.unwrap()["ticket"].take();
    from.kukuri().call::<Value>("peer.connect", json!({ "peer": ticket })).await.unwrap();
    let message = json!({
        "endpoint_id": ticket, "payload_b64": "aGk=", "message_id": number.to_string(), "timeout_ms": 2000,
    });
    assert_eq!(from.kukuri().call::<Value>("peer.send", message).await.unwrap_err().kind, "outcome_unknown");
}

#[test]
#[cfg(unix)]
fn a_lost_execute_bit_is_named() {
    let program = profile("not-executable");
    std::fs::write(&program, "#!/bin/sh\n").unwrap();
    let app = app(Options { program: Some(program.clone()), ephemeral: true, ..Options::default() });
    let error = block_on(app.kukuri().call::<Value>("ping", json!({}))).unwrap_err();
    assert!(error.message.contains("chmod +x"), "{error}");
    std::fs::remove_file(program).unwrap();
}

#[test]
fn a_reader_that_pauses_holds_senders_back_and_loses_nothing_in_a_reload_or_restart() {
    let (from, to) = (ephemeral(), ephemeral());
    block_on(async {
        let load = |after| to.kukuri().subscribe(reader("feed"), json!({ "types": ["peer.message"] }), after);
        let feed = load(None).await;
        send(&from, &to, 0..QUEUED).await;
        is_held_back(&from, &to, QUEUED).await;
        let first = receive(&feed, 0..1).await[0];

        // The page got a whole batch, but has handled only its first event.
        load(Some(first)).await;
        let feed = load(Some(first)).await;
        let last = receive(&feed, 1..QUEUED + 1).await.pop();

        // Only the plugin has these once their sidecar is dead.
        send(&from, &to, 5000..5100).await;
        to.kukuri().call::<Value>("ping", json!({})).await.expect("answered after those events");
        kill(pid(&to).await);
        reaches(&to, |state| matches!(state, State::Waiting { .. })).await;
        let feed = load(last).await;
        let first = receive(&feed, 5000..5100).await[0];
        let feed = load(Some(first)).await;

        // They leave less room for the events of the next sidecar.
        let end = 5001 + QUEUED;
        send(&from, &to, 5100..end).await;
        is_held_back(&from, &to, end).await;
        tokio::join!(receive(&feed, 5001..end + 101), send(&from, &to, end + 1..end + 101));
        tokio::join!(from.kukuri().close(), to.kukuri().close());
    });
}

#[test]
fn calls_are_answered_and_refused() {
    let app = ephemeral();
    block_on(async {
        let info: Value = app.kukuri().call("node.info", json!({})).await.unwrap();
        assert_eq!(info["endpoint_id"].as_str().map(str::len), Some(64));
        let refused = app.kukuri().call::<Value>("topic.leave", json!({ "topic_id": "00".repeat(32) })).await;
        assert_eq!(refused.unwrap_err().kind, "unknown_topic");
        app.kukuri().close().await;
        assert_eq!(app.kukuri().call::<Value>("ping", json!({})).await.unwrap_err().kind, "sidecar_ended");
    });
}

#[test]
#[cfg(target_os = "linux")]
fn close_returns_after_the_process_has_exited() {
    let app = ephemeral();
    block_on(async {
        let process = PathBuf::from(format!("/proc/{}", pid(&app).await));
        assert!(process.exists());
        app.kukuri().close().await;
        assert!(!process.exists());
        assert!(matches!(*app.kukuri().state().borrow(), State::Ended));
    });
}

#[test]
#[cfg(unix)]
fn the_sidecar_keeps_no_descriptor_of_the_app_open() {
    use std::{io::Read, os::fd::AsRawFd, os::unix::net::UnixStream};

    let (mut reader, writer) = UnixStream::pair().unwrap();
    reader.set_read_timeout(Some(PATIENCE)).unwrap();
    // SAFETY: this only clears close-on-exec on a descriptor that the test owns.
    assert_eq!(unsafe { libc::fcntl(writer.as_raw_fd(), libc::F_SETFD, 0) }, 0);
    let app = ephemeral();
    block_on(pid(&app));
    drop(writer);
    assert_eq!(reader.read(&mut [0]).expect("end of file"), 0);
    block_on(app.kukuri().close());
}

#[test]
fn a_killed_sidecar_is_replaced_and_its_feeds_go_on() {
    let app = ephemeral();
    block_on(async {
        let feed = app.kukuri().subscribe(reader("topics"), json!({ "types": ["topic.state"] }), None).await;
        let first = pid(&app).await;
        let join = json!({ "topic": "garden", "rendezvous": { "schemes": [] } });
        app.kukuri().call::<Value>("topic.join", &join).await.unwrap();
        let (before, _) = hear(&feed, "topic.state").await;

        kill(first);
        let waiting = reaches(&app, |state| matches!(state, State::Waiting { .. })).await;
        assert!(matches!(waiting, State::Waiting { reason, .. } if reason.kind == "sidecar_ended"));
        app.kukuri().call::<Value>("topic.join", &join).await.expect("it waits for the next process");
        let (after, _) = hear(&feed, "topic.state").await;
        assert_ne!(before.run, after.run);
        assert_ne!(first, pid(&app).await);
        app.kukuri().close().await;
    });
}

#[test]
fn a_page_that_is_loaded_again_hears_what_it_has_forgotten() {
    let app = ephemeral();
    block_on(async {
        let filter = json!({ "types": ["topic.state"] });
        let old = app.kukuri().subscribe(reader("feed"), filter.clone(), None).await;
        for topic in ["one", "two"] {
            let join = json!({ "topic": topic, "rendezvous": { "schemes": [] } });
            app.kukuri().call::<Value>("topic.join", join).await.unwrap();
        }
        let (first, told) = hear(&old, "topic.state").await;

        let all = app.kukuri().subscribe(reader("feed"), filter.clone(), None).await;
        assert_eq!(hear(&all, "topic.state").await.1, told);
        while !old.next().await.unwrap().is_empty() {} // it ends
        let newer = app.kukuri().subscribe(reader("feed"), filter.clone(), Some(first)).await;
        assert_eq!(hear(&newer, "topic.state").await.0.seq, first.seq + 1);
        // A position of an earlier process says nothing here.
        let stranger = Position { run: 1, seq: 1_000 };
        let all = app.kukuri().subscribe(reader("feed"), filter, Some(stranger)).await;
        assert_eq!(hear(&all, "topic.state").await.1, told);
        app.kukuri().close().await;
    });
}

#[test]
fn reloads_use_up_no_subscriptions() {
    let app = ephemeral();
    block_on(async {
        pid(&app).await;
        for round in 0..20 {
            let types = if round % 2 == 0 { "topic.state" } else { "peer.state" };
            app.kukuri().subscribe(reader("feed"), json!({ "types": [types] }), None).await;
        }
        for name in ["2", "3", "4", "5", "6", "7", "8", "9", "10", "11", "12", "13", "14", "15", "16"] {
            app.kukuri().subscribe(reader(name), json!({}), None).await;
        }
        let last = app.kukuri().subscribe(reader("17"), json!({}), None).await;
        assert_eq!(last.next().await.unwrap_err().kind, "limit_reached");
        app.kukuri().unsubscribe(|reader, _| reader.name == "8").await;
        let last = app.kukuri().subscribe(reader("17"), json!({ "types": ["topic.state"] }), None).await;
        app.kukuri()
            .call::<Value>("topic.join", json!({ "topic": "x", "rendezvous": { "schemes": [] } }))
            .await
            .unwrap();
        hear(&last, "topic.state").await;
        app.kukuri().close().await;
    });
}

#[test]
fn a_refused_subscription_keeps_no_process_from_starting() {
    let app = ephemeral();
    block_on(async {
        let feed = app.kukuri().subscribe(reader("bad"), json!({ "types": 5 }), None).await;
        assert_eq!(feed.next().await.unwrap_err().kind, "invalid_params");
        pid(&app).await;
        app.kukuri().close().await;
    });
}

#[test]
fn a_profile_in_use_is_told_and_tried_again_when_asked() {
    let options = Options { data_dir: Some(profile("in-use")), ..Options::default() };
    let (first, second) = (app(options.clone()), app(options.clone()));
    block_on(async {
        // Whoever is first has it.
        let failed = |state: &State| matches!(state, State::Failed { .. });
        let (winner, loser) = tokio::select! {
            _ = reaches(&first, failed) => (&second, &first),
            _ = reaches(&second, failed) => (&first, &second),
        };
        let refused = loser.kukuri().call::<Value>("node.info", json!({})).await.unwrap_err();
        assert_eq!(refused.kind, "profile_in_use");
        pid(winner).await;
        winner.kukuri().close().await;
        loser.kukuri().start();
        pid(loser).await;
        loser.kukuri().close().await;
    });
    std::fs::remove_dir_all(options.data_dir.unwrap()).unwrap();
}

#[test]
fn a_program_that_is_not_there_is_named() {
    let program = Some(PathBuf::from("nowhere/kukuri-sidecar"));
    let app = app(Options { program, ephemeral: true, ..Options::default() });
    let refused = block_on(app.kukuri().call::<Value>("ping", json!({}))).unwrap_err();
    assert_eq!(refused.kind, "sidecar_missing");
    let anchored = std::env::current_dir().unwrap().join("nowhere").join("kukuri-sidecar");
    assert!(refused.message.contains(anchored.to_str().unwrap()), "{refused}");
}

//! Settings outlast the process.

use std::collections::HashMap;
use std::io::{BufRead, BufReader};
use std::net::UdpSocket;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::task::Poll;

use serde::Deserialize;
use serde_json::{Map, Value, json, value::RawValue};
use tauri::async_runtime::block_on;
use tauri::test::{MockRuntime, mock_builder, mock_context, noop_assets};
use tauri_plugin_kukuri::{KukuriExt, Options, Result, State, with};

use super::page::{Page, Rules};
use super::{PATIENCE, ephemeral, kill, pid, profile, reaches};

type App = tauri::App<MockRuntime>;

async fn call(app: &App, method: &str, params: Value) -> Result<Value> {
    app.kukuri().call(method, params).await
}

async fn set(app: &App, patch: Value) -> Result<Value> {
    call(app, "config.set", json!({ "patch": patch })).await
}

async fn config(app: &App) -> Value {
    call(app, "config.get", json!({})).await.unwrap()
}

async fn crash(app: &App, pid: u32) {
    kill(pid);
    reaches(app, |state| matches!(state, State::Waiting { .. })).await;
}

async fn restart(app: &App) {
    crash(app, pid(app).await).await;
    app.kukuri().start();
    pid(app).await;
}

/// Begins a call, and gives it up before its answer.
async fn give_up(call: impl Future<Output = Result<Value>>) {
    tokio::select! { biased; _ = call => panic!("it was answered"), () = async {} => {} }
}

#[test]
fn a_page_sees_masks_and_writes_them_back_without_harm() {
    let allow = vec![json!({ "methods": ["config.get", "config.set"] })];
    let page =
        Page::open(Options { ephemeral: true, ..Options::default() }, Rules { allow, ..Rules::default() });
    let ask = |method, params| page.ask("call", json!({ "method": method, "params": params }));
    let values = |proxy_url, token| {
        let relay = json!({ "urls": ["https://127.0.0.1:9/"], "token": token });
        json!({ "offline": true, "net": { "proxy_url": proxy_url }, "relay": relay })
    };
    block_on(set(&page.app, values("http://ada:hush@127.0.0.1:9", "hush"))).unwrap();
    let before = block_on(config(&page.app));
    assert_eq!(before["config"]["relay"]["token"], "hush");

    for params in [Value::Null, json!({}), json!({ "masked": false })] {
        let shown = ask("config.get", params).unwrap();
        assert_eq!(shown["config"]["net"]["proxy_url"], "http://***@127.0.0.1:9");
        assert!(!shown.to_string().contains("hush"));
    }
    assert_eq!(ask("config.get", json!([])).unwrap_err(), "invalid_params");
    let write = |patch| ask("config.set", json!({ "patch": patch, "masked": false }));
    assert_eq!(write(values("http://***@127.0.0.1:9", "***")).unwrap()["changed"], json!([]));
    assert_eq!(write(values("http://***@127.0.0.1:10", "***")).unwrap_err(), "invalid_config");
    assert_eq!(
        write(json!({ "relay": { "urls": ["https://127.0.0.1:10/"] } })).unwrap_err(),
        "invalid_config"
    );

    block_on(restart(&page.app));
    assert_eq!(block_on(config(&page.app)), before);
}

#[test]
fn random_patches_survive_a_kill() {
    let patches = [
        json!({ "max_peers": 7 }),
        json!({ "max_peers": null }),
        json!({ "max_peers": 0, "persist_peers": false }),
        json!({ "connect": { "backoff_min_ms": 5000 } }),
        json!({ "connect": { "backoff_max_ms": 1000, "timeout_ms": 200 } }),
        json!({ "connect": null }),
        json!({ "connect": 5 }),
        json!({ "relay": { "mode": "only", "token": "a" } }),
        json!({ "relay": { "mode": null }, "offline": null }),
        json!({ "relay": { "nonsense": null, "mode": "prefer" } }),
        json!({ "rendezvous": { "schemes": ["tracker", "provider"] } }),
        json!({ "rendezvous": { "schemes": [] }, "log": {} }),
        json!({ "net": { "bind_v6": "off", "port_hours": 3 } }),
    ];
    let app = ephemeral();
    let mut seed = 112_358_u64;
    let mut random = |below: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) as usize % below
    };
    let mut any = || match random(6) {
        0 => call(&app, "node.set_offline", json!({ "offline": random(2) == 0 })),
        kind => {
            call(&app, "config.set", json!({ "patch": patches[random(patches.len())], "dry_run": kind == 1 }))
        }
    };
    block_on(async {
        let (first, mut refusals) = (config(&app).await, 0);
        for round in 0..6 {
            if round % 2 == 1 {
                crash(&app, pid(&app).await).await; // The first calls find no process.
            }
            for _ in 0..3 {
                let start = async { app.kukuri().start() };
                let (a, b, c, d, ()) = tokio::join!(biased; any(), any(), any(), any(), start);
                for error in [a, b, c, d].into_iter().filter_map(Result::err) {
                    assert_eq!(error.kind, "invalid_config");
                    refusals += 1;
                }
            }
            let before = config(&app).await;
            assert_ne!(before, first);
            restart(&app).await;
            assert_eq!(config(&app).await, before, "round {round}");
        }
        assert!(refusals > 0);
        app.kukuri().close().await;
    });
}

#[test]
fn wrong_patches_without_an_answer_cost_no_start_and_no_other_patch() {
    let app = ephemeral();
    block_on(async {
        set(&app, json!({ "relay": { "mode": "only" } })).await.unwrap();
        let stopped = pid(&app).await;
        // SAFETY: this only signals the sidecar of this test, which then answers nothing.
        assert_eq!(unsafe { libc::kill(stopped as i32, libc::SIGSTOP) }, 0);
        let (cut_off, good, section, pair, unknown, last, ()) = tokio::join!(
            biased;
            set(&app, json!({ "max_peers": 0, "persist_peers": false })),
            set(&app, json!({ "connect": { "backoff_min_ms": 5000 } })),
            set(&app, json!({ "relay": "prefer" })),
            set(&app, json!({ "connect": { "backoff_max_ms": 1000 } })),
            set(&app, json!({ "nonsense": null, "net": { "bind_v6": "[::1]:0" }, "limits": { "topics": 3 } })),
            set(&app, json!({ "relay": { "token": "a" } })),
            crash(&app, stopped),
        );
        assert_eq!([cut_off, section, pair, unknown].map(|one| one.unwrap_err().kind), ["invalid_config"; 4]);
        assert!(good.is_ok() && last.is_ok());
        for _ in 0..2 {
            let config = config(&app).await["config"].take();
            let fields = [
                "/persist_peers",
                "/connect/backoff_min_ms",
                "/relay/mode",
                "/relay/token",
                "/limits/topics",
            ];
            assert_eq!(
                json!(fields.map(|field| config.pointer(field))),
                json!([true, 5000, "only", "a", 64])
            );
            assert_ne!(config["net"]["bind_v6"], "[::1]:0");
            restart(&app).await;
        }
        app.kukuri().close().await;
    });
}

#[test]
fn a_patch_without_a_process_is_part_of_the_start_unless_it_is_given_up() {
    let app = ephemeral();
    block_on(async {
        crash(&app, pid(&app).await).await;
        give_up(set(&app, json!({ "max_peers": 7 }))).await;
        let answer = set(&app, json!({ "persist_peers": false })).await.unwrap();
        assert_eq!(answer["changed"], json!([]), "the process has started with it");
        assert_eq!(config(&app).await["config"]["max_peers"], 50);

        crash(&app, pid(&app).await).await;
        reaches(&app, |state| !matches!(state, State::Waiting { .. })).await;
        set(&app, json!({ "max_peers": 9 })).await.unwrap();
        restart(&app).await;
        let config = config(&app).await["config"].take();
        assert_eq!([&config["max_peers"], &config["persist_peers"]], [&json!(9), &json!(false)]);
        app.kukuri().close().await;
    });
}

/// The cases that the Node and Python clients run too.
#[derive(Deserialize)]
struct Table {
    env: HashMap<String, String>,
    config: Map<String, Value>,
    cases: Vec<Box<RawValue>>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    name: String,
    config: Map<String, Value>,
    answered: Vec<Value>,
    cut_off: Vec<Value>,
    waiting: Vec<Value>,
    changed: Map<String, Value>,
}

/// Returns a script that starts the sidecar with `env`, which the other tests of this process must not get.
fn program_with(name: &str, env: &HashMap<String, String>) -> PathBuf {
    let variables: Vec<_> = env.iter().map(|(name, value)| format!("{name}={value}")).collect();
    script(name, &format!("exec env {} \"$KUKURI_SIDECAR_BIN\"", variables.join(" ")))
}

fn script(name: &str, line: &str) -> PathBuf {
    let (script, path) = (format!("#!/bin/sh\n{line}\n"), profile(name));
    // A file that this process opens for writing is busy while another thread forks.
    let write = r#"printf %s "$0" > "$1" && chmod +x "$1""#;
    assert!(Command::new("sh").args(["-c", write, script.as_str()]).arg(&path).status().unwrap().success());
    path
}

/// Makes the calls at once, in their order, and returns the kind of each one's error, or null.
async fn outcomes(app: &App, calls: &[Value]) -> Vec<Value> {
    let mut running = Vec::new();
    for one in calls {
        let mut params = one.clone();
        params.as_object_mut().unwrap().remove("error");
        let mut answer = Box::pin(call(app, "config.set", params));
        let first = std::future::poll_fn(|context| Poll::Ready(answer.as_mut().poll(context))).await;
        running.push((first, answer));
    }
    let mut kinds = Vec::new();
    for (first, answer) in running {
        let result = match first {
            Poll::Ready(result) => result,
            Poll::Pending => answer.await,
        };
        kinds.push(json!(result.err().map(|error| error.kind)));
    }
    kinds
}

fn errors(calls: &[Value]) -> Vec<Value> {
    calls.iter().map(|one| one["error"].clone()).collect()
}

async fn run_case(app: &App, case: &Case) {
    let name = &case.name;
    let mut expected = config(app).await["config"].take();
    for (field, value) in &case.changed {
        *expected.pointer_mut(&format!("/{}", field.replace('.', "/"))).unwrap() = value.clone();
    }
    assert_eq!(outcomes(app, &case.answered).await, errors(&case.answered), "{name}");
    let stopped = pid(app).await;
    // SAFETY: this only signals the sidecar of this test, which then answers nothing.
    assert_eq!(unsafe { libc::kill(stopped as i32, libc::SIGSTOP) }, 0);
    let while_down = async {
        crash(app, stopped).await;
        let start = async { app.kukuri().start() };
        tokio::join!(biased; outcomes(app, &case.waiting), start).0
    };
    let (_, waited) = tokio::join!(biased; outcomes(app, &case.cut_off), while_down);
    assert_eq!(waited, errors(&case.waiting), "{name}");
    assert_eq!(config(app).await["config"], expected, "{name}");
    restart(app).await;
    assert_eq!(config(app).await["config"], expected, "{name}");
    app.kukuri().close().await;
}

#[test]
fn the_cases_of_all_clients() {
    let text = include_str!("../../../../tests/packages/settings_after_a_crash.json");
    let table: Table = serde_json::from_str(text).unwrap();
    let program = program_with("locked", &table.env);
    // No string of Rust can hold half an emoji.
    for raw in table.cases.iter().filter(|raw| !raw.get().contains(r"\ud83c")) {
        let case: Case = serde_json::from_str(raw.get()).unwrap();
        let mut given = table.config.clone();
        given.extend(case.config.clone());
        let options = Options {
            config: Some(Value::Object(given)),
            data_dir: None,
            ephemeral: true,
            program: Some(program.clone()),
        };
        let app = mock_builder().plugin(with(options)).build(mock_context(noop_assets())).unwrap();
        block_on(run_case(&app, &case));
    }
    std::fs::remove_file(program).unwrap();
}

fn listener() -> (UdpSocket, String) {
    let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    (socket, address)
}

/// Empties the socket, and returns whether a packet was in it.
fn drain(socket: &UdpSocket) -> bool {
    socket.set_nonblocking(true).unwrap();
    let count = std::iter::from_fn(|| socket.recv(&mut [0; 2048]).ok()).count();
    socket.set_nonblocking(false).unwrap();
    count > 0
}

/// Returns whether the DHT's node and the peer get a packet from a restarted sidecar that has had `patch`.
async fn reached_after(patch: Value, relay: &Value) -> [bool; 2] {
    let (app, other) = (ephemeral(), ephemeral());
    let ((dht, dht_address), (peer, peer_address)) = (listener(), listener());
    let id = call(&other, "node.info", json!({})).await.unwrap()["endpoint_id"].take();
    other.kukuri().close().await;
    let peers = [format!("{}@{peer_address}", id.as_str().unwrap())];
    let open = json!({
        "enable_dht": true, "dht": { "bootstrap_nodes": [dht_address] }, "bootstrap_peers": peers,
        "relay": { "urls": [relay] }, "connect": { "timeout_ms": 1000 },
    });
    set(&app, open).await.unwrap();
    for socket in [&dht, &peer] {
        socket.recv(&mut [0; 2048]).expect("it is reached before the patch");
    }
    set(&app, patch).await.unwrap();
    crash(&app, pid(&app).await).await;
    let _ = [&dht, &peer].map(drain);
    app.kukuri().start();
    // Nobody answers, so the sidecar has tried all that it may when this call fails.
    call(&app, "peer.connect", json!({ "peer": peers[0] })).await.unwrap_err();
    app.kukuri().close().await;
    [&dht, &peer].map(drain)
}

#[test]
fn no_part_of_a_refused_patch_lets_a_packet_out_after_a_kill() {
    let locked = HashMap::from([("KUKURI_SIDECAR_PERSIST_PEERS".into(), "true".into())]);
    let program = program_with("quiet", &locked);
    let outcome_of = |patch: Value| {
        let (dht, address) = listener();
        let app =
            super::app(Options { ephemeral: true, program: Some(program.clone()), ..Options::default() });
        block_on(async {
            set(&app, json!({ "dht": { "bootstrap_nodes": [address] } })).await.unwrap();
            crash(&app, pid(&app).await).await;
            let (answer, ()) = tokio::join!(biased; set(&app, patch), async { app.kukuri().start() });
            let nobody = json!({ "endpoint_id": "ab".repeat(32), "timeout_ms": 300 });
            call(&app, "discovery.resolve", nobody).await.unwrap_err();
            app.kukuri().close().await;
            (answer.err().map(|error| error.kind), drain(&dht))
        })
    };
    let refused = json!({ "enable_dht": true, "persist_peers": false });
    assert_eq!(outcome_of(refused), (Some("env_locked".into()), false));
    assert_eq!(outcome_of(json!({ "enable_dht": true })), (None, true));
    std::fs::remove_file(program).unwrap();
}

#[test]
fn no_packet_leaves_under_earlier_settings() {
    let mut relay = Command::new(std::env::var_os("KUKURI_SIDECAR_BIN").expect("it names the sidecar"))
        .args(["serve", "relay"])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let line = BufReader::new(relay.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
    let served: Value = serde_json::from_str(&line).unwrap();
    let url = json!(format!("http://{}", served["addresses"][0].as_str().unwrap()));
    block_on(async {
        assert_eq!(reached_after(json!({}), &url).await, [true, true]);
        assert_eq!(reached_after(json!({ "enable_dht": false }), &url).await, [false, true]);
        assert_eq!(reached_after(json!({ "relay": { "mode": "only" } }), &url).await, [false, false]);
    });
    relay.wait().unwrap(); // It closes stdin, which ends the relay.
}

#[test]
fn patches_that_would_not_fit_into_the_start_are_refused_at_once_and_cost_no_other() {
    let app = ephemeral();
    // Each quote takes two bytes in its own call, and four in `initialize`.
    let quotes = |count| json!({ "patch": { "relay": { "token": "\"".repeat(count) } } });
    let empty = json!({ "method": "config.set", "params_json": r#"{"patch":{"a":""}}"# });
    let full = |more| json!({ "patch": { "a": "a".repeat(512 * 1024 - empty.to_string().len() + more) } });
    let kinds_while_down = async |calls: &[Value]| {
        crash(&app, pid(&app).await).await;
        json!(tokio::join!(biased; outcomes(&app, calls), async { app.kukuri().start() }).0)
    };
    block_on(async {
        let small = json!({ "patch": { "max_peers": 7 } });
        let calls = [quotes(300_000), quotes(100_000), quotes(100_000), quotes(100_000), small.clone()];
        let kinds = json!(["invalid_params", "invalid_config", "limit_reached", "limit_reached", null]);
        assert_eq!(kinds_while_down(&calls).await, kinds);
        let kinds = json!(["invalid_params", "invalid_config", "limit_reached"]);
        assert_eq!(kinds_while_down(&[full(1), full(0), small]).await, kinds);
        assert_eq!(config(&app).await["config"]["max_peers"], 7);
        app.kukuri().close().await;
    });
}

/// Restarts into the real sidecar with `line` around it, while `patch` waits. Returns why the plugin has given up.
fn refusal_of(name: &str, line: &str, patch: Option<Value>) -> Value {
    let program = script(name, r#"exec "$KUKURI_SIDECAR_BIN""#);
    let app = super::app(Options { ephemeral: true, program: Some(program.clone()), ..Options::default() });
    let reason = block_on(async {
        let first = pid(&app).await;
        script(name, line);
        crash(&app, first).await;
        let waiting = async {
            match patch {
                Some(patch) => set(&app, patch).await,
                None => call(&app, "ping", json!({})).await,
            }
        };
        let (answer, ()) = tokio::join!(biased; waiting, async { app.kukuri().start() });
        assert!(matches!(*app.kukuri().state().borrow(), State::Failed { .. }));
        app.kukuri().close().await;
        answer.unwrap_err()
    });
    std::fs::remove_file(program).unwrap();
    json!([reason.kind, reason.details["sidecar"]])
}

#[test]
#[cfg(target_os = "linux")] // Other seds have no -u.
fn a_restart_into_an_older_sidecar_is_the_last() {
    let relabelled = r#""$KUKURI_SIDECAR_BIN" | sed -u 's/"version":"[^"]*"/"version":"0.9.0"/'"#;
    assert_eq!(refusal_of("older", relabelled, None), json!(["sidecar_too_old", "0.9.0"]));
    // A sidecar that does not know the param refuses it as ours refuses one of another name.
    let unknowing =
        r#"sed -u s/unanswered/unheard_of/ | "$KUKURI_SIDECAR_BIN" | sed -u s/unheard_of/unanswered/g"#;
    let patch = json!({ "max_peers": 7 });
    assert_eq!(refusal_of("unknowing", unknowing, Some(patch)), json!(["sidecar_too_old", "before 0.12.0"]));
}

//! Keeps the app's changes to the configuration, so that every later process starts with them.
//!
//! Patches go to the sidecar one at a time, in the order of their calls. `initialize` judges those that have no answer
//! yet, and that process is then asked for their answers.

use std::collections::VecDeque;
use std::sync::Mutex;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};
use tokio::sync::{Notify, oneshot};

use crate::error::{Error, Result};
use crate::process::Process;
use crate::version;

type Answer = Result<Box<RawValue>>;

/// Half a frame, which leaves the other half to the rest of `initialize`.
const MAX_UNANSWERED_BYTES: usize = 512 << 10;

/// A call of `config.set` or `node.set_offline`.
#[derive(Clone)]
pub(crate) struct Change {
    method: &'static str,
    params: Value,
}

struct Unanswered {
    change: Change,
    /// Its size in `initialize`.
    bytes: usize,
    answer: oneshot::Sender<Answer>,
    /// A process may have applied it, so it stays when its caller gives up.
    was_sent: bool,
}

pub(crate) struct Settings {
    kept: Mutex<Kept>,
    news: Notify,
}

struct Kept {
    /// The app's configuration with every patch that a sidecar has accepted.
    accepted: Value,
    unanswered: VecDeque<Unanswered>,
}

#[derive(Deserialize)]
struct Started {
    version: String,
    #[serde(default)]
    applied: Vec<bool>,
}

impl Change {
    /// None if the call changes no setting.
    pub(crate) fn of(method: &str, params: &impl Serialize) -> Option<Self> {
        let method = ["config.set", "node.set_offline"].into_iter().find(|one| *one == method)?;
        let params = serde_json::to_value(params).ok()?;
        (params.is_object() && params["dry_run"] != true).then_some(Self { method, params })
    }

    /// What the change has done, if the sidecar has accepted it.
    fn patch(&self) -> Value {
        let mut patch =
            if self.method == "config.set" { &self.params["patch"] } else { &self.params }.clone();
        if self.params["masked"] == true {
            drop_masks(&mut patch);
        }
        patch
    }

    /// As an item of `unanswered`.
    fn item(&self) -> Value {
        json!({ "method": self.method, "params_json": self.params.to_string() })
    }
}

impl Settings {
    pub(crate) fn new(config: Value) -> Self {
        Self { kept: Mutex::new(Kept { accepted: config, unanswered: VecDeque::new() }), news: Notify::new() }
    }

    /// Dropping the result withdraws the change, unless a process has already got it.
    pub(crate) fn ask(&self, change: Change) -> Result<oneshot::Receiver<Answer>> {
        let (answer, answered) = oneshot::channel();
        let bytes = change.item().to_string().len();
        let mut kept = self.kept.lock().unwrap();
        kept.drop_withdrawn();
        kept.require_room(bytes)?;
        kept.unanswered.push_back(Unanswered { change, bytes, answer, was_sent: false });
        self.news.notify_one();
        Ok(answered)
    }

    /// Call `initialize` with the accepted configuration and the changes that have no answer. Refuses an older sidecar.
    pub(crate) async fn initialize(&self, process: &Process, mut params: Value) -> Result<()> {
        let changes: Vec<_> = {
            let mut kept = self.kept.lock().unwrap();
            kept.drop_withdrawn();
            params["config"] = kept.accepted.clone();
            kept.unanswered.iter().map(|one| one.change.clone()).collect()
        };
        if !changes.is_empty() {
            params["unanswered"] = changes.iter().map(Change::item).collect();
        }
        let result = process.call("initialize", params, None).await.map_err(|error| {
            // Such a sidecar does not start, and so does not tell its version.
            let is_older = error.kind == "invalid_params" && error.details["path"] == "unanswered";
            if is_older { version::too_old("before 0.12.0") } else { error }
        })?;
        let started: Started = serde_json::from_str(result.get())
            .map_err(|error| Error::new("invalid_result", format!("initialize: {error}")))?;
        version::require(&started.version)?;
        let mut kept = self.kept.lock().unwrap();
        for (change, _) in changes.iter().zip(started.applied).filter(|(_, is_applied)| *is_applied) {
            merge(&mut kept.accepted, &change.patch());
        }
        Ok(())
    }

    /// Send the changes to `process` as they come. Returns why it has ended.
    pub(crate) async fn serve(&self, process: &Process) -> Error {
        loop {
            tokio::select! {
                reason = process.ended() => return reason,
                () = self.news.notified() => self.send_all(process).await,
            }
        }
    }

    /// Returns when every change has its answer, or when the process has died.
    pub(crate) async fn send_all(&self, process: &Process) {
        while let Some((method, params)) = self.next_call() {
            let answer = process.call(method, params, None).await;
            if answer.as_ref().is_err_and(|error| error.kind == "sidecar_ended") {
                return;
            }
            let caller = self.kept.lock().unwrap().settle(answer.is_ok());
            let _ = caller.send(answer); // It may have given up.
        }
    }

    fn next_call(&self) -> Option<(&'static str, Value)> {
        let mut kept = self.kept.lock().unwrap();
        kept.drop_withdrawn();
        let first = kept.unanswered.front_mut()?;
        first.was_sent = true;
        Some((first.change.method, first.change.params.clone()))
    }
}

impl Kept {
    fn drop_withdrawn(&mut self) {
        self.unanswered.retain(|one| one.was_sent || !one.answer.is_closed());
    }

    fn require_room(&self, bytes: usize) -> Result<()> {
        if bytes > MAX_UNANSWERED_BYTES {
            let reason = "a change of the settings may have at most 512 KiB: split it";
            let details = json!({ "path": "", "reason": reason });
            return Err(Error { details, ..Error::new("invalid_params", reason) });
        }
        if bytes + self.unanswered.iter().map(|one| one.bytes).sum::<usize>() > MAX_UNANSWERED_BYTES {
            let message = "512 KiB of changes of the settings have no answer yet: await them first";
            let details =
                json!({ "limit": "unanswered_bytes", "max": MAX_UNANSWERED_BYTES, "retry_at_ms": null });
            return Err(Error { details, retryable: true, ..Error::new("limit_reached", message) });
        }
        Ok(())
    }

    /// The first change has its answer. Returns its caller.
    fn settle(&mut self, is_accepted: bool) -> oneshot::Sender<Answer> {
        let first = self.unanswered.pop_front().expect("a change that was sent stays until its answer");
        if is_accepted {
            merge(&mut self.accepted, &first.change.patch());
        }
        first.answer
    }
}

/// The sidecar leaves a field with a mask unchanged.
fn drop_masks(patch: &mut Value) {
    if let Some(fields) = patch.as_object_mut() {
        fields.values_mut().for_each(drop_masks);
        fields.retain(|_, value| !value.to_string().contains("***"));
    }
}

/// As the sidecar does it: sections are merged, lists are replaced, and null deletes a field or a section.
fn merge(config: &mut Value, patch: &Value) {
    let Some(patch) = patch.as_object() else { return *config = patch.clone() };
    if !config.is_object() {
        *config = json!({});
    }
    for (name, value) in patch {
        match config.as_object_mut() {
            Some(fields) if value.is_null() => drop(fields.remove(name)),
            _ => merge(&mut config[name], value),
        }
    }
}

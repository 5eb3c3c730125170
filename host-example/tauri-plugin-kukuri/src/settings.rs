//! Keeps the app's changes to the configuration, so that every later process starts with them.
//!
//! Patches go to the sidecar one at a time, in the order of their calls. One that has no answer yet is merged into
//! `initialize` too, and that process is then asked for the answer.

use std::collections::VecDeque;
use std::sync::Mutex;

use serde::Serialize;
use serde_json::{Map, Value, json, value::RawValue};
use tokio::sync::{Notify, oneshot};

use crate::error::{Error, Result};
use crate::process::Process;

type Answer = Result<Box<RawValue>>;

/// Each section's fields that the sidecar judges together.
const PAIRS: [(&str, [&str; 2]); 2] =
    [("connect", ["backoff_min_ms", "backoff_max_ms"]), ("net", ["bind_v4", "bind_v6"])];

/// A call of `config.set` or `node.set_offline`.
pub(crate) struct Change {
    method: &'static str,
    params: Value,
    patch: Value,
}

struct Unanswered {
    change: Change,
    answer: oneshot::Sender<Answer>,
    /// A process may have applied it, so it stays when its caller gives up.
    was_sent: bool,
    /// It is part of the latest `initialize`.
    is_merged: bool,
    /// `initialize` was refused for it. Only the answer to its own call is certain, so it is still sent.
    is_suspect: bool,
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

impl Change {
    /// None if the call changes no setting.
    pub(crate) fn of(method: &str, params: &impl Serialize) -> Option<Self> {
        let method = ["config.set", "node.set_offline"].into_iter().find(|one| *one == method)?;
        let params = serde_json::to_value(params).ok().filter(|params| params["dry_run"] != true)?;
        let patch = match method {
            "config.set" => params.get("patch").filter(|patch| patch.is_object())?.clone(),
            _ => json!({ "offline": params["offline"].as_bool()? }),
        };
        Some(Self { method, params, patch })
    }

    fn pairs(&self) -> impl Iterator<Item = &'static str> {
        PAIRS.into_iter().filter_map(|(section, fields)| {
            let values = self.patch.get(section)?;
            (values.is_null() || fields.iter().any(|field| values.get(field).is_some())).then_some(section)
        })
    }

    /// `initialize` does not see the other params, so it could accept the patch of a call that is refused for them.
    fn has_usual_params(&self) -> bool {
        let is_usual = |(name, value): (&String, &Value)| match (self.method, name.as_str()) {
            ("config.set", "persist" | "dry_run") => value.is_boolean(),
            (method, name) => {
                matches!((method, name), ("config.set", "patch") | ("node.set_offline", "offline"))
            }
        };
        self.params.as_object().into_iter().flatten().all(is_usual)
    }
}

impl Settings {
    pub(crate) fn new(config: Value) -> Self {
        Self { kept: Mutex::new(Kept { accepted: config, unanswered: VecDeque::new() }), news: Notify::new() }
    }

    /// Dropping the result withdraws the change, unless a process has already got it.
    pub(crate) fn ask(&self, change: Change) -> oneshot::Receiver<Answer> {
        let (answer, answered) = oneshot::channel();
        let mut kept = self.kept.lock().unwrap();
        kept.drop_withdrawn();
        let new = Unanswered { change, answer, was_sent: false, is_merged: false, is_suspect: false };
        kept.unanswered.push_back(new);
        self.news.notify_one();
        answered
    }

    /// The `config` of the next `initialize`.
    pub(crate) fn for_start(&self) -> Value {
        let mut kept = self.kept.lock().unwrap();
        kept.unanswered.iter_mut().for_each(|one| one.is_merged = false);
        kept.drop_withdrawn();
        let mut config = kept.accepted.clone();
        let mut pairs = Vec::new();
        for one in &mut kept.unanswered {
            // Otherwise the earlier patch would be judged against this later one.
            let must_wait = one.change.pairs().any(|pair| pairs.contains(&pair));
            pairs.extend(one.change.pairs());
            let can_merge = one.change.has_usual_params() && fits(&config, &one.change.patch);
            one.is_merged = can_merge && !one.is_suspect && !must_wait;
            if one.is_merged {
                merge(&mut config, &one.change.patch);
            }
        }
        config
    }

    /// `initialize` has failed. Returns whether to try again at once, without the patch that is to blame.
    pub(crate) fn blame(&self, error: &Error) -> bool {
        let mut kept = self.kept.lock().unwrap();
        let suspect = kept.suspect(error);
        match suspect {
            Some(index) => kept.unanswered[index].is_suspect = true,
            None => kept.unanswered.iter_mut().for_each(|one| one.is_suspect = false),
        }
        suspect.is_some()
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
            let (caller, undo) = self.kept.lock().unwrap().settle(answer.is_ok());
            if let Some(patch) = undo {
                take_back(process, patch).await;
            }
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
        self.unanswered.retain(|one| one.was_sent || one.is_merged || !one.answer.is_closed());
    }

    /// The first change has its answer. Returns its caller, and a patch if the process has started with a refused one.
    fn settle(&mut self, is_accepted: bool) -> (oneshot::Sender<Answer>, Option<Value>) {
        let before = self.running();
        let first = self.unanswered.pop_front().expect("a change that was sent stays until its answer");
        if is_accepted {
            merge(&mut self.accepted, &first.change.patch);
        }
        (first.answer, if is_accepted { None } else { difference("", &before, &self.running()) })
    }

    fn running(&self) -> Value {
        let mut config = self.accepted.clone();
        for one in self.unanswered.iter().filter(|one| one.is_merged) {
            merge(&mut config, &one.change.patch);
        }
        config
    }

    /// The last merged patch that names the refused field, or else its section, whose fields depend on each other.
    fn suspect(&self, error: &Error) -> Option<usize> {
        if !matches!(error.kind.as_str(), "invalid_config" | "invalid_params" | "parse_error") {
            return None;
        }
        let field = error.details["field"].as_str().unwrap_or_default();
        let section = field.split('.').next().unwrap_or_default();
        let pointer = format!("/{}", field.replace('.', "/"));
        let last = |names: &dyn Fn(&Value) -> bool| {
            self.unanswered.iter().rposition(|one| one.is_merged && names(&one.change.patch))
        };
        last(&|patch| patch.pointer(&pointer).or(patch.get(field)).is_some_and(|value| !value.is_null()))
            .or_else(|| last(&|patch| patch.get(section).is_some()))
            // An accepted field can fail by itself, as a port that is in use does. No patch is to blame for that.
            .or_else(|| last(&|_| self.accepted.pointer(&pointer).is_none()))
    }
}

/// Send the patch that undoes a refused one. If that fails too, the next start undoes it.
async fn take_back(process: &Process, mut patch: Value) {
    while let Err(error) = process.call("config.set", json!({ "patch": patch }), None).await {
        let field = error.details["field"].as_str().unwrap_or_default();
        match patch.pointer_mut(&format!("/{}", field.replace('.', "/"))) {
            // The app's own value of a locked field is refused as well, but null is not.
            Some(value) if error.kind == "env_locked" && !value.is_null() => *value = Value::Null,
            _ => return,
        }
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

/// False if the patch mistakes a section for a field or the reverse. Merging it would lose settings.
fn fits(config: &Value, patch: &Value) -> bool {
    match patch.as_object() {
        Some(fields) if config.is_object() => fields.iter().all(|(name, value)| fits(&config[name], value)),
        _ => config.is_null() || patch.is_null() || config.is_object() == patch.is_object(),
    }
}

/// The patch that turns `from` into `to`, which are the values of the field or section `name`.
fn difference(name: &str, from: &Value, to: &Value) -> Option<Value> {
    let (Some(old), Some(new)) = (from.as_object(), to.as_object()) else {
        return (from != to).then(|| to.clone());
    };
    let changed = |field: &String| match (old.get(field), new.get(field)) {
        (old, new) if old == new => None,
        // `initialize` reads null as no socket, for which a patch has another word.
        (_, Some(Value::Null)) if name == "net" && field.starts_with("bind_") => Some(json!("off")),
        _ => difference(field, &from[field], &to[field]),
    };
    let patch: Map<_, _> =
        old.keys().chain(new.keys()).filter_map(|field| Some((field.clone(), changed(field)?))).collect();
    (!patch.is_empty()).then_some(Value::Object(patch))
}

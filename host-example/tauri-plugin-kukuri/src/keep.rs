//! A sidecar that is started again when it dies: after 1 s, 2 s, 4 s … 30 s, after 1 s again when one lived a minute.
//! Calls wait for the next process, subscriptions go on with its events.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json, value::RawValue};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use crate::error::{Error, Result};
use crate::feed::{Feed, Position};
use crate::process::Process;
use crate::providers::{self, Providers};
use crate::settings::{Change, Settings};
use crate::storage_key::StorageKey;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(30);
const GOOD_LIFE: Duration = Duration::from_secs(60);
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(30);

/// A call's default time limit. Some take as long as their file.
pub(crate) fn timeout_of(method: &str) -> Duration {
    let is_long =
        matches!(method, "account.fetch" | "account.finish_move" | "blob.add" | "blob.get" | "profile.backup");
    if is_long { Duration::MAX } else { CALL_TIMEOUT }
}

/// What the process is at.
#[derive(Clone, Debug, Serialize)]
#[serde(tag = "phase", rename_all = "snake_case")]
pub enum State {
    Starting,
    Running {
        pid: u32,
        run: u64,
    },
    /// It died. `start` does not wait for `retry_at_ms`.
    Waiting {
        reason: Error,
        retry_at_ms: u64,
    },
    /// The first start failed, for instance as another window has the profile, or a later one found the profile
    /// locked or the program too old. Only `start` tries again.
    Failed {
        reason: Error,
    },
    Ended,
}

/// The sidecar of this app. Clones are the same one.
#[derive(Clone)]
pub struct Kukuri(Arc<Keeper>);

struct Keeper {
    initialize: Value,
    config_file: Option<PathBuf>,
    settings: Settings,
    providers: Providers,
    state: watch::Sender<State>,
    process: watch::Sender<Option<Arc<Process>>>, // the one that takes calls
    /// The process that feeds follow, also while it initializes. Held while subscriptions change, so that a
    /// reload always finds the subscription to resume.
    followed: tokio::sync::Mutex<Option<Arc<Process>>>,
    feeds: Mutex<HashMap<Reader, Subscribed>>,
    start: Notify,
}

/// Who reads a feed: `page` is a webview's label, `name` tells its feeds apart.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Reader {
    pub page: String,
    pub name: String,
}

#[derive(Clone)]
struct Subscribed {
    filter: Value,
    feed: Arc<Feed>,
    /// At which process, and its number there.
    at: Arc<Mutex<Option<(u64, u64)>>>,
}

#[derive(Deserialize)]
struct SubscribeResult {
    subscription: u64,
    warnings: Vec<String>,
}

impl Kukuri {
    /// `initialize` are its params other than `config`. Nothing runs before `run`.
    pub(crate) fn new(initialize: Value, config: Value, config_file: Option<PathBuf>) -> Self {
        Self(Arc::new(Keeper {
            initialize,
            config_file,
            settings: Settings::new(config),
            providers: Providers::default(),
            state: watch::Sender::new(State::Starting),
            process: watch::Sender::new(None),
            followed: tokio::sync::Mutex::default(),
            feeds: Mutex::default(),
            start: Notify::new(),
        }))
    }

    /// Call a method of the sidecar, within 30 s. Before it runs, or between two processes, the call waits.
    pub async fn call<T: DeserializeOwned>(&self, method: &str, params: impl Serialize) -> Result<T> {
        let result = self.call_within(timeout_of(method), method, params).await?;
        serde_json::from_str(result.get())
            .map_err(|error| Error::new("invalid_result", format!("{method}: {error}")))
    }

    pub(crate) async fn call_within(
        &self,
        limit: Duration,
        method: &str,
        params: impl Serialize,
    ) -> Result<Box<RawValue>> {
        self.call_for(None, limit, method, params).await
    }

    /// `page` is the label of the webview that calls, if any does.
    pub(crate) async fn call_for(
        &self,
        page: Option<&str>,
        limit: Duration,
        method: &str,
        params: impl Serialize,
    ) -> Result<Box<RawValue>> {
        let call = async {
            if providers::METHODS.contains(&method) {
                let params = serde_json::to_value(&params)
                    .map_err(|error| Error::new("invalid_params", error.to_string()))?;
                let process = self.process().await?;
                return self.0.providers.call(&process, page, method, params).await;
            }
            let Some(change) = Change::of(method, &params) else {
                return self.process().await?.call(method, params, None).await;
            };
            let answered = self.0.settings.ask(change)?;
            tokio::select! {
                biased;
                Ok(answer) = answered => answer,
                reason = self.given_up() => Err(reason),
            }
        };
        timeout(limit, call).await.unwrap_or_else(|_| {
            Err(Error::new("timeout", format!("{method}: no answer within {} ms", limit.as_millis())))
        })
    }

    /// Send all calls to one process before waiting for an answer. An error of the whole means that none was sent.
    pub(crate) async fn call_in_order(
        &self,
        limit: Duration,
        method: &str,
        all: &[Value],
    ) -> Result<Vec<Result<Box<RawValue>>>> {
        let begin = tokio::time::Instant::now();
        let left = || limit.saturating_sub(begin.elapsed());
        let late = |_| Error::new("timeout", format!("{method}: no answer within {} ms", limit.as_millis()));
        let process = timeout(limit, self.process()).await.map_err(late)??;
        let (mut sent, mut answers) = (vec![], vec![]);
        for params in all {
            sent.push(timeout(left(), process.begin_call(method, params, None)).await.map_err(late));
        }
        for call in sent {
            answers.push(async { timeout(left(), call??).await.map_err(late)? }.await);
        }
        Ok(answers)
    }

    /// Hear events; `filter` are the params of `events.subscribe`.
    ///
    /// A reader that comes again with the same filter, a page that was loaded anew for instance, takes its feed over:
    /// it is told all that the sidecar keeps, or what came after `after`.
    ///
    /// Events that the reader does not take wait in the sidecar, and direct messages hold their senders back.
    pub async fn subscribe(&self, reader: Reader, filter: Value, after: Option<Position>) -> Arc<Feed> {
        self.begin_feed(Feed::new(), reader, filter, after).await
    }

    /// As `subscribe`, but it waits for a process, and the feed tells of each later one with `restarted`.
    pub(crate) async fn subscribe_anew(&self, reader: Reader, filter: Value) -> Result<Arc<Feed>> {
        let late = |_| Error::new("timeout", format!("no sidecar within {} ms", CALL_TIMEOUT.as_millis()));
        timeout(CALL_TIMEOUT, self.process()).await.map_err(late)??;
        Ok(self.begin_feed(Feed::with_restarts(), reader, filter, None).await)
    }

    async fn begin_feed(
        &self,
        feed: Arc<Feed>,
        reader: Reader,
        filter: Value,
        after: Option<Position>,
    ) -> Arc<Feed> {
        let followed = self.0.followed.lock().await;
        let new = Subscribed { filter, feed: feed.clone(), at: Arc::default() };
        let before = self.0.feeds.lock().unwrap().insert(reader.clone(), new.clone());
        if let Some(before) = &before {
            before.feed.end(Ok(()));
            if before.filter == new.filter {
                feed.inherit(&before.feed, after);
            }
        }
        let Some(process) = &*followed else { return feed }; // the next process begins with it
        // Whoever takes this has the subscription.
        let at = before.as_ref().and_then(|before| before.at.lock().unwrap().take());
        if let (Some(before), Some((run, subscription))) = (before, at)
            && run == process.run
        {
            if before.filter == new.filter {
                let after = after.filter(|after| after.run == run).map(|after| after.seq);
                new.follow(process, json!({ "subscription": subscription, "after_seq": after })).await;
                return feed;
            }
            process.unsubscribe(subscription).await;
        }
        new.follow(process, new.filter.clone()).await;
        feed
    }

    /// The feed `id` of `page`, while it has it.
    pub(crate) fn feed(&self, page: &str, id: u64) -> Option<Arc<Feed>> {
        let feeds = self.0.feeds.lock().unwrap();
        let mut own = feeds.iter().filter(|(reader, _)| reader.page == page);
        own.find(|(_, subscribed)| subscribed.feed.id == id).map(|(_, subscribed)| subscribed.feed.clone())
    }

    /// End the feeds that `which` picks.
    pub async fn unsubscribe(&self, which: impl Fn(&Reader, &Feed) -> bool) {
        let gone: Vec<_> = {
            let mut feeds = self.0.feeds.lock().unwrap();
            feeds.extract_if(|reader, subscribed| which(reader, &subscribed.feed)).collect()
        };
        for (_, Subscribed { feed, .. }) in &gone {
            feed.end(Ok(()));
        }
        for (_, Subscribed { at, .. }) in gone {
            let followed = self.0.followed.lock().await;
            let at = at.lock().unwrap().take();
            if let (Some(process), Some((run, subscription))) = (&*followed, at)
                && process.run == run
            {
                process.unsubscribe(subscription).await;
            }
        }
    }

    /// Let go of the providers that the closed window `page` has registered.
    pub(crate) async fn release_providers(&self, page: &str) {
        let process = self.0.process.borrow().clone();
        if let Some(process) = process {
            self.0.providers.release(&process, page).await;
        }
    }

    /// See `State`; it changes.
    pub fn state(&self) -> watch::Receiver<State> {
        self.0.state.subscribe()
    }

    /// Start now what waits or failed.
    pub fn start(&self) {
        self.0.start.notify_waiters();
    }

    /// End it in good order; at most 8 s, 0.1 s as a rule.
    pub async fn close(&self) {
        let process = self.0.process.borrow().clone();
        self.0.state.send_replace(State::Ended);
        self.start(); // nobody waits for it any more
        if let Some(process) = process {
            process.close().await;
        }
    }

    /// Keep a process alive until `close`. `find` says where the program is, each time anew.
    pub(crate) async fn run(self, key: StorageKey, mut find: impl FnMut() -> Result<PathBuf> + Send) {
        let (mut pause, mut ever) = (FIRST_PAUSE, false);
        while self.tell(State::Starting) {
            let begin = Instant::now();
            let reason = match self.launch(find(), &key).await {
                Ok(process) => {
                    ever = true;
                    let reason = self.0.settings.serve(&process).await;
                    self.0.process.send_replace(None);
                    self.each_feed(Feed::process_died);
                    reason
                }
                Err(reason) => reason,
            };
            if reason.kind == "profile_locked" {
                // The same key would fail again, so this counts as a failed first start.
                key.forget().await;
                ever = false;
            }
            ever &= reason.kind != "sidecar_too_old"; // So would the same program.
            let start = self.0.start.notified();
            if !ever {
                if self.tell(State::Failed { reason }) {
                    start.await;
                }
                continue;
            }
            if begin.elapsed() >= GOOD_LIFE {
                pause = FIRST_PAUSE;
            }
            let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
            if self.tell(State::Waiting { reason, retry_at_ms: (now + pause).as_millis() as u64 }) {
                let _ = timeout(pause, start).await;
            }
            pause = LONGEST_PAUSE.min(2 * pause);
        }
    }

    async fn launch(&self, program: Result<PathBuf>, key: &StorageKey) -> Result<Arc<Process>> {
        let (program, key) = (program?, key.get().await?);
        let process = self.initialized(&program, key.as_ref()).await?;
        self.0.settings.send_all(&process).await; // Calls that wait must not overtake these.
        self.each_feed(|feed| feed.process_runs(process.run));
        self.0.process.send_replace(Some(process.clone()));
        if !self.tell(State::Running { pid: process.pid, run: process.run }) {
            process.close().await;
        }
        Ok(process)
    }

    async fn initialized(&self, program: &Path, key: Option<&Value>) -> Result<Arc<Process>> {
        let process = Process::spawn(program, self.0.config_file.as_deref())?;
        self.follow_all(&process).await; // before `initialize`, so that no event is missed
        let mut initialize = self.0.initialize.clone();
        if let Some(key) = key {
            initialize["storage_key_hex"] = key.clone();
        }
        if let Err(error) = self.0.settings.initialize(&process, initialize).await {
            process.close().await;
            return Err(error);
        }
        Ok(process)
    }

    fn each_feed(&self, tell: impl Fn(&Feed)) {
        self.0.feeds.lock().unwrap().values().for_each(|one| tell(&one.feed));
    }

    /// Every feed hears `process`, and so will those that come later.
    async fn follow_all(&self, process: &Arc<Process>) {
        let mut followed = self.0.followed.lock().await;
        *followed = Some(process.clone());
        let all: Vec<_> = self.0.feeds.lock().unwrap().values().cloned().collect();
        for one in all.iter().filter(|one| !one.feed.is_over()) {
            one.follow(process, one.filter.clone()).await;
        }
    }

    /// False when the end has come meanwhile.
    fn tell(&self, state: State) -> bool {
        self.0.state.send_if_modified(|now| {
            let going_on = !matches!(now, State::Ended);
            if going_on {
                *now = state;
            }
            going_on
        })
    }

    /// The process that takes calls, as soon as there is one.
    async fn process(&self) -> Result<Arc<Process>> {
        let mut process = self.0.process.subscribe();
        tokio::select! {
            biased;
            Ok(process) = process.wait_for(Option::is_some) => Ok(process.clone().expect("waited for")),
            reason = self.given_up() => Err(reason),
        }
    }

    /// Why no process will come, as soon as that is so.
    async fn given_up(&self) -> Error {
        let mut state = self.state();
        match state.wait_for(|state| matches!(state, State::Failed { .. } | State::Ended)).await.as_deref() {
            Ok(State::Failed { reason }) => reason.clone(),
            _ => Error::new("sidecar_ended", "the app is ending"),
        }
    }
}

impl Subscribed {
    /// Events of `params` go to the feed, from the first one.
    async fn follow(&self, process: &Process, params: Value) {
        match self.ask(process, params).await {
            Err(error) if error.kind != "sidecar_ended" => self.feed.end(Err(error)),
            _ => {} // the next process is followed, too
        }
    }

    async fn ask(&self, process: &Process, mut params: Value) -> Result<()> {
        if params.is_object() || params.is_null() {
            params["credit"] = json!(0); // the feed grants as much as it has room for
        }
        let (feed, at) = (self.feed.clone(), self.at.clone());
        let begin = move |process: &Process, result: &RawValue| {
            if let Ok(SubscribeResult { subscription, warnings }) = serde_json::from_str(result.get()) {
                *feed.warnings.lock().unwrap() = warnings;
                process.follow(subscription, feed);
                *at.lock().unwrap() = Some((process.run, subscription));
            }
        };
        process.call("events.subscribe", params, Some(Box::new(begin))).await.map(drop)
    }
}

impl Process {
    async fn unsubscribe(&self, subscription: u64) {
        self.forget(subscription);
        let params = json!({ "subscription": subscription });
        let _ = timeout(CALL_TIMEOUT, self.call("events.unsubscribe", params, None)).await; // it has ended meanwhile
    }
}

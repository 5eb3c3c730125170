//! One running sidecar: lines out and in. It knows nothing of restarts.

use std::collections::HashMap;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use process_wrap::tokio::{ChildWrapper, CommandWrap};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::ChildStdin;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;

use crate::error::{Error, Result, RpcError};
use crate::feed::{Feed, Grant, Header};

/// Lines that wait for the pipe; more callers wait themselves.
const WAITING_LINES: usize = 64;
/// Of stderr, for error texts.
const LAST_WORDS: usize = 8192;
/// The first steps of an end: `shutdown`, and end of stdin.
const STEP: Duration = Duration::from_secs(2);
/// A sidecar ends by itself within this time, of which a slow disk may take 30 s.
const ENDING: Duration = Duration::from_secs(35);
const NOT_EXECUTABLE: &str = "it is not executable: restore its execute bit with chmod +x, or move it off a \
                              disk that is mounted noexec";

type Answer = Result<Box<RawValue>>;
/// Runs while the answer is read, before any later line.
type OnResult = Box<dyn FnOnce(&Process, &RawValue) + Send>;

struct Waiting {
    answer: oneshot::Sender<Answer>,
    on_result: Option<OnResult>,
}

pub(crate) struct Process {
    /// Unix time of the start in ms: no other process of this app has it.
    pub run: u64,
    pub pid: u32,
    last_id: AtomicU64,
    lines: Mutex<Option<mpsc::Sender<Vec<u8>>>>, // none: stdin is closed
    calls: Mutex<HashMap<u64, Waiting>>,         // by request id
    feeds: Mutex<HashMap<u64, Arc<Feed>>>,       // by subscription
    /// Lines of `events.grant`: none may be lost, and credit bounds their number.
    grants: mpsc::UnboundedSender<Vec<u8>>,
    last_words: Mutex<Vec<u8>>,
    signals: mpsc::Sender<Signal>,
    ended: watch::Receiver<Option<Error>>,
}

#[derive(Clone, Copy)]
enum Signal {
    Terminate,
    Kill,
}

#[derive(Serialize)]
struct Request<'a, P> {
    jsonrpc: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
    method: &'a str,
    params: P,
}

#[derive(Deserialize)]
struct Message<'a> {
    id: Option<u64>,
    #[serde(borrow)]
    result: Option<&'a RawValue>,
    error: Option<RpcError>,
    #[serde(borrow)]
    params: Option<&'a RawValue>, // of an event
}

impl Process {
    pub fn spawn(program: &Path, config_file: Option<&Path>) -> Result<Arc<Self>> {
        let mut command = CommandWrap::with_new(program, |command| {
            if let Some(file) = config_file {
                command.arg("--config").arg(file);
            }
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
            #[cfg(unix)]
            inherit_stdio_only(command);
        });
        // Only the last step of `close` kills the group: after any other end of this app, it saves and ends by itself.
        #[cfg(unix)]
        command.wrap(process_wrap::tokio::ProcessGroup::leader());
        #[cfg(windows)]
        command
            .wrap(process_wrap::tokio::CreationFlags(windows::Win32::System::Threading::CREATE_NO_WINDOW))
            .wrap(process_wrap::tokio::JobObject);
        let mut child = command.spawn().map_err(|error| {
            let is_denied = cfg!(unix) && error.kind() == std::io::ErrorKind::PermissionDenied;
            let cause = if is_denied { NOT_EXECUTABLE.into() } else { error.to_string() };
            Error::new("sidecar_missing", format!("cannot start {}: {cause}", program.display()))
        })?;

        let (stdin, stdout, stderr) = (child.stdin().take(), child.stdout().take(), child.stderr().take());
        let (lines, waiting) = mpsc::channel(WAITING_LINES);
        let (grants, granted) = mpsc::unbounded_channel();
        let (signals, wanted) = mpsc::channel(2);
        let (tell_end, ended) = watch::channel(None);
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let process = Arc::new(Self {
            run: now.as_millis() as u64,
            pid: child.id().unwrap_or(0),
            last_id: AtomicU64::new(0),
            lines: Mutex::new(Some(lines)),
            calls: Mutex::default(),
            feeds: Mutex::default(),
            grants,
            last_words: Mutex::default(),
            signals,
            ended,
        });
        tokio::spawn(write(stdin.expect("piped"), waiting, granted));
        let reader = tokio::spawn(process.clone().read(stdout.expect("piped")));
        let listener = tokio::spawn(process.clone().listen(stderr.expect("piped")));
        tokio::spawn(process.clone().watch(child, wanted, tell_end, async move {
            let _ = tokio::join!(reader, listener);
        }));
        Ok(process)
    }

    /// Dropping the future cancels the request.
    pub async fn call(&self, method: &str, params: impl Serialize, on_result: Option<OnResult>) -> Answer {
        self.begin_call(method, params, on_result).await?.await
    }

    /// Send a request, and return the wait for its answer.
    pub async fn begin_call(
        &self,
        method: &str,
        params: impl Serialize,
        on_result: Option<OnResult>,
    ) -> Result<impl Future<Output = Answer>> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed) + 1;
        let (answer, answered) = oneshot::channel();
        let mut call = Call { process: self, id, sent: false };
        self.calls.lock().unwrap().insert(id, Waiting { answer, on_result });
        let lines = self.lines.lock().unwrap().clone().ok_or_else(|| self.why())?;
        let room = lines.reserve().await.map_err(|_| self.why())?;
        room.send(line(Some(id), method, params)?);
        call.sent = true;
        drop(lines); // a call under way must not hold stdin open
        Ok(async move {
            let _call = call; // Dropping it cancels the request.
            answered.await.unwrap_or_else(|_| Err(self.why()))
        })
    }

    /// Events of `subscription` go there from now on. The feed grants credit for them.
    pub fn follow(&self, subscription: u64, feed: Arc<Feed>) {
        let grants = self.grants.clone();
        let grant: Grant = Box::new(move |credit| {
            let params = serde_json::json!({ "subscription": subscription, "credit": credit });
            let _ = grants.send(line(None, "events.grant", params).expect("plain numbers")); // it may have died
        });
        feed.begin(self.run, grant);
        self.feeds.lock().unwrap().insert(subscription, feed);
    }

    pub fn forget(&self, subscription: u64) {
        self.feeds.lock().unwrap().remove(&subscription);
    }

    /// Why it ended, once it has.
    pub async fn ended(&self) -> Error {
        let mut ended = self.ended.clone();
        match ended.wait_for(Option::is_some).await {
            Ok(why) => why.clone().expect("waited for"),
            Err(_) => Error::new("sidecar_ended", "the app is ending"),
        }
    }

    /// End it: `shutdown`, end of stdin, 2 s, SIGTERM, 35 s, SIGKILL to the group.
    pub async fn close(&self) {
        let _ = timeout(STEP, self.call("shutdown", serde_json::json!({}), None)).await;
        self.lines.lock().unwrap().take();
        // Without signals, `Terminate` would kill a sidecar that is still saving.
        if timeout(STEP, self.ended()).await.is_err() && cfg!(unix) {
            let _ = self.signals.send(Signal::Terminate).await;
        }
        if timeout(ENDING, self.ended()).await.is_err() {
            let _ = self.signals.send(Signal::Kill).await;
        }
        self.ended().await;
    }

    fn why(&self) -> Error {
        self.ended.borrow().clone().unwrap_or_else(|| Error::new("sidecar_ended", "the sidecar is ending"))
    }

    async fn read(self: Arc<Self>, stdout: impl AsyncRead + Unpin) {
        let mut stdout = BufReader::with_capacity(64 << 10, stdout);
        let mut line = Vec::new();
        while stdout.read_until(b'\n', &mut line).await.is_ok_and(|bytes| bytes > 0) {
            // The sidecar writes frames only; whatever else stood there would be its bug, not a reason to fail.
            if let Ok(message) = serde_json::from_slice::<Message>(&line) {
                self.receive(message);
            }
            line.clear();
        }
    }

    fn receive(&self, message: Message) {
        let Some(id) = message.id else {
            if let Some(error) = message.error {
                // The sidecar could not read a request and cannot say which: any open call may never be answered.
                let error = Error::from(error);
                for (_, waiting) in self.calls.lock().unwrap().drain() {
                    let _ = waiting.answer.send(Err(error.clone()));
                }
                return;
            }
            let Some(event) = message.params else { return };
            let Ok(header) = serde_json::from_str::<Header>(event.get()) else {
                return;
            };
            let feed = self.feeds.lock().unwrap().get(&header.subscription).cloned();
            if let Some(feed) = feed {
                feed.push(self.run, event);
            }
            return;
        };
        let Some(Waiting { answer, on_result }) = self.calls.lock().unwrap().remove(&id) else {
            return;
        }; // given up
        let result = match (message.error, message.result) {
            (Some(error), _) => Err(error.into()),
            (None, Some(result)) => {
                if let Some(on_result) = on_result {
                    on_result(self, result);
                }
                Ok(result.to_owned())
            }
            (None, None) => Err(Error::new("internal_error", "an answer without a result")),
        };
        let _ = answer.send(result);
    }

    async fn listen(self: Arc<Self>, mut stderr: impl AsyncRead + Unpin) {
        let mut chunk = [0; 4096];
        while let Ok(bytes @ 1..) = stderr.read(&mut chunk).await {
            let mut words = self.last_words.lock().unwrap();
            words.extend_from_slice(&chunk[..bytes]);
            let surplus = words.len().saturating_sub(LAST_WORDS);
            words.drain(..surplus);
        }
    }

    async fn watch(
        self: Arc<Self>,
        mut child: Box<dyn ChildWrapper>,
        mut wanted: mpsc::Receiver<Signal>,
        tell_end: watch::Sender<Option<Error>>,
        pipes: impl Future<Output = ()>,
    ) {
        let status = loop {
            tokio::select! {
                status = child.wait() => break status,
                Some(signal) = wanted.recv() => { // it may have just gone
                    let _ = match signal {
                        #[cfg(unix)]
                        Signal::Terminate => child.signal(15),
                        _ => child.start_kill(),
                    };
                }
            }
        };
        // What it still said comes first, but whoever inherited a pipe must not hold us up.
        let _ = timeout(Duration::from_millis(250), pipes).await;
        self.lines.lock().unwrap().take();
        let how = status.map_or_else(|error| error.to_string(), |status| status.to_string());
        let words = String::from_utf8_lossy(&self.last_words.lock().unwrap()).trim().to_owned();
        let mut why = Error::new("sidecar_ended", format!("the sidecar ended: {how}"));
        why.details = serde_json::json!({ "last_words": words });
        tell_end.send_replace(Some(why));
        self.calls.lock().unwrap().clear(); // their callers ask `why`
    }
}

/// C libraries of the app open pipes without close-on-exec. libdbus does so while the first window opens, and waits
/// for the pipe to close. If the sidecar inherited that pipe, the window would never appear.
#[cfg(unix)]
fn inherit_stdio_only(command: &mut tokio::process::Command) {
    // Descriptors get the lowest free number, so four times the usual limit of 1024 covers a desktop app.
    const DESCRIPTORS: i32 = 4096;
    // SAFETY: the closure calls only `fcntl`, which is async-signal-safe and fails harmlessly on unused numbers.
    unsafe {
        command.pre_exec(|| {
            for descriptor in 3..DESCRIPTORS {
                libc::fcntl(descriptor, libc::F_SETFD, libc::FD_CLOEXEC);
            }
            Ok(())
        });
    }
}

/// A request that nobody waits for any more is cancelled.
struct Call<'a> {
    process: &'a Process,
    id: u64,
    sent: bool,
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if self.process.calls.lock().unwrap().remove(&self.id).is_none() || !self.sent {
            return; // answered, or never asked
        }
        let cancel = line(None, "$/cancelRequest", serde_json::json!({ "id": self.id }));
        if let (Some(lines), Ok(cancel)) = (self.process.lines.lock().unwrap().as_ref(), cancel) {
            let _ = lines.try_send(cancel); // full: it has not read the request either
        }
    }
}

fn line(id: Option<u64>, method: &str, params: impl Serialize) -> Result<Vec<u8>> {
    let request = Request { jsonrpc: "2.0", id, method, params };
    let mut line =
        serde_json::to_vec(&request).map_err(|error| Error::new("invalid_params", error.to_string()))?;
    line.push(b'\n');
    Ok(line)
}

async fn write(
    mut stdin: ChildStdin,
    mut lines: mpsc::Receiver<Vec<u8>>,
    mut grants: mpsc::UnboundedReceiver<Vec<u8>>,
) {
    loop {
        let line = tokio::select! {
            biased; // a grant must not follow the request that resumes its subscription
            Some(grant) = grants.recv() => Some(grant),
            line = lines.recv() => line,
        };
        let Some(line) = line else { return };
        if stdin.write_all(&line).await.is_err() {
            return; // the end of the process tells why
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    // The runtime has one thread, so both calls are open before the first byte is written.
    #[tokio::test]
    async fn an_error_with_a_null_id_rejects_all_open_calls() {
        let process = Process::spawn(&crate::find::find(None, None).unwrap(), None).unwrap();
        let ping = || process.call("ping", json!({}), None);
        // These bytes corrupt the first request, so the sidecar never answers its id.
        process.lines.lock().unwrap().as_ref().unwrap().try_send(b"{ not JSON ".to_vec()).unwrap();
        let both = timeout(Duration::from_secs(60), async { tokio::join!(ping(), ping()) });
        let (first, second) = both.await.expect("no call is left waiting");
        assert_eq!([first.unwrap_err().kind, second.unwrap_err().kind], ["parse_error"; 2]);
        ping().await.expect("later calls are answered");
        process.close().await;
    }
}

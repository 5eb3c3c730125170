//! Events on their way from a sidecar to whoever reads them, one queue per subscription.

use std::collections::VecDeque;
use std::mem::take;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};
use tokio::sync::Notify;

use crate::error::{Error, Result};

/// Events that wait at most. Further ones wait in the sidecar, which gets no credit for them.
const QUEUED: usize = 4096;
/// No credit is granted while this much waits, so that the sidecar's 8 MiB can replay it after a reload.
const CREDIT_BYTES: usize = 2 << 20;
/// Credit that the sidecar holds at most. It is small because credit counts events, which can be large.
const WINDOW: usize = 64;
/// Bytes handed over at once, so that one page never parses much longer than a frame.
const BATCH_BYTES: usize = 256 << 10;

/// An event as the sidecar told it, with the process that did.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// `run` of the process: `seq` counts anew in each.
    pub run: u64,
    pub event: Box<RawValue>,
}

impl Event {
    fn header(&self) -> Header {
        serde_json::from_str(self.event.get()).expect("it had a header when it came")
    }
}

/// Where a reader is: everything up to `seq` of `run` is known to it.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct Position {
    pub run: u64,
    pub seq: u64,
}

/// What every event starts with.
#[derive(Deserialize)]
pub(crate) struct Header {
    pub subscription: u64,
    seq: u64,
}

/// Sends `events.grant` for one subscription, without waiting.
pub(crate) type Grant = Box<dyn Fn(usize) + Send>;

static LAST_ID: AtomicU64 = AtomicU64::new(0);

/// The queue of one subscription.
pub struct Feed {
    pub(crate) id: u64,
    /// What the sidecar has said about the filter.
    pub(crate) warnings: Mutex<Vec<String>>,
    queue: Mutex<Queue>,
    news: Notify,
}

#[derive(Default)]
struct Queue {
    events: VecDeque<Event>,
    bytes: usize,
    end: Option<Result<()>>,
    /// None until a process has accepted the subscription.
    grant: Option<Grant>,
    /// Granted, and not used yet.
    credit: usize,
    /// The latest batch, which the reader may not have finished until it asks for the next.
    batch: Vec<Event>,
    /// What an earlier reader left unread. It waits for `begin`, which knows whether it will be replayed.
    inherited: Vec<Event>,
    tells_restarts: bool,
    /// The next process is announced with `restarted`.
    owes_restarted: bool,
}

impl Feed {
    pub(crate) fn new() -> Arc<Self> {
        let id = LAST_ID.fetch_add(1, Ordering::Relaxed) + 1;
        Arc::new(Self { id, warnings: Mutex::default(), queue: Mutex::default(), news: Notify::new() })
    }

    pub(crate) fn with_restarts() -> Arc<Self> {
        let feed = Self::new();
        feed.queue.lock().unwrap().tells_restarts = true;
        feed
    }

    pub(crate) fn process_died(&self) {
        let mut queue = self.queue.lock().unwrap();
        queue.owes_restarted = queue.tells_restarts;
    }

    pub(crate) fn process_runs(&self, run: u64) {
        self.queue.lock().unwrap().announce(run);
        self.news.notify_one();
    }

    /// The next events, at least one; none when the feed has ended. One reader at a time.
    /// Fails when the sidecar refused the subscription.
    pub async fn next(&self) -> Result<Vec<Event>> {
        loop {
            {
                let mut queue = self.queue.lock().unwrap();
                let events = queue.take();
                match &queue.end {
                    Some(end) if events.is_empty() => return end.clone().map(|()| events),
                    None if events.is_empty() => {}
                    _ => return Ok(events),
                }
            }
            self.news.notified().await; // remembers what came meanwhile
        }
    }

    pub(crate) fn push(&self, run: u64, event: &RawValue) {
        let mut queue = self.queue.lock().unwrap();
        if queue.end.is_some() {
            return;
        }
        queue.announce(run);
        queue.bytes += event.get().len();
        queue.events.push_back(Event { run, event: event.to_owned() });
        queue.credit = queue.credit.saturating_sub(1); // an exiting sidecar ignores credit
        queue.grant_credit();
        self.news.notify_one();
    }

    /// The process `run` has accepted the subscription, with no credit yet.
    pub(crate) fn begin(&self, run: u64, grant: Grant) {
        let mut queue = self.queue.lock().unwrap();
        // This process replays its own events, but nobody else has those of dead ones.
        for event in take(&mut queue.inherited).into_iter().filter(|event| event.run != run) {
            queue.bytes += event.event.get().len();
            queue.events.push_back(event);
        }
        (queue.grant, queue.credit) = (Some(grant), 0);
        queue.grant_credit();
        self.news.notify_one();
    }

    /// Take what the reader of the ended feed `before` has not read, as far as it comes after `after`.
    pub(crate) fn inherit(&self, before: &Feed, after: Option<Position>) {
        let mut before = before.queue.lock().unwrap();
        let mut unread = take(&mut before.inherited);
        unread.append(&mut before.batch);
        while let batch = before.take()
            && !batch.is_empty()
        {
            unread.extend(batch);
        }
        let is_known = |event: &Event| {
            after.is_some_and(|after| event.run == after.run && event.header().seq <= after.seq)
        };
        let known = unread.iter().rposition(is_known).map_or(0, |last| last + 1);
        self.queue.lock().unwrap().inherited = unread.split_off(known);
    }

    /// Nobody reads it any more, or the sidecar refused it.
    pub(crate) fn is_over(&self) -> bool {
        self.queue.lock().unwrap().end.is_some()
    }

    pub(crate) fn refusal(&self) -> Option<Error> {
        self.queue.lock().unwrap().end.clone()?.err()
    }

    pub(crate) fn end(&self, end: Result<()>) {
        self.queue.lock().unwrap().end.get_or_insert(end);
        self.news.notify_one();
    }
}

impl Queue {
    fn announce(&mut self, run: u64) {
        if !take(&mut self.owes_restarted) {
            return;
        }
        let ts_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        // The numbers give it the header of every event, and the page's client leaves them out.
        let event = serde_json::json!({ "subscription": 0, "seq": 0, "ts_ms": ts_ms, "type": "restarted" });
        let event = to_raw_value(&event).expect("plain numbers");
        self.bytes += event.get().len();
        self.events.push_back(Event { run, event });
    }

    fn take(&mut self) -> Vec<Event> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(event) = self.events.pop_front()
        {
            bytes += event.event.get().len();
            taken.push(event);
        }
        self.bytes -= bytes;
        self.batch = taken.clone();
        self.grant_credit();
        taken
    }

    /// Fill the window once half of it is used, as far as the queue has room.
    fn grant_credit(&mut self) {
        let Some(grant) = &self.grant else { return };
        let more = WINDOW.min(QUEUED.saturating_sub(self.events.len())).saturating_sub(self.credit);
        if more > 0 && self.credit <= WINDOW / 2 && self.bytes < CREDIT_BYTES && self.end.is_none() {
            self.credit += more;
            grant(more);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn event(seq: usize, kind: &str, payload: usize) -> Box<RawValue> {
        let event = serde_json::json!({
            "subscription": 1, "seq": seq, "ts_ms": 0, "type": kind, "payload": "x".repeat(payload),
        });
        to_raw_value(&event).unwrap()
    }

    fn told(queue: &mut Queue) -> Vec<Value> {
        std::iter::from_fn(|| Some(queue.take()).filter(|batch| !batch.is_empty()))
            .flatten()
            .map(|event| serde_json::from_str(event.event.get()).unwrap())
            .collect()
    }

    /// Push up to `count` events as far as credit allows, and return how many that was.
    fn offer(feed: &Feed, run: u64, count: usize, payload: usize) -> usize {
        let has_credit = |_: &usize| feed.queue.lock().unwrap().credit > 0;
        let push = |seq: &usize| feed.push(run, &event(*seq, "peer.message", payload));
        (1..=count).take_while(has_credit).inspect(push).count()
    }

    fn with_credit(run: u64) -> Arc<Feed> {
        let feed = Feed::new();
        feed.begin(run, Box::new(drop));
        feed
    }

    #[test]
    fn credit_ends_where_the_queue_is_full_and_returns_when_it_is_read() {
        for count in [QUEUED - 1, QUEUED, QUEUED + 1] {
            let feed = with_credit(3);
            assert_eq!(offer(&feed, 3, count, 0), count.min(QUEUED));
            assert_eq!(told(&mut feed.queue.lock().unwrap()).len(), count.min(QUEUED));
            assert_eq!(offer(&feed, 3, count, 0), count.min(QUEUED));
        }
    }

    #[test]
    fn credit_is_granted_only_below_the_byte_bound() {
        for (bytes, credit) in [(CREDIT_BYTES - 1, WINDOW), (CREDIT_BYTES, 0), (CREDIT_BYTES + 1, 0)] {
            let feed = Feed::new();
            feed.push(3, &event(1, "peer.message", bytes - event(1, "peer.message", 0).get().len()));
            feed.begin(4, Box::new(drop));
            assert_eq!(feed.queue.lock().unwrap().credit, credit);
        }
    }

    #[test]
    fn what_was_sent_on_credit_is_never_dropped() {
        let feed = with_credit(3);
        assert_eq!(offer(&feed, 3, QUEUED, 8 * CREDIT_BYTES / WINDOW), WINDOW);
        assert_eq!(feed.queue.lock().unwrap().events.len(), WINDOW);
    }
}

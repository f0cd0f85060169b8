//! Event streams: each has a retention rule, and all subscriptions link it.
//!
//! `writer` appends to a stream for a while, and then leaves it alone, so that no later append can
//! hide a lost wake. It deletes the stream once each `subscriber` has acknowledged the tail and the
//! `rule` has nothing left to do. `stream` and `cursor` are the checkers.

mod cursor;
mod rule;
mod stream;
mod subscriber;
mod writer;

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use serde_json::Value;

use self::stream::EventStream;
pub use self::subscriber::Subscriber;
pub use self::writer::EventWriter;
use crate::log::{Breach, Checked};

/// The bucket of event streams and wake streams.
pub const BUCKET: &str = "events";

/// The beginning of the names of event streams.
pub const PREFIX: &str = "e";

/// The wake streams of the first subscriptions. The others have webhooks.
pub const WAKE_STREAMS: [&str; 2] = ["wakes-0", "wakes-1"];

/// Number of subscriptions.
const SUBSCRIPTIONS: usize = 5;

/// Known facts about the event streams, by name. Names are not reused.
#[derive(Debug, Default)]
pub struct EventStreams(Mutex<BTreeMap<String, EventStream>>);

impl EventStreams {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, EventStream>> {
        self.0.lock().expect("no worker panics while it has the lock")
    }

    /// Changes the facts about a stream, unless it is gone.
    fn update<T>(&self, name: &str, change: impl FnOnce(&mut EventStream) -> T) -> Option<T> {
        self.lock().get_mut(name).map(change)
    }

    /// Like [`Self::update`], and names the stream in a violation.
    fn check(&self, name: &str, check: impl FnOnce(&mut EventStream) -> Checked) -> Checked {
        let named = |stream: &mut EventStream| {
            check(stream).map_err(|what| Breach(format!("{name} ({}): {what}", stream.rule)))
        };
        self.update(name, named).unwrap_or(Ok(()))
    }
}

/// An element of `streams` in a subscription or a wake.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) name: String,
    pub(crate) cursor: u64,
    /// The end of a reported gap, or else the cursor.
    readable_from: u64,
    pub(crate) tail: u64,
}

impl Link {
    pub(crate) fn all_of(body: &Value) -> Checked<Vec<Self>> {
        let links = body["streams"].as_array().and_then(|all| all.iter().map(Self::of).collect());
        links.ok_or_else(|| Breach(format!("invalid links: {body}")))
    }

    fn of(link: &Value) -> Option<Self> {
        let offset = |member: &Value| match member.as_str()? {
            "-1" => Some(0),
            digits => digits.parse().ok(),
        };
        let name = link["path"].as_str()?.to_owned();
        let readable_from = offset(&link["acked_offset"])?;
        let cursor = offset(&link["discarded"]["from_offset"]).unwrap_or(readable_from);
        Some(Self { name, cursor, readable_from, tail: offset(&link["tail_offset"])? })
    }
}

fn subscription_path(no: usize) -> String {
    format!("/-/subscriptions/{BUCKET}/subscription-{no}")
}

//! Subscriptions (`protocol.md` §25). This file has what their tests share. The server's clock
//! stands still unless a test moves it, so no lease ends by accident.

mod acks;
mod capacity;
mod destinations;
mod expiries;
mod gaps;
mod keys;
mod links;
mod paused;
mod pools;
mod pull;
mod receiver;
mod requests;
mod restarts;
mod retries;
mod scopes;
mod seeks;
mod stalls;
mod updates;
mod webhooks;

use std::time::Duration;

use headwater_engine::clock::ManualClock;
use headwater_server::config::Config;
use serde_json::{Value, json};

use self::receiver::Receiver;
use crate::auth::bearer;
use crate::clock::{SECOND, manual_clock};
use crate::support::{
    Answer, Headwater, Request, delete, eventually, get, offset, post, put, request,
};

/// The subscription of most tests.
pub(crate) const SUB: Subscription = Subscription("/-/subscriptions/demo/sub");

/// A subscription on the base surface.
const BASE_SUB: Subscription = Subscription("/v1/stream/__ds/subscriptions/sub");

/// The default duration of a lease.
const LEASE: u64 = 30 * SECOND;

/// The longest delay after the first failed delivery.
const FIRST_RETRY: u64 = 1_200;

/// A server with the stream `wakes`.
fn start() -> (Headwater, ManualClock) {
    start_with(|_| {})
}

fn start_with(change: impl FnOnce(&mut Config)) -> (Headwater, ManualClock) {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), |config| {
        // This one is real time, and tests keep requests open.
        config.webhooks.timeout = Duration::from_mins(5);
        change(config);
    });
    server.create("/demo/wakes", "application/json", "");
    (server, clock)
}

/// A server on which [`SUB`] is a pull-wake, and the stream `a` has 3 pending bytes.
fn pending_pull() -> (Headwater, ManualClock) {
    let (server, clock) = start();
    SUB.create(&server, &pull("*"));
    server.write("a", "one");
    (server, clock)
}

/// The same with a webhook.
fn pending_webhook() -> (Headwater, ManualClock, Receiver) {
    let (clock, receiver) = (manual_clock(), Receiver::new());
    let server = Headwater::at(clock.clone());
    SUB.create(&server, &webhook(&receiver.url()));
    server.write("a", "one");
    (server, clock, receiver)
}

pub(crate) fn pull(pattern: &str) -> Value {
    json!({ "type": "pull-wake", "pattern": pattern, "wake_stream": "wakes" })
}

fn webhook(url: &str) -> Value {
    json!({ "type": "webhook", "pattern": "*", "webhook": { "url": url } })
}

/// A configuration with one member changed.
fn with(mut config: Value, member: &str, value: impl Into<Value>) -> Value {
    config[member] = value.into();
    config
}

/// Waits until the stream `wakes` has exactly `count` events, and returns them.
fn wake_events(server: &Headwater, count: usize) -> Vec<Value> {
    let mut events = Vec::new();
    eventually("the events of wakes", || {
        events = serde_json::from_slice(&server.send(get("/demo/wakes")).body).unwrap();
        events.len() >= count
    });
    assert_eq!(events.len(), count, "{events:?}");
    events
}

/// The streams of a subscription or a wake, as `path cursor..tail`.
fn ranges(object: &Value) -> Vec<String> {
    let range = |link: &Value| {
        let number = |name: &str| link[name].as_str().unwrap().parse::<i64>().unwrap();
        let (cursor, tail) = (number("acked_offset"), number("tail_offset"));
        assert_eq!(
            link["has_pending"],
            tail > cursor.max(0) || link["discarded"].is_object(),
            "{link}"
        );
        format!("{} {cursor}..{tail}", link["path"].as_str().unwrap())
    };
    object["streams"].as_array().unwrap().iter().map(range).collect()
}

/// The path of a subscription, and the requests on it.
#[derive(Clone, Copy)]
pub(crate) struct Subscription(pub(crate) &'static str);

impl Subscription {
    pub(crate) fn put(self, config: &Value) -> Request {
        put(self.0).json(config.to_string())
    }

    fn post(self, verb: &str, body: &Value) -> Request {
        post(format!("{}/{verb}", self.0)).json(body.to_string())
    }

    #[track_caller]
    pub(crate) fn create(self, server: &Headwater, config: &Value) -> Value {
        server.send(self.put(config)).expect(201).value()
    }

    #[track_caller]
    fn show(self, server: &Headwater) -> Value {
        server.send(get(self.0)).expect(200).value()
    }

    #[track_caller]
    fn ranges(self, server: &Headwater) -> Vec<String> {
        ranges(&self.show(server))
    }

    /// Waits until a delivery has failed, and returns why.
    fn failure(self, server: &Headwater) -> String {
        eventually("a failed delivery", || self.show(server)["status"] == "failed");
        self.show(server)["last_error"].as_str().unwrap().to_owned()
    }

    fn patch(self, body: &Value) -> Request {
        request("PATCH", self.0).json(body.to_string())
    }

    #[track_caller]
    fn send_patch(self, server: &Headwater, body: &Value) -> Value {
        server.send(self.patch(body)).expect(200).value()
    }

    fn seek(self, cursors: &[(&str, &str)]) -> Request {
        let cursors = cursors.iter().map(|(path, at)| json!({ "stream": path, "offset": at }));
        self.post("seek", &json!({ "cursors": cursors.collect::<Value>() }))
    }

    fn link(self, streams: &[&str]) -> Request {
        self.post("streams", &json!({ "streams": streams }))
    }

    fn unlink(self, stream: &str) -> Request {
        delete(format!("{}/streams/{stream}", self.0))
    }

    pub(crate) fn claim_by(self, worker: &str) -> Request {
        self.post("claim", &json!({ "worker": worker }))
    }

    #[track_caller]
    pub(crate) fn claim(self, server: &Headwater) -> Value {
        server.send(self.claim_by("first")).expect(200).value()
    }

    /// A request with the token, id and generation of a claim or a webhook.
    fn as_worker(self, verb: &str, wake: &Value, mut body: Value) -> Request {
        for member in ["wake_id", "generation"] {
            body[member] = wake[member].clone();
        }
        let token = wake["token"].as_str().or(wake["callback_token"].as_str());
        bearer(self.post(verb, &body), token.unwrap())
    }

    /// An ack after a claim, a callback after a webhook.
    fn ack(self, wake: &Value, acks: &[(&str, u64)], done: bool) -> Request {
        let acks = acks.iter().map(|(path, at)| json!({ "stream": path, "offset": offset(*at) }));
        let verb = if wake["token"].is_null() { "callback" } else { "ack" };
        self.as_worker(verb, wake, json!({ "acks": acks.collect::<Value>(), "done": done }))
    }

    pub(crate) fn heartbeat(self, server: &Headwater, wake: &Value) -> Answer {
        server.send(self.ack(wake, &[], false))
    }

    fn release(self, wake: &Value) -> Request {
        self.as_worker("release", wake, json!({}))
    }

    /// Acknowledges and ends a wake. Returns `next_wake`.
    #[track_caller]
    pub(crate) fn finish(self, server: &Headwater, wake: &Value, acks: &[(&str, u64)]) -> bool {
        let answer = server.send(self.ack(wake, acks, true)).expect(200).value();
        let next_wake = answer["next_wake"] == true;
        assert_eq!(answer, json!({ "ok": true, "next_wake": next_wake }));
        next_wake
    }
}

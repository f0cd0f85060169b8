//! Pools (`protocol.md` §25.9). This file has what their tests share.

mod ack_claims;
mod alarm_requests;
mod alarms;
mod claims;
mod creation;
mod credentials;
mod failures;
mod first_messages;
mod heartbeats;
mod links;
mod name_claims;
mod order;
mod redactions;
mod requests;
mod restarts;
mod stalls;
mod writes;

use std::time::Duration;

use headwater_engine::clock::ManualClock;
use headwater_server::config::Config;
use serde_json::{Value, json};

use super::{SUB, Subscription, ranges};
use crate::clock::{MINUTE, manual_clock};
use crate::metrics::reaches;
use crate::support::{Answer, Connection, Headwater, Request, offset, post};

/// The default duration of a pool's lease.
const LEASE: u64 = MINUTE;

const LEASED: &str = "headwater_pool_leased_streams";
const WAITING: &str = "headwater_pool_waiting_claims";

fn config() -> Value {
    json!({ "type": "pool", "pattern": "in.*" })
}

/// A server on which no claim times out by itself.
fn server_with(change: impl FnOnce(&mut Config)) -> (Headwater, ManualClock) {
    let clock = manual_clock();
    let server = Headwater::at_with(clock.clone(), |config| {
        config.long_poll_timeout = Duration::from_hours(1);
        change(config);
    });
    (server, clock)
}

/// The same, with [`SUB`] as a pool in which each of `streams` has 3 pending bytes.
fn pending(streams: &[&str]) -> (Headwater, ManualClock) {
    let (server, clock) = server_with(|_| {});
    SUB.create(&server, &config());
    for stream in streams {
        server.write(stream, "one");
    }
    (server, clock)
}

impl Subscription {
    /// A claim that waits for streams.
    fn claim_up_to(self, limit: usize) -> Request {
        self.post("claim", &json!({ "worker": "first", "limit": limit }))
    }

    /// A claim of the streams that are ready.
    fn claim_ready(self, limit: usize) -> Request {
        let body = json!({ "worker": "first", "limit": limit });
        post(format!("{}/claim?timeout_ms=1", self.0)).json(body.to_string())
    }
}

#[track_caller]
fn wakes(answer: Answer) -> Vec<Value> {
    answer.expect(200).value()["wakes"].as_array().unwrap().clone()
}

/// Claims all streams that are ready, which must be `N`.
#[track_caller]
fn claim<const N: usize>(server: &Headwater) -> [Value; N] {
    wakes(server.send(SUB.claim_ready(500))).try_into().unwrap()
}

/// Waits for the next stream, and claims it.
#[track_caller]
fn next_wake(server: &Headwater) -> Value {
    wakes(server.send(SUB.claim_up_to(1))).pop().unwrap()
}

/// The connections of `N` claims that wait.
fn waiting<const N: usize>(server: &Headwater, limit: usize) -> [Connection; N] {
    let connections = [(); N].map(|()| {
        let mut connection = server.connect();
        connection.send(&SUB.claim_up_to(limit));
        connection
    });
    reaches(server, WAITING, f64::from(u32::try_from(N).unwrap()));
    connections
}

/// The stream of each wake, as `path cursor..tail`.
fn streams(wakes: &[Value]) -> Vec<String> {
    wakes.iter().flat_map(ranges).collect()
}

/// The body of an ack by the lease. It moves the cursor to `at`.
fn ack_body(wake: &Value, at: Option<u64>, done: bool) -> Value {
    let cursor = |at| json!({ "stream": wake["streams"][0]["path"], "offset": offset(at) });
    json!({ "lease": wake["lease"], "acks": Vec::from_iter(at.map(cursor)), "done": done })
}

fn ack(wake: &Value, at: Option<u64>, done: bool) -> Request {
    SUB.post("ack", &ack_body(wake, at, done))
}

/// An ack with these bodies that also claims.
fn ack_and_claim(bodies: &[Value], limit: usize) -> Request {
    SUB.post("ack", &json!({ "wakes": bodies, "claim": { "worker": "next", "limit": limit } }))
}

/// The body of an ack that also has `alarm_at_ms`.
fn alarm_body(wake: &Value, at: u64, alarm: impl Into<Value>, done: bool) -> Value {
    let mut body = ack_body(wake, Some(at), done);
    body["acks"][0]["alarm_at_ms"] = alarm.into();
    body
}

/// Ends a wake, and sets or clears its alarm. Returns `next_wake`.
#[track_caller]
fn finish_with_alarm(server: &Headwater, wake: &Value, at: u64, alarm: u64) -> bool {
    let ack = SUB.post("ack", &alarm_body(wake, at, alarm, true));
    server.send(ack).expect(200).value()["next_wake"] == true
}

/// A seek to the tail of a stream that sets or clears its alarm.
fn seek_alarm(stream: &str, alarm: impl Into<Value>) -> Request {
    let cursor = json!({ "stream": stream, "offset": "now", "alarm_at_ms": alarm.into() });
    SUB.post("seek", &json!({ "cursors": [cursor] }))
}

fn heartbeat(wake: &Value) -> Request {
    ack(wake, None, false)
}

fn release(wake: &Value) -> Request {
    SUB.post("release", &json!({ "lease": wake["lease"] }))
}

/// Ends a wake with `done`. Returns `next_wake`.
#[track_caller]
fn finish(server: &Headwater, wake: &Value, at: Option<u64>) -> bool {
    server.send(ack(wake, at, true)).expect(200).value()["next_wake"] == true
}

/// Adds `Stream-Lease`.
fn leased(request: Request, wake: &Value) -> Request {
    request.header("Stream-Lease", wake["lease"].as_str().unwrap())
}

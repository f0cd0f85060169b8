//! Generates the requests of a pool's workers, and adds their leases to writes.

use serde_json::{Value, json};

use super::scope::{STREAMS, Scope};
use super::{head, place};
use crate::ask::{Ask, NAME_CLAIM};
use crate::json::text;
use crate::model::{Key, Model, Stream, Subscription, offset};
use crate::rng::Rng;

/// A claim that does not wait. The worker `y` serves the pools of all buckets.
pub fn claim(scope: &Scope, id: &str, worker: &str, limit: u64) -> Ask {
    let body = json!({ "worker": worker, "limit": limit });
    let verb = if worker == "y" && !scope.is_base { NAME_CLAIM } else { "claim" };
    let mut ask = scope.request("POST", &format!("{id}/{verb}"), &body);
    head(&mut ask, "Prefer", "wait=0".to_owned());
    ask
}

/// The ack of a worker that has processed a wake completely.
pub fn complete_ack(wake: &Value) -> Value {
    let link = &wake["streams"][0];
    let mut ack = json!({ "stream": link["path"], "offset": link["tail_offset"] });
    if wake["alarm_due"] == true {
        ack["alarm_at_ms"] = 0.into();
    }
    json!({ "lease": wake["lease"], "acks": [ack], "done": true })
}

/// A value for `alarm_at_ms`. It sets an alarm in the past or the future, clears or keeps one, or
/// is invalid.
pub(super) fn alarm(rng: &mut Rng<'_>, Model { now, .. }: &Model) -> Value {
    match rng.below(20) {
        0 => json!(1_u64 << 53),
        1..3 => json!(0),
        3..5 => Value::Null,
        _ => json!(rng.pick(&[now - 500, *now, now + 300, now + 2_000, (1 << 53) - 1])),
    }
}

/// A request that only a pool takes, or one that replaces a leased stream.
pub(super) fn ask(
    rng: &mut Rng<'_>,
    model: &Model,
    scope: &Scope,
    (id, found): (&str, &Subscription),
) -> Ask {
    let running = found.pool.running(&model.wakes);
    let all = model.wakes.iter().filter(|wake| wake.pool_id == id);
    let all: Vec<_> = all.map(|wake| &wake.json).collect();
    match rng.below(if running.is_empty() { 13 } else { 35 }) {
        0 => scope.request("PATCH", id, &json!({ "retry_now": true })),
        1..3 => {
            let query = vec![("active", "true".to_owned())];
            Ask { query, ..scope.request("GET", id, &Value::Null) }
        }
        30.. => replace_stream(model, &stream_of(scope, rng.pick(&running))),
        12.. if !all.is_empty() => {
            let mut wakes = Vec::<&Value>::new();
            for _ in 0..=rng.below(3) {
                let takes_any = running.is_empty() || rng.one_in(5);
                let wake = rng.pick(if takes_any { &all } else { &running });
                if wakes.iter().all(|other| other["generation"] != wake["generation"]) {
                    wakes.push(wake);
                }
            }
            acknowledge(rng, model, scope, id, &wakes)
        }
        _ => claim(scope, id, rng.pick(&["x", "y"]), rng.pick(&[1, 1, 1, 1, 2, 2, 5, 5, 500, 0])),
    }
}

fn stream_of(scope: &Scope, wake: &Value) -> Key {
    (scope.key("").0, text(&wake["streams"][0]["path"]).to_owned())
}

/// Deletes a stream, or creates it again with a message.
fn replace_stream(model: &Model, key: &Key) -> Ask {
    if model.streams.contains_key(key) {
        return Ask { method: "DELETE", ..Ask::of_key(key) };
    }
    Ask { method: "PUT", body: b"new".to_vec(), ..Ask::of_key(key) }
}

/// An ack or a release of distinct wakes. A request for one wake may have its token, and one
/// with a list may claim.
fn acknowledge(rng: &mut Rng<'_>, model: &Model, scope: &Scope, id: &str, wakes: &[&Value]) -> Ask {
    let verb = if rng.one_in(6) { "release" } else { "ack" };
    let body_of = |wake: &&Value| match verb {
        "ack" => ack(rng, model, scope, wake),
        _ => json!({ "lease": wake["lease"] }),
    };
    let mut bodies: Vec<_> = wakes.iter().map(body_of).collect();
    let request = |body: &Value| scope.request("POST", &format!("{id}/{verb}"), body);
    match rng.below(4) {
        0 if wakes.len() == 1 => request(&bodies[0]),
        1 => {
            let (mut body, wake) = (bodies.swap_remove(0), wakes[0]);
            body.as_object_mut().expect("an object").remove("lease");
            let named = wakes.get(1).filter(|_| rng.one_in(5)).unwrap_or(&wake);
            for name in ["wake_id", "generation"] {
                body[name] = named[name].clone();
            }
            let mut ask = request(&body);
            head(&mut ask, "Authorization", format!("Bearer {}", text(&wake["token"])));
            ask
        }
        2 => {
            let (worker, limit) = (rng.pick(&["x", "y"]), rng.pick(&[1, 1, 1, 2, 2, 5, 5, 500, 0]));
            request(&json!({ "wakes": bodies, "claim": { "worker": worker, "limit": limit } }))
        }
        _ => request(&json!({ "wakes": bodies })),
    }
}

/// A complete, partial or wrong ack, or one without offsets. The last one of a turn can report a
/// failure.
fn ack(rng: &mut Rng<'_>, model: &Model, scope: &Scope, wake: &Value) -> Value {
    let mut body = complete_ack(wake);
    body["done"] = (!rng.one_in(3)).into();
    if body["done"] == true && rng.one_in(3) {
        body["error"] = rng.pick(&["Error: first", "Error: second"]).into();
    }
    if body["done"] == true && rng.one_in(8) {
        body["retry_after_ms"] = rng.pick(&[300, 1_500, 5_000]).into();
    }
    let stream = model.streams.get(&stream_of(scope, wake));
    let ack = &mut body["acks"][0];
    if rng.one_in(3) {
        ack["alarm_at_ms"] = alarm(rng, model);
    }
    match rng.below(25) {
        0 => ack["stream"] = scope.key(rng.pick(&STREAMS)).1.into(),
        1..6 => ack["offset"] = place(rng, stream).into(),
        20.. => {
            // The turn ends after its first message.
            let cursor = text(&wake["streams"][0]["acked_offset"]).parse().unwrap_or(0);
            let mut ends = stream.into_iter().flat_map(Stream::boundaries);
            ack["offset"] = offset(ends.find(|end| *end > cursor).unwrap_or(cursor)).into();
        }
        6..15 => body["acks"] = json!([]),
        _ => {}
    }
    body
}

/// Gives one of the last leases to some requests on streams. Reads ignore it.
pub(super) fn add_lease(rng: &mut Rng<'_>, model: &Model, ask: &mut Ask) {
    let is_on_streams = ask.stream.is_some() || ask.resource == "append";
    // It never changes anything, and takes no conditions.
    let deletes_snapshot = ask.method == "DELETE" && !ask.resource.is_empty();
    let takes_lease = is_on_streams && !deletes_snapshot && ask.resource != "redactions";
    if takes_lease && !model.wakes.is_empty() && rng.one_in(2) {
        let recent = model.wakes.iter().rev().take(3).map(|wake| text(&wake.json["lease"]));
        head(ask, "Stream-Lease", rng.pick(&recent.collect::<Vec<_>>()).to_owned());
    }
}

//! Generates requests on subscriptions, and those of their workers.

use serde_json::{Value, json};

use super::scope::{STREAMS, Scope};
use super::{head, place, pool};
use crate::ask::Ask;
use crate::json::elements;
use crate::model::{Model, Subscription, offset};
use crate::rng::Rng;

const LEASES_MS: [u64; 3] = [1_000, 3_000, 10_000];

pub(super) fn ask(rng: &mut Rng<'_>, model: &Model, scope: &Scope) -> Ask {
    let id = rng.pick(&["a", "a", "a", "b", "b", "c"]);
    let stream = scope.key(rng.pick(&STREAMS));
    let post = |verb: &str, body| scope.request("POST", &format!("{id}/{verb}"), &body);
    let claim = post("claim", json!({ "worker": rng.pick(&["x", "y"]) }));
    let Some(found) = model.subscriptions.get(&(stream.0.clone(), id.to_owned())) else {
        return if rng.one_in(20) { claim } else { scope.request("PUT", id, &config(rng, scope)) };
    };
    if found.is_pool() && !rng.one_in(4) {
        return pool::ask(rng, model, scope, (id, found));
    }
    let mut position =
        json!({ "stream": stream.1, "offset": place(rng, model.streams.get(&stream)) });
    let has_work = found.has_pending() || found.is_leased();
    match rng.below(if found.is_pool() {
        23
    } else if has_work {
        60
    } else {
        24
    }) {
        0 => scope.request("DELETE", id, &Value::Null),
        1 => scope.request("PUT", id, &found.config),
        2 => scope.request("PUT", id, &config(rng, scope)),
        3..6 => scope.request("GET", rng.pick(&[id, ""]), &Value::Null),
        6..9 => post("streams", json!({ "streams": [stream.1] })),
        9..11 => scope.request("DELETE", &format!("{id}/streams/{}", stream.1), &Value::Null),
        11..17 => scope.request("PATCH", id, &update(rng, scope)),
        17..22 => {
            if rng.one_in(2) {
                position["offset"] = rng.pick(&["oldest", "-1", "now"]).into();
            }
            if let Some(found) = model.streams.get(&stream).filter(|_| rng.one_in(3)) {
                let record = rng.pick(&[0, found.first(), found.next() / 2, found.next()]);
                position = json!({ "stream": stream.1, "record": record });
            }
            if let Some(found) = model.streams.get(&stream).filter(|_| rng.one_in(4)) {
                position["expected_offset"] = offset(rng.pick(&found.boundaries())).into();
            }
            if found.is_pool() && rng.one_in(2) {
                position["alarm_at_ms"] = pool::alarm(rng, model);
            }
            let other = Some(scope.key("s1").1).filter(|it| *it != stream.1 && rng.one_in(3));
            let other = other.map(|name| json!({ "stream": name, "offset": "oldest" }));
            post(
                "seek",
                json!({ "cursors": other.into_iter().chain([position]).collect::<Value>() }),
            )
        }
        22 => claim,
        24.. if !found.is_leased() && found.wake_stream().is_some() => claim,
        _ => vary_ack(rng, acknowledge_all(scope, id, found), position),
    }
}

fn config(rng: &mut Rng<'_>, scope: &Scope) -> Value {
    let mut config = if scope.has_pools {
        json!({ "type": "pool" })
    } else if rng.one_in(3) {
        json!({ "type": "webhook", "webhook": webhook(rng, scope) })
    } else {
        json!({ "type": "pull-wake", "wake_stream": scope.key(rng.pick(&["w1", "w2"])).1 })
    };
    config["lease_ttl_ms"] = rng.pick(&LEASES_MS).into();
    if scope.has_pools && rng.one_in(5) {
        config["start"] = "now".into();
    }
    let links = rng.below(4);
    if links != 0 {
        config["pattern"] = scope.key(rng.pick(&["s*", "s*", "*"])).1.into();
    }
    if links <= 1 {
        config["streams"] = json!([scope.key(rng.pick(&STREAMS)).1]);
    }
    config
}

fn webhook(rng: &mut Rng<'_>, scope: &Scope) -> Value {
    json!({ "url": scope.urls[rng.pick(&[0, 1, 2, 2])] })
}

fn update(rng: &mut Rng<'_>, scope: &Scope) -> Value {
    match rng.below(10) {
        0 => json!({ "lease_ttl_ms": rng.pick(&LEASES_MS), "description": "new" }),
        1 => json!({ "type": "pull-wake", "pattern": scope.key("s*").1 }),
        2..4 => json!({ "webhook": webhook(rng, scope) }),
        _ => json!({ "paused": rng.one_in(4) }),
    }
}

/// The request of a worker that has processed the last wake completely.
pub fn acknowledge_all(scope: &Scope, id: &str, subscription: &Subscription) -> Ask {
    let lease = &subscription.lease;
    let ack = |link: &Value| json!({ "stream": link["path"], "offset": link["tail_offset"] });
    let body = json!({
        "wake_id": lease["wake_id"].as_str().unwrap_or("none"),
        "generation": lease["generation"].as_u64().unwrap_or(1),
        "acks": elements(&lease["streams"]).map(ack).collect::<Value>(),
        "done": true,
    });
    let verb = if subscription.wake_stream().is_some() { "ack" } else { "callback" };
    let mut ask = scope.request("POST", &format!("{id}/{verb}"), &body);
    head(&mut ask, "Authorization", subscription.authorization());
    ask
}

/// Turns a complete ack into a partial or wrong one, or into a release.
fn vary_ack(rng: &mut Rng<'_>, mut ask: Ask, position: Value) -> Ask {
    let mut body: Value = serde_json::from_slice(&ask.body).expect("the generator wrote it");
    body["done"] = (!rng.one_in(3)).into();
    match rng.below(20) {
        0 => ask.headers.clear(),
        1 => body["wake_id"] = "other".into(),
        2..5 => {
            ask.resource = ask.resource.replace("/ack", "/release");
            body["acks"] = json!([]);
        }
        5..7 => body["acks"] = json!([]),
        7..13 => {
            let acks = body["acks"].as_array_mut().expect("an array");
            acks.retain(|ack| ack["stream"] != position["stream"]);
            acks.push(position);
        }
        _ => {}
    }
    ask.body = body.to_string().into_bytes();
    ask
}

//! Generates the requests of mixed cases. They use few streams of one bucket, so features meet.

use serde_json::json;

pub use super::scope::Scope;
use super::scope::{BUCKET, STREAMS};
use super::{
    any, append, bucket, create, head, multi, named, parameters, pool, publish, subscription,
};
use crate::ask::{Ask, Surface};
use crate::model::{Access, Model, Stream};
use crate::rng::Rng;

const TAG: &str = "mixed";
const RULES: [&str; 11] = [
    "max-messages=1",
    "max-messages=3",
    "max-bytes=40",
    "max-age=2s",
    "max-age=5s, max-bytes=200",
    "delete-after=9s",
    "max-messages=1, max-unacked-age=20s",
    "max-age=1s, max-unacked-age=8s",
    "max-bytes=20, delete-after=4s, max-unacked-age=15s",
    "none",
    "max-age=0s",
];

/// Generates the request of a step.
pub fn ask(rng: &mut Rng<'_>, model: &Model, scope: &Scope) -> Ask {
    let mut ask = any_request(rng, model, scope);
    pool::add_lease(rng, model, &mut ask);
    let is_append = ask.method == "POST" && ["", "append"].contains(&ask.resource.as_str());
    let is_of_editor = is_append && model.settings.access != Access::Open && rng.one_in(2);
    Ask { is_of_editor, ..ask }
}

fn any_request(rng: &mut Rng<'_>, model: &Model, scope: &Scope) -> Ask {
    if !scope.is_base && !model.has_bucket(BUCKET) {
        let ask = scope.on_bucket("PUT", "");
        return if rng.one_in(2) { with_rule(rng, ask) } else { ask };
    }
    if scope.has_pools && rng.one_in(4) {
        return subscription::ask(rng, model, scope);
    }
    match rng.below(100) {
        0..33 => subscription::ask(rng, model, scope),
        33..39 if !scope.is_base => changes(rng, model, scope.on_bucket("GET", "changes")),
        39 if !scope.is_base => with_rule(rng, scope.on_bucket("PUT", "retention-rule")),
        40..42 if !scope.is_base => {
            let mut ask = scope.on_bucket("GET", "");
            bucket(rng, &mut ask);
            ask
        }
        98..100 if !scope.is_base => limits_or_usage(rng, scope),
        42..48 => multi::append(rng, model, scope, scope.on_bucket("POST", "append")),
        48..51 => multi::read(rng, model, scope, scope.on_bucket("POST", "read")),
        _ => {
            let id = rng.pick(&STREAMS);
            let mut missing =
                model.wake_streams().into_iter().filter(|it| !model.streams.contains_key(it));
            let key = missing.next().filter(|_| rng.one_in(3)).unwrap_or(scope.key(id));
            let mut ask = Ask::of_key(&key);
            if !scope.is_base && rng.one_in(3) {
                ask.surface = Surface::Ds;
            }
            let mut ask = on_stream(rng, ask, model.streams.get(&key), model);
            parameters(rng, &mut ask, model);
            ask
        }
    }
}

fn on_stream(rng: &mut Rng<'_>, mut ask: Ask, stream: Option<&Stream>, model: &Model) -> Ask {
    match stream.map_or(0, |_| rng.below(30)) {
        0 => {
            create(rng, &mut ask, stream, model, TAG);
            if rng.one_in(3) {
                return with_rule(rng, ask);
            }
        }
        1 => ask.method = "DELETE",
        2..4 => {
            return with_rule(
                rng,
                Ask { method: "PUT", resource: "retention-rule".to_owned(), ..ask },
            );
        }
        4..8 => publish(rng, &mut ask, stream),
        8 => named(rng, &mut ask, stream, "retention"),
        9..20 => append(rng, &mut ask, stream),
        _ => any(rng, &mut ask, stream),
    }
    ask
}

fn limits_or_usage(rng: &mut Rng<'_>, scope: &Scope) -> Ask {
    let method = rng.pick(&["PUT", "PATCH", "PATCH", "DELETE", "GET"]);
    if rng.one_in(2) {
        return scope.on_bucket("GET", "usage");
    }
    let limits = match rng.below(3) {
        0 => json!({ "max_streams": rng.pick(&[None, Some(3), Some(6)]) }),
        1 => json!({ "max_bytes": rng.pick(&[None, Some(300), Some(5000)]) }),
        _ => json!({ "max_subscriptions": rng.pick(&[None, Some(1), Some(4)]) }),
    };
    let body = if method.starts_with('P') { limits.to_string().into_bytes() } else { Vec::new() };
    Ask { body, ..scope.on_bucket(method, "limits") }
}

fn with_rule(rng: &mut Rng<'_>, mut ask: Ask) -> Ask {
    head(&mut ask, "Stream-Retention", rng.pick(&RULES).to_owned());
    ask
}

fn changes(rng: &mut Rng<'_>, model: &Model, mut ask: Ask) -> Ask {
    let tokens: Vec<_> = model.feed_tokens.iter().map(|it| it.0.as_str()).chain(["now"]).collect();
    if !rng.one_in(8) {
        ask.query.push(("after", rng.pick(&tokens).to_owned()));
    }
    match rng.below(8) {
        0 => ask.query.push(("prefix", "s".to_owned())),
        1 => ask.query.push(("stream", rng.pick(&STREAMS).to_owned())),
        2 => ask.query.push(("live", "long-poll".to_owned())),
        _ => {}
    }
    ask.query.extend(rng.one_in(2).then(|| ("attrs", "true".to_owned())));
    ask
}

//! Generates the writes that move streams into and out of filters, and the requests of live lists.

use serde_json::json;

use super::scope::{STREAMS, Scope};
use super::{JSON, head};
use crate::ask::Ask;
use crate::model::Model;
use crate::rng::Rng;

/// The query of a request.
pub type Query = &'static [(&'static str, &'static str)];

/// The selections of the live lists of a case.
pub const LISTS: [Query; 3] =
    [&[("attr", "a=1")], &[("attr", "2"), ("prefix", "s")], &[("attr", "b=2"), ("stream", "s1")]];

const ATTRIBUTES: [&str; 6] =
    [r#"{"a":1}"#, r#"{"a":"1","b":2}"#, r#"{"a":2}"#, r#"{"b":[1,2]}"#, r#"{"a":null}"#, "{}"];

/// Creates or deletes a stream, or sets its attributes, alone or as the summary of an append.
pub fn write(rng: &mut Rng<'_>, model: &Model, scope: &Scope) -> Ask {
    let (key, attributes) = (scope.key(rng.pick(&STREAMS)), rng.pick(&ATTRIBUTES));
    let mut ask = Ask::of_key(&key);
    match model.streams.get(&key).map_or(0, |_| 1 + rng.below(7)) {
        0 => {
            ask.method = "PUT";
            head(&mut ask, "Content-Type", JSON.to_owned());
            head(&mut ask, "Stream-Attrs", attributes.to_owned());
        }
        1..3 => ask.method = "DELETE",
        3..6 => {
            (ask.method, ask.body) = (rng.pick(&["PUT", "PATCH"]), attributes.into());
            "attrs".clone_into(&mut ask.resource);
            head(&mut ask, "Content-Type", JSON.to_owned());
        }
        _ => {
            let summary = json!({ rng.pick(&["a", "b"]): rng.pick(&[None, Some(1), Some(2)]) });
            let append =
                json!({ "stream": key.1, "content_type": JSON, "messages": [1], "attrs": summary });
            ask = scope.on_bucket("POST", "append");
            ask.body = json!({ "appends": [append], "atomic": true }).to_string().into_bytes();
        }
    }
    ask
}

/// An append that changes no attributes.
pub fn append(rng: &mut Rng<'_>, model: &Model, scope: &Scope) -> Ask {
    let key = scope.key(rng.pick(&STREAMS));
    let mut ask = Ask::of_key(&key);
    super::append(rng, &mut ask, model.streams.get(&key));
    ask
}

/// A request for the `changes` or the `streams` of a list, with their attributes.
pub fn read(scope: &Scope, resource: &str, query: Query) -> Ask {
    let query = query.iter().chain(&[("attrs", "true")]);
    let query = query.map(|(name, value)| (*name, (*value).to_owned())).collect();
    Ask { query, ..scope.on_bucket("GET", resource) }
}

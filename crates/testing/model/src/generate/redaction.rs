//! Generates redactions, messages that are worth one, and every form of read.

use serde_json::{Map, Value, json};

use super::scope::{STREAMS, Scope};
use super::{JSON, head};
use crate::ask::Ask;
use crate::model::{Key, Model, Stream, offset};
use crate::ranges::edges;
use crate::rng::Rng;

/// They are valid in streams of all types.
const MESSAGES: [&str; 4] = [
    r#"{"password":"hunter2","card":"4111 1111"}"#,
    r#"["é \"quoted\" \\ \n \u00e9 \ud83d\ude00 😀"]"#,
    r#"["tok","en"]"#,
    r#""x marks the spot""#,
];

const MALFORMED_BODIES: [&str; 4] = ["", "{}", r#"{"ranges":[]}"#, r#"{"ranges":[{"offset":0}]}"#];

/// The query parameters and the `Accept` header of each form of read.
const READS: [(&[(&str, &str)], &str); 8] = [
    (&[], "*/*"),
    (&[("max_bytes", "100")], "*/*"),
    (&[], "application/x-ndjson"),
    (&[], "application/vnd.durable-stream-records+ndjson"),
    (&[("record_view", "envelope")], "*/*"),
    (&[("live", "long-poll")], "*/*"),
    (&[("live", "sse")], "*/*"),
    (&[("live", "sse"), ("record_view", "envelope")], "*/*"),
];

/// Turns a request on `stream`, which has messages, into a redaction. Most are valid.
pub(super) fn replace(rng: &mut Rng<'_>, ask: &mut Ask, stream: &Stream, model: &Model) {
    let ranges: Vec<_> = (0..=rng.below(2)).map(|_| range(rng, stream)).collect();
    let mut body = json!({ "ranges": ranges });
    if rng.one_in(3) {
        let snapshots = model.streams.values().filter_map(|it| it.snapshot.as_ref());
        let kept = snapshots.filter(|_| !rng.one_in(5));
        body["keep_snapshots"] = kept.map(|snapshot| snapshot.digest.as_str()).collect();
    }
    let body = if rng.one_in(30) { rng.pick(&MALFORMED_BODIES).into() } else { body.to_string() };
    (ask.method, ask.resource, ask.body) = ("POST", "redactions".to_owned(), body.into_bytes());
    (ask.query, ask.headers) = (Vec::new(), vec![("Content-Type", JSON.to_owned())]);
    if rng.one_in(4) {
        let revisions = stream.earlier_incarnations().iter().chain([&stream.incarnation]);
        ask.query.push(("incarnation", rng.pick(&revisions.collect::<Vec<_>>()).clone()));
    }
}

fn range(rng: &mut Rng<'_>, stream: &Stream) -> Value {
    let mut texts = Vec::new();
    for (start, message) in stream.boundaries().into_iter().zip(stream.messages()) {
        let of_message = edges(message, stream.is_json()).into_iter();
        let usable = of_message.filter(|edges| edges.len() > 1 && start >= stream.retained);
        texts.extend(usable.map(|edges| (start, edges)));
    }
    if texts.is_empty() || rng.one_in(10) {
        return json!({ "offset": rng.below(stream.tail() + 1), "length": rng.below(5) });
    }
    let (start, edges) = rng.pick(&texts.iter().collect::<Vec<_>>());
    let from = rng.pick(&edges[..edges.len() - 1]);
    let to = rng.pick(&edges[edges.partition_point(|edge| *edge <= from)..]);
    json!({ "offset": start + from as u64, "length": to - from })
}

/// A redaction of one of the streams that retain messages, if there is one.
pub fn ask(rng: &mut Rng<'_>, model: &Model) -> Option<Ask> {
    let (key, stream) = pick_stream(rng, model)?;
    let mut ask = Ask::of_key(key);
    replace(rng, &mut ask, stream, model);
    Some(ask)
}

/// Publishes a snapshot at the tail of a stream, or discards the oldest message below a snapshot.
pub fn publish_or_discard(rng: &mut Rng<'_>, model: &Model) -> Option<Ask> {
    let (key, stream) = pick_stream(rng, model)?;
    let ask = Ask { method: "PUT", ..Ask::of_key(key) };
    if stream.snapshot.is_some() && rng.one_in(3) {
        let end = stream.boundaries().into_iter().find(|end| *end > stream.retained)?;
        return Some(Ask { resource: format!("retention/{}", offset(end)), ..ask });
    }
    let resource = format!("snapshot/{}", offset(stream.tail()));
    Some(Ask { resource, body: stream.tail().to_string().into_bytes(), ..ask })
}

/// Appends a message with text. A missing stream is created with it, mostly as a fork.
pub fn write(rng: &mut Rng<'_>, model: &Model, scope: &Scope) -> Ask {
    let key = scope.key(rng.pick(&STREAMS));
    let mut ask = Ask { method: "PUT", body: rng.pick(&MESSAGES).into(), ..Ask::of_key(&key) };
    let sources: Vec<_> = readable_streams(model).map(|(key, _)| key).collect();
    if let Some(stream) = model.streams.get(&key) {
        ask.method = "POST";
        head(&mut ask, "Content-Type", stream.kind().to_owned());
    } else if sources.is_empty() {
        head(&mut ask, "Content-Type", rng.pick(&[JSON, JSON, "text/plain"]).to_owned());
    } else {
        head(&mut ask, "Stream-Forked-From", Ask::of_key(rng.pick(&sources)).home());
    }
    ask
}

/// Reads these streams in each form. The reads that send only one page begin near `at`.
pub fn every_read(model: &Model, scope: &Scope, keys: &[Key], at: u64) -> Vec<Ask> {
    let (mut reads, mut starts) = (Vec::new(), Map::new());
    for (key, stream) in readable_streams(model).filter(|(key, _)| keys.contains(key)) {
        let near = stream.boundaries().into_iter().rfind(|it| *it <= at && *it < stream.tail());
        let start = offset(near.unwrap_or(0).max(stream.retained));
        let is_of_json = |(parameters, accept): &(&[(&str, &str)], &str)| {
            *accept != "*/*" || parameters.contains(&("record_view", "envelope"))
        };
        for (parameters, accept) in
            READS.into_iter().filter(|it| stream.is_json() || !is_of_json(it))
        {
            let mut ask = Ask::of_key(key);
            ask.query.push(("offset", start.clone()));
            ask.query.extend(parameters.iter().map(|(name, value)| (*name, (*value).to_owned())));
            head(&mut ask, "Accept", accept.to_owned());
            reads.push(ask);
        }
        let snapshot = stream.snapshot.as_ref().map(|it| format!("snapshot/{}", offset(it.offset)));
        let resources = ["download", "bootstrap"].map(str::to_owned).into_iter().chain(snapshot);
        reads.extend(resources.map(|resource| Ask { resource, ..Ask::of_key(key) }));
        starts.insert(key.1.clone(), start.into());
    }
    let body = json!({ "streams": starts }).to_string().into_bytes();
    reads.push(Ask { body, ..scope.on_bucket("POST", "read") });
    reads.extend((!scope.is_base).then(|| scope.on_bucket("GET", "streams")));
    reads
}

fn pick_stream<'a>(rng: &mut Rng<'_>, model: &'a Model) -> Option<(&'a Key, &'a Stream)> {
    let streams: Vec<_> = readable_streams(model).collect();
    (!streams.is_empty()).then(|| rng.pick(&streams))
}

fn readable_streams(model: &Model) -> impl Iterator<Item = (&Key, &Stream)> {
    model.streams.iter().filter(|(_, stream)| stream.exists() && stream.retained < stream.tail())
}

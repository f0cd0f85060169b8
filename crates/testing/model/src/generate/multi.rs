//! Generates requests on many streams.

use serde_json::{Map, Value, json};

use super::scope::{STREAMS, Scope};
use super::{JSON, body, head, own_kind, place};
use crate::ask::Ask;
use crate::model::{Model, Stream, offset};
use crate::rng::Rng;

/// Fills in the body of `POST /-/append`.
pub(super) fn append(rng: &mut Rng<'_>, model: &Model, scope: &Scope, mut ask: Ask) -> Ask {
    let (mut appends, mut frames) = (Vec::new(), Vec::new());
    let resends = rng.one_in(4);
    for _ in 0..=rng.below(if resends { 2 } else { 3 }) {
        let key = scope.key(rng.pick(&STREAMS));
        let stream = model.streams.get(&key);
        if resends {
            appends.extend(batches(rng, &key.1, stream, &mut frames));
        } else {
            let mut element = element(rng, &key.1, stream, &mut frames);
            add_condition(rng, model, stream, &mut element);
            appends.push(element);
        }
    }
    let is_atomic = resends || rng.one_in(2);
    for element in &mut appends {
        if rng.one_in(8) {
            element["attrs"] =
                json!({ rng.pick(&["a", "b"]): rng.pick(&[None, Some(1), Some(2)]) });
        }
    }
    ask.body = json!({ "appends": appends, "atomic": is_atomic }).to_string().into_bytes();
    if !frames.is_empty() {
        head(&mut ask, "Content-Type", "application/vnd.headwater.frames".to_owned());
        frames.insert(0, std::mem::take(&mut ask.body));
    }
    for frame in frames {
        ask.body.extend(u32::try_from(frame.len()).expect("a short frame").to_be_bytes());
        ask.body.extend(frame);
    }
    ask
}

/// An append without a producer or a condition. Adds its message to `frames`, unless that is JSON.
fn element(
    rng: &mut Rng<'_>,
    name: &str,
    stream: Option<&Stream>,
    frames: &mut Vec<Vec<u8>>,
) -> Value {
    let kind = own_kind(rng, stream);
    let mut element = json!({ "stream": name, "content_type": kind });
    if rng.one_in(25) {
        element["close"] = true.into();
    }
    if kind.to_ascii_lowercase().starts_with(JSON) {
        element["messages"] =
            [json!([1]), json!([{ "a": [2] }, [3], "é"])][usize::from(rng.one_in(2))].clone();
    } else {
        element["frames"] = 1.into();
        frames.push(body(rng, &kind));
    }
    element["create"] = (rng.one_in(4) != stream.is_none()).into();
    element
}

/// Two consecutive batches of a producer, of which the stream often has the first.
fn batches(
    rng: &mut Rng<'_>,
    name: &str,
    stream: Option<&Stream>,
    frames: &mut Vec<Vec<u8>>,
) -> [Value; 2] {
    let known = stream.and_then(|stream| stream.producers.get("p"));
    let epoch = known.map_or(0, |known| known.epoch);
    let first = known.map_or(0, |known| known.seq + u64::from(rng.one_in(4)));
    [first, first + 1].map(|seq| {
        let mut element = element(rng, name, stream, frames);
        element["producer"] = json!({ "id": "p", "epoch": epoch, "seq": seq });
        if rng.one_in(6) {
            element["expected_offset"] = offset(stream.map_or(0, Stream::tail)).into();
        }
        element
    })
}

fn add_condition(rng: &mut Rng<'_>, model: &Model, stream: Option<&Stream>, element: &mut Value) {
    match rng.below(10) {
        0..4 => {
            let known = stream.and_then(|stream| stream.producers.get("p"));
            let (epoch, next) = known.map_or((0, 0), |known| (known.epoch, known.seq + 1));
            let seq = rng.pick(&[next, next, next, next.saturating_sub(1), next + 1]);
            element["producer"] = json!({ "id": "p", "epoch": epoch, "seq": seq });
        }
        4 => {
            let tail = stream.map_or(0, Stream::tail);
            element["expected_offset"] = offset(tail + u64::from(rng.one_in(4))).into();
        }
        5 if !model.incarnations.is_empty() => {
            let earlier: Vec<&str> = model.incarnations.iter().map(String::as_str).collect();
            let own = stream.filter(|_| !rng.one_in(3)).map(|it| it.incarnation.as_str());
            element["incarnation"] = own.unwrap_or(rng.pick(&earlier)).into();
        }
        _ => {}
    }
    if let Some(earlier) = stream.and_then(|it| it.earlier_incarnations().last())
        && rng.one_in(2)
    {
        element["incarnation"] = earlier.as_str().into();
    }
}

/// Fills in the body of `POST /-/read`.
pub(super) fn read(rng: &mut Rng<'_>, model: &Model, scope: &Scope, ask: Ask) -> Ask {
    let mut streams = Map::new();
    for _ in 0..=rng.below(5) {
        let key = scope.key(rng.pick(&STREAMS));
        let word = rng.one_in(2).then(|| rng.pick(&["-1", "-1", "oldest", "now"]).to_owned());
        let at = word.unwrap_or_else(|| place(rng, model.streams.get(&key)));
        let tail = model.streams.get(&key).map_or(0, Stream::tail);
        let from_tail = at.parse::<u64>().ok().filter(|_| rng.one_in(3));
        let at = from_tail.map_or(at, |position| format!("tail-{}", tail.abs_diff(position)));
        streams.insert(key.1, at.into());
    }
    let query = Vec::from_iter(rng.one_in(2).then(|| ("times", "true".to_owned())));
    Ask { query, body: json!({ "streams": streams }).to_string().into_bytes(), ..ask }
}

//! Key cases: a stream with about 10,000 idempotency keys, whose limit depends on the free memory.

use std::ops::Range;

use serde_json::json;

use super::case::Case;
use super::host::Stop;
use crate::ask::{Ask, Expect};
use crate::generate::usage::on_bucket;
use crate::model::Key;
use crate::rng::Rng;

const BUCKET: &str = "keys";
const STREAM: &str = "orders";

/// The stream begins a few keys below the lowered limit.
const FIRST_KEYS: u64 = 9_990;
const KEYS_A_REQUEST: u64 = 999;

pub(super) fn step(case: &mut Case, rng: &mut Rng<'_>) -> Result<(), String> {
    let key = (BUCKET.to_owned(), STREAM.to_owned());
    if !case.model.has_bucket(BUCKET) {
        fill(case, &key)?;
    }
    if rng.one_in(40) {
        case.restart(rng.pick(&[Stop::Clean, Stop::Crash]))?;
    }
    let percent = rng.pick(&[30, 60, 79, 81, 95]);
    case.note(format_args!("the streams take {percent} % of their memory"));
    case.model.settings.memory_percent = percent;
    case.host.fill_memory_to(percent);

    let count_of = |case: &Case| case.model.streams[&key].producers.len() as u64;
    let count = count_of(case);
    // The keys are numbered, so the first of a request may be a repetition.
    let first = count - rng.below(2);
    let ask = if rng.one_in(2) {
        single(&key, first)
    } else {
        several(first..first + 1 + rng.below(3), first == count && rng.one_in(2))
    };
    case.exchange(&ask)?;

    let has_grown = count_of(case) > count;
    for (situation, occurs) in [
        ("keys: growth at 79 % of the memory", count >= 10_000 && percent == 79 && has_grown),
        ("keys: refusal at 81 % of the memory", percent == 81 && first == count && !has_grown),
        ("keys: repetition at a lowered limit", count > 10_000 && percent >= 80 && first < count),
    ] {
        case.model.coverage.count(situation, occurs);
    }
    Ok(())
}

fn fill(case: &mut Case, key: &Key) -> Result<(), String> {
    case.exchange(&on_bucket("PUT", BUCKET, ""))?;
    let headers = vec![("Content-Type", "application/json".to_owned())];
    case.exchange(&Ask { method: "PUT", headers, ..Ask::of_key(key) })?;
    for request in 0..FIRST_KEYS / KEYS_A_REQUEST {
        let first = request * KEYS_A_REQUEST;
        let answer =
            case.send(&several(first..first + KEYS_A_REQUEST, true), &Expect::empty(200))?;
        if answer.status != 200 {
            return Err(format!("the first keys get {}", answer.brief()));
        }
    }
    let stream = case.model.streams.get_mut(key).ok_or("the stream is missing")?;
    stream.add_keys((0..FIRST_KEYS).map(id), b"1");
    Ok(())
}

fn id(number: u64) -> String {
    format!("key-{number}")
}

fn single(key: &Key, number: u64) -> Ask {
    let headers = vec![
        ("Content-Type", "application/json".to_owned()),
        ("Producer-Id", id(number)),
        ("Producer-Epoch", "0".to_owned()),
        ("Producer-Seq", "0".to_owned()),
    ];
    Ask { method: "POST", headers, body: b"1".to_vec(), ..Ask::of_key(key) }
}

fn several(numbers: Range<u64>, is_atomic: bool) -> Ask {
    let append = |number| {
        json!({
            "stream": STREAM,
            "content_type": "application/json",
            "messages": [1],
            "producer": { "id": id(number), "epoch": 0, "seq": 0 },
        })
    };
    let appends: Vec<_> = numbers.map(append).collect();
    let body = json!({ "appends": appends, "atomic": is_atomic }).to_string().into_bytes();
    Ask { body, ..on_bucket("POST", BUCKET, "append") }
}

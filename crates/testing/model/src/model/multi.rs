//! Requests on many streams. Each of their parts is the same request on one stream.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::identity::replaced;
use super::{Answer, Key, Model, PAGE_BYTES, Settings, frames, offset};
use crate::ask::{ANY, Ask, Body, Entry, Expect, Surface, Unread};
use crate::check;
use crate::json::{elements, text};

/// The members of a result, each with its header in the response to a single append.
const MEMBERS: [(&str, &str); 8] = [
    ("next_offset", "stream-next-offset"),
    ("closed", "stream-closed"),
    ("record_start", "stream-record-start"),
    ("record_next", "stream-record-next"),
    ("producer_epoch", "producer-epoch"),
    ("producer_seq", "producer-seq"),
    ("producer_expected_seq", "producer-expected-seq"),
    ("producer_received_seq", "producer-received-seq"),
];

/// An accepted append of a request, and whether its stream differs afterwards.
struct Part<'a> {
    element: &'a Value,
    has_changed: bool,
}

impl Part<'_> {
    fn has_producer(&self) -> bool {
        self.element["producer"].is_object()
    }

    /// Whether a producer's messages have not reached the stream.
    fn is_dropped(&self) -> bool {
        self.has_producer() && !self.has_changed
    }
}

/// Whether sending the request once more would change no stream.
fn is_deduplicated(parts: &[Part<'_>]) -> bool {
    parts.iter().all(|part| part.has_producer() || !part.has_changed)
}

/// Whether an earlier request has stored the beginning of what each producer sends to each stream
/// that it changes, and no expected offset is lost with the dropped parts.
fn is_resumption(parts: &[Part<'_>]) -> bool {
    let mut sequences = BTreeMap::<_, Vec<&Part<'_>>>::new();
    for part in parts {
        let stream = part.element["stream"].as_str();
        let producer = part.element["producer"]["id"].as_str();
        sequences.entry((stream, producer)).or_default().push(part);
    }
    let mut changing = sequences.values().filter(|all| all.iter().any(|part| part.has_changed));
    let mut dropped = parts.iter().filter(|part| part.is_dropped());
    changing.all(|sequence| sequence[0].is_dropped())
        && dropped.all(|part| part.element["expected_offset"].is_null())
}

impl Model {
    pub(super) fn multi_append(&mut self, ask: &Ask) -> Answer {
        let (request, mut payloads) = parse(ask);
        let is_atomic = request["atomic"] == true;
        let (mut after, mut results) = (self.clone(), Vec::new());
        let mut parts = Vec::new();
        // All permissions are checked before the first append.
        let mut appends = Vec::new();
        for element in request["appends"].as_array().into_iter().flatten() {
            let key = key_in(ask, &element["stream"]);
            let mut single = single_append(&key, element, &mut payloads);
            single.is_of_editor = ask.is_of_editor;
            let needs_create = may_create(element) || element["attrs"].is_object();
            match after.check_permissions(&single, needs_create) {
                Err(refusal) if is_atomic => return Err(refusal),
                permitted => appends.push((element, key, single, permitted)),
            }
        }
        for (element, key, single, permitted) in appends {
            let writes = after.streams.get(&key).map(|stream| stream.writes);
            let is_outdated = after.names_earlier_revision(&single, &key);
            let answer = permitted.and_then(|()| {
                if is_outdated && element["attrs"].is_object() && after.would_store(&single, &key) {
                    return Err(replaced());
                }
                after.append_or_create(&single, &key, may_create(element))
            });
            let expect = match answer {
                Err(refusal) if is_atomic => return Err(refusal),
                Ok(expect) | Err(expect) => expect,
            };
            let mut result = result(&expect);
            if is_outdated && expect.body == replaced().body {
                result["redacted"] = true.into();
            }
            if let Some(stream) = after.streams.get_mut(&key).filter(|_| expect.status < 300) {
                stream.sends_outdated_tag = false;
                let is_new = stream.incarnation == "*";
                let named = single.param("incarnation").unwrap_or(&stream.incarnation);
                result["incarnation"] = if is_new { ANY } else { named }.into();
                let part = Part { element, has_changed: writes != Some(stream.writes) };
                if part.has_changed {
                    merge(&mut stream.attributes, &element["attrs"]);
                } else if part.has_producer() {
                    result["duplicate"] = true.into();
                }
                parts.push(part);
            }
            results.push(result);
        }
        let is_mixed = is_atomic
            && parts.iter().any(Part::is_dropped)
            && parts.iter().any(|part| part.has_changed);
        if is_mixed && !is_resumption(&parts) {
            self.coverage.count("half of an atomic append is refused", is_deduplicated(&parts));
            return Err(Expect::problem(409, "ATOMIC_REPETITION"));
        }
        after.coverage.count("atomic append resumes", is_mixed);
        *self = after;
        self.coverage.count("atomic append is stored", is_atomic);
        Ok(Expect::json(200, json!({ "results": results })))
    }

    /// Whether an append would change its stream.
    fn would_store(&self, single: &Ask, key: &Key) -> bool {
        let mut trial = self.clone();
        trial.append(single, key).is_ok() && trial.streams[key].writes > self.streams[key].writes
    }

    fn append_or_create(&mut self, single: &Ask, key: &Key, creates: bool) -> Answer {
        self.check_query(single, key)?;
        if !creates || self.stream(key).is_ok() {
            return self.append(single, key);
        }
        // The quotas are checked last, and once.
        let unlimited = Settings { bucket_bytes: None, bucket_streams: None, ..self.settings };
        let mut after = Self { settings: unlimited, limits: BTreeMap::new(), ..self.clone() };
        let headers = single.headers.iter().filter(|(name, _)| *name == "Content-Type").cloned();
        let create = Ask { method: "PUT", headers: headers.collect(), ..Ask::of_key(key) };
        after.create(&create, key.clone())?;
        let appended = after.append(single, key)?;
        self.check_create_quota(&key.0, 0)?;
        *self = Self { settings: self.settings, limits: self.limits.clone(), ..after };
        Ok(Expect { status: 201, ..appended })
    }

    /// Records the incarnations of the streams that a request has created.
    pub(super) fn learn_created(&mut self, ask: &Ask, response: &Value) -> Result<(), String> {
        let request = parse(ask).0;
        let elements = request["appends"].as_array().into_iter().flatten();
        for (element, result) in elements.zip(response["results"].as_array().into_iter().flatten())
        {
            if let Some(text) = result["incarnation"].as_str().filter(|_| result["status"] == 201) {
                self.learn_incarnation(&key_in(ask, &element["stream"]), text)?;
            }
        }
        Ok(())
    }

    pub(super) fn multi_read(&mut self, ask: &Ask) -> Expect {
        let (request, mut entries) = (parse(ask).0, Vec::new());
        for (name, offset) in request["streams"].as_object().into_iter().flatten() {
            let key = key_in(ask, &name.as_str().into());
            entries.push(self.read_entry(&key, name, text(offset), ask.param("times").is_some()));
        }
        Expect { body: Body::Entries(entries, PAGE_BYTES), ..Expect::json(200, Value::Null) }
    }

    /// Checks the member `streams` in the response to an ack with a claim. It has the first
    /// attempts without a gap that fit into a page. On a busy machine, the server may omit any.
    pub(super) fn learn_first_messages(
        &mut self,
        bucket: &str,
        response: &Value,
        response_text: &[u8],
    ) -> Result<(), String> {
        let (mut room, mut entries) = (PAGE_BYTES, Vec::new());
        for wake in elements(&response["wakes"]).filter(|wake| wake["attempt"] == 1) {
            let link = &wake["streams"][0];
            let [from, tail] = ["acked_offset", "tail_offset"]
                .map(|member| text(&link[member]).parse::<u64>().unwrap_or(0));
            if link["discarded"].is_null() && tail - from <= room {
                room -= tail - from;
                let name = text(&link["path"]);
                let key = (bucket.to_owned(), name.to_owned());
                entries.push(self.read_entry(&key, name, &offset(from), false));
            }
        }
        entries.retain(|(name, _)| elements(&response["streams"]).any(|it| it["stream"] == *name));
        self.coverage.count("pool: ack returns first messages", !entries.is_empty());
        check::entries::check(response_text, &entries, PAGE_BYTES)
    }

    fn read_entry(&mut self, key: &Key, name: &str, offset: &str, with_times: bool) -> Entry {
        let mut single = Ask::of_key(key);
        single.query.push(("offset", offset.to_owned()));
        let unread = self.read(&single, key).map(|_page| self.unread(&single, key, with_times));
        (name.to_owned(), unread.map_err(|refusal| refusal.body))
    }

    /// What a stream has from the offset of a read that succeeds.
    fn unread(&self, single: &Ask, key: &Key, with_times: bool) -> Unread {
        let stream = &self.streams[key];
        let from = stream.start_of(single);
        let text = |message: &Vec<u8>| {
            if stream.is_json() {
                String::from_utf8_lossy(&message[..message.len() - 1]).into_owned()
            } else {
                format!("\"{}\"", STANDARD.encode(message))
            }
        };
        let ends = stream.boundaries().into_iter().skip(1);
        let messages = stream.messages.iter().map(text).zip(ends).filter(|(_, end)| *end > from);
        let messages: Vec<_> = messages.collect();
        let time = |index| stream.times.get(index).copied().unwrap_or(self.now);
        let unread = stream.messages.len() - messages.len()..stream.messages.len();
        let times = (with_times && stream.is_json()).then(|| unread.map(time).collect());
        let (closed, incarnation) = (stream.closed, stream.incarnation.clone());
        let is_beyond_tail = from > stream.tail();
        Unread { from, is_beyond_tail, messages, times, closed, incarnation }
    }
}

/// The JSON object of a request that the generator has written, and its further frames.
fn parse(ask: &Ask) -> (Value, impl Iterator<Item = &[u8]>) {
    let is_framed = ask.header("content-type").is_some_and(|kind| kind.ends_with("frames"));
    let parts = frames(&ask.body).filter(|_| is_framed).unwrap_or(vec![&ask.body]);
    (serde_json::from_slice(parts[0]).unwrap_or_default(), parts.into_iter().skip(1))
}

/// Sets the members that `changes` names, and removes those for which it has null.
pub(super) fn merge(attributes: &mut Value, changes: &Value) {
    let members = attributes.as_object_mut().expect("attributes are an object");
    for (name, value) in changes.as_object().into_iter().flatten() {
        match value {
            Value::Null => members.remove(name),
            _ => members.insert(name.clone(), value.clone()),
        };
    }
}

fn key_in(ask: &Ask, stream: &Value) -> Key {
    let bucket = if ask.surface == Surface::Base { "" } else { &ask.bucket };
    (bucket.to_owned(), stream.as_str().unwrap_or_default().to_owned())
}

/// The request on one stream that `element` stands for. It has at most one frame.
fn single_append<'a>(
    key: &Key,
    element: &Value,
    frames: &mut impl Iterator<Item = &'a [u8]>,
) -> Ask {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let producer = &element["producer"];
    let headers = [
        ("Content-Type", &element["content_type"]),
        ("Stream-Closed", &element["close"]),
        ("Stream-Expected-Offset", &element["expected_offset"]),
        ("Producer-Id", &producer["id"]),
        ("Producer-Epoch", &producer["epoch"]),
        ("Producer-Seq", &producer["seq"]),
    ];
    let headers = headers.into_iter().filter(|(_, value)| !value.is_null());
    Ask {
        method: "POST",
        headers: headers.map(|(name, value)| (name, text(value))).collect(),
        query: Vec::from_iter(element.get("incarnation").map(|it| ("incarnation", text(it)))),
        body: match (element.get("messages"), element.get("frames")) {
            (Some(messages), _) => messages.to_string().into_bytes(),
            (None, frame) => frame.and_then(|_| frames.next()).unwrap_or_default().to_vec(),
        },
        ..Ask::of_key(key)
    }
}

/// The result of an append that gets this response alone.
fn result(expect: &Expect) -> Value {
    let mut result = json!({ "status": expect.status });
    if let Body::Problem(code) = expect.body {
        result["code"] = code.into();
    }
    for (name, value) in &expect.headers {
        if let Some((member, _)) = MEMBERS.iter().find(|(_, header)| header == name) {
            let number_or_flag = value.parse().ok().filter(|_| *member != "next_offset");
            result[member] = number_or_flag.unwrap_or_else(|| value.as_str().into());
        }
    }
    result
}

/// An append that names an incarnation creates nothing.
fn may_create(element: &Value) -> bool {
    element["create"] == true && element["incarnation"].is_null()
}

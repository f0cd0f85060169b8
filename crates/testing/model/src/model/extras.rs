//! Snapshots, retention, bootstrap and attributes.

use serde_json::Value;

use super::multi::merge;
use super::quota::SnapshotRoom;
use super::syntax::digest;
use super::{
    Answer, At, Key, Model, Snapshot, Stream, check_content_type, offset, parse_number,
    parse_offset,
};
use crate::ask::{Ask, Body, Expect, Surface};

/// Maximum attributes, in bytes.
const ATTRIBUTES_BYTES_MAX: usize = 16 * 1024;

/// A position in a request: an offset in the path, or the parameter `record`.
enum Named {
    Offset(u64),
    Record(u64),
}

impl Model {
    pub(super) fn publish(&mut self, ask: &Ask, key: &Key, at: Option<&str>) -> Answer {
        let named = named(ask, at)?;
        let content_type = ask.header("content-type").unwrap_or("application/octet-stream");
        check_content_type(content_type)?;
        let (now, trims) = (self.now, ask.surface == Surface::Ds);
        let at = self.stream(key)?.place(&named)?;
        let mut room = self.snapshot_room(key, at, trims);
        if self.has_ended_lease(ask) {
            room.exact = room.by_length;
        }
        let stream = self.stream(key)?;
        if at < stream.retained {
            let expect = Expect::problem(410, "SNAPSHOT_STALE")
                .with("stream-retained-offset", offset(stream.retained))
                .with("stream-next-offset", offset(stream.tail()));
            return Err(stream.name_snapshot(expect));
        }
        if at > stream.tail() {
            return Err(stream.beyond());
        }
        stream.record_at(at).ok_or(Expect::problem(400, "OFFSET_NOT_A_BOUNDARY"))?;
        let digest = digest(content_type, &ask.body);
        let repeated =
            stream.own_snapshot().is_some_and(|it| it.offset == at && it.digest == digest);
        if !repeated {
            stream.check_publish(ask, at, room)?;
            stream.retention.publishes.push((now, at));
            stream.writes += u64::from(!trims);
            let (content_type, body) = (content_type.to_owned(), ask.body.clone());
            let is_needed = stream.is_trimmed();
            stream.snapshot = Some(Snapshot {
                offset: at,
                digest,
                is_needed,
                is_placeholder: false,
                content_type,
                body,
            });
        }
        let advances = trims && (at > stream.retained || !stream.is_trimmed());
        if advances {
            stream.trim(at);
        }
        if !repeated || advances {
            stream.renew(now, true);
        }
        let expect = Expect::empty(204)
            .with("stream-next-offset", offset(stream.tail()))
            .with("stream-retained-offset", offset(stream.retained));
        Ok(stream.name_snapshot(expect))
    }

    pub(super) fn newest_snapshot(&mut self, ask: &Ask, key: &Key) -> Answer {
        let now = self.now;
        let stream = self.stream(key)?;
        let Some(snapshot) = stream.snapshot.clone() else {
            return Err(Expect::problem(404, "SNAPSHOT_NOT_FOUND"));
        };
        if ask.method == "GET" {
            stream.renew(now, true);
        }
        let mut location = ask.at(&format!("snapshot/{}", offset(snapshot.offset)));
        location.extend(ask.param("incarnation").map(|it| format!("?incarnation={it}")));
        Ok(stream.name_snapshot(Expect::empty(307).with("location", location)))
    }

    pub(super) fn snapshot(&mut self, ask: &Ask, key: &Key, at: &str) -> Answer {
        let now = self.now;
        let stream = self.stream(key)?;
        let at = number(at)?;
        let Some(snapshot) = stream.snapshot.clone().filter(|it| it.offset == at) else {
            return Err(Expect::problem(404, "SNAPSHOT_NOT_FOUND"));
        };
        if ask.method == "GET" {
            stream.renew(now, true);
        }
        let mut expect = Expect::empty(200)
            .with("content-type", &snapshot.content_type)
            .with("etag", format!("\"{}\"", snapshot.digest))
            .with("accept-ranges", "bytes")
            .with("stream-next-offset", offset(at))
            .with("stream-up-to-date", at == stream.tail());
        expect.body = Body::Exact(snapshot.body.clone());
        Ok(stream.name_snapshot(expect))
    }

    pub(super) fn delete_snapshot(&mut self, key: &Key, at: &str) -> Answer {
        let stream = self.stream(key)?;
        let at = number(at)?;
        let visible = stream.snapshot.as_ref().is_some_and(|snapshot| snapshot.offset == at);
        let (status, code) =
            if visible { (409, "SNAPSHOT_VISIBLE") } else { (404, "SNAPSHOT_NOT_FOUND") };
        Err(Expect::problem(status, code))
    }

    pub(super) fn retain(&mut self, ask: &Ask, key: &Key, at: Option<&str>) -> Answer {
        let retained = self.stream(key).ok().map(|stream| offset(stream.retained));
        let answer = self.advance(ask, key, at);
        answer.map_err(|refusal| refusal.with_some("stream-retained-offset", retained))
    }

    fn advance(&mut self, ask: &Ask, key: &Key, at: Option<&str>) -> Answer {
        let named = named(ask, at)?;
        let now = self.now;
        let stream = self.stream(key)?;
        if matches!(named, Named::Record(_)) && !stream.is_json() {
            return Err(Expect::problem(400, "RECORDS_NEED_JSON"));
        }
        let Some(snapshot) = stream.snapshot.as_ref().map(|snapshot| snapshot.offset) else {
            return Err(Expect::problem(409, "RETENTION_NEEDS_SNAPSHOT"));
        };
        let backwards = Expect::problem(409, "RETENTION_BACKWARDS");
        let at = match named {
            Named::Record(n) if n < stream.first() => return Err(backwards),
            Named::Record(n) if n > stream.next() => u64::MAX,
            _ => stream.place(&named)?,
        };
        if at < stream.retained {
            return Err(backwards);
        }
        if at > snapshot {
            return Err(Expect::problem(409, "RETENTION_BEYOND_SNAPSHOT"));
        }
        stream.record_at(at).ok_or(Expect::problem(400, "OFFSET_NOT_A_BOUNDARY"))?;
        if at > stream.retained {
            stream.trim(at);
            stream.renew(now, true);
        }
        Ok(Expect::empty(204).with("stream-retained-offset", offset(at)))
    }

    pub(super) fn bootstrap(&mut self, ask: &Ask, key: &Key) -> Answer {
        let now = self.now;
        let stream = self.stream(key)?;
        if ask.param("live").is_some() {
            return Err(Expect::problem(400, "INVALID_QUERY"));
        }
        if ask.method == "GET" {
            stream.renew(now, true);
        }
        let (start, first) = match &stream.snapshot {
            Some(it) => (it.offset, (it.content_type.clone(), it.body.clone())),
            None => (stream.retained, ("application/octet-stream".to_owned(), Vec::new())),
        };
        let start = stream.record_at(start).expect("snapshots are at message boundaries");
        let separator = usize::from(stream.is_json());
        let messages = &stream.messages[usize::try_from(start).expect("in memory")..];
        let part = |message: &Vec<u8>| {
            (stream.content_type.clone(), message[..message.len() - separator].to_vec())
        };
        let parts = std::iter::once(first).chain(messages.iter().map(part)).collect();
        let snapshot = stream.snapshot.as_ref();
        let rule = stream.retention.rule.text().unwrap_or("none");
        let mut expect = Expect::empty(200)
            .with("content-type", "multipart/mixed; boundary=*")
            .with_some("stream-snapshot-offset", snapshot.is_none().then_some("-1"))
            .with_some("stream-retention", snapshot.is_none().then_some(rule))
            .with_some("stream-record-next", stream.is_json().then_some(stream.messages.len()))
            .with("stream-next-offset", offset(stream.tail()))
            .with("stream-up-to-date", "true")
            .flag("stream-closed", stream.closed);
        expect.body = Body::Parts(parts);
        Ok(stream.facts(expect))
    }

    pub(super) fn attributes(&mut self, key: &Key) -> Answer {
        let stream = self.stream(key)?;
        let mut expect = Expect::empty(200).with("content-type", "application/json");
        expect.body = Body::Json(stream.attributes.clone());
        Ok(expect)
    }

    pub(super) fn set_attributes(&mut self, ask: &Ask, key: &Key) -> Answer {
        if ask.header("content-type") != Some("application/json") {
            return Err(Expect::problem(415, "ATTRIBUTES_NEED_JSON"));
        }
        if ask.body.len() > ATTRIBUTES_BYTES_MAX {
            return Err(Expect::problem(413, "BODY_TOO_LARGE"));
        }
        let attributes = serde_json::from_slice::<Value>(&ask.body).ok().filter(Value::is_object);
        let attributes = attributes.ok_or(Expect::problem(400, "INVALID_ATTRIBUTES"))?;
        let now = self.now;
        let stream = self.stream(key)?;
        if ask.method == "PATCH" {
            merge(&mut stream.attributes, &attributes);
        } else {
            stream.attributes = attributes;
        }
        stream.writes += 1;
        stream.renew(now, true);
        Ok(Expect::empty(204))
    }
}

impl Stream {
    /// Checks a new snapshot against the visible one, and against the `room` in the bucket.
    fn check_publish(&self, ask: &Ask, at: u64, room: SnapshotRoom) -> Result<(), Expect> {
        let refused = |code| Err(self.name_snapshot(Expect::problem(409, code)));
        let is_taken = self.own_snapshot().is_some_and(|it| it.offset == at);
        if is_taken {
            // Only the body shows that this is no repetition, and its length is checked first.
            self.check_snapshot_quota(&ask.body, room.by_length)?;
        }
        let (visible, wanted) = (self.snapshot.as_ref(), ask.header("stream-snapshot-match"));
        if wanted.is_some_and(|wanted| visible.is_none_or(|it| it.digest != wanted)) {
            return refused("SNAPSHOT_MATCH_FAILED");
        }
        if visible.is_some_and(|visible| at < visible.offset) {
            return refused("SNAPSHOT_STALE");
        }
        if is_taken && ask.surface != Surface::Ds {
            return refused("SNAPSHOT_CONFLICT");
        }
        self.check_snapshot_quota(&ask.body, room.exact)
    }

    /// Converts a position to an offset.
    fn place(&self, named: &Named) -> Result<u64, Expect> {
        match *named {
            Named::Offset(at) => Ok(at),
            Named::Record(_) if !self.is_json() => Err(Expect::problem(400, "RECORDS_NEED_JSON")),
            Named::Record(n) if n > self.next() => Err(self.beyond()),
            Named::Record(n) => Ok(self.offset_of(n)),
        }
    }

    /// Discards data below an offset that the snapshot covers.
    pub(super) fn trim(&mut self, at: u64) {
        self.retained = at;
        if let Some(snapshot) = &mut self.snapshot {
            snapshot.is_needed = true;
        }
    }

    fn beyond(&self) -> Expect {
        Expect::problem(409, "OFFSET_BEYOND_TAIL").with("stream-next-offset", offset(self.tail()))
    }
}

fn number(text: &str) -> Result<u64, Expect> {
    match parse_offset(text)? {
        At::Number(at) => Ok(at),
        _ => Err(Expect::problem(400, "INVALID_OFFSET")),
    }
}

fn named(ask: &Ask, at: Option<&str>) -> Result<Named, Expect> {
    let record = ask.param("record").map(|n| {
        parse_number(n, 20).map(Named::Record).ok_or(Expect::problem(400, "INVALID_QUERY"))
    });
    match (at, record.transpose()?) {
        (Some(at), None) => Ok(Named::Offset(number(at)?)),
        (None, Some(record)) => Ok(record),
        _ => Err(Expect::problem(400, "INVALID_OFFSET")),
    }
}

//! Creates streams and forks (PUT).

use serde_json::{Value, json};

use super::identity::ANY_TAG;
use super::retention::Rule;
use super::write::Conditions;
use super::{
    Answer, At, ForkedFrom, Key, Life, Model, Stream, asks_to_close, check_content_type, key,
    media_type, offset, parse_number, parse_offset,
};
use crate::ask::{Ask, Expect, Surface};
use crate::json;

/// Settings in the headers of a PUT.
struct CreateRequest {
    content_type: Option<String>,
    life: Life,
    rule: Option<Rule>,
    closed: bool,
    attributes: Option<Value>,
    fork: Option<ForkedFrom>,
}

impl Model {
    pub(super) fn create(&mut self, ask: &Ask, key: Key) -> Answer {
        let request = self.parse_create(ask)?;
        if !key.0.is_empty() && !self.buckets.contains_key(&key.0) {
            return Err(Expect::problem(404, "BUCKET_NOT_FOUND"));
        }
        let now = self.now;
        if let Some(there) = self.streams.get_mut(&key) {
            if there.deleted {
                return Err(Expect::problem(409, "STREAM_HELD"));
            }
            Conditions::of(ask).check(there)?;
            if !matches(there, &request) {
                return Err(Expect::problem(409, "STREAM_EXISTS"));
            }
            there.renew(now, true);
            // Nothing was appended.
            let here = there.next();
            return Ok(created(there, 200, (here, here)));
        }
        let mut stream = match &request.fork {
            Some(from) => self.fork(from, request.content_type.as_deref())?,
            None => {
                Stream::new(request.content_type.as_deref().unwrap_or("application/octet-stream"))
            }
        };
        let start = stream.next();
        for message in initial(&stream, &ask.body)? {
            stream.push(message);
        }
        self.check_create_quota(&key.0, stream.snapshot_bytes())?;
        let declines_default = request.fork.as_ref().is_some_and(|(source, ..)| {
            source.0 == key.0 && self.streams[source].retention.rule == Rule::default()
        });
        let bucket = self.buckets.get(&key.0).filter(|_| !declines_default);
        let default = bucket.map(|(_, rule)| rule.clone());
        stream.retention.rule = request.rule.or(default).unwrap_or_default();
        stream.imported |= ask.header("stream-imported") == Some("true");
        if request.life != Life::Endless {
            (stream.life, stream.inherited_life) = (request.life, false);
        }
        stream.renew(now, true);
        self.ids += 1;
        stream.id = self.ids;
        stream.closed = request.closed;
        stream.attributes = request.attributes.unwrap_or(json!({}));
        (stream.created_at, stream.written_at) = (now, now);
        let expect = created(&stream, 201, (start, stream.next()));
        self.streams.insert(key, stream);
        Ok(expect.with("location", format!("http://HOST{}", ask.home())))
    }

    /// Parses the headers.
    fn parse_create(&self, ask: &Ask) -> Result<CreateRequest, Expect> {
        let content_type = ask.header("content-type").map(str::to_owned);
        if let Some(content_type) = &content_type {
            check_content_type(content_type)?;
        }
        let life = self.lifetime(ask.header("stream-ttl"), ask.header("stream-expires-at"))?;
        let rule = Rule::of(ask)?;
        let fork = forked_from(ask)?;
        let attributes = match ask.header("stream-attrs").map(serde_json::from_str::<Value>) {
            None => None,
            Some(Ok(attributes)) if attributes.is_object() => Some(attributes),
            Some(_) => return Err(Expect::problem(400, "INVALID_ATTRIBUTES")),
        };
        Ok(CreateRequest { content_type, life, rule, closed: asks_to_close(ask), attributes, fork })
    }

    fn lifetime(&self, ttl: Option<&str>, until: Option<&str>) -> Result<Life, Expect> {
        let invalid = Expect::problem(400, "INVALID_LIFETIME");
        match (ttl, until) {
            (None, None) => Ok(Life::Endless),
            (Some(text), None) => {
                let seconds =
                    parse_number(text, 12).filter(|_| text == "0" || !text.starts_with('0'));
                let seconds = seconds.ok_or(invalid)?;
                let end = self.now + seconds * 1000;
                Ok(Life::Ttl { seconds, early: end, late: end })
            }
            // The generator only uses times of one day in one format, or invalid ones.
            (None, Some(text)) => {
                let time = text.strip_prefix("2030-01-01T").and_then(|t| t.strip_suffix('Z'));
                let parts = time.ok_or(invalid)?.split(':').map(str::parse::<u64>);
                let add = |sum, part: Result<u64, _>| Some(sum * 60 + part.ok()?);
                let seconds = parts.into_iter().try_fold(0, add).expect("the generator wrote it");
                let at = EPOCH_MS + seconds * 1000;
                Ok(Life::Until { text: text.to_owned(), at })
            }
            (Some(_), Some(_)) => Err(invalid),
        }
    }

    fn fork(&self, from: &ForkedFrom, content_type: Option<&str>) -> Result<Stream, Expect> {
        let (source, at, sub) = from;
        if !source.0.is_empty() && !self.buckets.contains_key(&source.0) {
            return Err(Expect::problem(404, "BUCKET_NOT_FOUND"));
        }
        let source = match self.streams.get(source) {
            None => return Err(Expect::problem(404, "FORK_SOURCE_NOT_FOUND")),
            Some(source) if source.expired => {
                return Err(Expect::problem(404, "FORK_SOURCE_NOT_FOUND"));
            }
            Some(source) if source.deleted => {
                return Err(Expect::problem(409, "FORK_SOURCE_DELETED"));
            }
            Some(source) => source,
        };
        if content_type.is_some_and(|it| media_type(it) != media_type(&source.content_type)) {
            return Err(Expect::problem(409, "CONTENT_TYPE_MISMATCH"));
        }
        if *sub > 0 && at.is_none() {
            return Err(Expect::problem(400, "FORK_SUB_OFFSET"));
        }
        let at = at.unwrap_or(source.tail());
        if at > source.tail() {
            return Err(Expect::problem(400, "FORK_OFFSET_BEYOND_TAIL"));
        }
        if at < source.retained {
            return Err(Expect::problem(410, "FORK_OFFSET_TRIMMED"));
        }
        let index = source.record_at(at).ok_or(Expect::problem(400, "OFFSET_NOT_A_BOUNDARY"))?;
        let index = usize::try_from(index).expect("a record in memory");
        let mut messages = source.messages[..index].to_vec();
        messages.extend(cut(source, index, *sub)?);
        let mut fork = Stream::new(content_type.unwrap_or(&source.content_type));
        fork.messages = messages;
        fork.retained = source.retained;
        fork.snapshot = source.snapshot.clone().filter(|snapshot| snapshot.offset <= fork.tail());
        if fork.snapshot.is_none() && source.is_trimmed() {
            return Err(Expect::problem(409, "FORK_UNCOVERED"));
        }
        (fork.life, fork.inherited_life) = (source.life.clone(), source.life != Life::Endless);
        fork.inherited = if source.record_at(fork.tail()).is_some() { fork.tail() } else { at };
        let inherited = fork.boundaries().partition_point(|end| *end < fork.inherited);
        fork.times = source.times.iter().take(inherited).copied().collect();
        fork.redactions.bytes = source.redactions.bytes.range(..fork.inherited).copied().collect();
        fork.imported = source.imported;
        fork.retention.publishes =
            Vec::from_iter(fork.own_snapshot().map(|it| (self.now, it.offset)));
        fork.parent = Some(source.id);
        // A later PUT may specify the offset that this one omitted.
        fork.forked_from = Some((from.0.clone(), Some(at), *sub));
        Ok(fork)
    }
}

/// Start time of all tests: midnight of 2030-01-01.
pub const EPOCH_MS: u64 = 1_893_456_000_000;

/// Returns the part of the following messages that the sub-offset includes.
fn cut(source: &Stream, index: usize, sub: u64) -> Result<Vec<Vec<u8>>, Expect> {
    let rest = &source.messages[index..];
    let sub = usize::try_from(sub).unwrap_or(usize::MAX);
    let beyond = Expect::problem(400, "FORK_SUB_OFFSET");
    if sub == 0 {
        Ok(Vec::new())
    } else if source.is_json() {
        rest.get(..sub).map(<[_]>::to_vec).ok_or(beyond)
    } else {
        let piece = rest.first().and_then(|message| message.get(..sub));
        piece.map(|piece| vec![piece.to_vec()]).ok_or(beyond)
    }
}

fn forked_from(ask: &Ask) -> Result<Option<ForkedFrom>, Expect> {
    let invalid = || Expect::problem(400, "INVALID_FORK");
    let (from, at) = (ask.header("stream-forked-from"), ask.header("stream-fork-offset"));
    let sub = match ask.header("stream-fork-sub-offset") {
        None => None,
        Some(text) if text != "0" && text.starts_with('0') => return Err(invalid()),
        Some(text) => Some(parse_number(text, 19).ok_or_else(invalid)?),
    };
    let Some(from) = from else {
        return if at.is_some() || sub.is_some() { Err(invalid()) } else { Ok(None) };
    };
    let at = match at.map(parse_offset) {
        None => None,
        Some(Ok(At::Number(at))) => Some(at),
        Some(_) => return Err(invalid()),
    };
    let sub = sub.unwrap_or(0);
    let from = from.replace("%20", " ").replace("%2F", "/");
    let parts: Vec<&str> = from.split('/').collect();
    let source = match parts[..] {
        ["", "v1", "stream", first, second] => key(Surface::Base, first, second),
        ["", "ds", bucket, id] => key(Surface::Ds, bucket, id),
        ["", bucket, id] => key(Surface::Root, bucket, id),
        _ => return Err(invalid()),
    };
    Ok(Some((source, at, sub)))
}

/// Whether a PUT has the settings of the existing stream.
fn matches(there: &Stream, request: &CreateRequest) -> bool {
    let content_type = request.content_type.as_deref();
    let default = request.fork.is_none().then_some("application/octet-stream");
    let same_type =
        content_type.or(default).is_none_or(|it| media_type(it) == media_type(&there.content_type));
    let same_life = match (&request.life, &there.life) {
        (Life::Endless, life) => *life == Life::Endless || there.inherited_life,
        (Life::Ttl { seconds: a, .. }, Life::Ttl { seconds: b, .. })
        | (Life::Until { at: a, .. }, Life::Until { at: b, .. }) => a == b && !there.inherited_life,
        _ => false,
    };
    let same_fork = match (&request.fork, &there.forked_from) {
        (None, None) => true,
        (Some((from, at, sub)), Some((source, anchor, cut))) => {
            from == source && sub == cut && at.is_none_or(|at| Some(at) == *anchor)
        }
        _ => false,
    };
    let mut named = request.attributes.iter().filter_map(Value::as_object).flatten();
    let same_attributes = named.all(|(name, value)| there.attributes[name] == *value);
    let same_rule = request.rule.as_ref().is_none_or(|it| *it == there.retention.rule);
    same_type
        && same_rule
        && same_life
        && same_fork
        && same_attributes
        && request.closed == there.closed
}

fn initial(stream: &Stream, body: &[u8]) -> Result<Vec<Vec<u8>>, Expect> {
    match body {
        [] => Ok(Vec::new()),
        _ if stream.is_json() => json::messages(body).map_err(|code| Expect::problem(400, code)),
        _ => Ok(vec![body.to_vec()]),
    }
}

fn created(stream: &Stream, status: u16, (start, next): (u64, u64)) -> Expect {
    let json = stream.is_json();
    Expect::empty(status)
        .with("content-type", &stream.content_type)
        .with("stream-next-offset", offset(stream.tail()))
        .with("etag", ANY_TAG)
        .flag("stream-closed", stream.closed)
        .with_some("stream-record-start", json.then_some(start))
        .with_some("stream-record-next", json.then_some(next))
}

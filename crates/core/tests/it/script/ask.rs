//! What a script asks.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use headwater_core::access::{Key, KeyHash, KeyId, Scopes};
use headwater_core::command::{Body, Command, StoredBlob};
use headwater_core::content::ContentType;
use headwater_core::ids::{
    BlobId, Boundary, Incarnation, NodeTime, Offset, Record, ShardNo, StreamId, StreamName,
    SubscriptionName,
};
use headwater_core::limits::Limit;
use headwater_core::multi_append::MultiDecision;
use headwater_core::refusal::Refusal;
use headwater_core::state::{Digest, ProducerStamp, State};
use headwater_core::stream::append::Append;
use headwater_core::stream::attributes::{MergeAttributes, SetAttributes};
use headwater_core::stream::condition::Conditions;
use headwater_core::stream::create::{Create, Demands, NewStream};
use headwater_core::stream::fork::{Anchor, Fork};
use headwater_core::stream::idle_producers::Forgettable;
use headwater_core::stream::read::Start;
use headwater_core::stream::redact::Redact;
use headwater_core::stream::retention::Retain;
use headwater_core::stream::snapshot::Publish;
use headwater_core::values::PRODUCER_LIMIT_LOW;
use headwater_core::values::StoredUsage;
use headwater_core::values::WaitsFor;
use headwater_core::wire::headers::{Fields, STREAM_EXPECTED_OFFSET};
use headwater_core::wire::limits;
use headwater_core::wire::multi::parse_append;
use headwater_core::wire::query::{OffsetToken, StreamQuery};
use http::{HeaderMap, HeaderValue, header};

use super::split;
use super::words::{Words, bucket_id, stream_name};
use super::{answer, subscription};
use crate::world::{Outcome, World};

/// The `--max-keys` of all scripts.
const KEYS_MAX: usize = 10_000;

/// One script's world.
pub(super) struct Session {
    world: World,
    next_blob: u128,
    readers: BTreeMap<String, StreamId>,
    /// The command that the last `check-rule` has found to be due.
    due: Option<Command>,
    /// The words for the receipts and refusals that came.
    pub(super) produced: BTreeSet<String>,
}

impl Default for Session {
    fn default() -> Self {
        Self {
            world: World::new(),
            next_blob: 0,
            readers: BTreeMap::new(),
            due: None,
            produced: BTreeSet::new(),
        }
    }
}

/// Stands in for BLAKE3: the core compares digests and never computes one.
fn digest(content: &ContentType, body: &[u8]) -> Digest {
    let mut all = content.as_str().as_bytes().to_vec();
    all.push(0);
    all.extend_from_slice(body);
    let half = xxhash_rust::xxh3::xxh3_128(&all).to_be_bytes();
    let mut whole = [0; 32];
    whole[..16].copy_from_slice(&half);
    whole[16..].copy_from_slice(&half);
    Digest(whole)
}

/// A key that is told from others by its id alone.
fn key(id: KeyId, scopes: &str) -> Key {
    Key {
        id,
        hash: KeyHash([7; 32]),
        label: id.to_string(),
        deleted_buckets: Vec::new(),
        scopes: Scopes::parse(scopes).unwrap(),
        created_at: NodeTime(0),
        expires_at: None,
    }
}

impl Session {
    pub(super) fn ask(&mut self, question: &str, place: &str) -> String {
        let mut words = Words::read(question, place);
        let verb = words.next();
        let answer = match verb {
            "wait" => self.wait(words.next()),
            "list" => self.list(&mut words),
            "buckets" => self.buckets(&mut words),
            "stat" => self.stat(words.next()),
            "account" => self.account(words.next()),
            "head" => self.head(&words.stream()),
            "read" => self.read(&mut words),
            "snapshot" | "delete-snapshot" => self.snapshot(verb, &mut words),
            "forks" => self.forks(&words.stream()),
            "masks" => self.masks(&words.stream()),
            "join" | "leave" => self.live_reader(verb == "join", words.next()),
            "remove" => format!("removed {}", self.world.remove_all()),
            "restart" => {
                self.world.restart();
                "ok".to_owned()
            }
            "settings" => self.settings(&mut words),
            "producers" => self.producers(&mut words),
            "forget-keys" => self.forget_keys(&mut words),
            "forget-producers" => self.forget_producers(&mut words),
            "chain" => self.chain(&mut words),
            "drop" => split::drop_all(&mut self.world),
            "keys" => self.keys(),
            "multi" => self.multi(&mut words),
            "check-rule" => self.check_rule(&words.stream(), words.number("grace").unwrap_or(0)),
            "subscription" => self.subscription(&mut words),
            "keys-to" => self.keys_to(words.next()),
            _ => {
                let conditions = self.conditions(&mut words);
                let command = self.command(verb, &mut words).only_if(conditions);
                let outcome = self.submit(&command);
                answer::outcome(&outcome)
            }
        };
        words.end();
        self.world.check();
        answer
    }

    /// `if-match=`, `if-none-match=` and `expected=` as in a header; `sent-to=` names a stream that
    /// was joined, and means the incarnation of then.
    fn conditions(&self, words: &mut Words<'_>) -> Conditions {
        let mut map = HeaderMap::new();
        for (word, name) in [
            ("if-match", header::IF_MATCH),
            ("if-none-match", header::IF_NONE_MATCH),
            ("expected", STREAM_EXPECTED_OFFSET),
        ] {
            map.extend(words.take(word).map(|value| (name, HeaderValue::from_str(value).unwrap())));
        }
        let incarnation =
            words.take("sent-to").map(|name| Incarnation::original(self.readers[name]));
        let conditions = Fields::of(&map).conditions(&stream_name("demo/a"), 0);
        Conditions { incarnation, ..conditions.expect(words.place) }
    }

    fn command(&mut self, verb: &str, words: &mut Words<'_>) -> Command {
        match verb {
            "bucket" => Command::CreateBucket(bucket_id(words.next()), words.rule()),
            "default-rule" => {
                Command::SetDefaultRule(bucket_id(words.next()), words.rule().unwrap())
            }
            "limits" => {
                let changes = limits::parse(words.take("body").unwrap().as_bytes());
                Command::SetLimits(bucket_id(words.next()), changes.expect(words.place))
            }
            "count-reads" => {
                let bytes = words.number("bytes").unwrap();
                Command::CountReads(bucket_id(words.next()), bytes)
            }
            "rule" => Command::SetRule(words.stream(), words.rule().unwrap()),
            "apply-rule" => self.due.take().expect(words.place),
            "delete-bucket" => Command::DeleteBucket(bucket_id(words.next())),
            "create" => Command::Create(Box::new(Self::create(words))),
            "append" => Command::Append(Self::append(words)),
            "close" => Command::Append(Append { close: true, ..Self::append(words) }),
            "delete" => Command::Delete(words.stream()),
            "expire" => Command::Expire(words.stream()),
            "publish" => Command::Publish(self.publish(words)),
            "retain" => Command::Retain(Retain {
                name: words.stream(),
                target: words.target(),
                evidence: None,
                discarded_until: None,
                conditions: Conditions::default(),
            }),
            "redact" => Command::Redact(Box::new(self.redact(words))),
            "attrs" => {
                let name = words.stream();
                let json = words.take("json").filter(|json| *json != "{}");
                let json = json.map(|json| Bytes::copy_from_slice(json.as_bytes()));
                Command::SetAttributes(SetAttributes { name, json })
            }
            "merge" => {
                let name = words.stream();
                let changes = Bytes::copy_from_slice(words.take("json").unwrap().as_bytes());
                Command::MergeAttributes(MergeAttributes { name, changes })
            }
            "key" => {
                let id = KeyId(words.next().parse().unwrap());
                Command::CreateKey { key: Box::new(key(id, words.next())), keys_max: KEYS_MAX }
            }
            "split" => split::command(words),
            "revoke" => Command::RevokeKey(KeyId(words.next().parse().unwrap())),
            _ => panic!("{}: no such verb: {verb}", words.place),
        }
    }

    fn check_rule(&mut self, name: &StreamName, grace_ms: u64) -> String {
        let slowest = self.world.slowest(name);
        let Some((due, verdict)) = self.world.check_rule(name, slowest, grace_ms) else {
            return "no rule".into();
        };
        self.due = due;
        let waits = verdict.waits_for.map(|waits_for| match waits_for {
            WaitsFor::Snapshot => "waits for a snapshot".into(),
            WaitsFor::SnapshotGrace => "waits for the grace of a snapshot".into(),
            WaitsFor::Subscription(name) => format!("waits for {}", name.id()),
        });
        let due = if self.due.is_some() { "due" } else { "nothing due" };
        let next = verdict.next_check.map(|at| format!("again at {}", at.0));
        [due.into()].into_iter().chain(waits).chain(next).collect::<Vec<_>>().join(", ")
    }

    fn subscription(&mut self, words: &mut Words<'_>) -> String {
        let name = words.stream();
        let name = SubscriptionName::new(name.bucket(), name.local()).unwrap();
        match subscription::command(&self.world, &name, words).map(|command| self.submit(&command))
        {
            Err(refusal) | Ok(Outcome::Refused(refusal)) => self.refuse(&refusal),
            Ok(_) => subscription::state(&self.world, &name),
        }
    }

    fn keys(&self) -> String {
        let keys = self.world.shard(KeyId::shard()).keys();
        let lines: Vec<_> = keys.map(|key| format!("{} {}", key.id.0, key.scopes)).collect();
        if lines.is_empty() { "none".to_owned() } else { lines.join("\n") }
    }

    /// Creates keys until there are so many.
    fn keys_to(&mut self, count: &str) -> String {
        let count: usize = count.parse().unwrap();
        for id in 1_000_000.. {
            if self.world.shard(KeyId::shard()).keys().len() >= count {
                break;
            }
            self.submit(&Command::CreateKey {
                key: Box::new(key(KeyId(id), "*:read")),
                keys_max: KEYS_MAX,
            });
        }
        "ok".to_owned()
    }

    fn submit(&mut self, command: &Command) -> Outcome {
        let outcome = self.world.submit(command);
        let word = match &outcome {
            Outcome::Wrote(receipt) => answer::receipt_word(receipt, true),
            Outcome::Repeated(receipt) => answer::receipt_word(receipt, false),
            Outcome::Refused(refusal) => refusal.code().code,
        };
        self.produced.insert(word.to_owned());
        outcome
    }

    /// `json=` is the body of a multi-stream append. The answer has a line for each append.
    fn multi(&mut self, words: &mut Words<'_>) -> String {
        let (bucket, body) = (bucket_id(words.next()), words.take("json").expect(words.place));
        let request = parse_append(&bucket, body.as_bytes(), 0).expect(words.place);
        match self.world.submit_multi(&request) {
            MultiDecision::Refuse(index, refusal) => format!("{index}: {}", self.refuse(&refusal)),
            MultiDecision::Write(_, results) => {
                let line = |result| match result {
                    Ok(receipt) => answer::outcome(&Outcome::Wrote(receipt)),
                    Err(refusal) => Refusal::code(&refusal).code.to_owned(),
                };
                results.into_iter().map(line).collect::<Vec<_>>().join("\n")
            }
        }
    }

    fn refuse(&mut self, refusal: &Refusal) -> String {
        self.produced.insert(refusal.code().code.to_owned());
        answer::refusal(refusal)
    }

    fn create(words: &mut Words<'_>) -> Create {
        let (name, content) = (words.stream(), words.content());
        let attributes = words.take("attrs").map(|json| Bytes::copy_from_slice(json.as_bytes()));
        Create {
            name,
            body: Body::read(words.body(), content.as_ref()),
            content,
            closed: words.flag("closed"),
            fork: words.fork(),
            copy_start: words
                .number("start")
                .map(|at| Boundary { offset: Offset(at), record: Record(at / 2) }),
            properties: headwater_core::values::Properties::default(),
            demands: Demands {
                producer: words.producer(),
                stream_seq: words.take("seq").map(|seq| Bytes::copy_from_slice(seq.as_bytes())),
                record_match: words.number("match"),
                expected_offset: words.number("first-at").map(Offset),
            },
            settings: NewStream { lifetime: words.lifetime(), attributes, rule: words.rule() },
        }
    }

    fn append(words: &mut Words<'_>) -> Append {
        let (name, content) = (words.stream(), words.content());
        Append {
            name,
            body: Body::read(words.body(), content.as_ref()),
            content,
            producer: words.producer(),
            retry_age_ms: words.number("retry-age").map(|ms| ms.try_into().unwrap()),
            stream_seq: words.take("seq").map(|seq| Bytes::copy_from_slice(seq.as_bytes())),
            close: words.flag("close"),
            record_match: words.number("match"),
        }
    }

    /// `match=` takes a text as it is, `match-body=` the digest of such a body without a type.
    /// `at=` and `length=` are the range, and `keep=` is the body of a snapshot that stays.
    fn redact(&mut self, words: &mut Words<'_>) -> Redact {
        let (name, content) = (words.stream(), Redact::empty_content());
        let start = Offset(words.number("at").expect(words.place));
        let end = start.plus(words.number("length").expect(words.place));
        let kept = words.take("keep").map(|body| digest(&ContentType::default(), body.as_bytes()));
        self.next_blob += 1;
        let empty =
            StoredBlob { blob: BlobId(self.next_blob), len: 0, digest: digest(&content, b"") };
        Redact {
            incarnation: Incarnation::original(self.world.stream(&name).expect(words.place).id),
            name,
            ranges: std::iter::once(start..end).collect(),
            keep_snapshots: kept.into_iter().collect(),
            is_allowed: true,
            empty_snapshot: Some(empty),
        }
    }

    /// The masks of a stream, even of a deleted one.
    fn masks(&self, name: &StreamName) -> String {
        let stream = self.world.stream(name).unwrap();
        let masks = stream.masks();
        let ranges: Vec<_> = masks.ranges().iter().map(|it| it.start.0..it.end.0).collect();
        format!("revision={} masks={ranges:?}", stream.revision().number())
    }

    fn publish(&mut self, words: &mut Words<'_>) -> Publish {
        let name = words.stream();
        let content = words.content().unwrap_or_default();
        let of_body = words.take("match-body");
        let of_body = of_body.map(|body| digest(&ContentType::default(), body.as_bytes()));
        let expected = of_body.map(|digest| digest.to_string());
        let expected = expected.or(words.take("match").map(str::to_owned));
        let (retain, head_only) = (words.flag("and-retain"), words.flag("head-only"));
        let body = words.body();
        self.next_blob += 1;
        let blob = StoredBlob {
            blob: BlobId(self.next_blob),
            len: body.len() as u64,
            digest: digest(&content, &body),
        };
        Publish {
            name,
            target: words.target(),
            evidence: None,
            discarded_until: None,
            conditions: Conditions::default(),
            expected,
            content,
            blob: (!head_only).then_some(blob),
            retain,
        }
    }

    fn wait(&mut self, text: &str) -> String {
        let ms = match text.strip_suffix("ms") {
            Some(ms) => ms.parse().expect(text),
            None => text.strip_suffix('s').and_then(|s| s.parse::<u64>().ok()).expect(text) * 1000,
        };
        self.world.advance(ms);
        format!("now {}", self.world.now.node.0)
    }

    fn list(&mut self, words: &mut Words<'_>) -> String {
        let id = bucket_id(words.next());
        let (prefix, after) = (words.take("prefix"), words.take("after"));
        let limit = usize::try_from(words.number("limit").unwrap_or(1000)).unwrap();
        match self.world.shard(id.shard()).bucket(&id) {
            Ok(bucket) => {
                let page =
                    bucket.page(&id, prefix.unwrap_or_default(), after.unwrap_or_default(), limit);
                let names: Vec<_> = page.names.iter().map(StreamName::local).collect();
                let more = if page.has_more { " and more" } else { "" };
                format!("[{}]{more}", names.join(" "))
            }
            Err(refusal) => self.refuse(&refusal),
        }
    }

    fn buckets(&mut self, words: &mut Words<'_>) -> String {
        let after = words.take("after").unwrap_or_default();
        let shards = ShardNo::all().map(|no| self.world.shard(no));
        let mut ids: Vec<_> = shards
            .flat_map(|state| state.buckets_after(after))
            .map(|(id, _)| id.as_str())
            .collect();
        ids.sort_unstable();
        format!("[{}]", ids.join(" "))
    }

    fn stat(&mut self, id: &str) -> String {
        let id = bucket_id(id);
        let found = self.world.shard(id.shard()).bucket(&id);
        match found.map(|bucket| (bucket.streams(), bucket.soft_deleted(), bucket.created_at.0)) {
            Ok((streams, held, at)) => {
                format!("streams={streams} held={} created_at_ms={at}", held.len())
            }
            Err(refusal) => self.refuse(&refusal),
        }
    }

    /// The limits that a bucket has, and its stored usage.
    fn account(&mut self, id: &str) -> String {
        let id = bucket_id(id);
        let found = self.world.shard(id.shard()).bucket(&id);
        match found.map(|bucket| (bucket.limits(), bucket.usage)) {
            Ok((limits, StoredUsage { removed_bytes, read_bytes })) => {
                let shown =
                    |limit: Limit| Some(format!(" {}={}", limit.name(), limits.get(limit)?));
                let limits: String = Limit::ALL.into_iter().filter_map(shown).collect();
                format!("removed_bytes={removed_bytes} read_bytes={read_bytes}{limits}")
            }
            Err(refusal) => self.refuse(&refusal),
        }
    }

    fn head(&mut self, name: &StreamName) -> String {
        match self.world.metadata(name) {
            Ok(metadata) => answer::metadata(&metadata),
            Err(refusal) => self.refuse(&refusal),
        }
    }

    /// Like a GET, and therefore renews a TTL.
    fn read(&mut self, words: &mut Words<'_>) -> String {
        let name = words.stream();
        let metadata = match self.world.metadata(&name) {
            Ok(metadata) => metadata,
            Err(refusal) => return self.refuse(&refusal),
        };
        let asked = ["offset", "record", "tail_records"];
        let asked = asked.iter().filter_map(|key| Some(format!("{key}={}", words.take(key)?)));
        let query = StreamQuery::parse(&asked.collect::<Vec<_>>().join("&")).read.unwrap();
        let start = match metadata.start(query.start.as_ref()) {
            Ok(start) => start,
            Err(refusal) => return self.refuse(&refusal),
        };
        let all = self.world.messages(metadata.id, Offset::ZERO);
        let messages = match &start {
            Start::At(offset) => {
                let known = [metadata.tail, metadata.retained].contains(offset);
                if !known && !all.iter().any(|message| message.offset == *offset) {
                    return self.refuse(&Refusal::NotABoundary { offset: *offset });
                }
                answer::messages(self.world.messages(metadata.id, *offset))
            }
            Start::Record(record) => answer::messages(&all[usize::try_from(record.0).unwrap()..]),
            Start::Now => Vec::new(),
            Start::Beyond(beyond) => vec![format!("waits at {beyond}")],
        };
        self.world.renew(metadata.id);
        let mut lines = messages;
        lines.push(format!("up to {}", metadata.tail.0));
        lines.join("\n")
    }

    fn snapshot(&mut self, verb: &str, words: &mut Words<'_>) -> String {
        let metadata = match self.world.metadata(&words.stream()) {
            Ok(metadata) => metadata,
            Err(refusal) => return self.refuse(&refusal),
        };
        let token = words.take("at").map(|at| OffsetToken::parse_position(at).expect(at));
        let found = match (verb, &token) {
            ("delete-snapshot", Some(token)) => Err(metadata.snapshot_delete(token)),
            (_, Some(token)) => metadata.snapshot_at(token),
            (_, None) => metadata.visible_snapshot(),
        };
        match found {
            Ok(snapshot) => answer::snapshot(snapshot),
            Err(refusal) => self.refuse(&refusal),
        }
    }

    /// The forks of a stream, whatever its condition, and which bytes it must keep for them.
    fn forks(&mut self, name: &StreamName) -> String {
        let Some(stream) = self.world.stream(name) else { return "gone".to_owned() };
        let state = |id: StreamId| -> &State { self.world.shard(id.shard()) };
        let mut lines: Vec<_> = stream
            .forks()
            .map(|(id, inherited)| {
                let fork = state(id).stream(id).expect("a counted fork is there").name.key();
                format!("{fork} inherits {}..{}", inherited.start.0, inherited.end.0)
            })
            .collect();
        lines.sort();
        lines.insert(0, if stream.is_soft_deleted() { "hidden" } else { "visible" }.to_owned());
        lines.join("\n")
    }

    fn live_reader(&mut self, joins: bool, name: &str) -> String {
        let id = if joins {
            self.world.stream(&stream_name(name)).expect(name).id
        } else {
            self.readers.remove(name).expect(name)
        };
        self.world.count_reader(id, joins);
        if joins {
            self.readers.insert(name.to_owned(), id);
        }
        "ok".to_owned()
    }

    /// Replaces the settings of the server.
    fn settings(&mut self, words: &mut Words<'_>) -> String {
        let limit = words.number("max-producers").map(|limit| limit.try_into().unwrap());
        self.world.now.producer_limit = limit.unwrap_or(PRODUCER_LIMIT_LOW);
        "ok".to_owned()
    }

    /// So many producers `p0`, `p1` … append one byte each.
    fn producers(&mut self, words: &mut Words<'_>) -> String {
        let (name, count) = (words.stream(), words.number("count").unwrap());
        let prefix = words.take("prefix").unwrap_or("p").to_owned();
        for number in 0..count {
            let id = format!("{prefix}{number}").into();
            let body = Body::Message(Bytes::from_static(b"."));
            let append = Append {
                producer: Some(ProducerStamp { id, epoch: 0, seq: 0 }),
                ..Append::new(name.clone(), Some(ContentType::default()), body)
            };
            assert!(matches!(self.submit(&Command::Append(append)), Outcome::Wrote(_)));
        }
        format!("{count} producers")
    }

    /// Forgets up to `most=` idle temporary producers. The answer names those that are left.
    fn forget_producers(&mut self, words: &mut Words<'_>) -> String {
        let name = words.stream();
        let most = usize::try_from(words.number("most").unwrap()).unwrap();
        let id = self.world.stream(&name).unwrap().id;
        self.submit(&Command::ForgetProducers(id, Forgettable::Temporary, most));
        let left = self.world.stream(&name).unwrap().producers("", "");
        format!("left: {}", left.map(|(id, _)| id).collect::<Vec<_>>().join(" "))
    }

    /// Forgets up to `most=` expired keys. The answer counts the producers that are left.
    fn forget_keys(&mut self, words: &mut Words<'_>) -> String {
        let name = words.stream();
        let most = usize::try_from(words.number("most").unwrap()).unwrap();
        let id = self.world.stream(&name).unwrap().id;
        self.submit(&Command::ForgetProducers(id, Forgettable::Expired, most));
        format!("{} left", self.world.stream(&name).unwrap().producer_count())
    }

    /// Forks the stream to `{stream}1`, that one to `{stream}2` and so on, one byte more each.
    fn chain(&mut self, words: &mut Words<'_>) -> String {
        let (first, count) = (words.next().to_owned(), words.number("count").unwrap());
        let mut source = first.clone();
        for number in 1..=count {
            let name = format!("{first}{number}");
            let create = Create {
                body: Body::Message(Bytes::from_static(b".")),
                fork: Some(Fork {
                    source: stream_name(&source),
                    anchor: Anchor::Tail,
                    sub_offset: 0,
                    evidence: None,
                }),
                ..Create::new(stream_name(&name))
            };
            let outcome = self.submit(&Command::Create(Box::new(create)));
            assert!(matches!(outcome, Outcome::Wrote(_)), "{outcome:?}");
            source = name;
        }
        source
    }
}

//! The bytes of each kind of message. Nodes of different versions talk to each other if they have
//! the same `PROTOCOL`, so a change needs a new number. `UPDATE=1` then writes the new file.
//! After an empty line, the tests of `server/config/compared/uplink.rs` add the compared settings.

use std::fmt::Write as _;
use std::num::NonZeroU32;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use headwater_core::access::{Key, KeyHash, KeyId, Scopes};
use headwater_core::command::{AppendReceipt, Body, CreateReceipt, Receipt};
use headwater_core::content::ContentType;
use headwater_core::ids::{
    BlobId, Boundary, BucketId, Lsn, Masks, NodeTime, Offset, Record, StreamId, StreamName,
};
use headwater_core::ids::{Incarnation, Revision, SubscriptionName, WallTime};
use headwater_core::invalid::{Invalid, code};
use headwater_core::json::Messages;
use headwater_core::lifetime::{ExpiresAt, Lifetime, Ttl};
use headwater_core::limits::Rate;
use headwater_core::multi_append::{MultiAppend, NewStream, StreamAppend};
use headwater_core::position::ReadTag;
use headwater_core::refusal::Refusal;
use headwater_core::retention_rule::RetentionRule;
use headwater_core::stream::append::Append;
use headwater_core::stream::condition::{Conditions, IfMatch, Tag};
use headwater_core::stream::read::StreamMetadata;
use headwater_core::values::{
    LeaseName, Life, ProducerStamp, Properties, Snapshot, Volatile, WaitsFor, WakeId,
};
use headwater_engine::Preparedness::{Cold, Off, Prepared, Preparing};
use headwater_uplink::wire::{Accepted, Piece, Query, RateKey, Refused, Shortage, Tokens};
use headwater_uplink::wire::{
    AccessUpdate, AccessVersion, Answer, BucketAccess, Call, Hello, Location, Lookup,
};
use headwater_uplink::wire::{ToOwner, ToStandby, Welcome};
use headwater_uplink::{Cause, Fault, PROTOCOL, codec};
use serde::Serialize;
use serde::de::DeserializeOwned;

const ID: StreamId = StreamId(1);
const REVISION: Revision = Revision::after(14);
const REVISED: Incarnation = Incarnation { stream: ID, revision: REVISION };
const TAG: ReadTag = ReadTag { stream: ID, revision: REVISION, end: Offset(2), closed: true };
const VERSION: AccessVersion = AccessVersion { salt: 3, epoch: 4, number: 5 };

fn bucket() -> BucketId {
    BucketId::parse("demo").expect("a valid id")
}

fn name() -> StreamName {
    StreamName::in_bucket(&bucket(), "a").expect("a valid name")
}

fn rule() -> RetentionRule {
    RetentionRule::parse("max-age=1s, max-bytes=2, max-messages=3, delete-after=4s")
        .expect("a valid rule")
}

fn append(body: Body) -> Append {
    Append {
        name: name(),
        content: Some(ContentType::json()),
        body,
        producer: Some(ProducerStamp { id: "p".into(), epoch: 6, seq: 7 }),
        retry_age_ms: Some(8),
        stream_seq: Some("s".into()),
        close: true,
        record_match: Some(9),
    }
}

fn calls() -> Vec<Call> {
    let pool = SubscriptionName::new(bucket(), "p").expect("a valid id");
    let lease = Some(Box::new(LeaseName { pool, generation: 12, id: WakeId(13) }));
    let conditions = Conditions {
        lease: lease.clone(),
        incarnation: None,
        if_match: Some(IfMatch::Tags(vec![Tag::Read(TAG), Tag::Text("t".into())])),
        if_none_match: Some(IfMatch::Any),
        expected_offset: Some(Offset(10)),
    };
    let many = |lifetime, body| {
        let new = NewStream { lifetime, rule: Some(rule()), attributes: Some("{}".into()) };
        StreamAppend::new(append(body), conditions.clone(), Some(new)).with_attrs(Some("{}".into()))
    };
    let appends = vec![
        many(Ttl::from_seconds(11).map(Lifetime::Ttl), Body::Frames(Messages::of(&[b"a", b"bc"]))),
        many(ExpiresAt::parse("2031-01-01T00:00:00Z").ok().map(Lifetime::ExpiresAt), Body::Empty),
        many(None, Body::read("[1,2]".into(), Some(&ContentType::json()))),
    ];
    let end = Location::PageEnd { from: Offset(1), tail: Offset(2), bytes_max: 3, messages_max: 4 };
    vec![
        Call::Confirm,
        Call::Rate(RateKey::Key(KeyId(1)), Tokens::Request),
        Call::Rate(RateKey::Token(2), Tokens::Appends(3)),
        Call::Rate(RateKey::Address(4), Tokens::AtomicAppends(5)),
        Call::Rate(RateKey::Token(6), Tokens::Reads(7)),
        Call::Rate(RateKey::Token(8), Tokens::Refund(9)),
        Call::Lookup(Lookup::Newest(name())),
        Call::Lookup(Lookup::Durable(name())),
        Call::Lookup(Lookup::Incarnation(ID)),
        Call::Query(REVISED, Query::Locate(Location::Offset(Offset(2)))),
        Call::Query(REVISED, Query::Locate(Location::Record(Record(2)))),
        Call::Query(REVISED, Query::Locate(end)),
        Call::Query(REVISED, Query::Read(Offset(2), Offset(3))),
        Call::Renew(ID, name()),
        Call::Join(ID, 2),
        Call::AwaitCreation(bucket(), vec![name()]),
        Call::Append(
            append(Body::Message("m".into())),
            Conditions { incarnation: Some(REVISED), ..conditions.clone() },
        ),
        Call::MultiAppend(MultiAppend { bucket: bucket(), appends, is_atomic: true, lease }),
        Call::BucketRate(bucket(), Tokens::Request),
        Call::JoinBucket(bucket()),
        Call::CountReads(vec![(bucket(), 300)]),
        Call::Rate(RateKey::User(1), Tokens::Request),
        Call::Query(REVISED, Query::ReadSnapshot(BlobId(2), 3)),
        Call::IsErased(BlobId(2), Duration::new(3, 4)),
    ]
}

fn metadata() -> Box<StreamMetadata> {
    let window = Ttl::from_seconds(8).expect("a valid TTL");
    let subscription = SubscriptionName::new(bucket(), "s").expect("a valid id");
    Box::new(StreamMetadata {
        id: ID,
        revision: REVISION,
        masks: Masks::default(),
        name: name(),
        content: ContentType::json(),
        created_at: NodeTime(2),
        written_at: NodeTime(3),
        tail: Offset(4),
        next: Record(5),
        retained: Offset(6),
        first: Record(7),
        is_trimmed: true,
        closed: false,
        life: Life::Ttl {
            window,
            renewed_at: NodeTime(9),
            inherited: true,
            grace: Volatile::default(),
        },
        rule: Some(Box::new((rule(), Some(WaitsFor::Subscription(subscription))))),
        snapshot: Some(Arc::new(Snapshot::placeholder(Boundary {
            offset: Offset(10),
            record: Record(11),
        }))),
        attributes: None,
        properties: Some(Arc::new(Properties { is_imported: true, copy_of: Some("c".into()) })),
        lineage: None,
        lsn: Lsn(12),
    })
}

fn piece() -> Piece {
    Piece { offset: Offset(1), record: Record(2), bytes: "abc".into(), ends: vec![1, 3] }
}

fn results() -> Vec<Result<Answer, Fault>> {
    let producer = Some(headwater_core::values::ProducerSeq { epoch: 3, seq: 4 });
    let records = headwater_core::ids::RecordRange { start: Record(5), next: Record(6) };
    let appended = Receipt::Appended(AppendReceipt {
        tag: TAG,
        next_offset: Offset(7),
        closed: true,
        producer,
        repeated: false,
        records: Some(records),
    });
    let (content, tail) = (ContentType::json(), Offset(8));
    let created = CreateReceipt {
        fresh: true,
        id: ID,
        revision: REVISION,
        content,
        tail,
        closed: false,
        records,
        producer,
    };
    let differs = Refused(Refusal::StreamDiffers { part: "content type".into() });
    let many = vec![Ok(Receipt::Created(created)), Err(differs)];
    vec![
        Ok(Answer::Done),
        Ok(Answer::Rate(Some(Shortage { admitted: 1, wait: Duration::new(2, 3) }))),
        Ok(Answer::Metadata(metadata())),
        Ok(Answer::Position(Some(Boundary { offset: Offset(1), record: Record(2) }))),
        Ok(Answer::Piece(piece())),
        Ok(Answer::Appended(appended)),
        Ok(Answer::MultiAppended(many, Some(Cause::Full))),
        Ok(Answer::MultiRefused(1, Refused(Refusal::ProducerGap { expected: 2, received: 3 }))),
        Ok(Answer::SnapshotBytes("abc".into())),
        Ok(Answer::IsErased(true)),
        Err(Refusal::from(Invalid::new(code::INVALID_HEADER, "a \"text\"")).into()),
        Err(Refusal::StreamRedacted.into()),
        Err(Fault::AccessChanged),
        Err(Fault::Declined),
        Err(Fault::Discarded),
        Err(Fault::ReaderLimit(1)),
        Err(Fault::WatchLimit(2)),
        Err(Fault::Failed(Cause::Damaged)),
        Err(Fault::Failed(Cause::Unavailable)),
        Err(Fault::Interrupted(Cause::Stopped)),
        Err(Fault::Unsent),
        Err(Fault::BucketReaderLimit(3)),
    ]
}

fn access() -> AccessUpdate {
    let key = Key {
        id: KeyId(1),
        hash: KeyHash([2; 32]),
        label: "l".into(),
        deleted_buckets: Vec::new(),
        scopes: Scopes::parse("demo/a%20*:read,append").expect("a valid scope"),
        created_at: NodeTime(3),
        expires_at: Some(WallTime(4)),
    };
    let rate = Some(Rate { per_second: NonZeroU32::MIN, burst: NonZeroU32::MAX });
    let access = BucketAccess { created_at: WallTime(5), rate, has_reader_limit: true };
    let (keys, buckets) = (vec![(key.id, Some(key))], vec![(bucket(), Some(access))]);
    AccessUpdate { version: VERSION, is_complete: true, keys, buckets }
}

/// Adds the message in hexadecimal, after a check that it is decoded without a loss.
fn line<T: Serialize + DeserializeOwned + std::fmt::Debug>(out: &mut String, message: &T) {
    let mut bytes = Vec::new();
    codec::encode(message, &mut bytes).expect("it can be encoded");
    let decoded: T = codec::decode(&bytes[4..]).expect("it can be decoded");
    assert_eq!(format!("{decoded:?}"), format!("{message:?}"));
    bytes.iter().try_for_each(|byte| write!(out, "{byte:02x}")).expect("a string takes any text");
    out.push('\n');
}

fn hello() -> Hello {
    let settings = vec![("auth".to_owned(), [3; 32])];
    Hello {
        member: 1,
        proof: [2; 32],
        settings,
        access: Some(VERSION),
        uptime: Duration::new(4, 5),
    }
}

fn compare(lines: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let file = folder.join(PROTOCOL.replace('/', "-")).with_extension("txt");
    if std::env::var_os("UPDATE").is_some() && !file.exists() {
        std::fs::write(&file, format!("{lines}\n")).expect("the folder is writable");
    }
    let golden = std::fs::read_to_string(file).expect("the protocol has a golden file");
    let (messages, _settings) = golden.split_once("\n\n").expect("it has two parts");
    assert_eq!(lines.trim_end(), messages, "raise the number of the protocol");
}

#[test]
fn each_message_has_its_bytes() {
    let (mut out, time) = (String::new(), Duration::new(1, 2));
    line(&mut out, &hello());
    let accepted = Accepted { access: access(), root_keys: vec![KeyHash([6; 32])] };
    for welcome in [Welcome::Ok(accepted), Welcome::Err("why".into())] {
        line(&mut out, &welcome);
    }
    let calls = calls().into_iter().map(|call| ToOwner::Call(1, Some(VERSION), call));
    let leaves = [ToOwner::Leave(ID, 2), ToOwner::LeaveBucket(bucket(), 2)];
    let others = [ToOwner::Cancel(3), ToOwner::Ping(time), ToOwner::Stopping];
    let preparedness = [Off, Preparing, Prepared, Cold].map(ToOwner::Preparedness);
    for message in calls.chain(leaves).chain(others).chain(preparedness) {
        line(&mut out, &message);
    }
    let others = [
        ToStandby::Update(ID, Ok(metadata()), Some(piece())),
        ToStandby::Access(access()),
        ToStandby::Pong(Some(time)),
        ToStandby::Bye(1, Some(2)),
    ];
    for message in results().into_iter().map(|result| ToStandby::Reply(1, result)).chain(others) {
        line(&mut out, &message);
    }
    compare(&out);
}

#[test]
fn messages_whose_lengths_do_not_match_their_bytes_are_refused() {
    for lens in [&[1][..], &[4], &[3, 0]] {
        let body = Body::Frames(Messages { bytes: "abc".into(), lens: lens.into() });
        let mut bytes = Vec::new();
        codec::encode(&append(body), &mut bytes).unwrap();
        assert!(codec::decode::<Append>(&bytes[4..]).is_err(), "{lens:?}");
    }
}

//! The bytes of every entry kind and of a shard's image, as they were first written to a disk. A
//! build that reads them differently would misread data that exists.
//!
//! `UPDATE=1` adds what is missing; a line that exists never changes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use headwater_core::access::{Key, KeyHash, KeyId, Scopes};
use headwater_core::content::ContentType;
use headwater_core::entry::{
    Appended, Created, Entry, KIND_MAX, Redacted, SubscriptionChange as Change,
};
use headwater_core::ids::{
    BlobId, Boundary, BucketId, Lineage, NodeTime, Offset, Record, Revision, ShardNo, StreamId,
    StreamName, SubscriptionName, WallTime,
};
use headwater_core::lifetime::{ExpiresAt, Ttl};
use headwater_core::limits::{BucketLimits, Limit};
use headwater_core::retention_rule::RetentionRule;
use headwater_core::state::{
    ClockStep, Digest, Life, Origin, ProducerStamp, Snapshot, State, Uptime, Volatile,
};
use headwater_core::values::{
    Cluster, Definition, Placement, Progress, Properties, Received, Secret, Split, SplitPhase,
    Stall, StoredUsage, StreamLease, Tail, Wake, WakeEvent, WakeId, WebhookKey,
};
use headwater_core::wire::subscription::SubscriptionBody;

fn bucket() -> BucketId {
    BucketId::parse("demo").unwrap()
}

fn name() -> StreamName {
    StreamName::in_bucket(&bucket(), "hello").unwrap()
}

fn id(counter: u64) -> StreamId {
    StreamId::new(name().shard(), counter)
}

fn snapshot() -> Snapshot {
    Snapshot {
        offset: Offset(300),
        record: Record(7),
        digest: Digest([0xab; 32]),
        content: ContentType::parse("text/plain").unwrap(),
        blob: BlobId(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10),
        len: 70_000,
    }
}

fn created() -> Created {
    Created {
        id: id(1),
        name: name(),
        content: ContentType::parse("application/json; charset=utf-8").unwrap(),
        at: NodeTime(1_700_000_000_000),
        life: Life::Ttl {
            window: Ttl::from_seconds(60).unwrap(),
            renewed_at: NodeTime(1_700_000_000_000),
            inherited: false,
            grace: Volatile::default(),
        },
        closed: false,
        attributes: Some(Bytes::from_static(b"{\"a\":1}")),
        start: Boundary { offset: Offset(300), record: Record(7) },
        retained: Boundary { offset: Offset(0), record: Record(0) },
        bytes: 12,
        count: 2,
        origin: Some(Origin {
            source: StreamName::on_base("/a/b").unwrap(),
            source_id: StreamId::new(ShardNo(3), 9),
            anchor: Offset(300),
            sub_offset: 0,
            lineage: Some(Arc::new(Lineage {
                stream: StreamId::new(ShardNo(3), 9),
                end: Offset(300),
                parent: Some(Arc::new(Lineage {
                    stream: StreamId::new(ShardNo(4), 2),
                    end: Offset(100),
                    parent: None,
                })),
            })),
        }),
        snapshot: Some(Box::new(snapshot())),
    }
}

fn appended() -> Appended {
    Appended {
        id: id(1),
        at: NodeTime(1_700_000_000_500),
        bytes: 5,
        count: 1,
        producer: Some(ProducerStamp { id: "writer".into(), epoch: 2, seq: 300 }),
        evicted: Some("old".into()),
        stream_seq: Some(Bytes::from_static(b"0009")),
        close: true,
        is_restored: false,
    }
}

fn key() -> Key {
    Key {
        id: KeyId(0x0102_0304_0506_0708),
        hash: KeyHash([0xcd; 32]),
        label: "writer".to_owned(),
        deleted_buckets: Vec::new(),
        scopes: Scopes::parse("demo/doc-*:read,append /a/b:delete").unwrap(),
        created_at: NodeTime(1_700_000_000_000),
        expires_at: Some(WallTime(1_800_000_000_000)),
    }
}

fn entries() -> Vec<(&'static str, Entry)> {
    let at = NodeTime(1_700_000_000_900);
    let until =
        Life::Until { at: ExpiresAt::parse("2031-12-31T23:59:59Z").unwrap(), inherited: true };
    let endless = Created { life: Life::Endless, origin: None, snapshot: None, ..created() };
    let copy = Created { retained: endless.start, ..endless.clone() };
    let restored = Appended { producer: None, evicted: None, is_restored: true, ..appended() };
    let with_deleted_bucket = Key { deleted_buckets: vec![bucket()], ..key() };
    let values = [Some(300), None, Some(1), Some(2), Some(0), Some(1 << 40)];
    let limits = BucketLimits::default().with(Limit::ALL.into_iter().zip(values));
    let usage = StoredUsage { removed_bytes: 300, read_bytes: 7 };
    let rule = "max-age=7s, max-bytes=1GiB, max-messages=9, delete-after=1d, max-unacked-age=1h";
    let rule = RetentionRule::parse(rule).unwrap();
    let properties = Arc::new(Properties { is_imported: true, copy_of: Some("a-7".into()) });
    [
        ("bucket-created", Entry::BucketCreated { bucket: bucket(), at }),
        ("bucket-deleted", Entry::BucketDeleted { bucket: bucket() }),
        ("listed", Entry::Listed { name: name() }),
        ("held", Entry::ListedAsSoftDeleted { name: name() }),
        ("unlisted", Entry::Unlisted { name: name(), was_soft_deleted: true }),
        ("created", Entry::Created(Box::new(created()))),
        ("created-until", Entry::Created(Box::new(Created { life: until, ..created() }))),
        ("created-endless", Entry::Created(Box::new(endless))),
        ("appended", Entry::Appended(appended())),
        ("hidden", Entry::SoftDeleted { id: id(1) }),
        ("removed", Entry::Removed { id: id(1) }),
        (
            "fork-added",
            Entry::ForkAdded { source: id(1), fork: id(200), inherited: Offset(4)..Offset(300) },
        ),
        ("fork-released", Entry::ForkReleased { source: id(1), fork: id(200) }),
        (
            "published",
            Entry::Published { id: id(1), snapshot: Box::new(snapshot()), retain: true, at },
        ),
        ("retained", Entry::Retained { id: id(1), offset: Offset(300), record: Record(7), at }),
        ("renewed", Entry::Renewed { id: id(1), at }),
        (
            "attributes-set",
            Entry::AttributesSet { id: id(1), json: Some(Bytes::from_static(b"{\"b\":2}")), at },
        ),
        ("key-created", Entry::KeyCreated(Box::new(key()))),
        ("key-revoked", Entry::KeyRevoked { id: KeyId(7) }),
        ("no-op", Entry::NoOp),
        ("clock-stepped", Entry::ClockStepped(step())),
        ("clock-stepped-reboot", Entry::ClockStepped(ClockStep { uptime: None, ..step() })),
        ("expired", Entry::Expired { id: id(1) }),
        (
            "webhook-key-added",
            Entry::WebhookKeyAdded(WebhookKey { seed: Secret([0xef; 32]), created_at: at }),
        ),
        ("provenance-set", Entry::PropertiesSet { id: id(1), properties }),
        ("rule-set", Entry::RuleSet { id: id(1), rule }),
        ("default-rule-set", Entry::DefaultRuleSet { bucket: bucket(), rule }),
        ("trimmed", Entry::Trimmed { id: id(1), offset: Offset(306), record: Record(8) }),
        ("limits-set", Entry::LimitsSet { bucket: bucket(), limits: Box::new(limits) }),
        ("usage-added", Entry::UsageAdded { bucket: bucket(), usage }),
        ("created-copy", Entry::Created(Box::new(copy))),
        ("appended-restored", Entry::Appended(restored)),
        (
            "producer-forgotten",
            Entry::ProducerForgotten { id: id(1), written_at: at, producer: "hw-tmp-a".into() },
        ),
        ("key-with-deleted-bucket", Entry::KeyCreated(Box::new(with_deleted_bucket))),
    ]
    .into_iter()
    .chain(subscription_entries())
    .chain(placement_entries())
    .chain(redaction_entries())
    .collect()
}

fn redaction_entries() -> [(&'static str, Entry); 2] {
    let masks = [Offset(301)..Offset(302), Offset(304)..Offset(306)].into_iter().collect();
    let masks_only = Redacted { id: id(1), revision: Revision::ORIGINAL, masks, snapshot: None };
    let empty = Snapshot { offset: Offset(0), record: Record(0), len: 0, ..snapshot() };
    let revised =
        Redacted { revision: Revision::after(200), snapshot: Some(empty), ..masks_only.clone() };
    [("redacted", revised), ("redacted-masks-only", masks_only)]
        .map(|(kind, redacted)| (kind, Entry::Redacted(Box::new(redacted))))
}

fn placement_entries() -> [(&'static str, Entry); 6] {
    let [a, b, c] = ["s3://x/a", "s3://x/b", "s3://x/c"].map(Arc::<str>::from);
    let other = BucketId::parse("other").unwrap();
    let split = Split {
        source: Cluster { id: 0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10, url: Arc::clone(&b) },
        target: Cluster { id: 7, url: Arc::clone(&c) },
        buckets: [bucket()].into(),
        duplicates_keys: true,
        phase: SplitPhase::Copy,
    };
    let closed = Placement {
        open: None,
        moved: [(other.clone(), Arc::clone(&c))].into(),
        received: Some(Received { buckets: [bucket(), other].into(), source: Arc::clone(&a) }),
        keys: [(KeyId(300), vec![a, c])].into(),
        retired: ["s3://x/d".into()].into(),
    };
    let open =
        |phase| Placement { open: Some(Split { phase, ..split.clone() }), ..Placement::default() };
    [
        ("placement", closed),
        ("placement-copy", open(SplitPhase::Copy)),
        ("placement-fence", open(SplitPhase::Fence(300))),
        ("placement-audit", open(SplitPhase::Audit)),
        ("placement-drop", open(SplitPhase::Drop)),
        ("placement-cancel", open(SplitPhase::Cancel)),
    ]
    .map(|(kind, placement)| (kind, Entry::PlacementSet(Arc::new(placement))))
}

fn subscription_entries() -> impl Iterator<Item = (&'static str, Entry)> {
    let at = NodeTime(1_700_000_000_900);
    let definition = |body: &str| {
        let config = SubscriptionBody::parse(&bucket(), body.as_bytes()).unwrap().config().unwrap();
        let (secret, server_url) = (Secret([0x5e; 32]), "https://streams.example".into());
        Arc::new(Definition { config, created_at: at, secret, server_url })
    };
    let webhook = r#"{"type":"webhook","webhook":{"url":"https://a.example/b"},"pattern":"h*"}"#;
    let pull = r#"{"type":"pull-wake","wake_stream":"w","streams":["a"],"description":"mail"}"#;
    let wake = Wake {
        id: WakeId(999),
        is_delivered: true,
        lease_until: Some(at),
        holder: Some("one".into()),
        has_acks: false,
        event: None,
    };
    let progress = Progress {
        generation: 300,
        wake: Some(wake.clone()),
        failures: 2,
        retry_at: NodeTime(70_000),
        ..Progress::default()
    };
    let event = Some(WakeEvent { stream: id(2), range: Offset(300)..Offset(380), at });
    let stalled = Progress {
        wake: Some(Wake { has_acks: true, event, ..wake }),
        error: Some("the receiver answered 500".into()),
        stalls: 5,
        last_stall: Stall::EventLost,
        is_paused: true,
        ..progress
    };
    let tail = Tail { name: name(), stream: id(1), offset: Offset(312) };
    let pool = r#"{"type":"pool","pattern":"h*"}"#;
    let lease = StreamLease {
        generation: 300,
        id: WakeId(999),
        holder: "one".into(),
        since: at,
        ttl_ms: 60_000,
        tail: tail.clone(),
        acked: Some(Offset(300)),
    };
    let other = StreamName::in_bucket(&bucket(), "hi").unwrap();
    let other = Tail { name: other, stream: id(2), offset: Offset(5) };
    let leases =
        vec![lease.clone(), StreamLease { generation: 301, tail: other, acked: None, ..lease }];
    let alarms = vec![(id(1), Some(WallTime(1_700_000_060_000))), (id(2), None)];
    let changes = [
        ("subscription-created", Change::Created(definition(webhook))),
        ("subscription-updated", Change::Updated(definition(webhook))),
        ("subscription-created-pull", Change::Created(definition(pull))),
        ("subscription-deleted", Change::Deleted),
        ("linked", Change::Linked(vec![name()])),
        ("unlinked", Change::Unlinked(name())),
        ("cursors-set", Change::CursorsSet(vec![(id(1), Offset(300)), (id(2), Offset(0))])),
        ("cursor-removed", Change::CursorRemoved(id(2))),
        ("progressed-6", Change::Progressed(progress)),
        ("progressed-6-stalled", Change::Progressed(stalled)),
        ("announced", Change::Announced(vec![tail])),
        ("subscription-created-pool", Change::Created(definition(pool))),
        ("leases-begun", Change::LeasesBegun(leases)),
        ("leases-ended", Change::LeasesEnded(vec![7, 301])),
        ("alarms-set", Change::AlarmsSet(alarms)),
    ];
    let name = SubscriptionName::new(bucket(), "mail").unwrap();
    changes
        .into_iter()
        .map(move |(kind, change)| (kind, Entry::Subscription(name.clone(), Box::new(change))))
}

/// The shard that results from the entries of these kinds.
fn after(kinds: &str) -> State {
    let all = BTreeMap::from_iter(entries());
    let entries: Vec<_> = kinds.split_whitespace().map(|kind| &all[kind]).collect();
    let mut state = State::new(entries[0].shard());
    for entry in entries {
        state.apply(entry);
    }
    state
}

/// A shard that has seen most kinds, so that its image holds every part.
fn state() -> State {
    after("created appended fork-added published")
}

fn step() -> ClockStep {
    let uptime = Some(Uptime { boot: 0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10, ms: 70_000 });
    ClockStep { node: NodeTime(1_700_000_000_000), wall: WallTime(1_700_000_007_200), uptime }
}

/// A shard with streams of two content types, one of them soft-deleted.
fn with_hidden() -> State {
    let mut state = state();
    for (counter, path, content) in
        [(7, "/a", "a/b"), (8, "/b", "text/plain"), (300, "/c", "text/plain")]
    {
        let name = StreamName::on_base(path).unwrap();
        let plain = Created { id: id(counter), name, origin: None, snapshot: None, ..created() };
        let content = ContentType::parse(content).unwrap();
        let plain = Created { content, attributes: None, life: Life::Endless, ..plain };
        state.apply(&Entry::Created(Box::new(plain)));
    }
    state.apply(&Entry::SoftDeleted { id: id(8) });
    state
}

/// The shard of the placement, with the entries of these kinds for a pool in one of its buckets.
fn with_placement_and(kinds: &[&str]) -> State {
    let mut buckets = (0..1_000).map(|no| BucketId::parse(&format!("demo-{no}")).unwrap());
    let bucket = buckets.find(|bucket| bucket.shard() == KeyId::shard()).unwrap();
    let mut state = after("placement");
    state.apply(&Entry::BucketCreated { bucket: bucket.clone(), at: NodeTime(300) });
    let pool = SubscriptionName::new(bucket, "mail").unwrap();
    for (_, entry) in subscription_entries().filter(|(kind, _)| kinds.contains(kind)) {
        let Entry::Subscription(_, change) = entry else { unreachable!() };
        state.apply(&Entry::Subscription(pool.clone(), change));
    }
    state
}

fn unhex(text: &str) -> Vec<u8> {
    let digits: Vec<u32> = text.bytes().map(|b| char::from(b).to_digit(16).unwrap()).collect();
    digits.chunks(2).map(|pair| u8::try_from(pair[0] << 4 | pair[1]).unwrap()).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

#[test]
fn entries_and_images_match_the_golden_bytes_and_round_trip() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/v1.txt");
    let text = std::fs::read_to_string(&path).unwrap_or_default();
    let mut golden: BTreeMap<String, String> = text
        .lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(kind, bytes)| (kind.to_owned(), bytes.to_owned()))
        .collect();
    let mut now: Vec<(&str, Vec<u8>)> =
        entries().iter().map(|(kind, entry)| (*kind, entry.encode().into_vec())).collect();
    let subscribed = "bucket-created default-rule-set subscription-created-pull linked cursors-set \
        progressed-6 announced";
    let leased = "bucket-created subscription-created-pool cursors-set leases-begun";
    let states = [
        ("", state()),
        ("-bucket", after("bucket-created")),
        ("-clock", after("clock-stepped")),
        ("-hidden", with_hidden()),
        ("-keys", after("key-created")),
        ("-webhook-keys", after("webhook-key-added")),
        ("-rule", after("created-endless rule-set appended trimmed")),
        ("-subscription", after(subscribed)),
        ("-stalled", after("bucket-created subscription-created progressed-6-stalled")),
        ("-copy", after("created provenance-set")),
        ("-publish-times", after("created")),
        ("-limits", after("bucket-created limits-set usage-added")),
        ("-copy-start", after("created-copy")),
        ("-placement", after("key-created placement")),
        ("-pool", after(leased)),
        ("-pool-placement", with_placement_and(&["subscription-created-pool"])),
        ("-alarm", after(&format!("{leased} alarms-set"))),
        ("-alarm-placement", with_placement_and(&["subscription-created-pool", "alarms-set"])),
        ("-redacted", after("created-endless appended redacted")),
    ];
    let images = states.each_ref().map(|(part, state)| (part, state.image()));
    let images = images.map(|(part, image)| (format!("image-{}{part}", image[0]), image));
    now.extend(images.iter().map(|(kind, image)| (kind.as_str(), image.to_vec())));
    if std::env::var_os("UPDATE").is_some() {
        for (kind, bytes) in &now {
            golden.entry((*kind).to_owned()).or_insert_with(|| hex(bytes));
        }
        let lines: Vec<_> =
            golden.iter().map(|(kind, bytes)| format!("{kind} {bytes}\n")).collect();
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, lines.concat()).unwrap();
    }
    // Images of older versions: `image`, `image-2`, `image-2-keys`.
    let is_older =
        |kind: &str| kind.starts_with("image") && !now.iter().any(|(current, _)| *current == kind);
    let older: Vec<_> = golden.extract_if(.., |kind, _| is_older(kind)).collect();
    assert!(older.len() >= 3, "every version of images was kept");
    for (kind, bytes) in older {
        let part = kind.trim_start_matches("image");
        let part = part.trim_start_matches(|c: char| c == '-' || c.is_ascii_digit());
        let (_, state) = states.iter().find(|(name, _)| name.trim_matches('-') == part).unwrap();
        assert_eq!(State::from_image(&unhex(&bytes)).as_ref(), Ok(state), "{kind}");
    }
    let [short, long] = [golden.remove("progressed").unwrap(), golden["progressed-6"].clone()];
    assert_eq!(Entry::decode(&unhex(&short)).unwrap(), Entry::decode(&unhex(&long)).unwrap());
    assert_eq!(golden.len(), now.len(), "a golden line for each kind, and no other");
    for (kind, bytes) in now {
        assert_eq!(golden[kind], hex(&bytes), "{kind}");
    }
    for (kind, entry) in entries() {
        assert!(entry.encode()[0] <= KIND_MAX, "{kind}: KIND_MAX is another one");
        assert_eq!(Entry::decode(&entry.encode()), Ok(entry), "{kind}");
    }
    for (part, state) in states {
        assert_eq!(State::from_image(&state.image()), Ok(state), "image{part}");
    }
}

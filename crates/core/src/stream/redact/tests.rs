//! The cases that a client cannot bring about at will: races, limits and moved buckets.

use bytes::Bytes;

use super::*;
use crate::command::{Body, Command, Evidence, Target};
use crate::ids::{BlobId, BucketId, NodeTime, Record, ShardNo, WallTime};
use crate::retention_rule::RetentionRule;
use crate::split::{Side, SplitStep};
use crate::stream::append::Append;
use crate::stream::condition::Conditions;
use crate::stream::create::Create;
use crate::stream::fork::{Anchor, Cut, Fork, ForkEvidence};
use crate::stream::rule::Boundaries;
use crate::stream::snapshot::Publish;
use crate::values::{Cluster, Split, SplitPhase};

const NOW: Now = Now::new(NodeTime(1), WallTime(1));

/// The length of each message.
const LEN: u64 = 30_000;

/// All shards, with the stream `from/a`, which has two messages, and the empty bucket `kept`.
struct Shards(Vec<State>);

fn name(key: &str) -> StreamName {
    StreamName::from_stored(key).unwrap()
}

fn blob(no: u8) -> StoredBlob {
    StoredBlob { blob: BlobId(no.into()), len: 0, digest: Digest([no; 32]) }
}

fn fork(key: &str, anchor: Anchor, sub_offset: u64, evidence: Option<ForkEvidence>) -> Command {
    let fork = Some(Fork { source: name("from/a"), anchor, sub_offset, evidence });
    Command::Create(Box::new(Create { fork, ..Create::new(name(key)) }))
}

impl Shards {
    fn new() -> Self {
        let mut shards = Self(ShardNo::all().map(State::new).collect());
        for bucket in ["from", "kept"] {
            shards.run(&Command::CreateBucket(BucketId::parse(bucket).unwrap(), None)).unwrap();
        }
        shards.run(&Command::Create(Box::new(Create::new(name("from/a"))))).unwrap();
        let body = Body::Message(Bytes::from(vec![b'a'; 30_000]));
        let append =
            Command::Append(Append::new(name("from/a"), Some(ContentType::default()), body));
        for _ in 0..2 {
            shards.run(&append).unwrap();
        }
        shards
    }

    /// Returns whether the command has written something.
    fn run(&mut self, command: &Command) -> Result<bool, Undecided> {
        let all: Vec<_> = self.0.iter().map(|state| (state.shard(), state)).collect();
        let Decision::Write(group, _) = command.decide(&View(&all), NOW)? else { return Ok(false) };
        for Logged { entry, .. } in group {
            let state = &mut self.0[entry.shard().index()];
            assert!(state.allows(&entry), "{entry:?}");
            state.apply(&entry);
            if let Entry::PlacementSet(placement) = &entry {
                self.0.iter_mut().for_each(|state| state.share_placement(placement));
            }
        }
        Ok(true)
    }

    fn stream(&self, key: &str) -> &Stream {
        self.0[name(key).shard().index()].find(&name(key)).unwrap()
    }

    /// The redaction of one byte at each of `offsets`.
    fn redaction(&self, key: &str, offsets: impl IntoIterator<Item = u64>) -> Redact {
        Redact {
            name: name(key),
            incarnation: self.stream(key).incarnation(),
            ranges: offsets.into_iter().map(|at| Offset(at)..Offset(at + 1)).collect(),
            keep_snapshots: Vec::new(),
            is_allowed: true,
            empty_snapshot: Some(blob(2)),
        }
    }

    fn redact(&mut self, key: &str, at: impl IntoIterator<Item = u64>) -> Result<bool, Undecided> {
        self.run(&Command::Redact(Box::new(self.redaction(key, at))))
    }

    /// Publishes a snapshot of both messages.
    fn publish(&mut self, retain: bool) {
        let publish = Publish {
            name: name("from/a"),
            target: Target::Offset(Offset(2 * LEN)),
            evidence: None,
            discarded_until: None,
            conditions: Conditions::default(),
            expected: None,
            content: ContentType::default(),
            blob: Some(blob(1)),
            retain,
        };
        self.run(&Command::Publish(publish)).unwrap();
    }
}

/// The boundaries of messages with the length [`LEN`].
struct EqualMessages;

impl Boundaries for EqualMessages {
    type Error = ();

    fn start_of(&self, record: Record) -> Result<Offset, ()> {
        Ok(Offset(record.0 * LEN))
    }

    fn floor(&self, offset: Offset) -> Result<Boundary, ()> {
        Ok(Boundary { offset: Offset(offset.0 / LEN * LEN), record: Record(offset.0 / LEN) })
    }

    fn time_of(&self, _: Record) -> Option<WallTime> {
        None
    }

    fn wall_at(&self, node: NodeTime) -> WallTime {
        WallTime(node.0)
    }
}

#[test]
fn a_trim_that_was_found_due_before_a_redaction_dropped_the_snapshot_discards_nothing() {
    for is_redacted in [false, true] {
        let mut shards = Shards::new();
        let rule = RetentionRule::parse("max-messages=1").unwrap();
        shards.run(&Command::SetRule(name("from/a"), rule)).unwrap();
        shards.publish(false);
        let due = |shards: &Shards| {
            let check = shards.stream("from/a").rule_check(NOW.node, 0).unwrap();
            check.run(None, &EqualMessages).unwrap().apply
        };
        let trim = Command::ApplyRule(due(&shards).unwrap());
        if is_redacted {
            shards.redact("from/a", [5]).unwrap();
        }
        assert_eq!(shards.run(&trim), Ok(!is_redacted));
        assert_eq!(due(&shards), None);
    }
}

#[test]
fn a_fork_does_not_copy_a_piece_that_was_read_before_a_redaction() {
    let mut shards = Shards::new();
    let stream = shards.stream("from/a").id;
    let cut_at = |revision| {
        let anchor = Evidence { stream, offset: Offset::ZERO, record: Some(Record(0)) };
        let evidence = ForkEvidence { anchor, revision, cut: Some(Cut::Piece("aaa".into())) };
        fork("from/b", Anchor::At(Offset::ZERO), 3, Some(evidence))
    };
    shards.redact("from/a", [1]).unwrap();
    assert_eq!(shards.run(&cut_at(Revision::ORIGINAL)), Err(Undecided::Stale));
    assert_eq!(shards.run(&cut_at(Revision::after(1))), Ok(true));
}

#[test]
fn only_a_redaction_that_changes_something_asks_for_its_preparation() {
    let mut shards = Shards::new();
    let run = |shards: &mut Shards, at, is_allowed| {
        let redact =
            Redact { is_allowed, empty_snapshot: None, ..shards.redaction("from/a", [at]) };
        shards.run(&Command::Redact(Box::new(redact)))
    };
    assert_eq!(run(&mut shards, 1, false), Err(Undecided::Stale));
    assert_eq!(run(&mut shards, 1, true), Ok(true));
    assert_eq!(run(&mut shards, 1, false), Ok(false));
    assert!(matches!(run(&mut shards, 2 * LEN, false), Err(Undecided::Refuse(_))));
    shards.publish(false);
    assert_eq!(run(&mut shards, 2, true), Err(Undecided::Stale));
}

#[test]
fn the_masks_of_a_stream_are_limited_and_those_of_discarded_bytes_do_not_count() {
    let mut shards = Shards::new();
    shards.redact("from/a", (0..RANGES_MAX as u64).map(|no| 2 * no)).unwrap();
    let too_many = RedactionRefusal::RangeLimit { limit: RANGES_MAX };
    assert_eq!(shards.redact("from/a", [LEN]), Err(too_many.clone().into()));

    shards.run(&fork("from/b", Anchor::Tail, 0, None)).unwrap();
    shards.publish(true);
    let body = Body::Message("b".into());
    let append = Append::new(name("from/a"), Some(ContentType::default()), body);
    shards.run(&Command::Append(append)).unwrap();
    assert_eq!(shards.redact("from/a", [2 * LEN]), Err(too_many.into()), "the fork needs them");
    shards.run(&Command::Delete(name("from/b"))).unwrap();
    assert_eq!(shards.redact("from/a", [2 * LEN]), Ok(true));
    assert_eq!(shards.stream("from/a").masks().ranges().len(), 1);
}

#[test]
fn at_most_a_thousand_streams_may_share_a_range() {
    let mut shards = Shards::new();
    for no in 1..1_000 {
        shards.run(&fork(&format!("from/{no}"), Anchor::Tail, 0, None)).unwrap();
    }
    // This fork has inherited nothing.
    shards.run(&fork("from/empty", Anchor::At(Offset::ZERO), 0, None)).unwrap();
    assert_eq!(shards.redact("from/7", [1]), Ok(true));
    assert_eq!(shards.stream("from/999").revision(), Revision::after(1));
    assert_eq!(shards.stream("from/empty").revision(), Revision::ORIGINAL);
    shards.run(&fork("from/1000", Anchor::Tail, 0, None)).unwrap();
    let too_many = RedactionRefusal::StreamLimit { limit: 1_000 };
    assert_eq!(shards.redact("from/7", [2]), Err(too_many.into()));
}

#[test]
fn a_split_blocks_redactions_until_it_ends_and_a_moved_source_then_gets_the_masks() {
    let mut shards = Shards::new();
    shards.run(&fork("kept/b", Anchor::Tail, 0, None)).unwrap();
    let split = Split {
        source: Cluster { id: 1, url: "s3://a/source".into() },
        target: Cluster { id: 2, url: "s3://a/target".into() },
        buckets: [name("from/a").bucket()].into(),
        duplicates_keys: false,
        phase: SplitPhase::Copy,
    };
    let finish = SplitStep::Finish(Side::Source);
    for step in [SplitStep::Begin(split), SplitStep::Fence(1), finish, SplitStep::Audited] {
        shards.run(&Command::Split(Box::new(step))).unwrap();
        assert_eq!(shards.redact("kept/b", [1]), Err(RedactionRefusal::OpenSplit.into()));
    }
    shards.run(&Command::DropStream(name("from/a"))).unwrap();
    shards.run(&Command::Split(Box::new(SplitStep::Close))).unwrap();
    assert_eq!(shards.redact("kept/b", [1]), Ok(true));
    assert!(shards.stream("from/a").masks().covers(&(Offset(1)..Offset(2))));
}

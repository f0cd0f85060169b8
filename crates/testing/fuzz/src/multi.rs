//! The bodies of requests on many streams, and the decision on the appends among them.

use headwater_core::command::{Body, Command, Decision, Logged, Receipt, View};
use headwater_core::entry::Entry;
use headwater_core::ids::{BucketId, NodeTime, ShardNo, WallTime};
use headwater_core::json::RawJson;
use headwater_core::multi_append::{self, MultiAppend, MultiDecision, StreamAppend};
use headwater_core::refusal::Refusal;
use headwater_core::state::{Now, State};
use headwater_core::wire::multi::{STREAMS_MAX, parse_append, parse_framed_append, parse_read};
use headwater_core::wire::problem::Problem;

/// The longest detail of an error, in bytes.
const DETAIL_BYTES_MAX: usize = 600;

/// Input: a body of `/-/append`, as JSON or as frames, or of `/-/read`.
pub(crate) fn run(data: &[u8]) {
    let demo = BucketId::parse("demo").expect("a valid id");
    for bucket in [BucketId::base(), demo] {
        if let Some(reads) = accepted(parse_read(&bucket, data, 0)) {
            assert!((1..=STREAMS_MAX).contains(&reads.len()));
            assert!(reads.iter().all(|read| read.name.bucket() == bucket));
            assert!(reads.iter().all(|read| read.offset.is_offset()));
        }
        for parse in [parse_append, parse_framed_append] {
            if let Some(request) = accepted(parse(&bucket, data, 0)) {
                request.appends.iter().for_each(|append| check_messages(append, data));
                check_decision(&request);
            }
        }
    }
}

fn accepted<T>(parsed: Result<T, Box<Problem>>) -> Option<T> {
    let check = |problem: &Problem| {
        assert!(problem.status.is_client_error() && problem.detail.len() <= DETAIL_BYTES_MAX);
    };
    parsed.inspect_err(|problem| check(problem)).ok()
}

/// Each message is a part of the body, byte for byte. A JSON message is one value.
fn check_messages(append: &StreamAppend, body: &[u8]) {
    let (messages, separator) = match &append.append().body {
        Body::Json(Ok(messages)) => (messages, 1),
        Body::Frames(messages) => (messages, 0),
        _ => return,
    };
    let mut rest = &messages.bytes[..];
    for len in &messages.lens {
        let stored = rest.split_off(..*len as usize).expect("the lengths cover the bytes");
        let message = &stored[..stored.len() - separator];
        assert!(body.windows(message.len()).any(|part| part == message));
        assert!(separator == 0 || serde_json::from_slice::<RawJson<&str>>(message).is_ok());
    }
    assert!(rest.is_empty());
}

/// One group has the same results and the same effect as a group for each append. The request is
/// sent twice, so that it also finds its streams and producers.
fn check_decision(request: &MultiAppend) {
    let (mut together, mut separately) =
        (Shards::new(&request.bucket), Shards::new(&request.bucket));
    for _ in 0..2 {
        let Some(results) = together.submit(&request.appends, request.is_atomic) else { return };
        // A stream that has expired at once is created anew only by a later request.
        if together.0.iter().flat_map(State::streams).any(|stream| stream.expired(now())) {
            return;
        }
        let each = request.appends.chunks(1).filter_map(|one| separately.submit(one, false));
        assert_eq!(results, each.flatten().collect::<Vec<_>>());
        assert!(together.0 == separately.0, "the states differ");
    }
}

struct Shards(Vec<State>);

fn now() -> Now {
    Now::new(NodeTime(1), WallTime(1))
}

impl Shards {
    fn new(bucket: &BucketId) -> Self {
        let mut shards = Self(ShardNo::all().map(State::new).collect());
        let create = Command::CreateBucket(bucket.clone(), None);
        if let Ok(Decision::Write(group, _)) = shards.view(|view| create.decide(view, now())) {
            shards.apply(&group);
        }
        shards
    }

    fn view<T>(&self, read: impl FnOnce(&View<'_>) -> T) -> T {
        read(&View(&ShardNo::all().zip(&self.0).collect::<Vec<_>>()))
    }

    fn submit(
        &mut self,
        appends: &[StreamAppend],
        is_atomic: bool,
    ) -> Option<Vec<Result<Receipt, Refusal>>> {
        let decided = self
            .view(|view| multi_append::decide(appends, is_atomic, view, now(), &|_, _, _, _| None));
        let MultiDecision::Write(group, results) = decided.expect("the view has all shards") else {
            return None;
        };
        self.apply(&group);
        Some(results)
    }

    /// Applies what recovery would read.
    fn apply(&mut self, group: &[Logged]) {
        for Logged { entry, .. } in group {
            let stored = Entry::decode(&entry.encode()).expect("recovery can read it");
            self.0[entry.shard().index()].apply(&stored);
        }
    }
}

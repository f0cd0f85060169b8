//! The audit after each restart, while no worker runs: compares the server's state with all earlier
//! responses, and resolves unknown outcomes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_plain_http::{Request, Response};

use crate::bootstrap;
use crate::client::Client;
use crate::judge::{Verdict, ask};
use crate::lifecycle::BUCKETS;
use crate::listing::check_bucket;
use crate::log::{Breach, Checked, breach};
use crate::reader::{Next, read_on};
use crate::rng::Rng;
use crate::stream_state::{Certainty, KnownFacts, Reported, Snapshot};
use crate::world::{Ledger, Stream, World};

/// Checks all streams that are not permanently deleted.
pub fn audit(world: &World, client: &mut Client, rng: &mut Rng) {
    // Oldest first: a fork is compared with a source whose unknown outcomes are resolved.
    for stream in &world.streams() {
        if !stream.superseded.load(Ordering::SeqCst) {
            audit_stream(world, client, stream, rng);
        }
    }
    for bucket in BUCKETS {
        if let Err(Breach(what)) = check_bucket(world, client, bucket) {
            world.breach(format!("bucket {bucket}: {what}"));
        }
    }
}

fn audit_stream(world: &World, client: &mut Client, stream: &Arc<Stream>, rng: &mut Rng) {
    let (known, was_under_way) = {
        let ledger = stream.ledger();
        (ledger.known(), ledger.life.born == Certainty::Maybe)
    };
    let head = Request::new("HEAD", stream.place.path(rng));
    match world.judge(stream, &known, "audit", client.call(&head)) {
        Verdict::Done(head) => {
            stream.round.store(world.round(), Ordering::SeqCst);
            if was_under_way {
                note_unconfirmed_fork(stream, &known, &head);
                stream.ledger().life.confirm_creation();
            }
            let audited = whole(world, client, stream, &known, &head, rng);
            world.check(stream, "audit", audited);
            settle(world, stream, head.flag("stream-closed"));
            if head.flag("stream-closed") {
                refuses_appends(world, client, stream, rng);
            }
        }
        Verdict::Gone => {
            let mut ledger = stream.ledger();
            ledger.life.settle(false, false);
            ledger.unknown.clear();
            ledger.owed.clear();
            drop(ledger);
            world.judge_history(stream);
        }
        Verdict::Closed | Verdict::Refused(_) | Verdict::Unknown | Verdict::NotDone => {
            world.breach(format!("{stream}, audit: no response to HEAD"));
        }
    }
}

/// Checks that a closed stream refuses appends.
fn refuses_appends(world: &World, client: &mut Client, stream: &Arc<Stream>, rng: &mut Rng) {
    let known = stream.ledger().known();
    let request = Request::new("POST", stream.place.path(rng))
        .body(stream.form.content_type(), b"{\"not\":\"a message of this run\"}".to_vec());
    let verdict = world.judge(stream, &known, "an append after its close", client.call(&request));
    if !matches!(verdict, Verdict::Closed) {
        world.breach(format!("{stream}, an append after its close: {verdict:?}"));
    }
}

/// A fork whose creation had no response exists after all.
fn note_unconfirmed_fork(stream: &Stream, known: &KnownFacts, head: &Response) {
    let Some(source) = &stream.source else { return };
    if stream.base() == u64::MAX {
        // No client could append yet.
        let tail = head.number("stream-next-offset").unwrap_or(0);
        stream.base.store(tail, Ordering::SeqCst);
    }
    let source = source.ledger();
    stream.ledger().life.inherit(stream.base(), known, &source.life);
}

/// Checks everything about an existing stream.
fn whole(
    world: &World,
    client: &mut Client,
    stream: &Arc<Stream>,
    known: &KnownFacts,
    head: &Response,
    rng: &mut Rng,
) -> Checked {
    world.count("audits", 1);
    world.check_tail(stream, known, head)?;
    let retained = head.number("stream-retained-offset").unwrap_or(0);
    let snapshot = {
        let mut ledger = stream.ledger();
        ledger.life.retained_at(known, retained)?;
        let reported = Reported::of(
            head.number("stream-snapshot-offset"),
            head.header("stream-snapshot-digest"),
        );
        ledger.life.snapshot_is(known, reported, Some(retained))?
    };
    let mut record = head.number("stream-record-first");
    let (Next::Tail(end) | Next::End(end)) =
        read_on(world, client, stream, retained, &mut record, rng)
    else {
        return breach!("the stream cannot be read to its end");
    };
    if head.number("stream-next-offset") != Some(end) {
        return breach!("a read ends at {end}, and HEAD says: {:?}", head);
    }
    if head.number("stream-record-next") != record {
        return breach!("a read ends at record {record:?}, and HEAD says: {:?}", head);
    }
    if retained > 0 {
        below_the_boundary(client, stream, retained)?;
    }
    attributes(client, stream, known)?;
    if let Some(snapshot) = &snapshot {
        body_of(world, client, stream, snapshot)?;
    }
    bootstrap::check(world, client, stream)
}

/// Checks that data before the retention boundary are not readable.
fn below_the_boundary(client: &mut Client, stream: &Stream, retained: u64) -> Checked {
    let answer = ask(client, &Request::new("GET", format!("{}?offset=-1", stream.place)))?;
    if (answer.status, answer.number("stream-retained-offset")) == (410, Some(retained)) {
        return Ok(());
    }
    breach!("the boundary is {retained}, and a read from the start: {}", answer.brief())
}

fn attributes(client: &mut Client, stream: &Stream, known: &KnownFacts) -> Checked {
    let answer = ask(client, &Request::new("GET", stream.place.below("attrs", false)))?;
    let body = answer.json();
    let version = match &body["version"] {
        serde_json::Value::Null if answer.body == b"{}" => Some(0),
        version => version.as_u64().and_then(|version| u32::try_from(version).ok()),
    };
    let Some(version) = version else {
        return breach!("invalid attributes: {}", answer.brief());
    };
    stream.ledger().life.attributes_are(known, version)
}

/// Checks that the visible snapshot has the published body.
fn body_of(world: &World, client: &mut Client, stream: &Stream, snapshot: &Snapshot) -> Checked {
    let path = stream.place.below("snapshot", false);
    let answer = ask(client, &Request::new("GET", path.clone()))?;
    let Some(place) = answer.header("location").filter(|_| answer.status == 307) else {
        return breach!("GET {path}: {}", answer.brief());
    };
    // The location can be relative to the request path.
    let folder = path.rfind('/').filter(|_| !place.starts_with('/')).map_or("", |at| &path[..=at]);
    let place = format!("{folder}{place}");
    let answer = ask(client, &Request::new("GET", place))?;
    let expected = world.recipe.blob(snapshot.stream, snapshot.k);
    if answer.status != 200 || answer.body != expected {
        return breach!("the snapshot {snapshot:?} is altered: {}", answer.brief());
    }
    world.count("snapshots compared", 1);
    Ok(())
}

/// Resolves unknown outcomes by the observed state.
fn settle(world: &World, stream: &Stream, is_closed: bool) {
    let mut ledger = stream.ledger();
    ledger.life.settle(true, is_closed);
    let checked = resolve(world, &mut ledger);
    ledger.unknown.clear();
    ledger.owed.clear();
    let retained = ledger.life.retained;
    let no_gap =
        ledger.producers.iter().try_for_each(|writer| ledger.log.no_gap(*writer, retained));
    drop(ledger);
    world.check(stream, "audit", checked.and(no_gap));
}

/// Checks that each append without a response is present completely or not at all, and that
/// messages reported as duplicates are present.
fn resolve(world: &World, ledger: &mut Ledger) -> Checked {
    let Ledger { log, life, unknown, owed, .. } = ledger;
    for append in unknown.drain(..) {
        let keys = (0..append.count).map(|by| append.first.plus(by));
        let there = keys.clone().filter(|key| log.has(*key)).count();
        let is_there = there > 0;
        world.count(if is_there { "unknown: present" } else { "unknown: absent" }, 1);
        if is_there && there < keys.len() && life.retained == 0 {
            return breach!("only {there} messages of append {} are present", append.first);
        }
        if life.retained == 0 && !is_there {
            // It must not appear later.
            keys.clone().try_for_each(|key| log.refused(key))?;
        }
    }
    let lost = owed.iter().find(|owed| owed.floor >= life.retained && !log.has(owed.key));
    match lost {
        Some(lost) => breach!("{} was reported as a duplicate and is missing", lost.key),
        None => Ok(()),
    }
}

//! The worker that creates, forks, closes and deletes streams. It is the only one, so it can
//! predict each response.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_plain_http::{Request, Response};

use crate::client::Client;
use crate::judge::{RoundContext, Verdict};
use crate::log::{Breach, Checked, breach};
use crate::message::Key;
use crate::plain::Plain;
use crate::rng::Rng;
use crate::stream_state::{Certainty, KnownFacts};
use crate::world::{Form, Origin, PartialMessage, Stream, StreamName, World};

/// Buckets of the streams that all workers share.
pub const BUCKETS: [&str; 2] = ["main-0", "main-1"];

/// Below this number of writable streams, new ones are created first.
const WRITABLE_MIN: usize = 10;

/// Above this number of streams, some are deleted first.
const LIVING_MAX: usize = 36;

/// Maximum depth of forks of forks. Together with [`FORK_SOURCE_BYTES_MAX`], it limits how much
/// later rounds have to read.
const FORK_DEPTH_MAX: usize = 12;

/// Longer streams are not forked. See [`FORK_DEPTH_MAX`].
const FORK_SOURCE_BYTES_MAX: u64 = 2 << 20;

/// The worker.
#[derive(Debug)]
pub struct Lifecycle {
    writer: Plain,
}

impl Lifecycle {
    /// A worker at the start of the run.
    pub fn new(world: &World) -> Self {
        Self { writer: Plain::new(world) }
    }

    /// Works until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        let mut client = Client::new(round.addresses);
        while round.is_running() {
            self.step(round.world, &mut client, &mut rng);
            // Leaves time for writers and readers.
            (0..5).for_each(|_| round.rest());
        }
    }

    fn step(&mut self, world: &World, client: &mut Client, rng: &mut Rng) {
        let living = world.streams_where(Stream::lives);
        if let Some(stream) = living.iter().find(|stream| stream.has_long_history()) {
            return delete(world, client, stream, rng);
        }
        let writable = world.streams_where(Stream::writable).len();
        let choice = if writable < WRITABLE_MIN { 0 } else { rng.below(10) };
        let Some(stream) = rng.pick(&living).filter(|_| choice > 0) else {
            return create(world, client, rng);
        };
        match choice {
            _ if living.len() > LIVING_MAX => delete(world, client, stream, rng),
            1..6 if may_be_forked(stream) => fork(world, client, stream, rng),
            6 => self.close(world, client, stream, rng),
            7 => delete(world, client, stream, rng),
            _ => create(world, client, rng),
        }
    }

    fn close(&mut self, world: &World, client: &mut Client, stream: &Arc<Stream>, rng: &mut Rng) {
        if rng.one_in(2) && stream.writable() {
            return self.writer.append(world, client, stream, rng, true);
        }
        stream.may_close();
        let known = stream.ledger().known();
        let request = Request::new("POST", stream.place.path(rng)).header("Stream-Closed", "true");
        match world.judge(stream, &known, "close", client.call(&request)) {
            Verdict::Done(answer) => {
                let checked = if answer.flag("stream-closed") {
                    world.check_tail(stream, &known, &answer)
                } else {
                    breach!("a close is answered without Stream-Closed")
                };
                world.check(stream, "close", checked);
                world.count("closes", 1);
            }
            Verdict::Refused(answer) => world.unexpected(stream, "close", &answer),
            Verdict::Gone | Verdict::Closed | Verdict::Unknown | Verdict::NotDone => {}
        }
    }
}

/// Chooses a new name, or that of a stream that was deleted before this round, so that no request
/// refers to the old stream.
fn place(world: &World, rng: &mut Rng) -> impl FnOnce(u32) -> StreamName {
    let round = world.round();
    let free = world.streams_where(|stream| {
        !stream.superseded.load(Ordering::SeqCst)
            && stream.round.load(Ordering::SeqCst) < round
            && stream.ledger().life.gone == Certainty::Yes
    });
    let wants = rng.one_in(4);
    // The name of a source that forks still need stays in use.
    let held = world.held();
    let again = rng.pick(&free).filter(|stream| wants && !held.contains(&stream.no)).cloned();
    let choice = rng.below(4);
    move |no| match again {
        Some(stream) => {
            stream.superseded.store(true, Ordering::SeqCst);
            stream.place.clone()
        }
        None if choice == 0 => StreamName::Base(format!("deep/s{no}")),
        None if choice == 1 => StreamName::Bucket(BUCKETS[0], format!("s{no}")),
        None => StreamName::Bucket(BUCKETS[1], format!("s{no}")),
    }
}

fn create(world: &World, client: &mut Client, rng: &mut Rng) {
    let form = *rng.pick(&[Form::Json, Form::Text, Form::Bytes]).expect("there are three");
    let stream = world.enrol(place(world, rng), form, None);
    let is_closed = rng.one_in(12);
    let mut request = Request::new("PUT", stream.place.path(rng));
    let first = Key { writer: world.new_writer(), n: 0 };
    let count = u32::from(is_closed || rng.one_in(3));
    let body = crate::plain::body(world, &stream, first, count);
    request = request.body(form.content_type(), if count == 0 { Vec::new() } else { body });
    if is_closed {
        stream.may_close();
        request = request.header("Stream-Closed", "true");
    }
    let known = {
        let mut ledger = stream.ledger();
        (0..count).for_each(|by| ledger.record.append(first.plus(by)));
        ledger.known()
    };
    match world.judge(&stream, &known, "create", client.call(&request)) {
        Verdict::Done(answer) => {
            world.count("creates", 1);
            let checked = created(world, &stream, &known, first, count, is_closed, &answer);
            world.check(&stream, "create", checked);
            stream.ledger().life.confirm_creation();
        }
        Verdict::Unknown => {
            let unknown = crate::world::Unknown { first, count, record_match: None };
            if count > 0 {
                stream.ledger().unknown.push(unknown);
            }
        }
        Verdict::NotDone => never(&stream),
        Verdict::Gone | Verdict::Closed => {
            world.breach(format!("{stream}: it cannot be created"));
        }
        // The name seemed to be free, but the old stream may not be removed yet.
        Verdict::Refused(answer) if answer.status == 409 && is_taken_again(&stream) => {
            world.count("names not free yet", 1);
            never(&stream);
        }
        Verdict::Refused(answer) => world.unexpected(&stream, "create", &answer),
    }
}

fn is_taken_again(stream: &Stream) -> bool {
    !stream.place.to_string().ends_with(&format!("/s{}", stream.no))
}

fn created(
    world: &World,
    stream: &Stream,
    known: &KnownFacts,
    first: Key,
    count: u32,
    is_closed: bool,
    answer: &Response,
) -> Checked {
    if answer.status != 201 {
        return breach!("a new stream already existed: {}", answer.brief());
    }
    let end = answer.number("stream-next-offset").unwrap_or(u64::MAX);
    let placed = world.placed(stream, first, count, end, Some(0))?;
    let mut ledger = stream.ledger();
    ledger.acked(known, &placed)?;
    if placed.first().map_or(end, |first| first.start) != 0 {
        return breach!("a new stream does not begin at 0: its tail is {end}");
    }
    if is_closed { ledger.closed_at(known, end) } else { Ok(()) }
}

fn never(stream: &Stream) {
    let life = &mut stream.ledger().life;
    (life.born, life.gone) = (Certainty::No, Certainty::Yes);
}

fn delete(world: &World, client: &mut Client, stream: &Arc<Stream>, rng: &mut Rng) {
    stream.ledger().life.gone = Certainty::Maybe;
    stream.round.store(world.round(), Ordering::SeqCst);
    let known = stream.ledger().known();
    let request = Request::new("DELETE", stream.place.path(rng));
    match world.judge(stream, &known, "delete", client.call(&request)) {
        Verdict::Done(_) => {
            stream.ledger().life.gone = Certainty::Yes;
            world.count("deletes", 1);
        }
        Verdict::Refused(answer) => world.unexpected(stream, "delete", &answer),
        Verdict::Gone => world.breach(format!("{stream}: it was gone before it was deleted")),
        Verdict::Closed | Verdict::Unknown | Verdict::NotDone => {}
    }
}

fn may_be_forked(source: &Stream) -> bool {
    source.depth() < FORK_DEPTH_MAX && source.ledger().log.floor() <= FORK_SOURCE_BYTES_MAX
}

/// Start of a fork.
struct Anchor {
    base: u64,
    offset: Option<u64>,
    sub_offset: u64,
    piece: Option<PartialMessage>,
}

fn fork(world: &World, client: &mut Client, source: &Arc<Stream>, rng: &mut Rng) {
    let anchor = anchor(world, source, rng);
    let from = Some(Origin { source: Arc::clone(source), base: anchor.base, piece: anchor.piece });
    let stream = world.enrol(place(world, rng), source.form, from);
    let mut request = Request::new("PUT", stream.place.path(rng))
        .header("Stream-Forked-From", source.place.path(rng));
    if let Some(offset) = anchor.offset {
        request = request.header("Stream-Fork-Offset", format!("{offset:020}"));
        if anchor.sub_offset > 0 {
            request = request.header("Stream-Fork-Sub-Offset", anchor.sub_offset);
        }
    }
    let known = stream.ledger().known();
    let source_known = source.ledger().known();
    match world.judge(&stream, &known, "fork", client.call(&request)) {
        Verdict::Done(answer) => {
            world.count("forks", 1);
            let checked = forked(&stream, source, &anchor, &source_known, &answer);
            world.check(&stream, "fork", checked);
            stream.ledger().life.confirm_creation();
        }
        Verdict::Unknown => stream.ledger().life.retained = source_known.retained,
        Verdict::NotDone => never(&stream),
        Verdict::Gone => {
            if !may_be_trimmed(source, &anchor) {
                world.breach(format!("{stream}: the source was not found"));
            }
            never(&stream);
        }
        Verdict::Closed => world.breach(format!("{stream}: a fork cannot be closed")),
        Verdict::Refused(answer) => {
            if answer.status == 409 && is_taken_again(&stream) {
                world.count("names not free yet", 1);
            } else if !may_be_trimmed(source, &anchor) {
                world.unexpected(&stream, "fork", &answer);
            }
            never(&stream);
        }
    }
}

/// Whether the source's retention boundary can prevent this fork.
fn may_be_trimmed(source: &Stream, anchor: &Anchor) -> bool {
    let ledger = source.ledger();
    anchor.offset.is_some() && ledger.life.retained_max > 0
}

fn anchor(world: &World, source: &Stream, rng: &mut Rng) -> Anchor {
    let at_tail = Anchor { base: u64::MAX, offset: None, sub_offset: 0, piece: None };
    let ledger = source.ledger();
    if rng.one_in(3) {
        return at_tail;
    }
    let from = ledger.life.retained + rng.below(ledger.log.floor() + 1);
    let Some(seen) = ledger.log.at_or_above(from).copied() else { return at_tail };
    let whole = Anchor { base: seen.start, offset: Some(seen.start), sub_offset: 0, piece: None };
    if !rng.one_in(3) || seen.key == Key::PIECE {
        return whole;
    }
    if source.form == Form::Json {
        return Anchor { base: seen.end, sub_offset: 1, ..whole };
    }
    let message = world.recipe.message(source.no, seen.key);
    let len = 1 + rng.below(message.len() as u64 - 1);
    let piece = Some(PartialMessage { stream: source.no, key: seen.key, len });
    Anchor { sub_offset: len, piece, ..whole }
}

fn forked(
    stream: &Stream,
    source: &Stream,
    anchor: &Anchor,
    source_known: &KnownFacts,
    answer: &Response,
) -> Checked {
    if answer.status != 201 {
        return breach!("a new fork already existed: {}", answer.brief());
    }
    let Some(tail) = answer.number("stream-next-offset") else {
        return Err(Breach("a fork is answered without its tail".to_owned()));
    };
    let own = anchor.piece.map_or(0, |piece| piece.len);
    if anchor.offset.is_none() {
        stream.base.store(tail, Ordering::SeqCst);
        source.ledger().log.tail(source_known.floor, tail)?;
    } else if tail != anchor.base + own {
        return breach!("a fork at {} with {own} own bytes ends at {tail}", anchor.base);
    }
    let source = source.ledger();
    let mut ledger = stream.ledger();
    ledger.life.inherit(stream.base(), source_known, &source.life);
    ledger.log.tail(0, tail)
}

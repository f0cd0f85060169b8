//! A writer without producer headers and with one request in flight. An append without a response
//! is never repeated. It can be present once or not at all.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use headwater_plain_http::Request;
use serde_json::Value;

use crate::append::Append;
pub(crate) use crate::append::body;
use crate::client::Client;
use crate::judge::{RoundContext, Verdict};
use crate::message::Key;
use crate::rng::Rng;
use crate::world::{Form, Stream, Unknown, World};

/// Maximum messages per request.
const MESSAGES_MAX: u64 = 4;

/// A plain writer.
#[derive(Debug)]
pub struct Plain {
    next: Key,
}

impl Plain {
    /// A writer at the start of the run.
    pub fn new(world: &World) -> Self {
        Self { next: Key { writer: world.new_writer(), n: 0 } }
    }

    /// Writes until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        let mut client = Client::new(round.addresses);
        while round.is_running() {
            let streams = round.world.streams_where(Stream::writable);
            match rng.pick(&streams) {
                Some(stream) if rng.one_in(60) => hang_up(round, stream, &mut rng),
                Some(stream) if rng.one_in(8) => {
                    self.batch(round.world, &mut client, stream, &mut rng);
                }
                Some(stream) => self.append(round.world, &mut client, stream, &mut rng, false),
                None => round.rest(),
            }
        }
    }

    fn begin(&mut self, stream: &Arc<Stream>, count: u64) -> Append {
        let count = u32::try_from(count).expect("a request has few messages");
        let first = self.next;
        self.next = first.plus(count);
        Append::begin(stream, first, count)
    }

    /// Sends one append, which also closes the stream if `close` is set.
    pub fn append(
        &mut self,
        world: &World,
        client: &mut Client,
        stream: &Arc<Stream>,
        rng: &mut Rng,
        close: bool,
    ) {
        let is_json = stream.form == Form::Json;
        let count = if is_json { rng.within(1, MESSAGES_MAX) } else { 1 };
        let append = self.begin(stream, count);
        let mut request = Request::new("POST", stream.place.path(rng))
            .body(stream.form.content_type(), append.body(world));
        let record_match =
            (is_json && rng.one_in(3)).then(|| stream.next_record.load(Ordering::SeqCst));
        if let Some(next) = record_match {
            request = request.header("Stream-Record-Match", next);
        }
        if close {
            stream.may_close();
            request = request.header("Stream-Closed", "true");
        }
        let verdict = world.judge(stream, &append.known, "append", client.call(&request));
        finish(world, &append, record_match, close, verdict);
    }

    /// Sends several separate appends in one request.
    fn batch(&mut self, world: &World, client: &mut Client, stream: &Arc<Stream>, rng: &mut Rng) {
        let append = self.begin(stream, rng.within(1, 2 * MESSAGES_MAX));
        let mut frames = Vec::new();
        append.keys().for_each(|key| frame(&mut frames, &world.recipe.message(stream.no, key)));
        let singles = append.keys().map(|first| Append { first, count: 1, ..append.clone() });
        let request = Request::new("POST", stream.place.below("append-batch", false))
            .body(stream.form.content_type(), frames);
        match world.judge(stream, &append.known, "batch", client.call(&request)) {
            Verdict::Done(answer) => {
                let results: Vec<Value> = serde_json::from_slice(&answer.body).unwrap_or_default();
                if results.len() != append.count as usize {
                    world.unexpected(stream, "batch", &answer);
                }
                singles.zip(&results).for_each(|(single, it)| frame_done(world, &single, it));
            }
            // A batch is not atomic: each append can be present or not.
            Verdict::Unknown => singles.for_each(|single| unknown(world, &single)),
            verdict => finish(world, &append, None, false, verdict),
        }
    }
}

fn finish(
    world: &World,
    append: &Append,
    record_match: Option<u64>,
    close: bool,
    verdict: Verdict,
) {
    let stream = &append.stream;
    match verdict {
        Verdict::Done(answer) => {
            let end = answer.number("stream-next-offset").unwrap_or(0);
            let record = answer.number("stream-record-start");
            if let Some(asked) = record_match.filter(|asked| record != Some(*asked)) {
                world.breach(format!("{stream}: an append for record {asked} became {record:?}"));
            }
            append.acked(world, "append", end, record);
            if let Some(next) = answer.number("stream-record-next") {
                stream.next_record.store(next, Ordering::SeqCst);
            }
            if close {
                append.closed(world, "append and close", end);
            }
        }
        Verdict::Refused(answer) if answer.status == 412 && record_match.is_some() => {
            let next = answer.number("stream-record-next").unwrap_or(0);
            if Some(next) == record_match {
                world.unexpected(stream, "Stream-Record-Match", &answer);
            }
            stream.next_record.store(next, Ordering::SeqCst);
            world.count("record match refused", 1);
            refused(world, append);
        }
        Verdict::Refused(answer) => {
            world.unexpected(stream, "append", &answer);
            refused(world, append);
        }
        Verdict::Gone | Verdict::Closed | Verdict::NotDone => refused(world, append),
        Verdict::Unknown => unknown(world, append),
    }
}

fn frame_done(world: &World, append: &Append, result: &Value) {
    match result["status"].as_u64() {
        Some(204) => {
            let end = result["stream_next_offset"].as_str().and_then(|end| end.parse().ok());
            append.acked(world, "append", end.unwrap_or(0), result["stream_record_start"].as_u64());
        }
        // The stream was closed or deleted in the meantime.
        Some(404 | 409 | 410) => refused(world, append),
        _ => world.breach(format!("{}, batch: an unexpected result: {result}", append.stream)),
    }
}

fn refused(world: &World, append: &Append) {
    world.check(&append.stream, "refused append", append.refused());
}

fn unknown(world: &World, &Append { ref stream, first, count, .. }: &Append) {
    world.count("unknown outcomes", 1);
    stream.ledger().unknown.push(Unknown { first, count, record_match: None });
}

/// A client that disconnects during an append. An append that was not sent completely must not be
/// present. A complete one has an unknown outcome. It uses a separate writer, since it does not
/// wait for the response.
fn hang_up(round: &RoundContext<'_>, stream: &Arc<Stream>, rng: &mut Rng) {
    let world = round.world;
    let append = Plain::new(world).begin(stream, 1);
    let request = Request::new("POST", stream.place.path(rng))
        .body(stream.form.content_type(), append.body(world));
    let is_whole = rng.one_in(2);
    let cut = if is_whole { 0 } else { rng.within(1, 60) };
    let sent = round
        .addresses
        .connect()
        .and_then(|mut connection| Ok(connection.send_all_but(cut, &request)?));
    world.count("hang-ups", 1);
    if is_whole && sent.is_ok() { unknown(world, &append) } else { refused(world, &append) }
}

/// Appends a frame of a batch to `out`.
pub fn frame(out: &mut Vec<u8>, payload: &[u8]) {
    let len = u32::try_from(payload.len()).expect("a message is short");
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(payload);
}

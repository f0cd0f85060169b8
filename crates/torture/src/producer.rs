//! An idempotent producer with several requests in flight. Requests without a response are repeated
//! with the same epoch and sequence number. Each append must then be present exactly once.

use std::collections::VecDeque;
use std::sync::Arc;

use headwater_plain_http::{Lost, Request, Response};

use crate::append::Append;
use crate::client::Client;
use crate::judge::{RoundContext, Verdict};
use crate::message::Key;
use crate::plain::frame;
use crate::rng::Rng;
use crate::world::{Form, Owed, Stream, World};

/// Maximum requests in flight.
pub const WINDOW: usize = 5;

/// A producer with consecutive sessions, each on one stream.
#[derive(Debug, Default)]
pub struct Producer {
    session: Option<Session>,
}

/// A session of a producer on one stream.
#[derive(Debug)]
struct Session {
    stream: Arc<Stream>,
    writer: u32,
    epoch: u64,
    next_seq: u64,
    next_n: u32,
    /// Appends without a final response, by sequence number.
    pending: VecDeque<Pending>,
    /// Sequence number of the oldest append without a response when the last requests were sent.
    sent_from: u64,
    /// Whether the session sends no new appends.
    ended: bool,
}

/// An append without a final response.
#[derive(Debug, Clone)]
struct Pending {
    seq: u64,
    append: Append,
    close: bool,
    /// Whether an attempt had no response, so that the append may already be present.
    in_doubt: bool,
}

impl Producer {
    /// Writes until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        let mut clients: Vec<Client> = (0..WINDOW).map(|_| Client::new(round.addresses)).collect();
        while round.is_running() {
            let is_over = |session: &Session| {
                session.ended || (session.pending.is_empty() && rng.clone().one_in(200))
            };
            if self.session.as_ref().is_none_or(is_over) {
                self.session = begin(round.world, &mut rng);
            }
            match &mut self.session {
                Some(session) => session.step(round, &mut clients, &mut rng),
                None => round.rest(),
            }
        }
    }

    /// Repeats the requests without a response, one after the other, and compares the results with
    /// the audit. Called after the audit of a restart.
    pub fn retry(&mut self, world: &World, client: &mut Client) {
        let Some(session) = &mut self.session else { return };
        if !session.stream.lives() {
            session.abandon(world);
            return;
        }
        for _ in 0..WINDOW {
            let Some(pending) = session.pending.front().cloned() else { break };
            let (is_there, is_known) = {
                let ledger = session.stream.ledger();
                let is_there = ledger.log.has(pending.append.first);
                (is_there, is_there || ledger.life.retained <= pending.append.known.floor)
            };
            if pending.in_doubt {
                world.count("retries", 1);
                world.count(if is_there { "unknown: present" } else { "unknown: absent" }, 1);
            }
            session.sent_from = pending.seq;
            let answer = client.call(&session.request(world, &pending));
            let status = answer.as_ref().map_or(0, |answer| answer.status);
            session.receive_all(world, [(pending.clone(), answer)]);
            if is_known && matches!(status, 200 | 204) && (status == 204) != is_there {
                let (key, stream) = (pending.append.first, &session.stream);
                world.breach(format!(
                    "{stream}, retry of {key} (seq {}): {status}, but in the audit its \
                     presence was: {is_there}",
                    pending.seq
                ));
            }
            if session.ended {
                break;
            }
        }
    }
}

fn begin(world: &World, rng: &mut Rng) -> Option<Session> {
    let stream = rng.pick(&world.streams_where(Stream::writable)).cloned()?;
    let writer = world.new_writer();
    stream.ledger().producers.push(writer);
    let (pending, epoch) = (VecDeque::new(), rng.below(3));
    Some(Session {
        stream,
        writer,
        epoch,
        next_seq: 0,
        next_n: 0,
        pending,
        sent_from: 0,
        ended: false,
    })
}

impl Session {
    fn step(&mut self, round: &RoundContext<'_>, clients: &mut [Client], rng: &mut Rng) {
        if !self.stream.lives() {
            self.abandon(round.world);
            return;
        }
        if self.pending.is_empty() && rng.one_in(30) {
            (self.epoch, self.next_seq) = (self.epoch + 1, 0);
        }
        self.fill(rng);
        if self.pending.is_empty() {
            self.ended = true;
            return;
        }
        let doubtful = self.pending.iter().any(|pending| pending.in_doubt || pending.close);
        if doubtful {
            // A response is missing although the server runs: it has just been stopped.
            round.rest();
        }
        if !doubtful && rng.one_in(4) {
            self.send_batch(round.world, &mut clients[0]);
            return;
        }
        let pipelined = rng.one_in(2);
        self.sent_from = self.pending.front().map_or(0, |oldest| oldest.seq);
        let sent: Vec<(usize, Pending, Result<(), Lost>)> = (0..clients.len())
            .zip(self.pending.clone())
            .map(|(connection, pending)| {
                let connection = if pipelined { 0 } else { connection };
                let sent = clients[connection].send(&self.request(round.world, &pending));
                round.world.count("retries", u64::from(pending.in_doubt && sent.is_ok()));
                (connection, pending, sent)
            })
            .collect();
        let answers = sent.into_iter().map(|(connection, pending, sent)| {
            (pending, sent.and_then(|()| clients[connection].receive("POST")))
        });
        self.receive_all(round.world, answers);
    }

    /// Abandons the session only after the last response. A retry can find the stream closed or
    /// deleted, although a later append on another connection was stored before that.
    fn receive_all(
        &mut self,
        world: &World,
        answers: impl IntoIterator<Item = (Pending, Result<Response, Lost>)>,
    ) {
        let mut has_stream_ended = false;
        for (pending, answer) in answers {
            if self.ended {
                continue;
            }
            match world.judge(&self.stream, &pending.append.known, "producer", answer) {
                Verdict::Gone | Verdict::Closed => has_stream_ended = true,
                verdict => self.answered(world, &pending, verdict),
            }
        }
        if has_stream_ended {
            self.abandon(world);
        }
    }

    /// Creates appends until the window is full.
    fn fill(&mut self, rng: &mut Rng) {
        let is_closing = self.pending.back().is_some_and(|pending| pending.close);
        if is_closing || !self.stream.writable() {
            return;
        }
        // The first append of an epoch is sent alone. If another one overtook it, that one would be
        // refused permanently.
        let begins = self.pending.front().map_or(self.next_seq, |oldest| oldest.seq) == 0;
        let window = if begins { 1 } else { rng.within(1, WINDOW as u64) };
        let window = usize::try_from(window).expect("a window is small");
        while self.pending.len() < window {
            let is_json = self.stream.form == Form::Json;
            let count = if is_json && rng.one_in(3) { 3 } else { 1 };
            let close = rng.one_in(4000);
            let first = Key { writer: self.writer, n: self.next_n };
            let (seq, append) = (self.next_seq, Append::begin(&self.stream, first, count));
            self.pending.push_back(Pending { seq, append, close, in_doubt: false });
            self.next_seq += 1;
            self.next_n += count;
            if close {
                return;
            }
        }
    }

    fn request(&self, world: &World, pending: &Pending) -> Request {
        let mut rng = Rng::of(u64::from(self.writer), &[pending.seq]);
        let request = Request::new("POST", self.stream.place.path(&mut rng));
        let mut request = self.stamp(request, pending.seq);
        if pending.close {
            self.stream.may_close();
            request = request.header("Stream-Closed", "true");
        }
        request.body(self.stream.form.content_type(), pending.append.body(world))
    }

    fn stamp(&self, request: Request, seq: u64) -> Request {
        request
            .header("Producer-Id", format!("producer-{}", self.writer))
            .header("Producer-Epoch", self.epoch)
            .header("Producer-Seq", seq)
    }

    /// Sends the whole window in one batch.
    fn send_batch(&mut self, world: &World, client: &mut Client) {
        let Some(first) = self.pending.front().cloned() else { return };
        let mut frames = Vec::new();
        for pending in &self.pending {
            frame(&mut frames, &pending.append.body(world));
        }
        let request = Request::new("POST", self.stream.place.below("append-batch", false));
        let request = self.stamp(request, first.seq).body(self.stream.form.content_type(), frames);
        let answer = client.call(&request);
        match world.judge(&self.stream, &first.append.known, "producer's batch", answer) {
            Verdict::Done(answer) => self.batch_done(world, &answer),
            Verdict::Unknown => {
                world.count("unknown outcomes", self.pending.len() as u64);
                self.pending.iter_mut().for_each(|pending| pending.in_doubt = true);
            }
            Verdict::NotDone => {}
            Verdict::Gone | Verdict::Closed => self.abandon(world),
            Verdict::Refused(answer) => {
                world.unexpected(&self.stream, "producer's batch", &answer);
                self.abandon(world);
            }
        }
    }

    fn batch_done(&mut self, world: &World, answer: &Response) {
        let results: Vec<serde_json::Value> =
            serde_json::from_slice(&answer.body).unwrap_or_default();
        if results.len() != self.pending.len() {
            world.unexpected(&self.stream, "producer's batch", answer);
            return self.abandon(world);
        }
        for result in results {
            let Some(pending) = self.pending.front().cloned() else { return };
            let end = result["stream_next_offset"].as_str().and_then(|end| end.parse().ok());
            match result["status"].as_u64() {
                Some(204) => {
                    let record = result["stream_record_start"].as_u64();
                    self.acked(world, &pending, end.unwrap_or(0), record);
                }
                Some(404 | 409 | 410) => return self.abandon(world),
                _ => {
                    world.unexpected(&self.stream, "producer's batch", answer);
                    return self.abandon(world);
                }
            }
        }
    }

    fn answered(&mut self, world: &World, pending: &Pending, verdict: Verdict) {
        match verdict {
            Verdict::Done(answer) if answer.status == 200 => {
                let end = answer.number("stream-next-offset").unwrap_or(0);
                self.acked(world, pending, end, answer.number("stream-record-start"));
                if pending.close {
                    self.closed(world, pending, end);
                }
            }
            Verdict::Done(answer) if answer.status == 204 => self.repeated(world, pending, &answer),
            Verdict::Refused(answer) if answer.header("producer-expected-seq").is_some() => {
                // A request on another connection arrived first.
                let expected = answer.number("producer-expected-seq").unwrap_or(0);
                let oldest = self.sent_from;
                if expected < oldest || expected >= pending.seq {
                    world.breach(format!(
                        "{}: the server expects seq {expected} of producer-{} where {oldest} is \
                         the first without an ack",
                        self.stream, self.writer
                    ));
                }
            }
            Verdict::Unknown => {
                world.count("unknown outcomes", 1);
                for entry in self.pending.iter_mut().filter(|entry| entry.seq == pending.seq) {
                    entry.in_doubt = true;
                }
            }
            Verdict::NotDone | Verdict::Gone | Verdict::Closed => {}
            Verdict::Done(answer) | Verdict::Refused(answer) => {
                world.unexpected(&self.stream, "producer", &answer);
                self.abandon(world);
            }
        }
    }

    fn acked(&mut self, world: &World, pending: &Pending, end: u64, record: Option<u64>) {
        self.settled(pending.seq);
        pending.append.acked(world, "producer", end, record);
    }

    /// Handles a response that reports a duplicate.
    fn repeated(&mut self, world: &World, pending: &Pending, answer: &Response) {
        world.count("duplicates answered", 1);
        self.settled(pending.seq);
        if !pending.in_doubt {
            world.unexpected(&self.stream, "a new append was reported as a duplicate", answer);
        }
        let floor = pending.append.known.floor;
        let owed = pending.append.keys().map(|key| Owed { key, floor });
        self.stream.ledger().owed.extend(owed);
        if pending.close {
            self.closed(world, pending, answer.number("stream-next-offset").unwrap_or(0));
        }
    }

    fn closed(&mut self, world: &World, pending: &Pending, tail: u64) {
        self.ended = true;
        pending.append.closed(world, "producer's close", tail);
    }

    fn settled(&mut self, seq: u64) {
        self.pending.retain(|pending| pending.seq != seq);
    }

    /// Ends the session, since the stream accepts no more appends. Appends without a response may
    /// be present.
    fn abandon(&mut self, world: &World) {
        self.ended = true;
        let mut refused = self.pending.drain(..).filter(|pending| !pending.in_doubt);
        let checked = refused.try_for_each(|pending| pending.append.refused());
        world.check(&self.stream, "producer's refused append", checked);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::StreamName;

    #[test]
    fn an_append_is_acknowledged_although_an_earlier_retry_finds_the_stream_closed() {
        let world = World::new(1);
        let stream = world.enrol(|no| StreamName::Base(format!("s{no}")), Form::Text, None);
        stream.ledger().life.confirm_creation();
        let mut session = begin(&world, &mut Rng::new(1)).unwrap();
        let writer = session.writer;
        let pending = |n: u32, in_doubt| {
            let append = Append::begin(&stream, Key { writer, n }, 1);
            Pending { seq: n.into(), append, close: false, in_doubt }
        };
        let retried = pending(0, true);
        let later = pending(1, false);
        session.pending = VecDeque::from([retried.clone(), later.clone()]);
        stream.may_close();

        let tail = retried.append.body(&world).len() + later.append.body(&world).len();
        let response = |status, is_closed: bool| {
            let headers = vec![
                ("stream-next-offset".to_owned(), tail.to_string()),
                ("stream-closed".to_owned(), is_closed.to_string()),
            ];
            Response { status, headers, body: Vec::new() }
        };
        let answers = [(retried, Ok(response(409, true))), (later, Ok(response(200, false)))];
        session.receive_all(&world, answers);
        assert!(session.ended);
        assert_eq!(world.counted("acked appends"), 1);
        assert_eq!(world.breaches(), Vec::<String>::new());
    }
}

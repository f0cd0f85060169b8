//! Classifies responses, and checks what they imply about a stream.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use headwater_plain_http::{Lost, Request, Response};

use crate::addresses::Addresses;
use crate::client::Client;
use crate::log::{Breach, Checked};
use crate::stream_state::{Certainty, KnownFacts};
use crate::world::{Stream, World};

/// Context of a worker in the current round.
#[derive(Debug)]
pub struct RoundContext<'a> {
    /// The state of the run.
    pub world: &'a World,
    /// The running servers.
    pub addresses: &'a Addresses,
    /// Set when the round has ended.
    pub over: &'a AtomicBool,
}

impl RoundContext<'_> {
    /// Whether the round continues.
    pub fn is_running(&self) -> bool {
        !self.over.load(Ordering::SeqCst)
    }

    /// Waits a millisecond, to avoid a busy loop while the server stops.
    pub fn rest(&self) {
        thread::sleep(Duration::from_millis(1));
    }
}

/// A response, classified by the client's next step.
#[derive(Debug)]
pub enum Verdict {
    /// 2xx or 3xx.
    Done(Response),
    /// The stream does not exist.
    Gone,
    /// The stream is closed.
    Closed,
    /// Refused without effect.
    Refused(Response),
    /// The outcome is unknown.
    Unknown,
    /// Not executed. A retry can succeed.
    NotDone,
}

impl World {
    /// Classifies a response, and checks it against the facts known when the request began.
    pub fn judge(
        &self,
        stream: &Stream,
        known: &KnownFacts,
        during: &str,
        answer: Result<Response, Lost>,
    ) -> Verdict {
        self.count("operations", 1);
        let answer = match answer {
            Ok(answer) => answer,
            Err(Lost::NotSent) => return Verdict::NotDone,
            Err(lost) => {
                if lost.is_hang() {
                    self.breach(format!("{stream}, {during}: no response"));
                }
                return Verdict::Unknown;
            }
        };
        let mut ledger = stream.ledger();
        let life = &mut ledger.life;
        let (verdict, checked) = match answer.status {
            200..400 => (Verdict::Done(answer), known.check_not_deleted()),
            404 => (Verdict::Gone, life.missing()),
            410 if answer.header("stream-retained-offset").is_none() => {
                (Verdict::Gone, life.missing())
            }
            409 if answer.flag("stream-closed") => {
                let tail = answer.number("stream-next-offset").unwrap_or(0);
                let there = known.check_not_deleted();
                (Verdict::Closed, there.and_then(|()| ledger.closed_at(known, tail)))
            }
            500.. => {
                drop(ledger);
                return self.failed(stream, during, &answer);
            }
            _ => (Verdict::Refused(answer), known.check_not_deleted()),
        };
        drop(ledger);
        self.check(stream, during, checked);
        verdict
    }

    fn failed(&self, stream: &Stream, during: &str, answer: &Response) -> Verdict {
        self.count("answers 503 or 507", 1);
        if !matches!(answer.status, 503 | 507) {
            let life = &stream.ledger().life;
            let (gone, from, to) = (life.gone, life.retained, life.retained_max);
            self.breach(format!(
                "{stream} (deleted: {gone:?}, boundary: {from}..={to}), {during}: {}",
                answer.brief()
            ));
        }
        let body = answer.json();
        if body["effect"] == "not-applied" { Verdict::NotDone } else { Verdict::Unknown }
    }

    /// Reports an unexpected response.
    pub fn unexpected(&self, stream: &Stream, during: &str, answer: &Response) {
        self.breach(format!("{stream}, {during}: unexpected response: {}", answer.brief()));
    }

    /// Checks the tail and the closed flag of a successful read.
    pub fn check_tail(&self, stream: &Stream, known: &KnownFacts, answer: &Response) -> Checked {
        let tail = answer.number("stream-next-offset").unwrap_or(0);
        let mut ledger = stream.ledger();
        if answer.flag("stream-closed") {
            ledger.log.tail(known.floor, tail)?;
            ledger.closed_at(known, tail)
        } else {
            ledger.open_at(known, tail)?;
            ledger.life.open(known)
        }
    }
}

impl Stream {
    /// Records that a close is about to be requested.
    pub fn may_close(&self) {
        let mut ledger = self.ledger();
        ledger.life.closed = ledger.life.closed.max(Certainty::Maybe);
        ledger.record.close();
    }
}

/// Returns the response, or an error if there is none.
pub fn ask(client: &mut Client, request: &Request) -> Checked<Response> {
    client.call(request).map_err(|lost| Breach(format!("no response to {request:?}: {lost:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::{Form, StreamName};

    #[test]
    fn a_response_to_a_create_does_not_release_the_stream_to_other_workers() {
        let world = World::new(1);
        let stream = world.enrol(|no| StreamName::Base(format!("s{no}")), Form::Text, None);
        let known = stream.ledger().known();
        for status in [201, 409] {
            let answer = Response { status, headers: Vec::new(), body: Vec::new() };
            world.judge(&stream, &known, "create", Ok(answer));
            assert!(!stream.lives(), "{status}");
        }
        stream.ledger().life.confirm_creation();
        assert!(stream.lives());
    }
}

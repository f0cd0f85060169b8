//! Repeats the requests of `--chunks`, `--lines` and `--batch` while the server is away.

use std::thread;
use std::time::{Duration, Instant};

use headwater_client::internal::{Backoff, Patience, Schedule, is_retryable};

use super::producer::Producer;
use super::{Appender, Args};
use crate::client::retry::Notice;
use crate::failure::Failure;
use crate::input::Buffer;

/// The refusals of a new producer by a server that may still take appends without one.
const NO_ROOM: [&str; 2] = ["PRODUCER_LIMIT", "MEMORY_FULL"];

/// The refusal of a temporary producer that the server has forgotten while it was idle.
const FORGOTTEN: &str = "PRODUCER_GAP";

impl Appender<'_> {
    /// Sends a request that appends lines or a chunk. After a failure it is repeated for up to
    /// `--timeout`, as a producer.
    pub(super) fn send_lines<T>(
        &mut self,
        request: impl Fn(&Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        if self.producer.is_none() && self.can_retry() && !self.lacks_room_for_producer {
            self.producer = Some(Producer::temporary());
        }
        let mut outage = Outage::new(self.args.server.timeout.0, self.buffer);
        loop {
            // With the user's producer, a needless repeat would be reported as a duplicate.
            let is_temporary = self.producer.as_ref().is_some_and(|it| it.is_temporary);
            let result =
                self.attempt(is_temporary && !outage.schedule.has_failed(), || request(self));
            let can_retry = self.can_retry();
            let (Err(failure), Some(producer)) = (&result, &mut self.producer) else {
                return result;
            };
            let code = failure.code().filter(|_| producer.is_temporary).unwrap_or_default();
            if code == FORGOTTEN && producer.next_seq > 0 && producer.unconfirmed_since.is_none() {
                *producer = Producer::temporary();
            } else if NO_ROOM.contains(&code) && producer.unconfirmed_since.is_none() {
                self.producer = None;
                self.lacks_room_for_producer = true;
            } else if can_retry && outage.wait_after(failure) {
                producer.unconfirmed_since.get_or_insert(outage.begun);
            } else {
                return result;
            }
        }
    }

    /// Sends a request that does no harm if the server gets it twice.
    pub(super) fn send_repeatable<T>(
        &self,
        request: impl Fn() -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut outage = Outage::new(self.args.server.timeout.0, self.buffer);
        loop {
            match self.attempt(!outage.schedule.has_failed(), &request) {
                Err(failure) if self.can_retry() && outage.wait_after(&failure) => {}
                done => return done,
            }
        }
    }

    /// Makes one attempt. If it `may_be_short`, a dead connection does not use up the timeout.
    fn attempt<T>(&self, may_be_short: bool, request: impl FnOnce() -> T) -> T {
        if may_be_short && self.can_retry() {
            self.client.first_attempt(request)
        } else {
            request()
        }
    }

    /// A known incarnation shows that the server has answered, and that it has temporary producers.
    /// It also keeps a retry out of another stream with the same name. A job that begins during an
    /// outage cannot wait for that.
    fn can_retry(&self) -> bool {
        let Args { pieces, pin, .. } = self.args;
        pieces.chunks || (pieces.is_split() && pin.incarnation().is_some())
    }
}

/// Whether `failure` is about the temporary producer, and not about the data.
pub(super) fn refuses_producer(failure: &Failure) -> bool {
    failure.code().is_some_and(|code| code == FORGOTTEN || NO_ROOM.contains(&code))
}

/// The attempts of one request.
struct Outage<'a> {
    begun: Instant,
    schedule: Schedule,
    notice: Notice,
    /// The input of `--chunks`. While a job still writes to it, the timeout does not run.
    buffer: Option<&'a Buffer>,
}

impl<'a> Outage<'a> {
    fn new(timeout: Duration, buffer: Option<&'a Buffer>) -> Self {
        let schedule = Schedule::new(Patience::For(timeout), Backoff::default());
        Self { begun: Instant::now(), schedule, notice: Notice::default(), buffer }
    }

    /// Waits before the next attempt. Returns false at once if there is to be none.
    fn wait_after(&mut self, failure: &Failure) -> bool {
        // Other refusals, such as that of a full bucket, last until somebody acts.
        let can_pass = failure.code() == Some("RATE_LIMITED")
            || (failure.is_transient() && !failure.is_refusal())
            || (self.buffer.is_some() && can_pass_during_job(failure));
        let counted_max = self.buffer.map_or(Duration::MAX, Buffer::time_without_writer);
        let delay = can_pass.then(|| self.schedule.delay_after_failure(counted_max));
        let Some(delay) = delay.flatten() else { return false };
        self.notice.before_retry(failure);
        thread::sleep(delay);
        true
    }
}

/// The further failures that are worth a wait, since the output of a job cannot be sent again.
fn can_pass_during_job(failure: &Failure) -> bool {
    let Some(status) = failure.status() else { return false };
    match (status.as_u16(), failure.code()) {
        // A proxy without a backend answers 404, without a code.
        (404, None) | (_, Some("BROKEN_BODY")) => true,
        (status, code) => is_retryable(status, code),
    }
}

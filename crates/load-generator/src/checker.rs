//! `--check`: verifies all results of the clients with the history checker.
//!
//! All messages of a run have the same size, so an offset identifies a message. This requires
//! offsets that count bytes, like Headwater's.

use std::cell::{Cell, RefCell};

use headwater_linearizability::{
    Event, Message, NEVER, OffsetRange, Op, Outcome, Slice, State, Why, check,
};
use tokio::time::Instant;

use crate::failure::{Exit, Failure, Outcome as Done};
use crate::report::Report;
use crate::wire::Head;

/// Maximum events kept, about 100 bytes each. Later reads are not checked.
const EVENTS_MAX: usize = 10_000_000;

/// An append without a response yet.
#[derive(Debug)]
pub(crate) struct Sent {
    stream: usize,
    event: usize,
}

/// The requests of a run and their results.
#[derive(Debug)]
pub(crate) struct Checker {
    epoch: Instant,
    /// Bytes of a message in offsets.
    message: u64,
    streams: Vec<RefCell<Vec<Event>>>,
    events: Cell<usize>,
    /// The first offset that is not a number.
    opaque_offset: RefCell<Option<String>>,
}

impl Checker {
    pub(crate) fn new(streams: usize, message: u64) -> Self {
        Self {
            epoch: Instant::now(),
            message,
            streams: (0..streams).map(|_| RefCell::default()).collect(),
            events: Cell::new(0),
            opaque_offset: RefCell::default(),
        }
    }

    fn moment(&self, at: Instant) -> u64 {
        u64::try_from((at - self.epoch).as_nanos()).unwrap_or(NEVER - 1)
    }

    fn note(&self, stream: usize, event: Event) {
        self.events.set(self.events.get() + 1);
        self.streams[stream].borrow_mut().push(event);
    }

    /// Records that message `id` is being sent. Pass the result to [`Self::appended`].
    pub(crate) fn append(&self, stream: usize, id: u64) -> Sent {
        let sent = Sent { stream, event: self.streams[stream].borrow().len() };
        let op = Op::Append { message: id, outcome: Outcome::Unknown };
        let invoked = self.moment(Instant::now());
        self.note(stream, Event { process: 0, invoked, returned: NEVER, op });
        sent
    }

    /// Records the response to a message.
    pub(crate) fn appended(&self, sent: &Sent, head: &Head) {
        let end = head.is_success().then(|| self.offset(head.next_offset.as_deref())).flatten();
        let answer = match end {
            Some(end) => {
                Outcome::Done(OffsetRange { start: end.saturating_sub(self.message), end })
            }
            None if (400..500).contains(&head.status) => Outcome::Refused(Why::Other),
            None => return,
        };
        let event = &mut self.streams[sent.stream].borrow_mut()[sent.event];
        event.returned = self.moment(Instant::now());
        if let Op::Append { outcome, .. } = &mut event.op {
            *outcome = answer;
        }
    }

    /// Records messages that a reader received. `to` is its next offset.
    pub(crate) fn read(&self, stream: usize, from: u64, to: &str, ids: &[u64], at: Instant) {
        let Some(to) = self.offset(Some(to)) else { return };
        if self.events.get() >= EVENTS_MAX {
            return;
        }
        let starts = (from..).step_by(usize::try_from(self.message).unwrap_or(usize::MAX));
        let messages = starts.zip(ids).map(|(start, id)| self.message_at(start, *id)).collect();
        let op = Op::Read { from, outcome: Outcome::Done(Slice { messages, to, tail: None }) };
        let at = self.moment(at);
        self.note(stream, Event { process: 1, invoked: at, returned: at, op });
    }

    fn message_at(&self, start: u64, id: u64) -> Message {
        Message { id, span: OffsetRange { start, end: start + self.message } }
    }

    /// Records a read of the whole stream up to `tail`, which began at `sent` after the last write.
    /// Its bytes were compared with the run's messages. Only offsets identify the individual
    /// messages.
    pub(crate) fn read_whole(&self, stream: usize, tail: u64, sent: Instant) {
        let mut events = self.streams[stream].borrow_mut();
        let mut known = Vec::new();
        let mut unknown = Vec::new();
        for event in events.iter() {
            match event.op {
                Op::Append { message, outcome: Outcome::Done(span) } => {
                    known.push((span.start, message));
                }
                Op::Append { message, outcome: Outcome::Unknown } => unknown.push(message),
                _ => {}
            }
        }
        known.sort_unstable();
        let mut messages = Vec::new();
        let mut next = 0;
        for (start, id) in known.into_iter().chain([(tail, 0)]) {
            while next < start.min(tail) {
                // Any append without a response can be at this offset.
                messages.push(self.message_at(next, unknown.pop().unwrap_or(u64::MAX)));
                next += self.message;
            }
            if start < tail {
                messages.push(self.message_at(start, id));
                next = start + self.message;
            }
        }
        let slice = Slice { messages, to: tail, tail: Some(false) };
        let [invoked, returned] = [sent, Instant::now()].map(|at| self.moment(at));
        let read = Op::Read { from: 0, outcome: Outcome::Done(slice) };
        let state = Outcome::Done(State { tail, closed: false, retained: None });
        for op in [Op::Tail { outcome: state }, read] {
            events.push(Event { process: 1, invoked, returned, op });
        }
        self.events.set(self.events.get() + 2);
    }

    fn offset(&self, text: Option<&str>) -> Option<u64> {
        let offset = text.and_then(|text| text.parse().ok());
        if offset.is_none() {
            self.opaque_offset.borrow_mut().get_or_insert_with(|| format!("{text:?}"));
        }
        offset
    }

    /// Checks all events, and reports their number and the time taken.
    pub(crate) fn verify(&self, report: &mut Report) -> Done {
        if let Some(offset) = &*self.opaque_offset.borrow() {
            let what = format!("cannot check: the offset {offset} does not count bytes");
            let hint = "measure this server without --check".to_owned();
            return Err(Failure::new(Exit::Failed, what).hint(hint));
        }
        let began = Instant::now();
        for stream in &self.streams {
            check(&stream.borrow()).map_err(|violation| {
                let what = format!("the results of the clients are inconsistent: {violation}");
                Failure::new(Exit::Failed, what)
            })?;
        }
        report.add("checked_events", self.events.get());
        report.number("check_seconds", Some(began.elapsed().as_secs_f64()), 3);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Framing;

    fn answer(status: u16, next_offset: Option<&str>) -> Head {
        Head {
            status,
            next_offset: next_offset.map(str::to_owned),
            up_to_date: false,
            is_gzip: false,
            is_html: false,
            location: None,
            detail: None,
            keep_alive: true,
            framing: Framing::Done,
        }
    }

    /// Three appends of ten bytes, of which the second has no answer.
    fn three() -> Checker {
        let checker = Checker::new(1, 10);
        for (id, head) in [(0, Some("10")), (1, None), (2, Some("30"))] {
            let sent = checker.append(0, id);
            if let Some(offset) = head {
                checker.appended(&sent, &answer(204, Some(offset)));
            }
        }
        checker
    }

    fn verdict(checker: &Checker) -> String {
        format!("{:?}", checker.verify(&mut Report::new("x")))
    }

    #[test]
    fn a_linearizable_history_passes() {
        let checker = three();
        checker.read(0, 0, "20", &[0, 1], Instant::now());
        checker.read_whole(0, 30, Instant::now());
        assert_eq!(verdict(&checker), "Ok(())");
    }

    #[test]
    fn a_lost_a_doubled_and_a_reordered_message_are_each_noticed() {
        let lost = three();
        lost.read_whole(0, 20, Instant::now());
        assert!(verdict(&lost).contains("Tail"), "{}", verdict(&lost));
        let doubled = three();
        doubled.read(0, 0, "20", &[0, 0], Instant::now());
        assert!(verdict(&doubled).contains("Once"), "{}", verdict(&doubled));
        let reordered = three();
        reordered.read(0, 0, "30", &[1, 0, 2], Instant::now());
        assert!(verdict(&reordered).contains("are inconsistent"), "{}", verdict(&reordered));
        let unasked = three();
        unasked.read_whole(0, 40, Instant::now());
        assert!(verdict(&unasked).contains("no event appends it"), "{}", verdict(&unasked));
    }

    #[test]
    fn opaque_offsets_fail_the_check_with_a_hint() {
        let checker = Checker::new(1, 10);
        checker.appended(&checker.append(0, 0), &answer(204, Some("abc_1")));
        assert!(verdict(&checker).contains("without --check"), "{}", verdict(&checker));
    }
}

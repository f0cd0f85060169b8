//! The stream of a chat. Its records name the current answer, which has the whole conversation, and
//! have what pages have changed since.

use std::collections::VecDeque;
use std::time::Duration;

use super::Joiner;
use super::node::Node;
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::page::{Pages, Position};
use crate::client::selection::Namespace;
use crate::client::{Client, retry};
use crate::failure::hint::shell;
use crate::failure::{Failure, Outcome};

pub(crate) const CHAT_PREFIX: &str = "chat-";
pub(crate) const ANSWER_PREFIX: &str = "answer-";

/// The newest records that are searched for the last turn.
const RECENT_RECORDS: &str = "1000";

/// A chat that has an answer.
pub(crate) struct Chat {
    log: Log,
    /// The beginning of the names of its answers.
    answer_prefix: String,
    answer_id: String,
}

/// Reads the records of a chat in order.
struct Log {
    stream: StreamAddress,
    pin: Pin,
    /// Records that are read, but not printed.
    records: VecDeque<String>,
    position: Position,
    is_closed: bool,
}

impl Chat {
    /// `None` if `stream` is something else.
    pub(crate) fn open(
        client: &Client,
        stream: &StreamAddress,
        pin: &Pin,
    ) -> Result<Option<Self>, Failure> {
        let name = stream.relative_name();
        let Some(id) = name.strip_prefix(CHAT_PREFIX) else { return Ok(None) };
        let mut log = Log {
            stream: stream.clone(),
            pin: pin.clone(),
            records: VecDeque::new(),
            position: recent_records(),
            is_closed: false,
        };
        match retry::while_stale(|| log.read_recent(client)) {
            Err(failure) if failure.code() == Some("RECORDS_NEED_JSON") => return Ok(None),
            read => read?,
        }
        let Some(answer_id) = log.records.back().and_then(|last| answer_of(last)) else {
            return Ok(None);
        };
        if let Some(turn) = log.records.iter().rposition(|record| is_turn(record)) {
            log.records.drain(..=turn);
        }
        Ok(Some(Self { log, answer_prefix: format!("{ANSWER_PREFIX}{id}."), answer_id }))
    }

    pub(super) fn answer_prefix(&self) -> &str {
        &self.answer_prefix
    }

    /// The stream of the current answer.
    pub(crate) fn answer(&self, client: &Client) -> Result<StreamAddress, Failure> {
        let name = format!("{}{}", self.answer_prefix, self.answer_id);
        Namespace::of(client, &self.log.stream).stream(&name)
    }

    /// Replaces the usual hint for a missing stream, which is to create it.
    pub(crate) fn explain(&self, failure: Failure) -> Failure {
        if !failure.is_missing() {
            return failure;
        }
        failure.hint(format!(
            "the answer with the messages of this chat has expired or was deleted, or the chat is \
             a fork or a copy; `headwater read {}` prints its records",
            shell(&self.log.stream.to_string())
        ))
    }

    /// Prints the changes that were read, up to the next turn.
    pub(crate) fn print_changes(&mut self, joiner: &mut Joiner) -> Outcome {
        while let Some(record) = self.log.records.pop_front_if(|record| !is_turn(record)) {
            joiner.print_changes(Node::parse(record.as_bytes()))?;
        }
        Ok(())
    }

    /// Prints changes until the chat has another answer. Returns false if it is closed instead.
    pub(crate) fn wait_for_turn(
        &mut self,
        client: &Client,
        joiner: &mut Joiner,
    ) -> Result<bool, Failure> {
        loop {
            self.print_changes(joiner)?;
            if let Some(turn) = self.log.records.pop_front() {
                let Some(answer_id) = answer_of(&turn) else { continue };
                self.answer_id = answer_id;
                return Ok(true);
            }
            if self.log.is_closed {
                return Ok(false);
            }
            retry::follow_once(|| self.log.read(client))?;
        }
    }
}

impl Log {
    /// Replaces the records by the newest ones.
    fn read_recent(&mut self, client: &Client) -> Outcome {
        self.records.clear();
        self.position = recent_records();
        while !self.position.waits() {
            self.read(client)?;
        }
        Ok(())
    }

    /// Reads the next page. Returns the least time from its request to the next one.
    fn read(&mut self, client: &Client) -> Result<Option<Duration>, Failure> {
        let what = format!("read {}", self.stream);
        let pages =
            Pages { client, stream: &self.stream, pin: &self.pin, what: &what, as_lines: false };
        let mut page = pages.request_at(&self.position)?;
        let body = page.receive(true)?;
        let end = page.end_after(&self.position)?;
        let interval = self.position.interval_after(&end);
        self.is_closed = end.is_up_to_date && end.is_closed;
        self.position = end.into();
        let records = Node::parse(&body).elements();
        self.records.extend(records.into_iter().map(|record| record.json().to_owned()));
        Ok(interval)
    }
}

fn recent_records() -> Position {
    Position::new("tail_records", RECENT_RECORDS.to_owned())
}

fn answer_of(record: &str) -> Option<String> {
    Node::parse(record.as_bytes()).get("answer").text()
}

fn is_turn(record: &str) -> bool {
    let record = Node::parse(record.as_bytes());
    record.get("announced").is_missing() && record.get("changes").is_missing()
}

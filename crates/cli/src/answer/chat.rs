//! The stream of a chat. Its records name the current answer, which has the whole conversation, and
//! have what pages have changed since.

use std::collections::VecDeque;

use super::Joiner;
use super::node::Node;
use crate::address::StreamAddress;
use crate::client::incarnation::Pin;
use crate::client::page::Pages;
use crate::client::selection::Namespace;
use crate::client::{Client, retry};
use crate::failure::hint::shell;
use crate::failure::{Failure, Outcome};

pub(super) const CHAT_PREFIX: &str = "chat-";
pub(super) const ANSWER_PREFIX: &str = "answer-";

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
    offset: String,
    is_at_end: bool,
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
            offset: String::new(),
            is_at_end: false,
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
            let offset = self.log.offset.clone();
            let query = [("offset", offset.as_str()), ("live", "long-poll")];
            retry::while_unavailable(None, || self.log.read(client, &query))?;
        }
    }
}

impl Log {
    /// Replaces the records by the newest ones.
    fn read_recent(&mut self, client: &Client) -> Outcome {
        self.records.clear();
        self.offset.clear();
        self.read(client, &[("tail_records", RECENT_RECORDS)])?;
        while !self.is_at_end {
            self.read(client, &[("offset", &self.offset.clone())])?;
        }
        Ok(())
    }

    fn read(&mut self, client: &Client, query: &[(&'static str, &str)]) -> Outcome {
        let what = format!("read {}", self.stream);
        let pages =
            Pages { client, stream: &self.stream, pin: &self.pin, what: &what, as_lines: false };
        let mut page = pages.request(query)?;
        let body = page.receive(true)?;
        let page = page.response;
        let offset = page.promised("stream-next-offset")?;
        self.is_at_end = page.flag("stream-up-to-date");
        if offset == self.offset && !self.is_at_end {
            let why = format_args!("the server returned no progress at offset {offset}");
            return Err(page.protocol_error(why));
        }
        offset.clone_into(&mut self.offset);
        self.is_closed = self.is_at_end && page.flag("stream-closed");
        let records = Node::parse(&body).elements();
        self.records.extend(records.into_iter().map(|record| record.json().to_owned()));
        Ok(())
    }
}

fn answer_of(record: &str) -> Option<String> {
    Node::parse(record.as_bytes()).get("answer").text()
}

fn is_turn(record: &str) -> bool {
    let record = Node::parse(record.as_bytes());
    record.get("announced").is_missing() && record.get("changes").is_missing()
}

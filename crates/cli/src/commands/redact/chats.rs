//! The text of a chat is in its answers. A running answer can repeat a secret after the redaction,
//! because the model has it in its prompt.

use std::collections::BTreeSet;
use std::thread;
use std::time::{Duration, Instant};

use super::finding::Finding;
use super::reader::Reader;
use super::text::Text;
use crate::address::StreamAddress;
use crate::answer::{ANSWER_PREFIX, CHAT_PREFIX, Chat};
use crate::client::Client;
use crate::client::incarnation::{Pin, without_revision};
use crate::client::selection::{Namespace, Selection};
use crate::failure::{Failure, Outcome, unless_missing};
use crate::output::screen::say;

/// How long the command waits for all running answers together.
const WAIT_MAX: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Finds the answers of the selected chats, which are all in one namespace. It goes by the names,
/// because the answers of a deleted chat can still have its text.
#[derive(Default)]
pub(super) struct Answers {
    namespace: Option<Namespace>,
    chat_ids: BTreeSet<String>,
}

/// What a search has seen of chats.
#[derive(Default)]
pub(super) struct Chats {
    /// The chats whose own stream or one of whose answers is redacted, also by an earlier command.
    redacted: BTreeSet<StreamAddress>,
    /// Each open answer after its chat.
    open_answers: Vec<(StreamAddress, StreamAddress)>,
}

/// The wait for running answers.
#[derive(Default)]
pub(super) struct Wait {
    deadline: Option<Instant>,
}

impl Answers {
    /// Adds those of `streams` that have the name of a chat.
    pub(super) fn add_chats(&mut self, client: &Client, streams: &[StreamAddress]) {
        for stream in streams {
            if let Some(id) = stream.relative_name().strip_prefix(CHAT_PREFIX) {
                self.namespace.get_or_insert_with(|| Namespace::of(client, stream));
                self.chat_ids.insert(id.to_owned());
            }
        }
    }

    /// One listing covers the answers of all chats, by the beginning that their names share.
    pub(super) fn each_page(
        &self,
        client: &Client,
        mut each: impl FnMut(Vec<StreamAddress>) -> Outcome,
    ) -> Outcome {
        let Some(namespace) = &self.namespace else { return Ok(()) };
        let prefixes = self.chat_ids.iter().map(|id| format!("{ANSWER_PREFIX}{id}."));
        let shared = prefixes.reduce(|one, other| {
            one.chars().zip(other.chars()).take_while(|(a, b)| a == b).map(|(a, _)| a).collect()
        });
        let is_selected = |stream: &&StreamAddress| {
            chat_id_of_answer(&stream.relative_name()).is_some_and(|id| self.chat_ids.contains(id))
        };
        Selection::exact(namespace.clone(), shared)
            .each_page(client, |page| each(page.iter().filter(is_selected).cloned().collect()))
    }
}

impl Chats {
    pub(super) fn add(&mut self, client: &Client, finding: &Finding) {
        let name = finding.stream.relative_name();
        let of_answer = chat_id_of_answer(&name);
        let Some(id) = of_answer.or(name.strip_prefix(CHAT_PREFIX)) else { return };
        let namespace = Namespace::of(client, &finding.stream);
        let Ok(chat) = namespace.stream(&format!("{CHAT_PREFIX}{id}")) else { return };
        if without_revision(&finding.incarnation) != finding.incarnation {
            self.redacted.insert(chat.clone());
        }
        if of_answer.is_some() && !finding.is_closed {
            self.open_answers.push((chat, finding.stream.clone()));
        }
    }

    /// Other streams can have such names too, and may never be closed. So this reads the chat.
    pub(super) fn running_answers(self, client: &Client) -> Result<Vec<StreamAddress>, Failure> {
        let mut running = Vec::new();
        for (chat, answer) in self.open_answers {
            if self.redacted.contains(&chat)
                && unless_missing(Chat::open(client, &chat, &Pin::default()))?.flatten().is_some()
            {
                running.push(answer);
            }
        }
        Ok(running)
    }
}

impl Wait {
    /// Waits until `answers` are closed, or the time is up. Returns whether it has waited.
    pub(super) fn until_closed(
        &mut self,
        client: &Client,
        answers: &[StreamAddress],
        text: &Text,
    ) -> Result<bool, Failure> {
        if answers.is_empty() || self.deadline.is_some_and(|deadline| deadline <= Instant::now()) {
            return Ok(false);
        }
        let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + WAIT_MAX);
        for answer in answers {
            say(text.hide(&format!(
                "waiting up to {} s for the end of {}, because its model can repeat the text",
                WAIT_MAX.as_secs(),
                answer.printable()
            )));
            while Instant::now() < deadline
                && Reader::with(client, answer, |reader| Ok(reader.is_closed()))? == Some(false)
            {
                thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(true)
    }
}

fn chat_id_of_answer(name: &str) -> Option<&str> {
    name.strip_prefix(ANSWER_PREFIX)?.split_once('.').map(|(chat_id, _)| chat_id)
}

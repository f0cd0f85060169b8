//! Makes one append of those that wait for the same JSON stream and have no condition.
//!
//! The joined append has its own producer. Its callers sleep through the first attempt. Then they
//! drive it together, so it ends when the last of them is cancelled. A retry leaves out the
//! cancelled ones: with the same producer, the server stores only one attempt, whatever each
//! contains.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared};
use tokio::sync::oneshot;

use super::{Reply, Turn, Waiting};
use crate::append::{Append, Appended, Content, Sender, Try};
use crate::error::Result;
use crate::message::{JSON, Message, is_type};

/// The refusals of one message, which no attempt can have stored.
const INVALID_MESSAGE_CODES: [&str; 2] = ["INVALID_JSON", "JSON_TOO_DEEP"];

/// Its output is `None` if the parts have to be sent separately.
type Sending = Shared<BoxFuture<'static, Option<Result<Whole>>>>;

/// The callers of a joined append. Dropping it gives each its part, also if a runtime drops the
/// task of the request: a caller that retried by itself could store its messages twice.
pub(super) struct Callers {
    whole: Sending,
    replies: Vec<oneshot::Sender<Turn>>,
}

/// One caller's share of a joined append.
pub(in crate::append) struct Part {
    whole: Sending,
    index: usize,
}

/// A stored joined append.
#[derive(Clone)]
struct Whole {
    appended: Appended,
    /// For each part, how far the offset moves for the parts after it.
    bytes_after: Arc<[u64]>,
}

impl Callers {
    /// Completes when all of them are cancelled.
    pub(super) async fn cancelled(&mut self) {
        for reply in &mut self.replies {
            reply.closed().await;
        }
    }
}

impl Drop for Callers {
    fn drop(&mut self) {
        for (index, reply) in self.replies.drain(..).enumerate() {
            drop(reply.send(Turn::Joined(Part { whole: self.whole.clone(), index })));
        }
    }
}

impl Part {
    /// `None` if nothing was stored, and the cause may be another caller's message.
    pub(in crate::append) async fn result(self) -> Option<Result<Appended>> {
        let index = self.index;
        Some(self.whole.await?.map(|Whole { appended, bytes_after }| {
            let end = appended.offset.parse::<u64>().ok().filter(|_| !appended.duplicate);
            let end = end.and_then(|end| end.checked_sub(*bytes_after.get(index)?));
            let offset = end.map_or(appended.offset, |end| format!("{end:020}"));
            let unplaced = Appended::duplicate(appended.incarnation);
            Appended { offset, duplicate: appended.duplicate, ..unplaced }
        }))
    }
}

/// Whether the offsets of these messages follow from their lengths, and any attempt of another
/// append would go to the same stream.
pub(in crate::append) fn can_join(append: &Append) -> bool {
    let Append { stream, content, .. } = append;
    // The server does not store the whitespace around a message.
    let is_trimmed = |Message(text): &Message| text.trim_ascii().len() == text.len();
    is_type(&stream.content_type, JSON)
        && (stream.pin.is_none() || stream.incarnation().is_some())
        && content.messages.iter().all(is_trimmed)
}

/// The appends of a request, with one in place of all that can be joined for a stream.
pub(super) fn by_stream(group: Vec<Waiting>) -> Vec<Waiting> {
    let appends: Vec<_> = group.iter().map(|waiting| waiting.this.append.clone()).collect();
    let mut runs: Vec<Vec<Waiting>> = Vec::with_capacity(group.len());
    let mut run_of_stream = HashMap::new();
    for (waiting, append) in group.into_iter().zip(&appends) {
        let stream = &append.stream;
        let key = (&stream.path.encoded, &stream.content_type, stream.incarnation());
        let new = runs.len();
        let index = if waiting.may_join { *run_of_stream.entry(key).or_insert(new) } else { new };
        match runs.get_mut(index) {
            Some(run) => run.push(waiting),
            None => runs.push(vec![waiting]),
        }
    }
    runs.into_iter().flat_map(join).collect()
}

fn join(members: Vec<Waiting>) -> Vec<Waiting> {
    let [first, _, ..] = &members[..] else { return members };
    let parts: Vec<_> = members.iter().map(|member| Arc::downgrade(&member.this.append)).collect();
    let (content, bytes_after) = concatenate(&parts);
    let Ok(mut sender) = first.this.append.stream.sender(content, None) else { return members };

    let (turn, place_in_line) = oneshot::channel();
    sender.place_in_line = Some(place_in_line);
    let this = Try { append: Arc::clone(&sender.append), first_attempt: None };
    let whole = send(sender, parts, bytes_after).boxed().shared();
    // Runs up to the wait for its turn, so that the age of a retry includes the first attempt.
    drop(whole.clone().now_or_never());
    let replies = members.into_iter().map(|member| member.reply.turn).collect();
    let reply = Reply { turn, callers: Some(Callers { whole, replies }) };
    vec![Waiting { this, reply, may_join: false }]
}

/// The messages of the parts whose callers still wait, and [`Whole::bytes_after`].
fn concatenate(parts: &[Weak<Append>]) -> (Content, Arc<[u64]>) {
    let parts: Vec<_> = parts.iter().map(Weak::upgrade).collect();
    let messages = parts.iter().flatten().flat_map(|part| part.content.messages.iter());
    let content = Content { messages: messages.cloned().collect(), ..Content::default() };
    let mut rest = stored_bytes(&content);
    let bytes_after = parts.iter().map(|part| {
        rest -= part.as_ref().map_or(0, |part| stored_bytes(&part.content));
        rest
    });
    (content, bytes_after.collect())
}

async fn send(
    mut sender: Sender,
    parts: Vec<Weak<Append>>,
    mut bytes_after: Arc<[u64]>,
) -> Option<Result<Whole>> {
    let patience = sender.append.stream.session.patience();
    let leave_out_cancelled = |append: &mut Arc<Append>| {
        let content;
        (content, bytes_after) = concatenate(&parts);
        let (stream, producer) = (append.stream.clone(), append.producer.clone());
        *append = Arc::new(Append { stream, content, producer });
    };
    let result = sender.send_with(patience, leave_out_cancelled).await;
    let may_be_about_one_part = result.as_ref().is_err_and(|error| {
        error.has_code(&INVALID_MESSAGE_CODES)
            || (matches!(error.status(), Some(400 | 413)) && !sender.has_retried())
    });
    (!may_be_about_one_part).then(|| result.map(|appended| Whole { appended, bytes_after }))
}

/// Offsets count each message, and a separator after it.
fn stored_bytes(content: &Content) -> u64 {
    content.messages.iter().map(|message| message.0.len() as u64 + 1).sum()
}

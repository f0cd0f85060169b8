//! A round is the calls at the front of a stream's queue that go into one request. If all of them
//! are plain JSON appends, they are joined into one append. Otherwise each is an append of its own,
//! and the server processes these in their order.

use std::sync::Arc;

use tokio::time::Instant;

use super::bucket_queue::MAX_REQUEST_BYTES;
use super::send::{self, BatchRoute};
use super::sender::Sender;
use super::{Append, Appended, Content, Outgoing, shared};
use crate::error::Result;
use crate::message::{JSON, Message, is_type};
use crate::producer::{Producer, Slot};
use crate::retry::{Attempt, Failure, Kind};
use crate::short_wait::Retried;
use crate::stream::AsyncStream;

/// A call of `append` or `close`.
pub(super) struct Call {
    pub(super) stream: AsyncStream,
    content: Content,
    key: Option<Producer>,
    retried: Retried,
    /// From its first attempt on, a call stays in one append, whose producer stores it once.
    sent: Option<Arc<Sent>>,
}

struct Sent {
    producer: Producer,
    is_joined: bool,
    first_attempt: Instant,
    _slot: Option<Slot>,
}

pub(super) struct Round {
    /// The numbers of its calls in their queue.
    pub(super) numbers: Vec<u64>,
    appends: Result<Vec<Outgoing>>,
    /// For a joined append: how far each call moves the offset.
    lengths: Vec<u64>,
}

impl Call {
    pub(super) fn new(stream: &AsyncStream, content: Content, key: Option<Producer>) -> Self {
        let retried = Retried::from_now(stream.session.patience());
        Self { stream: stream.clone(), content, key, retried, sent: None }
    }

    /// Stores the call without waiting for others, and without holding them up.
    pub(super) async fn store_at_once(self) -> Result<Appended> {
        let patience = self.stream.session.patience();
        Sender::new(&self.stream, self.content, self.key)?.send(patience).await
    }

    /// For a call whose append has certainly stored nothing.
    pub(super) fn leave_joined_append(&mut self) {
        self.sent.take_if(|sent| sent.is_joined);
    }

    fn can_join(&self, first: &Self) -> bool {
        let Self { stream, content, key, sent, .. } = self;
        let has_condition =
            key.is_some() || stream.pin.is_some() || content.expect_offset.is_some();
        // The server does not store the whitespace around a message, so no offset counts it.
        let is_trimmed = |Message(text): &Message| text.trim_ascii().len() == text.len();
        !(has_condition || content.close || content.messages.is_empty() || sent.is_some())
            && is_type(&stream.content_type, JSON)
            && stream.content_type == first.stream.content_type
            && content.messages.iter().all(is_trimmed)
    }

    fn can_share(&self) -> bool {
        // A closed stream refuses even the retry of an append that it has stored.
        !self.content.close && self.content.fits_shared_request()
    }

    fn joined_append(&self) -> Option<&Arc<Sent>> {
        self.sent.as_ref().filter(|sent| sent.is_joined)
    }
}

impl Round {
    /// Takes at least one call. A joined append is repeated whole, whatever `max_calls` is.
    pub(super) fn take<'a>(
        queue: impl Iterator<Item = (u64, &'a mut Call)>,
        max_calls: usize,
        token: Option<&Arc<str>>,
    ) -> Self {
        let (mut numbers, mut calls) = (Vec::new(), Vec::<&mut Call>::new());
        let (mut bytes, mut can_join_all, mut can_share_all) = (0, true, true);
        for (number, call) in queue {
            bytes += call.content.bytes();
            if let Some(first) = calls.first() {
                if calls.len() == 1 {
                    can_join_all = first.can_join(first);
                    can_share_all = first.can_share() && shared::is_open(&first.stream);
                }
                can_join_all = can_join_all && call.can_join(first);
                can_share_all = can_share_all && call.can_share();
                let has_room = calls.len() < max_calls && bytes <= MAX_REQUEST_BYTES;
                let belongs = match first.joined_append() {
                    Some(sent) => call.sent.as_ref().is_some_and(|own| Arc::ptr_eq(own, sent)),
                    None => has_room && (can_join_all || can_share_all),
                };
                if !belongs {
                    break;
                }
            }
            numbers.push(number);
            calls.push(call);
        }
        let is_joined = match &calls[..] {
            [first, ..] if first.joined_append().is_some() => true,
            [first, _, ..] => calls.iter().all(|call| call.can_join(first)),
            _ => false,
        };
        let joined = calls.iter().filter(|_| is_joined);
        let lengths = joined.map(|call| stored_bytes(&call.content)).collect();
        let calls_per_append = if is_joined { calls.len() } else { 1 };
        let appends = calls.chunks_mut(calls_per_append).map(|calls| outgoing(calls, token));
        Self { numbers, appends: appends.collect(), lengths }
    }

    /// One attempt. Calls get no result if they were refused together, perhaps for one of them.
    pub(super) async fn send(&self) -> Vec<Option<Attempt<Appended>>> {
        let calls = self.numbers.len();
        let only = match self.appends.as_deref() {
            Ok([only]) => only,
            Ok(several) => return Box::pin(send::several(several)).await,
            Err(error) => return vec![Some(Err(error.clone().into())); calls],
        };
        match send::one(only, &mut BatchRoute::default()).await {
            result if calls == 1 => vec![Some(result)],
            Ok(whole) => self.parts_of(&whole, only.append.content.messages.len()),
            Err(failure) if can_be_of_one_call(&failure, only) => vec![None; calls],
            failed => vec![Some(failed); calls],
        }
    }

    /// A duplicate has the tail as its offset, and the offsets of other servers do not count bytes.
    fn parts_of(&self, whole: &Appended, messages: usize) -> Vec<Option<Attempt<Appended>>> {
        let records = whole.next_record.zip(whole.first_record);
        let has_all =
            records.and_then(|(next, first)| next.checked_sub(first)) == Some(messages as u64);
        let is_exact = has_all && whole.incarnation.is_some() && !whole.duplicate;
        let end = whole.offset.parse::<u64>().ok().filter(|_| is_exact);
        let mut end = end.and_then(|end| end.checked_sub(self.lengths.iter().sum()));
        let part = |length: &u64| {
            end = end.map(|end| end + length);
            let offset = end.map_or_else(|| whole.offset.clone(), |end| format!("{end:020}"));
            let unplaced = Appended::unplaced(whole.incarnation.clone());
            Some(Ok(Appended { offset, duplicate: whole.duplicate, ..unplaced }))
        };
        self.lengths.iter().map(part).collect()
    }
}

/// The next attempt of the one append that has these calls.
fn outgoing(calls: &mut [&mut Call], token: Option<&Arc<str>>) -> Result<Outgoing> {
    let first = &calls[0];
    let content = || match &*calls {
        [only] => only.content.clone(),
        joined => {
            let messages = joined.iter().flat_map(|call| call.content.messages.iter());
            Content { messages: messages.cloned().collect(), ..Content::default() }
        }
    };
    // The first call is the oldest, so its retries end first.
    let (token, retried) = (token.cloned(), first.retried);
    if let Some(sent) = &first.sent {
        // A retry leaves out the calls that have ended. With one producer, the server stores one
        // attempt, whatever each contains.
        let (append, _) = Append::new(&first.stream, content(), Some(sent.producer.clone()))?;
        return Ok(Outgoing { append, first_attempt: Some(sent.first_attempt), token, retried });
    }
    let (append, slot) = Append::new(&first.stream, content(), first.key.clone())?;
    let (is_joined, first_attempt) = (calls.len() > 1, Instant::now());
    let producer = append.producer.clone();
    let sent = Arc::new(Sent { producer, is_joined, first_attempt, _slot: slot });
    for call in calls {
        call.sent = Some(sent.clone());
    }
    Ok(Outgoing { append, first_attempt: None, token, retried })
}

/// Offsets count each message, and a separator after it.
fn stored_bytes(content: &Content) -> u64 {
    content.messages.iter().map(|message| message.0.len() as u64 + 1).sum()
}

/// Whether a message or the total size can have caused this refusal, and nothing is stored.
/// The server would have refused earlier attempts too, but a proxy may have let one through.
fn can_be_of_one_call(Failure { error, kind }: &Failure, sent: &Outgoing) -> bool {
    match (error.status(), error.code()) {
        (Some(400 | 413), Some(_)) => true,
        (Some(400..500), None) => sent.first_attempt.is_none() && !matches!(kind, Kind::Temporary),
        _ => false,
    }
}

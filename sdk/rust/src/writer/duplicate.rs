//! Appends that the server answers as duplicates, with the stream's end: whose they are, and where
//! they end.

use std::time::Duration;

use http::Method;

use crate::append::Appended;
use crate::error::{FENCED_CODE, HeadwaterError, Result};
use crate::message::Message;
use crate::read::Start;
use crate::response::next_offset;
use crate::retry::Patience;
use crate::stream::AsyncStream;

/// The messages are stored, so a flush must not wait long for their offset.
const LOOKUP_PATIENCE: Patience = Patience::For(Duration::from_secs(5));

/// Fails if the server has taken a message for the duplicate of an earlier writer's message.
///
/// A repeated request of this writer ends after `known_end`, where the stream ended before its
/// first attempt, and leaves the stream with no number from `next_seq` on.
pub(super) fn check_is_own(
    appended: &Appended,
    end: Option<&str>,
    known_end: Option<&str>,
    next_seq: u64,
) -> Result<()> {
    let ends = [Some(appended.offset.as_str()), appended.first_end.as_deref(), end];
    let is_old = ends.into_iter().flatten().any(|end| Some(end) <= known_end);
    if !is_old && appended.producer_seq.is_none_or(|highest| highest < next_seq) {
        return Ok(());
    }
    let detail = "an earlier writer has used this producer id and epoch, so the server has dropped \
                  messages as duplicates, and may have stored later ones: use a higher epoch";
    Err(HeadwaterError::refused(403, FENCED_CODE, detail.to_owned()))
}

/// The offset before the record `next_record` of a JSON stream.
pub(super) async fn end_before_record(stream: &AsyncStream, next_record: u64) -> Option<String> {
    let last = next_record.checked_sub(1)?.to_string();
    let request = stream.request(Method::GET).query("record", last.as_str());
    let request = request.query("max_records", "1").patience(LOOKUP_PATIENCE);
    next_offset(request.send().await.ok()?.headers()).ok()
}

/// The offset after `messages`, if the stream has them at `offset`. For streams without records.
pub(super) async fn end_if_at(
    stream: &AsyncStream,
    offset: &str,
    messages: &[Message],
) -> Option<String> {
    let mut batches = stream.batches(Start::offset(offset), LOOKUP_PATIENCE, |it| it.up_to_date);
    let mut rest = messages;
    while !rest.is_empty() {
        let mut found = batches.next().await?.ok()?.messages;
        found.truncate(rest.len());
        rest = rest.strip_prefix(found.as_slice())?;
    }
    let bytes: u64 = messages.iter().map(|message| message.0.len() as u64).sum();
    let end = offset.parse::<u64>().ok()?.checked_add(bytes)?;
    Some(format!("{end:020}"))
}

//! Several appends in one request to `/-/append`.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use super::{Append, Appended, Try};
use crate::error::{HeadwaterError, Result};
use crate::lease::ENDED_CODE;
use crate::message::{FRAMES, JSON, push_frame};
use crate::path::StreamPath;
use crate::response::{self, broken_off, has_type, refusal};
use crate::retry::{Attempt, Failure, Kind};
use crate::session::Session;

/// What a shared request means for one of its appends.
#[derive(Clone)]
pub(super) enum Outcome {
    Sent(Attempt<Appended>),
    /// The append has got 403 with this token.
    Forbidden(Failure, Arc<str>),
    /// The request was refused as a whole, and has stored nothing.
    Refused,
}

impl Outcome {
    pub(super) fn lost() -> Self {
        Self::Sent(Err(broken_off().into()))
    }
}

/// How the appends of a request depend on each other.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Grouping {
    Independent,
    Atomic,
    /// Only the first append is sent with its producer.
    AtomicWithKey,
}

#[derive(Serialize)]
struct Appends<'a> {
    appends: Vec<Entry<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    atomic: bool,
}

#[derive(Serialize)]
struct Entry<'a> {
    stream: &'a str,
    frames: usize,
    content_type: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    producer: Option<ProducerEntry<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expected_offset: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    incarnation: Option<&'a str>,
    close: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    attrs: Option<&'a RawValue>,
}

#[derive(Serialize)]
struct ProducerEntry<'a> {
    id: &'a str,
    epoch: u64,
    seq: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_age_ms: Option<u128>,
}

#[derive(Deserialize)]
struct Results {
    results: Vec<EntryResult>,
}

#[derive(Deserialize)]
pub(super) struct EntryResult {
    status: u16,
    code: Option<String>,
    detail: Option<String>,
    retry_after: Option<u64>,
    next_offset: Option<String>,
    incarnation: Option<String>,
    record_start: Option<u64>,
    record_next: Option<u64>,
    producer_seq: Option<u64>,
    #[serde(default)]
    duplicate: bool,
}

pub(super) fn route(path: &StreamPath) -> String {
    format!("/-/append{}", path.scope)
}

/// One attempt. Returns an outcome for each append.
pub(super) async fn send(session: &Session, route: &str, tries: &[&Try]) -> Vec<Outcome> {
    let failure = match exchange(session, route, tries, Grouping::Independent).await {
        Ok((results, token)) => {
            let outcome = |(result, this): (EntryResult, &&Try)| match result.of(&this.append) {
                Err(failure) if failure.error.status() == Some(403) => {
                    Outcome::Forbidden(failure, token.clone())
                }
                result => Outcome::Sent(result),
            };
            return results.into_iter().zip(tries).map(outcome).collect();
        }
        Err(failure) => failure,
    };
    if !matches!(failure.kind, Kind::Final | Kind::Lasting) {
        return vec![Outcome::Sent(Err(failure)); tries.len()];
    }
    // These are about one of the appends or their lease, not about the route.
    if !matches!(failure.error.status(), Some(400 | 413)) && !failure.error.has_code(&[ENDED_CODE])
    {
        session.pauses.add(route);
    }
    vec![Outcome::Refused; tries.len()]
}

/// Also returns the token of the request. The lease of one append covers all of them.
pub(super) async fn exchange(
    session: &Session,
    route: &str,
    tries: &[&Try],
    grouping: Grouping,
) -> Attempt<(Vec<EntryResult>, Arc<str>)> {
    let lease = tries.iter().find_map(|this| this.append.stream.lease.as_ref());
    let request = session.request(Method::POST, route).leased(lease);
    // The wait for a token counts in the ages.
    let token = request.authorize().await?;
    let request = request.body(FRAMES, encode(tries, grouping)?);
    let (head, body) = request.open_with(token.clone()).await?.into_parts();
    if !has_type(&head.headers, JSON) {
        return Err(HeadwaterError::bad_connection("the response has no results").into());
    }
    let Results { results } = response::json(&body.collect().await?)?;
    if results.len() == tries.len() { Ok((results, token)) } else { Err(broken_off().into()) }
}

fn encode(tries: &[&Try], grouping: Grouping) -> Result<Vec<u8>> {
    let entries = tries.iter().enumerate().map(|(index, this)| {
        let Append { stream, content, producer } = &*this.append;
        let has_producer = index == 0 || grouping != Grouping::AtomicWithKey;
        Entry {
            stream: &stream.path.name,
            frames: content.messages.len(),
            content_type: &stream.content_type,
            producer: has_producer.then(|| ProducerEntry {
                id: &producer.id,
                // If this stores a batch, a later attempt by `append-batch` is fenced.
                epoch: producer.epoch + u64::from(content.has_many_numbers()),
                seq: producer.seq,
                retry_age_ms: this.retry_age_ms(),
            }),
            expected_offset: content.expect_offset.as_deref(),
            incarnation: stream.incarnation(),
            close: content.close,
            attrs: content.attrs.as_deref(),
        }
    });
    let atomic = grouping != Grouping::Independent;
    let head = serde_json::to_vec(&Appends { appends: entries.collect(), atomic });
    let mut body = Vec::new();
    push_frame(&mut body, &head.map_err(HeadwaterError::bad_argument)?);
    for message in tries.iter().flat_map(|this| this.append.content.messages.iter()) {
        push_frame(&mut body, &message.0);
    }
    Ok(body)
}

impl EntryResult {
    pub(super) fn of(self, append: &Append) -> Attempt<Appended> {
        let Self { status, code, detail, retry_after, next_offset, incarnation, .. } = self;
        let Some(offset) = next_offset.filter(|_| status < 300) else {
            let retry_after = retry_after.map(Duration::from_secs);
            let error = refusal(status, code, detail.unwrap_or_default(), retry_after);
            if let Some(lease) = &append.stream.lease {
                lease.note_refusal(&error);
            }
            return Err(error.into());
        };
        if let Some((pin, received)) = append.stream.pin.as_ref().zip(incarnation.as_ref()) {
            pin.check(received)?;
        }
        Ok(Appended {
            offset,
            duplicate: self.duplicate,
            incarnation,
            first_record: self.record_start,
            next_record: self.record_next,
            first_end: None,
            producer_seq: self.producer_seq,
        })
    }
}

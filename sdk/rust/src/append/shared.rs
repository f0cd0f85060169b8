//! Several appends in one request to `/-/append`.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::Instant;

use super::{Append, Appended, Outgoing};
use crate::error::{HeadwaterError, Result};
use crate::lease::ENDED_CODE;
use crate::message::{FRAMES, JSON, push_frame};
use crate::path::StreamPath;
use crate::response::{self, broken_off, has_type, refusal};
use crate::retry::{Attempt, Failure, Kind};
use crate::session::Session;
use crate::stream::AsyncStream;

/// What a shared request means for one of its appends.
#[derive(Clone)]
pub(super) enum SharedResult {
    Decided(Attempt<Appended>),
    /// The append has got 403 with this token.
    Forbidden(Failure, Arc<str>),
    /// The request was refused as a whole, and has stored nothing.
    RequestRefused,
}

impl SharedResult {
    pub(super) fn lost() -> Self {
        Self::Decided(Err(broken_off().into()))
    }

    /// `None` if the append may succeed in another request, or with another token.
    pub(super) async fn decide(
        self,
        session: &Session,
        sent_at: Instant,
    ) -> Option<Attempt<Appended>> {
        let settings = &session.settings;
        match self {
            Self::Decided(result) => Some(result),
            Self::Forbidden(failure, token) => {
                let has_other =
                    settings.credentials.has_other_than(&token, sent_at, settings.timeout);
                (!has_other.await).then_some(Err(failure))
            }
            Self::RequestRefused => None,
        }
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

/// False without `multiplex`, and for a while after the route was refused.
pub(super) fn is_open(AsyncStream { session, path, .. }: &AsyncStream) -> bool {
    session.settings.multiplex != Some(false) && !session.pauses.has(&route(path))
}

/// One attempt. Returns a result for each append.
pub(super) async fn send(group: &[Outgoing]) -> Vec<SharedResult> {
    let failure = match exchange(group, Grouping::Independent).await {
        Ok((results, token)) => {
            let of = |(result, this): (EntryResult, &Outgoing)| match result.of(&this.append) {
                Err(failure) if failure.error.status() == Some(403) => {
                    SharedResult::Forbidden(failure, token.clone())
                }
                result => SharedResult::Decided(result),
            };
            return results.into_iter().zip(group).map(of).collect();
        }
        Err(failure) => failure,
    };
    if !matches!(failure.kind, Kind::Final | Kind::Lasting) {
        return vec![SharedResult::Decided(Err(failure)); group.len()];
    }
    if let Some(first) = group.first() {
        // These refusals are about an append, the lease or one caller's token, not about the route.
        let is_of_appends = match failure.error.status() {
            Some(400 | 413) => true,
            Some(401 | 403) => first.token.is_some(),
            _ => failure.error.has_code(&[ENDED_CODE]),
        };
        if !is_of_appends {
            first.append.stream.session.pauses.add(&route(&first.append.stream.path));
        }
    }
    vec![SharedResult::RequestRefused; group.len()]
}

/// Also returns the token of the request. The appends have one client and one bucket, and the lease
/// of one covers all of them.
pub(super) async fn exchange(
    group: &[Outgoing],
    grouping: Grouping,
) -> Attempt<(Vec<EntryResult>, Arc<str>)> {
    let first = group.first().ok_or_else(broken_off)?;
    let AsyncStream { session, path, .. } = &first.append.stream;
    let lease = group.iter().find_map(|this| this.append.stream.lease.as_ref());
    let request = session.request(Method::POST, &route(path)).leased(lease);
    // The wait for a token counts in the ages.
    let token = first.authorize(&request).await?;
    let request = request.body(FRAMES, encode(group, grouping)?);
    let retried = group.iter().fold(first.retried, |least, this| least.min(this.retried));
    let (head, body) = request.open_with(token.clone(), retried).await?.into_parts();
    if !has_type(&head.headers, JSON) {
        return Err(HeadwaterError::bad_connection("the response has no results").into());
    }
    let Results { results } = response::json(&body.collect().await?)?;
    if results.len() == group.len() { Ok((results, token)) } else { Err(broken_off().into()) }
}

fn encode(group: &[Outgoing], grouping: Grouping) -> Result<Vec<u8>> {
    let entries = group.iter().enumerate().map(|(index, this)| {
        let Append { stream, content, producer, .. } = &*this.append;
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
    for message in group.iter().flat_map(|this| this.append.content.messages.iter()) {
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
            return Err(error.about(&append.stream.path).into());
        };
        if let Some((pin, received)) = append.stream.pin.as_ref().zip(incarnation.as_ref()) {
            pin.check(received).map_err(|error| error.about(&append.stream.path))?;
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

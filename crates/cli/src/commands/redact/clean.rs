//! Overwrites the text in the messages and the attributes of one stream.

use std::collections::BTreeMap;

use headwater_contract::{NewRedaction, RedactedRange, Redaction};
use headwater_core::content::Mode;
use headwater_core::json::RawJson;
use http::Method;
use serde_json::json;

use super::finding::Finding;
use super::reader::{Reader, is_gone};
use super::search::Search;
use super::text::Text;
use crate::address::StreamAddress;
use crate::client::selection::address_of;
use crate::client::{Client, retry};
use crate::failure::{Exit, Failure};

/// The most snapshots that a redaction keeps. The server changes at most this many streams.
const KEPT_SNAPSHOTS_MAX: usize = 1_000;

/// The result of a redaction that does not end the command.
pub(super) enum Attempt {
    /// The streams that can read the ranges. There are none if the stream has changed since the
    /// search, and the next search shows what it has now.
    Done(Vec<StreamAddress>),
    /// The reason applies only to these messages.
    Refused(Failure),
}

/// Redacts the ranges of `finding`.
pub(super) fn messages(
    client: &Client,
    finding: &Finding,
    text: &Text,
) -> Result<Attempt, Failure> {
    let ranges = finding.ranges().iter();
    let ranges = ranges.map(|it| RedactedRange { offset: it.start, length: it.end - it.start });
    let mut request = NewRedaction { ranges: ranges.collect(), keep_snapshots: Vec::new() };
    let outdated = Ok(Attempt::Done(Vec::new()));
    loop {
        let failure = match send(client, finding, &request) {
            Ok(Redaction { streams }) => {
                let streams: Result<_, _> = streams.iter().map(|it| address_of(&it.path)).collect();
                return streams.map(Attempt::Done);
            }
            Err(failure) => failure,
        };
        let holder = match (failure.code(), failure.stream()) {
            (Some("REDACTION_BLOCKED"), Some(path)) => address_of(path)?,
            (Some("REDACTION_BLOCKED" | "INVALID_REDACTION"), _) => {
                return Ok(Attempt::Refused(failure));
            }
            (Some("STREAM_REPLACED" | "OFFSET_TRIMMED"), _) => return outdated,
            _ if is_gone(&failure) => return outdated,
            (Some("NOT_FOUND"), _) => {
                return Err(failure.hint("redactions need a server of version 0.14.0 or later"));
            }
            _ => return Err(failure),
        };
        // No handle could rebuild this snapshot, since its history is discarded.
        let snapshot = Reader::with(client, &holder, |reader| reader.search_snapshot(text))?;
        let Some(snapshot) = snapshot.flatten() else { return outdated };
        let has_text = snapshot.matches.has_text();
        if has_text || !snapshot.is_json {
            let fault = if has_text { "has the text" } else { "is not JSON" };
            let name = holder.printable();
            let why = format!("the snapshot of {name} stands for discarded history, and {fault}");
            return Ok(Attempt::Refused(Failure::new(Exit::Conflict, why)));
        }
        let kept = &mut request.keep_snapshots;
        if kept.contains(&snapshot.digest) || kept.len() == KEPT_SNAPSHOTS_MAX {
            return Ok(Attempt::Refused(failure));
        }
        kept.push(snapshot.digest);
    }
}

/// The request names the searched incarnation, so its offsets never apply to another stream. The
/// response has the next one.
fn send(client: &Client, finding: &Finding, request: &NewRedaction) -> Result<Redaction, Failure> {
    let Finding { stream, incarnation, .. } = finding;
    retry::repeatable(|| {
        client
            .stream_call(Method::POST, stream, Some("redactions"), format_args!("redact {stream}"))
            .query("incarnation", incarnation)
            .send_json(Some(json!(request)))?
            .parse()
    })
}

/// Reads the attributes again, since a program may have changed them while the user was asked.
/// Returns whether it has changed them.
pub(super) fn attributes(
    client: &Client,
    stream: &StreamAddress,
    text: &Text,
) -> Result<bool, Failure> {
    let changed = Reader::with(client, stream, |reader| {
        let before = reader.attributes()?;
        let Some(after) = overwritten(&before, text) else { return Ok(false) };
        let (method, body) = match changed_members(&before, &after) {
            Some(members) => (Method::PATCH, members),
            None => (Method::PUT, after),
        };
        retry::repeatable(|| {
            let call = reader.call(method.clone(), Some("attrs"), "change the attributes of");
            call.header("content-type", "application/json").send_bytes(&body)
        })?;
        Ok(true)
    });
    Ok(changed? == Some(true))
}

/// The JSON object with `x` in place of the text. `None` if it lacks the text, or would keep it.
fn overwritten(object: &[u8], text: &Text) -> Option<Vec<u8>> {
    let search = |object: &[u8]| Search::of_document(text.pattern(), Mode::Json, object);
    let mut after = object.to_vec();
    for range in search(object).ranges(text.includes_parts()) {
        let (start, end) = (usize::try_from(range.start).ok()?, usize::try_from(range.end).ok()?);
        after.get_mut(start..end)?.fill(b'x');
    }
    (after != object && !search(&after).has_text()).then_some(after)
}

/// The body of a `PATCH`, which keeps concurrent changes of other members. `None` if a name has
/// changed: to remove the old one, the body would have to contain the text.
fn changed_members(before: &[u8], after: &[u8]) -> Option<Vec<u8>> {
    type Members<'a> = BTreeMap<String, RawJson<&'a str>>;
    let before: Members<'_> = serde_json::from_slice(before).ok()?;
    let mut after: Members<'_> = serde_json::from_slice(after).ok()?;
    if !before.keys().eq(after.keys()) {
        return None;
    }
    after.retain(|name, value| before.get(name) != Some(value));
    serde_json::to_vec(&after).ok().filter(|_| !after.is_empty())
}

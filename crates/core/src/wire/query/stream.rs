//! The query of a request on a stream, which is parsed in one pass.

use std::borrow::Cow;

use super::{NOT_LIVE, Parameters, ReadQuery, decimal, decode, pairs, switch, text};
use crate::invalid::{Invalid, code};
use crate::wire::incarnation;

/// What the query of a request on a stream says. Each part keeps its own error, since only the
/// requests that use a part are refused for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamQuery {
    /// The start and the limits of a read.
    pub read: Result<ReadQuery, Invalid>,
    /// Whether a read waits for new data, if it is valid.
    pub is_live: bool,
    /// Whether a read asks for the times of its records: `times=true`.
    pub wants_times: Result<bool, Invalid>,
    /// Whether a read asks for each record with its number: `record_view=envelope`. Other values
    /// are ignored.
    pub wants_envelopes: bool,
    /// The `timeout_ms` of a long-poll. A malformed value is ignored, like a malformed `Prefer`. So
    /// is zero, which clients send for "not set", and which would make them poll without a pause.
    pub timeout_ms: Option<u64>,
    /// The parameter `incarnation`.
    pub incarnation: Result<Option<String>, Invalid>,
    names_presence: bool,
}

static EMPTY: StreamQuery = StreamQuery {
    read: Ok(ReadQuery {
        start: None,
        max_records: None,
        max_bytes: None,
        live: None,
        cursor: None,
    }),
    is_live: false,
    wants_times: Ok(false),
    wants_envelopes: false,
    timeout_ms: None,
    incarnation: Ok(None),
    names_presence: false,
};

impl StreamQuery {
    /// That of a request without a query.
    pub fn empty() -> &'static Self {
        &EMPTY
    }

    /// Parses the text after `?`.
    pub fn parse(raw: &str) -> Self {
        let (mut read, mut times) = (Parameters::new(ReadQuery::NAMES), Parameters::new(["times"]));
        let [mut live, mut view, mut timeout, mut named] = [None; 4];
        let (mut is_named_again, mut names_presence) = (false, false);
        for (name, value) in pairs(Some(raw)) {
            let name = decode(name);
            read.add(&name, value);
            match name.as_deref().unwrap_or_default() {
                b"live" => live = live.or(Some(value)),
                b"record_view" => view = view.or(Some(value)),
                b"timeout_ms" => timeout = timeout.or(Some(value)),
                b"times" => times.add(&name, value),
                b"incarnation" if named.is_some() => is_named_again = true,
                b"incarnation" => named = Some(value),
                b"ephemeral" | b"awareness" => names_presence = true,
                _ => {}
            }
        }
        Self {
            read: read.values.and_then(ReadQuery::of),
            is_live: live.and_then(readable).is_some_and(|live| live != NOT_LIVE),
            wants_times: times.values.and_then(|[times]| switch("times", times.as_deref())),
            wants_envelopes: view.and_then(readable).is_some_and(|view| view == "envelope"),
            timeout_ms: timeout.and_then(|ms| decimal(&readable(ms)?)).filter(|ms| *ms > 0),
            incarnation: named.map(|value| one_incarnation(value, is_named_again)).transpose(),
            names_presence,
        }
    }

    /// Refuses the parameters by which CRDT clients of other servers address a presence channel.
    /// Ignoring them would apply the request to the document.
    pub fn refuse_presence(&self) -> Result<(), Invalid> {
        if self.names_presence {
            let detail = "the parameters ephemeral and awareness are not supported: send presence \
                to a separate stream, for example one with Stream-Retention: max-age=1m";
            return Err(Invalid::new(code::INVALID_QUERY, detail));
        }
        Ok(())
    }
}

/// The decoded value of a parameter that is ignored if it is malformed.
fn readable(value: &str) -> Option<Cow<'_, str>> {
    text("a parameter", decode(value).ok()?).ok()
}

/// Any text is valid except the empty one, which a client sends if it has lost the value.
fn one_incarnation(value: &str, is_repeated: bool) -> Result<String, Invalid> {
    let value = text(incarnation::PARAMETER, decode(value)?)?;
    if is_repeated || value.is_empty() {
        let detail = "the parameter incarnation must be the Stream-Incarnation of one response";
        return Err(Invalid::new(code::INVALID_QUERY, detail));
    }
    Ok(value.into_owned())
}

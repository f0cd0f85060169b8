//! Error bodies of the server.

use headwater_contract::{member, members};
use serde_json::Value;

/// An error body (`protocol.md` §2.6). All members are optional.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) code: Option<String>,
    pub(crate) title: Option<String>,
    pub(crate) detail: Option<String>,
    pub(crate) limit: Option<u64>,
    pub(crate) limit_name: Option<String>,
    /// The stream that the error is about, if the request has several.
    pub(crate) stream: Option<String>,
    /// Whether a redaction, and no other stream, has replaced the incarnation of the request.
    pub(crate) is_redacted: bool,
    /// From the headers of a 410: where the stream begins now.
    pub(crate) retained_offset: Option<String>,
    /// From the headers of a 410: whether no snapshot covers the discarded messages.
    pub(crate) is_gap: bool,
}

/// A longer text is a page for browsers, which is not shown.
pub(crate) const TEXT_BYTES_MAX: usize = 500;

impl Problem {
    /// Parses `body`. All members are `None` if it is no problem document.
    pub(crate) fn parse(body: &[u8]) -> Self {
        let document: Value = serde_json::from_slice(body).unwrap_or_default();
        let text = |name: &str| document[name].as_str().map(str::to_owned);
        let [code, title, detail] = members!(Problem { code, title, detail }).map(text);
        // /-/readyz puts the reason into `status`.
        let code = code.or_else(|| text(member!(Readiness.status)));
        let limit_name = text(member!(ErrorDetails.limit_name));
        let limit = document[member!(ErrorDetails.limit)].as_u64();
        let stream = text(member!(Problem.stream));
        let is_redacted = document[member!(ErrorDetails.redacted)] == true;
        Self { code, title, detail, limit, limit_name, stream, is_redacted, ..Self::default() }
    }

    /// Uses a short plain-text body as the detail.
    pub(crate) fn of_text(body: &[u8]) -> Self {
        let text = std::str::from_utf8(body).unwrap_or_default().trim();
        let is_short = (1..=TEXT_BYTES_MAX).contains(&text.len());
        Self { detail: is_short.then(|| text.to_owned()), ..Self::default() }
    }
}

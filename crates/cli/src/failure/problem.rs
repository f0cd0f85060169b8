//! Error bodies of the server.

use serde_json::Value;

/// An error body (`protocol.md` §2.6). All members are optional.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Problem {
    pub(crate) code: Option<String>,
    pub(crate) title: Option<String>,
    pub(crate) detail: Option<String>,
    pub(crate) limit_name: Option<String>,
    /// From the headers of a 410: where the stream begins now.
    pub(crate) retained_offset: Option<String>,
}

/// A longer text is a page for browsers, which is not shown.
pub(crate) const TEXT_BYTES_MAX: usize = 500;

impl Problem {
    /// Parses `body`. All members are `None` if it is no problem document.
    pub(crate) fn parse(body: &[u8]) -> Self {
        let Ok(Value::Object(mut members)) = serde_json::from_slice(body) else {
            return Self::default();
        };
        let mut take = |name: &str| match members.remove(name) {
            Some(Value::String(text)) => Some(text),
            _ => None,
        };
        // /-/readyz puts the reason into `status`.
        let code = take("code").or_else(|| take("status"));
        let limit_name = take("limit_name");
        Self {
            code,
            limit_name,
            title: take("title"),
            detail: take("detail"),
            retained_offset: None,
        }
    }

    /// Uses a short plain-text body as the detail.
    pub(crate) fn of_text(body: &[u8]) -> Self {
        let text = std::str::from_utf8(body).unwrap_or_default().trim();
        let is_short = (1..=TEXT_BYTES_MAX).contains(&text.len());
        Self { detail: is_short.then(|| text.to_owned()), ..Self::default() }
    }
}

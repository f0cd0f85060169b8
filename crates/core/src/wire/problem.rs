//! The body of every error (`protocol.md` §2.6, RFC 9457).

use bytes::Bytes;
use http::StatusCode;
use serde_json::{Map, Value};

/// The content type of an error body.
pub const MEDIA_TYPE: &str = "application/problem+json";

/// The effect of a failed request. A writer needs it to decide whether to send the request again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// Nothing was changed. The request can be sent again.
    NotApplied,
    /// The request may have been applied. Only a producer with sequence numbers can safely repeat
    /// it.
    Unknown,
}

impl Effect {
    /// Its name in an error body.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotApplied => "not-applied",
            Self::Unknown => "unknown",
        }
    }
}

/// An error as sent to the client. The detail must never contain a request body or an internal
/// path.
#[derive(Debug, Clone, PartialEq)]
pub struct Problem {
    /// The HTTP status.
    pub status: StatusCode,
    /// A stable `UPPER_SNAKE` code for programs.
    pub code: &'static str,
    /// The meaning of the code, the same for every occurrence.
    pub title: &'static str,
    /// This occurrence: what was expected, what was sent, and what to do.
    pub detail: String,
    /// The exceeded limit, in its own unit. Always present with status 413.
    pub limit: Option<u64>,
    /// What the request may have changed, if that is not clear from the status.
    pub effect: Option<Effect>,
    /// Further members. Those with the name of a member above are left out.
    pub extra: Vec<(&'static str, Value)>,
}

impl Problem {
    /// An error without limit, effect and further members.
    pub fn new(
        status: StatusCode,
        code: &'static str,
        title: &'static str,
        detail: impl Into<String>,
    ) -> Self {
        let detail = detail.into();
        Self { status, code, title, detail, limit: None, effect: None, extra: Vec::new() }
    }

    /// The `type` member: a URN, which is the same on all servers.
    pub fn type_uri(&self) -> String {
        format!("urn:headwater:error:{}", self.code)
    }

    /// The body as a JSON object.
    pub fn to_json(&self) -> Bytes {
        let mut members = Map::new();
        members.insert("type".into(), self.type_uri().into());
        members.insert("title".into(), self.title.into());
        members.insert("status".into(), self.status.as_u16().into());
        members.insert("detail".into(), self.detail.as_str().into());
        members.insert("code".into(), self.code.into());
        if let Some(limit) = self.limit {
            members.insert("limit".into(), limit.into());
        }
        if let Some(effect) = self.effect {
            members.insert("effect".into(), effect.as_str().into());
        }
        for (name, value) in &self.extra {
            members.entry(*name).or_insert_with(|| value.clone());
        }
        Value::Object(members).to_string().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_problem_has_the_members_of_rfc_9457_and_extensions() {
        let problem = Problem {
            limit: Some(32),
            effect: Some(Effect::NotApplied),
            extra: vec![("stream_next_offset", "07".into()), ("status", 200.into())],
            ..Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "APPEND_TOO_LARGE", "Too large", "\"\n")
        };
        let body: Value = serde_json::from_slice(&problem.to_json()).unwrap();
        let expected = json!({
            "type": "urn:headwater:error:APPEND_TOO_LARGE", "title": "Too large", "status": 413,
            "detail": "\"\n", "code": "APPEND_TOO_LARGE", "limit": 32, "effect": "not-applied",
            "stream_next_offset": "07",
        });
        assert_eq!(body, expected);
    }

    #[test]
    fn optional_members_are_absent_rather_than_null() {
        let problem = Problem::new(StatusCode::NOT_FOUND, "STREAM_NOT_FOUND", "No stream", "x");
        let body: Value = serde_json::from_slice(&problem.to_json()).unwrap();
        assert_eq!(body.as_object().unwrap().len(), 5);
    }
}

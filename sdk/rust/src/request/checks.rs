//! Compares a success with its request: the part of the rule for responses that needs both.

use http::{HeaderMap, Response, StatusCode};
use serde_json::Value;

use super::Request;
use crate::error::Result;
use crate::form::ResponseForm;
use crate::response::{OFFSET_DIGITS, header};

impl Request {
    /// Fails unless a success is the server's response to this request, whose body was `sent`.
    pub(crate) fn check_success<B>(
        &self,
        form: ResponseForm,
        sent: &[u8],
        success: &Response<B>,
        body: &[u8],
    ) -> Result<()> {
        form.check_unless_content(success, body)?;
        let headers = success.headers();
        let flaw = if success.status() != StatusCode::OK {
            None
        } else if form.is_of_append() {
            self.flaw_of_append(sent, headers)
        } else {
            (form.repeats_settings() && contradicts_json(sent, body))
                .then_some("with other settings than those that were sent")
        };
        flaw.map_or(Ok(()), |flaw| Err(form.foreign(success.status(), flaw)))
    }

    /// A proxy that follows a 301 turns an append into a read, whose 200 also has an offset.
    fn flaw_of_append(&self, sent: &[u8], headers: &HeaderMap) -> Option<&'static str> {
        if self.has_header("producer-id") && !headers.contains_key("producer-seq") {
            return Some("without Producer-Seq");
        }
        let has_messages = !sent.is_empty() || !self.has_header("stream-closed");
        (has_messages && has_zero_offset(headers)).then_some("with the offset of an empty stream")
    }

    fn has_header(&self, wanted: &str) -> bool {
        self.headers.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted))
    }
}

fn has_zero_offset(headers: &HeaderMap) -> bool {
    let offset: String = header(headers, "stream-next-offset").unwrap_or_default();
    offset.len() >= OFFSET_DIGITS && offset.trim_matches(['0', '_']).is_empty()
}

fn contradicts_json(sent: &[u8], result: &[u8]) -> bool {
    let parse = |json| serde_json::from_slice(json).ok().filter(Value::is_object);
    parse(sent).zip(parse(result)).is_some_and(|(sent, result)| contradicts(&sent, &result))
}

/// Whether a result has another value than the write has set.
fn contradicts(sent: &Value, result: &Value) -> bool {
    match (sent, result) {
        // Lists have another form in a result, and `null` asks for the default.
        (Value::Array(_) | Value::Null, _) => false,
        (Value::Object(sent), Value::Object(result)) => sent.iter().any(|(name, value)| {
            // The server ignores these two in limits.
            !["bucket_id", "defaults"].contains(&name.as_str())
                && result.get(name).is_some_and(|other| contradicts(value, other))
        }),
        // The server removes the slashes around a path.
        (Value::String(sent), _) => {
            sent.trim_matches('/') != result.as_str().unwrap_or_default().trim_matches('/')
        }
        _ => sent != result,
    }
}

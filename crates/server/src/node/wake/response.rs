//! Reads the response of a receiver (`protocol.md` §25.4).

use std::time::{Duration, UNIX_EPOCH};

use headwater_core::ids::WallTime;
use headwater_core::subscription::WebhookResult;
use http::{Response, StatusCode, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde_json::Value;
use tokio::time::{Instant, timeout, timeout_at};

use super::connections::RESPONSE_BYTES_MAX;

/// How much of an error response is kept for the operator, and how long that may take to arrive.
const EXCERPT_BYTES_MAX: usize = 512;
const EXCERPT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long the server waits for the end of a body that has `{"done":true}` already.
const END_TIMEOUT: Duration = Duration::from_millis(500);

/// What has arrived of the body of a 2xx. It counts however the connection ends: many servers close
/// it without TLS's `close_notify`, and a JSON object shows by itself whether it is whole.
#[derive(Default)]
pub(super) struct SuccessBody(Vec<u8>);

impl SuccessBody {
    /// Returns whether the body has ended properly, so that its connection can be used again.
    pub(super) async fn read(&mut self, mut body: Incoming) -> bool {
        while self.0.len() <= RESPONSE_BYTES_MAX {
            let next = match timeout(END_TIMEOUT, body.frame()).await {
                Ok(next) => next,
                Err(_) if self.result() == WebhookResult::Done => break,
                Err(_) => body.frame().await,
            };
            match next {
                Some(Ok(frame)) => self.0.extend(frame.data_ref().into_iter().flatten()),
                Some(Err(_)) => break,
                None => return true,
            }
        }
        false
    }

    pub(super) fn result(&self) -> WebhookResult {
        let is_done = self.0.len() <= RESPONSE_BYTES_MAX
            && serde_json::from_slice::<Value>(&self.0).is_ok_and(|body| body["done"] == true);
        if is_done { WebhookResult::Done } else { WebhookResult::Accepted }
    }
}

/// The wait that a response asks for. A 429 always asks for one, even if it names no time.
pub(super) fn retry_after_ms<B>(response: &Response<B>, now: WallTime) -> Option<u64> {
    let text = |name| response.headers().get(name)?.to_str().ok();
    let asked = text(header::RETRY_AFTER).and_then(|value| {
        if !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit()) {
            return Some(value.parse().unwrap_or(u64::MAX).saturating_mul(1_000));
        }
        // The receiver's clock may differ from the server's.
        let sent_ms = text(header::DATE).and_then(unix_ms).unwrap_or(now.0);
        Some(unix_ms(value)?.saturating_sub(sent_ms))
    });
    match response.status() {
        StatusCode::TOO_MANY_REQUESTS => asked.or(Some(0)),
        StatusCode::SERVICE_UNAVAILABLE => asked,
        _ => None,
    }
}

fn unix_ms(date: &str) -> Option<u64> {
    Some(httpdate::parse_http_date(date).ok()?.duration_since(UNIX_EPOCH).ok()?.as_secs() * 1_000)
}

/// The beginning of a body as text, as far as it arrives in time. `None` if that is empty.
pub(super) async fn excerpt(mut body: Incoming) -> Option<String> {
    let mut bytes = Vec::new();
    let deadline = Instant::now() + EXCERPT_TIMEOUT;
    while bytes.len() < EXCERPT_BYTES_MAX
        && let Ok(Some(Ok(frame))) = timeout_at(deadline, body.frame()).await
    {
        let room = EXCERPT_BYTES_MAX - bytes.len();
        bytes.extend(frame.data_ref().into_iter().flatten().take(room).copied());
    }
    Some(String::from_utf8_lossy(&bytes).trim().to_owned()).filter(|text| !text.is_empty())
}

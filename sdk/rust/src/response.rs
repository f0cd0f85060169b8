//! Bodies, headers and errors of responses.

use std::mem;
use std::str::FromStr;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::{HeaderMap, Method, Response, StatusCode};
use serde::Deserialize;
use tokio::time::timeout;

use crate::error::{CONFLICT_CODE, HeadwaterError, Result};
use crate::message::is_type;
use crate::transport::ResponseBody;

pub(crate) const PROBLEM: &str = "application/problem+json";
const MAX_ERROR_BYTES: usize = 1 << 20;

/// A body that fails after a time of silence.
pub(crate) struct Body {
    chunks: ResponseBody,
    limit: Duration,
}

impl Body {
    pub(crate) fn new(chunks: ResponseBody, limit: Duration) -> Self {
        Self { chunks, limit }
    }

    pub(crate) async fn chunk(&mut self) -> Result<Option<Bytes>> {
        timeout(self.limit, self.chunks.next()).await.map_err(|_elapsed| silence())?.transpose()
    }

    /// Receives the whole body, which can still be read afterwards.
    pub(crate) async fn buffer(&mut self) -> Result<Bytes> {
        let bytes = Bytes::from(self.collect_up_to(usize::MAX).await?);
        self.chunks = stream::iter([Ok(bytes.clone())]).boxed();
        Ok(bytes)
    }

    /// Receives about `length` bytes, which can still be read afterwards. Returns whether that is all.
    pub(crate) async fn buffer_up_to(&mut self, length: usize) -> Result<bool> {
        let bytes = self.collect_up_to(length).await?;
        let is_whole = bytes.len() < length;
        let rest = mem::replace(&mut self.chunks, stream::empty().boxed());
        let received = stream::iter([Ok(Bytes::from(bytes))]);
        self.chunks = if is_whole { received.boxed() } else { received.chain(rest).boxed() };
        Ok(is_whole)
    }

    pub(crate) async fn collect(mut self) -> Result<Vec<u8>> {
        self.collect_up_to(usize::MAX).await
    }

    pub(crate) async fn collect_up_to(&mut self, length: usize) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while bytes.len() < length
            && let Some(chunk) = self.chunk().await?
        {
            bytes.extend_from_slice(&chunk);
        }
        Ok(bytes)
    }
}

pub(crate) fn has_protocol_header(headers: &HeaderMap) -> bool {
    let mut names = headers.keys().map(http::HeaderName::as_str);
    names.any(|name| name.starts_with("stream-") || name.starts_with("producer-"))
}

pub(crate) fn silence() -> HeadwaterError {
    HeadwaterError::network("timeout")
}

pub(crate) fn broken_off() -> HeadwaterError {
    HeadwaterError::network("the response broke off")
}

pub(crate) fn json<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(HeadwaterError::of_json)
}

#[derive(Default, Deserialize)]
struct Problem {
    code: Option<String>,
    detail: Option<String>,
}

/// The error that a response without success stands for.
pub(crate) async fn error(response: Response<Body>, method: &Method) -> HeadwaterError {
    let (head, mut body) = response.into_parts();
    let has_body = method != Method::HEAD;
    if is_replaced(method, head.status) {
        return HeadwaterError::replaced();
    }
    let Problem { code, detail } = match body.collect_up_to(MAX_ERROR_BYTES).await {
        Err(error) => return error,
        Ok(body) => match json(&body) {
            Err(HeadwaterError::Network(_)) if has_body && has_type(&head.headers, PROBLEM) => {
                return broken_off();
            }
            problem => problem.unwrap_or_default(),
        },
    };
    let detail = detail.unwrap_or_else(|| head.status.to_string());
    refusal(head.status.as_u16(), code, detail, retry_after(&head.headers))
}

/// A response to `HEAD` has no body to say that the stream was replaced.
pub(crate) fn is_replaced(method: &Method, status: StatusCode) -> bool {
    method == Method::HEAD && status == StatusCode::CONFLICT
}

pub(crate) fn refusal(
    status: u16,
    code: Option<String>,
    detail: String,
    retry_after: Option<Duration>,
) -> HeadwaterError {
    if code.as_deref() == Some(CONFLICT_CODE) {
        return HeadwaterError::Conflict;
    }
    HeadwaterError::Refused { status, code, detail, retry_after, source: None }
}

pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    header(headers, "retry-after").map(Duration::from_secs).or_else(|| {
        let date: httpdate::HttpDate = header(headers, "retry-after")?;
        SystemTime::from(date).duration_since(SystemTime::now()).ok()
    })
}

pub(crate) fn header<T: FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

pub(crate) fn has_type(headers: &HeaderMap, expected: &str) -> bool {
    header::<String>(headers, "content-type").is_some_and(|found| is_type(&found, expected))
}

/// Other servers of the protocol send none.
pub(crate) fn incarnation(headers: &HeaderMap) -> Option<String> {
    header(headers, "stream-incarnation")
}

pub(crate) fn has_placeholder(headers: &HeaderMap) -> bool {
    headers.contains_key("stream-snapshot-placeholder")
}

pub(crate) fn next_offset(headers: &HeaderMap) -> Result<String> {
    let missing = "the response has no Stream-Next-Offset: something else has answered, or a \
                   proxy drops that header";
    header(headers, "stream-next-offset").ok_or_else(|| HeadwaterError::bad_connection(missing))
}

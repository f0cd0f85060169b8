//! Requests: connections, credentials and retries.

use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{fmt, iter, thread};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use ureq::http::{self, HeaderMap, Response};
use ureq::{Agent, AsSendBody, Body};

use crate::error::{CONFLICT_CODE, HeadwaterError, Result};
use crate::path::escape;
use crate::pin::Pin;
use crate::producer::{Producer, ProducerPool};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_mins(1);
const TRANSFER_TIMEOUT: Duration = Duration::from_hours(1);
const DEFAULT_RETRY_FOR: Duration = Duration::from_mins(1);
const FIRST_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_secs(2);

/// What all handles of a client share.
#[derive(Clone)]
pub(crate) struct Session {
    url: Arc<str>,
    producers: Arc<ProducerPool>,
    pub(crate) agent: Agent,
    pub(crate) token: Option<Arc<dyn Fn() -> String + Send + Sync>>,
    pub(crate) retry_for: Duration,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").field("url", &self.url).finish_non_exhaustive()
    }
}

impl Session {
    pub(crate) fn new(url: &str) -> Self {
        Self {
            url: url.trim_end_matches('/').into(),
            producers: Arc::default(),
            agent: Agent::new_with_defaults(),
            token: None,
            retry_for: DEFAULT_RETRY_FOR,
        }
    }

    pub(crate) fn request(&self, method: &'static str, path: &str) -> Request<'_> {
        let url = format!("{}{path}", self.url);
        Request {
            session: self,
            method,
            url,
            headers: vec![],
            body: &[],
            timeout: REQUEST_TIMEOUT,
            pin: None,
        }
    }

    /// Repeats an idempotent request for `retry_for` from its first failure.
    pub(crate) fn retry<T>(&self, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
        let (mut failed_at, mut delays) = (None, backoff());
        loop {
            let error = match attempt() {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let elapsed = failed_at.get_or_insert_with(Instant::now).elapsed();
            match error.retry_delay().zip(delays.next()).map(|(a, b)| a.saturating_add(b)) {
                Some(delay) if delay <= self.retry_for.saturating_sub(elapsed) => {
                    thread::sleep(delay);
                }
                _ => return Err(error),
            }
        }
    }
}

/// Growing delays with jitter.
pub(crate) fn backoff() -> impl Iterator<Item = Duration> {
    iter::successors(Some(FIRST_DELAY), |delay| Some(MAX_DELAY.min(*delay * 2)))
        .map(|delay| delay * (50 + getrandom::u32().unwrap_or_default() % 50) / 100)
}

/// A request that can be sent several times.
pub(crate) struct Request<'a> {
    session: &'a Session,
    method: &'static str,
    url: String,
    headers: Vec<(&'static str, String)>,
    body: &'a [u8],
    timeout: Duration,
    pin: Option<&'a Pin>,
}

impl<'a> Request<'a> {
    pub(crate) fn query<'v>(mut self, name: &str, value: impl Into<Option<&'v str>>) -> Self {
        if let Some(value) = value.into() {
            let separator = if self.url.contains('?') { "&" } else { "?" };
            self.url.extend([separator, name, "=", &escape(value)]);
        }
        self
    }

    pub(crate) fn header<'v>(
        mut self,
        name: &'static str,
        value: impl Into<Option<&'v str>>,
    ) -> Self {
        self.headers.extend(value.into().map(|value| (name, value.to_owned())));
        self
    }

    pub(crate) fn body(self, content_type: &str, body: &'a [u8]) -> Self {
        Self { body, ..self }.header("content-type", content_type)
    }

    pub(crate) fn pinned(self, pin: Option<&'a Pin>) -> Self {
        Self { pin, ..self }.query("incarnation", pin.and_then(Pin::get))
    }

    /// The wait ends before the timeout, whatever the server's setting.
    pub(crate) fn long_poll(self, waits: bool) -> Self {
        if waits { self.query("live", "long-poll").header("prefer", "wait=30") } else { self }
    }

    pub(crate) fn long_transfer(self) -> Self {
        Self { timeout: TRANSFER_TIMEOUT, ..self }
    }

    /// Retries until the whole response has arrived.
    pub(crate) fn send(&self) -> Result<Response<Vec<u8>>> {
        self.session.retry(|| {
            let (head, body) = self.open()?.into_parts();
            let body = body.into_with_config().read_to_vec().map_err(HeadwaterError::network)?;
            Ok(Response::from_parts(head, body))
        })
    }

    /// Sends an append of `producer`, or of one from the pool.
    pub(crate) fn send_as(mut self, producer: Option<&Producer>) -> Result<Response<Vec<u8>>> {
        let Some(Producer { id, epoch, seq }) = producer else {
            return self.session.producers.with(|pooled| self.send_as(Some(pooled)));
        };
        self.headers.extend([
            ("producer-id", id.clone()),
            ("producer-epoch", epoch.to_string()),
            ("producer-seq", seq.to_string()),
        ]);
        self.send()
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(self.send()?.body()).map_err(HeadwaterError::invalid)
    }

    /// One attempt, up to the head of the response.
    pub(crate) fn open(&self) -> Result<Response<Body>> {
        let has_body = matches!(self.method, "POST" | "PUT");
        let response = if has_body { self.run(self.body) } else { self.run(()) }?;
        // A response to HEAD has no body with an error code.
        if self.method == "HEAD" && response.status() == 409 {
            return Err(HeadwaterError::replaced());
        }
        if !response.status().is_success() {
            return Err(refusal(response)?);
        }
        if let Some((pin, received)) = self.pin.zip(incarnation(response.headers())) {
            pin.check(&received)?;
        }
        Ok(response)
    }

    fn run(&self, body: impl AsSendBody) -> Result<Response<Body>> {
        let Session { agent, token, .. } = self.session;
        let mut request = http::Request::builder().method(self.method).uri(&self.url);
        for (name, value) in &self.headers {
            request = request.header(*name, value);
        }
        if let Some(token) = token {
            request = request.header("authorization", format!("Bearer {}", token()));
        }
        let request = agent
            .configure_request(request.body(body).map_err(HeadwaterError::invalid)?)
            .http_status_as_error(false)
            .max_redirects(0)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_global(Some(self.timeout));
        agent.run(request.build()).map_err(HeadwaterError::of_request)
    }
}

#[derive(Default, Deserialize)]
struct Problem {
    code: Option<String>,
    detail: Option<String>,
}

fn refusal(mut response: Response<Body>) -> Result<HeadwaterError> {
    let body = response.body_mut().read_to_vec().map_err(HeadwaterError::network)?;
    let Problem { code, detail } = serde_json::from_slice(&body).unwrap_or_default();
    if code.as_deref() == Some(CONFLICT_CODE) {
        return Ok(HeadwaterError::Conflict);
    }
    Ok(HeadwaterError::Refused {
        status: response.status().as_u16(),
        code,
        detail: detail.unwrap_or_else(|| response.status().to_string()),
        retry_after: header(response.headers(), "retry-after").map(Duration::from_secs),
    })
}

pub(crate) fn header<T: std::str::FromStr>(headers: &HeaderMap, name: &str) -> Option<T> {
    headers.get(name)?.to_str().ok()?.parse().ok()
}

/// Older servers send none.
pub(crate) fn incarnation(headers: &HeaderMap) -> Option<String> {
    header(headers, "stream-incarnation")
}

pub(crate) fn has_placeholder(headers: &HeaderMap) -> bool {
    headers.contains_key("stream-snapshot-placeholder")
}

pub(crate) fn next_offset(headers: &HeaderMap) -> Result<String> {
    header(headers, "stream-next-offset")
        .ok_or_else(|| HeadwaterError::invalid("the response has no Stream-Next-Offset"))
}

/// Fetches pages on demand. Each gives the position of the next one, if any. An error is the end.
pub(crate) fn paginate<P, T>(
    first: P,
    mut fetch: impl FnMut(P) -> Result<(T, Option<P>)>,
) -> impl Iterator<Item = Result<T>> {
    let mut position = Some(first);
    iter::from_fn(move || {
        Some(fetch(position.take()?).map(|(page, next)| {
            position = next;
            page
        }))
    })
}

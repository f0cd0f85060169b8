//! A request, and its attempts.

mod checks;

use std::borrow::Cow;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use http::header::{AUTHORIZATION, CONTENT_LENGTH};
use http::{HeaderName, HeaderValue, Method, Response, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::Instant;

use crate::error::{HeadwaterError, Result};
use crate::form::ResponseForm;
use crate::lease::Lease;
use crate::message::JSON;
use crate::path::{StreamPath, escape};
use crate::pin::IncarnationPin;
use crate::redirect::{self, Destination, Redirect};
use crate::response::{self, incarnation, is_replaced};
use crate::retry::{Attempt, Failure, Kind, Patience};
use crate::session::{Session, Settings};
use crate::short_wait::{Retried, SHORT_WAIT};
use crate::transport::{Body, of_io, with_time_to_send};

const LINK_PREFIX: &str = "hwl_";
const MAX_LONG_POLL_SECONDS: u64 = 30;

/// A request that can be sent several times.
#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) session: Session,
    method: Method,
    /// The path and the query.
    path: String,
    /// The cursor of a listing.
    after: Option<String>,
    headers: Vec<(Cow<'static, str>, String)>,
    body: Bytes,
    /// The stream that a refusal names.
    stream: Option<Arc<StreamPath>>,
    pin: Option<IncarnationPin>,
    lease: Option<Lease>,
    patience: Patience,
    token: Option<Arc<str>>,
    is_long_poll: bool,
    /// Replaces the URL.
    redirect: Option<Box<Redirect>>,
}

impl Session {
    pub(crate) fn request(&self, method: Method, path: &str) -> Request {
        Request {
            path: path.to_owned(),
            after: None,
            patience: self.patience(),
            session: self.clone(),
            method,
            headers: Vec::new(),
            body: Bytes::new(),
            stream: None,
            pin: None,
            lease: None,
            token: None,
            is_long_poll: false,
            redirect: None,
        }
    }
}

impl Request {
    pub(crate) fn is_read(&self) -> bool {
        self.method.is_safe()
    }

    /// Whether the server answers it with a redirect to the current snapshot.
    pub(crate) fn asks_for_snapshot(&self) -> bool {
        let path = self.path.split_once('?').map_or(&*self.path, |(path, _query)| path);
        self.is_read() && self.redirect.is_none() && path.ends_with("/snapshot")
    }

    pub(crate) fn query<'v>(mut self, name: &str, value: impl Into<Option<&'v str>>) -> Self {
        if let Some(value) = value.into() {
            push_query(&mut self.path, name, value);
        }
        self
    }

    pub(crate) fn header<'v>(
        mut self,
        name: impl Into<Cow<'static, str>>,
        value: impl Into<Option<&'v str>>,
    ) -> Self {
        self.headers.extend(value.into().map(|value| (name.into(), value.to_owned())));
        self
    }

    pub(crate) fn body<'v>(
        self,
        content_type: impl Into<Option<&'v str>>,
        body: impl Into<Bytes>,
    ) -> Self {
        Self { body: body.into(), ..self }.header("content-type", content_type)
    }

    pub(crate) fn json_body(self, value: &Value) -> Self {
        self.body(JSON, value.to_string())
    }

    pub(crate) fn about(self, stream: &Arc<StreamPath>) -> Self {
        Self { stream: Some(stream.clone()), ..self }
    }

    pub(crate) fn pinned(self, pin: Option<&IncarnationPin>) -> Self {
        Self { pin: pin.cloned(), ..self }.query("incarnation", pin.and_then(IncarnationPin::get))
    }

    /// Makes a write to streams require `lease`, in place of an earlier one.
    pub(crate) fn leased(mut self, lease: Option<&Lease>) -> Self {
        let Some(lease) = lease.filter(|_| !self.is_read()) else { return self };
        self.headers.retain(|(name, _)| name != "stream-lease");
        Self { lease: Some(lease.clone()), ..self }.header("stream-lease", lease.as_str())
    }

    /// The request for the next page of a listing, if the last one had a `cursor`.
    pub(crate) fn next_page(&self, cursor: Option<&str>) -> Option<Self> {
        // A server that repeats a cursor would cause an endless loop.
        let next = cursor.filter(|it| self.after.as_deref() != Some(it))?;
        Some(Self { after: Some(next.to_owned()), redirect: None, ..self.clone() })
    }

    pub(crate) fn patience(self, patience: Patience) -> Self {
        Self { patience, ..self }
    }

    /// Replaces the client's credential.
    pub(crate) fn token(self, token: &str) -> Self {
        Self { token: Some(token.into()), ..self }
    }

    pub(crate) fn long_poll(self, waits: bool) -> Self {
        if waits { self.query("live", "long-poll").waiting() } else { self }
    }

    /// The wait ends before the timeout, whatever the server's setting.
    pub(crate) fn waiting(self) -> Self {
        let seconds = (self.session.settings.timeout / 4 * 3).as_secs();
        let wait = format!("wait={}", seconds.clamp(1, MAX_LONG_POLL_SECONDS));
        Self { is_long_poll: true, ..self }.header("prefer", wait.as_str())
    }

    pub(crate) fn waits(&self) -> bool {
        self.is_long_poll
    }

    /// Retries until the whole response has arrived.
    pub(crate) async fn send(&self) -> Result<Response<Vec<u8>>> {
        self.send_and(Ok).await
    }

    pub(crate) async fn json<T: DeserializeOwned>(&self) -> Result<T> {
        self.send_and(|response| response::json(response.body())).await
    }

    /// Also retries if `parse` finds that the response broke off.
    pub(crate) async fn send_and<T>(
        &self,
        parse: impl Fn(Response<Vec<u8>>) -> Result<T>,
    ) -> Result<T> {
        let mut retry = self.session.retry(self.patience);
        let reads_stream = self.stream.is_some() && self.is_read() && !self.is_long_poll;
        let retried = if reads_stream { Retried::from_now(self.patience) } else { Retried::No };
        loop {
            let attempt = self.attempt_as(retried).await;
            let failure = match attempt.and_then(|response| Ok(parse(response)?)) {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            retry.wait(failure).await?;
        }
    }

    /// One attempt, up to the end of the response. A long-poll begins again if the client forgets
    /// its token.
    pub(crate) async fn attempt(&self) -> Attempt<Response<Vec<u8>>> {
        self.attempt_as(Retried::No).await
    }

    async fn attempt_as(&self, retried: Retried) -> Attempt<Response<Vec<u8>>> {
        let mut forgotten = self.session.settings.token_forgotten.subscribe();
        let (head, body) = loop {
            tokio::select! {
                biased;
                Ok(()) = forgotten.changed(), if self.is_long_poll => {}
                response = self.open(retried) => break response?.into_parts(),
            }
        };
        Ok(Response::from_parts(head, body.collect().await?))
    }

    /// One attempt, up to the head of the response.
    pub(crate) async fn open(&self, retried: Retried) -> Attempt<Response<Body>> {
        self.open_with(self.authorize().await?, retried).await
    }

    pub(crate) async fn authorize(&self) -> Attempt<Arc<str>> {
        let settings = &self.session.settings;
        if let Some(token) = &self.token {
            return Ok(token.clone());
        }
        loop {
            let forgotten = settings.token_forgotten.subscribe();
            let token = settings.credentials.token(settings.timeout).await;
            // A call that began before a sign-out may have returned the previous user's token.
            if !forgotten.has_changed().unwrap_or(false) {
                return token;
            }
        }
    }

    /// After a 403, it sends the request once more if the token function returns another token.
    ///
    /// Boxed, so that the futures of all operations stay small.
    pub(crate) fn open_with(
        &self,
        token: Arc<str>,
        retried: Retried,
    ) -> impl Future<Output = Attempt<Response<Body>>> {
        Box::pin(async move {
            let settings = &self.session.settings;
            let sent_at = Instant::now();
            let result = self.exchange(&token, retried).await;
            let is_forbidden =
                matches!(&result, Err(failure) if failure.error.status() == Some(403));
            if is_forbidden
                && self.token.is_none()
                && settings.credentials.has_other_than(&token, sent_at, settings.timeout).await
            {
                return self.exchange(&self.authorize().await?, retried).await;
            }
            result
        })
    }

    async fn exchange(&self, token: &Arc<str>, retried: Retried) -> Attempt<Response<Body>> {
        let (last, sent) =
            self.follow_redirects(token, |request| self.transmit(request, retried)).await;
        let accepted = match sent {
            Ok(response) => last.accept(response, token).await,
            Err(error) => Err(error.into()),
        };
        accepted.map_err(|failure| self.name_stream(last.name_redirect(failure, token)))
    }

    /// Calls `transmit` for the client's URL, and for the target of each redirect. Returns the last
    /// request with its result.
    pub(crate) async fn follow_redirects<E, F>(
        &self,
        token: &str,
        mut transmit: impl FnMut(http::Request<Bytes>) -> F,
    ) -> (Cow<'_, Self>, Result<Response<Body>, E>)
    where
        E: From<HeadwaterError>,
        F: Future<Output = Result<Response<Body>, E>>,
    {
        let mut hop = Cow::Borrowed(self);
        loop {
            let request = match hop.build(token) {
                Ok(request) => request,
                Err(error) => return (hop, Err(error.into())),
            };
            let mut response = match transmit(request).await {
                Ok(response) => response,
                failed => return (hop, failed),
            };
            match hop.next_hop(&response) {
                Ok(Some(next)) => hop = Cow::Owned(next),
                Ok(None) => return (hop, Ok(response)),
                // The error names the target itself.
                Err(error) => return (Cow::Borrowed(self), Err(error.into())),
            }
            Self::skip_redirect(response.body_mut()).await;
        }
    }

    /// Reads the body of a redirect, so that its connection can be used again.
    pub(crate) async fn skip_redirect(body: &mut Body) {
        drop(body.collect_up_to(redirect::MAX_BODY_BYTES).await);
    }

    async fn transmit(
        &self,
        request: http::Request<Bytes>,
        retried: Retried,
    ) -> Result<Response<Body>> {
        let Settings { transport, timeout, has_own_timeout, .. } = &self.session.settings;
        let [short, whole] =
            [SHORT_WAIT, *timeout].map(|it| with_time_to_send(it, self.body.len()));
        let retried = if *has_own_timeout { Retried::No } else { retried };
        let wait = self.session.short_wait.begin(short, retried);
        let head_limit =
            if wait.as_ref().is_some_and(|wait| wait.is_short) { short } else { whole };
        let response = pin!(transport.send(request, head_limit, *timeout).map_err(of_io));
        self.session.first_contact.watch(response, self.is_long_poll).await
    }

    /// Fails unless `response` is a success of the server.
    async fn accept(
        &self,
        mut response: Response<Body>,
        token: &Arc<str>,
    ) -> Attempt<Response<Body>> {
        if !response.status().is_success() {
            return Err(self.refusal(response, token).await);
        }
        let form = ResponseForm::of(&self.method, &self.path);
        let body = if form.needs_body(&response) {
            response.body_mut().buffer().await?
        } else {
            Bytes::new()
        };
        if self.method == Method::GET {
            // Unlike a raw request, each method needs the offset or the JSON of its read.
            form.check(&response, &body)?;
        } else {
            self.check_success(form, &self.body, &response, &body)?;
        }
        self.session.has_answered.store(true, Ordering::Relaxed);
        // Only an incarnation can show that such an offset belongs to this stream.
        let lacks_incarnation = self.pin.as_ref().is_some_and(|pin| pin.get().is_none());
        if lacks_incarnation && response.headers().contains_key("stream-beyond-tail") {
            return Err(HeadwaterError::beyond_tail().into());
        }
        self.check_pin(&response)?;
        Ok(response)
    }

    /// The same request to the target of `response`, if that is a redirect.
    pub(crate) fn next_hop<B>(&self, response: &Response<B>) -> Result<Option<Self>> {
        if !redirect::is_redirect(response) {
            return Ok(None);
        }
        let current = match self.redirect() {
            Some(redirect) => redirect,
            None => &Redirect::start(&self.url(false))?,
        };
        let next = current.next(&self.method, response, self.session.settings.trust)?;
        Ok(Some(Self { redirect: Some(Box::new(next)), ..self.clone() }))
    }

    fn redirect(&self) -> Option<&Redirect> {
        self.redirect.as_deref()
    }

    /// Where redirects have led this request, which was sent with `token`.
    pub(crate) fn destination(&self, token: &str) -> Option<Destination> {
        let redirect = self.redirect()?.clone();
        let headers = &self.session.settings.headers;
        let has_credential =
            !token.is_empty() || headers.iter().any(|(name, _)| !redirect::is_harmless(name));
        let lacks_credential = has_credential && !redirect.keeps_credential();
        Some(Destination { redirect, lacks_credential, is_write: !self.is_read() })
    }

    fn name_stream(&self, failure: Failure) -> Failure {
        let Some(stream) = &self.stream else { return failure };
        Failure { error: failure.error.about(stream), ..failure }
    }

    fn name_redirect(&self, mut failure: Failure, token: &str) -> Failure {
        let Some(destination) = self.destination(token) else { return failure };
        if let HeadwaterError::Refused { status: 404, code, .. } = &mut failure.error
            && destination.doubts_not_found(code.as_deref())
        {
            *code = None;
        }
        // A worker would take the refusal of its missing token for the end of its wake.
        if destination.lacks_credential && failure.error.has_code(&["TOKEN_INVALID"]) {
            let missing = HeadwaterError::unauthorized("the token of the wake is missing");
            failure.error = missing.caused_by(failure.error);
        }
        failure.error.add_note(&destination.to_string());
        failure
    }

    /// The target of a redirect can repeat a signed link. That is removed if it may not go there,
    /// or if the caller `adds_link`.
    fn url(&self, adds_link: bool) -> String {
        if let Some(redirect) = self.redirect() {
            let omits_link = adds_link || !redirect.keeps_credential();
            let link = format!("token={LINK_PREFIX}");
            return redirect.url_without(|parameter| omits_link && parameter.starts_with(&link));
        }
        let mut url = format!("{}{}", self.session.settings.url, self.path);
        if let Some(after) = &self.after {
            push_query(&mut url, "after", after);
        }
        url
    }

    /// Fails if the response is about another stream than that of the pin.
    pub(crate) fn check_pin<B>(&self, response: &Response<B>) -> Result<()> {
        let Some(pin) = &self.pin else { return Ok(()) };
        match incarnation(response.headers()) {
            _ if is_replaced(&self.method, response.status()) => Err(HeadwaterError::replaced()),
            Some(received) if response.status().is_success() => pin.check(&received),
            _ => Ok(()),
        }
    }

    pub(crate) fn build(&self, token: &str) -> Result<http::Request<Bytes>> {
        let Self { path, session, .. } = self;
        // Anything else would continue the host's name, and send the credential there.
        if !path.starts_with('/') {
            return Err(HeadwaterError::bad_argument(format!("{path:?} does not begin with /")));
        }
        let mut request = http::Request::new(self.body.clone());
        let headers = request.headers_mut();
        let common = session.settings.headers.iter().map(|(name, value)| (&**name, value));
        for (name, value) in common.chain(self.headers.iter().map(|(name, it)| (&**name, it))) {
            let name = HeaderName::try_from(name).map_err(HeadwaterError::bad_argument)?;
            if self.redirect().is_none_or(|redirect| redirect.keeps_header(&name)) {
                // Since version 1.6 of `http`, only this conversion accepts more than ASCII.
                let value = HeaderValue::from_bytes(value.as_bytes());
                headers.insert(name, value.map_err(HeadwaterError::bad_argument)?);
            }
        }
        if !self.body.is_empty()
            || matches!(self.method, Method::POST | Method::PUT | Method::PATCH)
        {
            headers.insert(CONTENT_LENGTH, self.body.len().into());
        }
        let token = if self.redirect().is_none_or(Redirect::keeps_credential) { token } else { "" };
        let is_link = token.starts_with(LINK_PREFIX);
        let mut url = self.url(is_link);
        if is_link {
            push_query(&mut url, "token", token);
        } else if !token.is_empty() {
            let value = HeaderValue::from_bytes(format!("Bearer {token}").as_bytes());
            let mut value = value.map_err(HeadwaterError::bad_argument)?;
            value.set_sensitive(true);
            headers.insert(AUTHORIZATION, value);
        }
        *request.uri_mut() = url.try_into().map_err(HeadwaterError::bad_connection)?;
        if !matches!(request.uri().scheme_str(), Some("http" | "https")) {
            return Err(HeadwaterError::bad_connection(
                "the URL must begin with http:// or https://",
            ));
        }
        *request.method_mut() = self.method.clone();
        Ok(request)
    }

    async fn refusal(&self, response: Response<Body>, token: &Arc<str>) -> Failure {
        let status = response.status();
        let scope = self.path.strip_prefix("/-/append");
        let mut failure = Failure::from(response::error(response, &self.method, scope).await);
        let Self { session, .. } = self;
        // No response to HEAD has an error code.
        let is_missing = status == StatusCode::NOT_FOUND && self.method != Method::HEAD;
        if failure.error.code().is_some() {
            session.has_answered.store(true, Ordering::Relaxed);
        } else if is_missing && session.has_answered.load(Ordering::Relaxed) {
            failure.kind = Kind::Lasting;
        }
        if let Some(lease) = &self.lease {
            lease.note_refusal(&failure.error);
        }
        let is_own_token = self.token.is_none() && status == StatusCode::UNAUTHORIZED;
        if is_own_token && session.settings.credentials.forget(token) {
            failure.kind = Kind::TokenRefused;
        }
        failure
    }
}

fn push_query(url: &mut String, name: &str, value: &str) {
    let separator = if url.contains('?') { "&" } else { "?" };
    url.extend([separator, name, "=", &escape(value)]);
}

//! Waits, and HTTP clients that record or invent responses.

use std::future::{pending, ready};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use headwater_client::{AsyncHeadwater, HttpClient, ResponseFuture};
use http::{Request, Response};
use parking_lot::Mutex;
use ureq::SendBody;
use ureq::middleware::MiddlewareNext;

use crate::agent::Agent;
use crate::caller::AsCaller;
use crate::server::{ROOT_KEY, Server};

pub(crate) const GUARD: Duration = Duration::from_mins(1);

impl Server {
    pub(crate) fn async_client(&self) -> AsyncHeadwater {
        AsyncHeadwater::new(&self.url(), Some(ROOT_KEY))
    }
}

pub(crate) fn until(mut holds: impl FnMut() -> bool) {
    let start = Instant::now();
    while !holds() {
        assert!(start.elapsed() < GUARD, "the condition never held");
        thread::sleep(Duration::from_millis(20));
    }
}

/// The method and URL of each request.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<String>>>);

impl Log {
    pub(crate) fn count(&self, part: &str) -> usize {
        self.0.lock().iter().filter(|line| line.contains(part)).count()
    }

    fn add<T>(&self, request: &Request<T>) -> String {
        let line = format!("{} {}", request.method(), request.uri());
        self.0.lock().push(line.clone());
        line
    }

    /// An agent that writes to this log. It loses the responses that `is_lost` selects.
    pub(crate) fn agent(&self, is_lost: impl Fn(&str) -> bool + Send + Sync + 'static) -> Agent {
        let log = self.clone();
        let record = move |request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
            let line = log.add(&request);
            let response = next.handle(request);
            if is_lost(&line) { Err(ureq::Error::ConnectionFailed) } else { response }
        };
        Agent::with(record)
    }

    /// An agent that writes to this log, and responds itself if `status` returns one.
    pub(crate) fn proxy(
        &self,
        status: impl Fn(&str) -> Option<u16> + Send + Sync + 'static,
    ) -> Agent {
        let log = self.clone();
        let pass = move |request: Request<SendBody<'_>>, next: MiddlewareNext<'_>| {
            let Some(status) = status(&log.add(&request)) else { return next.handle(request) };
            Ok(Response::builder().status(status).body(ureq::Body::builder().data("no"))?)
        };
        Agent::with(pass)
    }

    /// A proxy at which the first `count` requests with `part` get `status`.
    pub(crate) fn failing(&self, part: &'static str, count: usize, status: u16) -> Agent {
        let log = self.clone();
        self.proxy(move |line| (line.contains(part) && log.count(part) <= count).then_some(status))
    }

    /// A client with the root key and this log. The requests with `part` get no response.
    pub(crate) fn stalling(&self, part: &'static str) -> impl HttpClient {
        Stalling(self.clone(), part, AsCaller::new(ROOT_KEY), None)
    }

    /// The same for only one of these requests, counted from 1.
    pub(crate) fn stalling_once(&self, part: &'static str, number: usize) -> impl HttpClient {
        Stalling(self.clone(), part, AsCaller::new(ROOT_KEY), Some(number))
    }

    /// A client without a server. `respond` gets the method and URL.
    pub(crate) fn mock(
        &self,
        respond: impl Fn(&str) -> http::Result<Response<&'static [u8]>> + Send + Sync + 'static,
    ) -> impl HttpClient {
        Mock(self.clone(), respond)
    }
}

struct Stalling(Log, &'static str, AsCaller, Option<usize>);

impl HttpClient for Stalling {
    fn send(&self, request: Request<Bytes>) -> ResponseFuture {
        if self.0.add(&request).contains(self.1)
            && self.3.is_none_or(|number| self.0.count(self.1) == number)
        {
            Box::pin(pending())
        } else {
            self.2.send(request)
        }
    }
}

struct Mock<F>(Log, F);

impl<F> HttpClient for Mock<F>
where
    F: Fn(&str) -> http::Result<Response<&'static [u8]>> + Send + Sync + 'static,
{
    /// Each byte of the body arrives by itself.
    fn send(&self, request: Request<Bytes>) -> ResponseFuture {
        let response = self.1(&self.0.add(&request)).expect("a response");
        let bytes = |body: &'static [u8]| body.chunks(1).map(|byte| Ok(Bytes::from_static(byte)));
        Box::pin(ready(Ok(response.map(|body| stream::iter(bytes(body)).boxed()))))
    }
}

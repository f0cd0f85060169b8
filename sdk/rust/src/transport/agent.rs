//! A `ureq::Agent` as the HTTP client. Each request in flight takes a thread of a pool.

use std::io::{self, Read as _};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::CONTENT_LENGTH;
use http::{Request, Response};
use tokio::sync::{mpsc, oneshot};
use ureq::config::ConfigBuilder;
use ureq::typestate::HttpCrateScope;
use ureq::{Agent, AsSendBody, Body};

use super::{HttpClient, ResponseBody, ResponseFuture, Timeout, tls};
use crate::error::{HeadwaterError, Result};
use crate::runtime;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer ones can overflow ureq's deadlines.
const MAX_TIMEOUT: Duration = Duration::from_hours(24);
const CHUNK_BYTES: usize = 64 << 10;
const MAX_QUEUED_CHUNKS: usize = 4;

pub(crate) struct AgentClient(pub(crate) Agent);

impl Default for AgentClient {
    fn default() -> Self {
        Self(Agent::config_builder().tls_config(tls::agent_config()).build().into())
    }
}

impl HttpClient for AgentClient {
    fn send(&self, request: Request<Bytes>) -> ResponseFuture {
        let agent = self.0.clone();
        Box::pin(async move {
            let (reply, response) = oneshot::channel();
            // Not the application's runtime, whose shutdown would wait for the thread.
            runtime::handle()?.spawn_blocking(move || exchange(&agent, request, reply));
            response
                .await
                .map_err(|_closed| HeadwaterError::bad_connection("the agent panicked"))?
        })
    }
}

fn exchange(
    agent: &Agent,
    request: Request<Bytes>,
    reply: oneshot::Sender<Result<Response<ResponseBody>>>,
) {
    let (head, body) = request.into_parts();
    let response = if head.headers.contains_key(CONTENT_LENGTH) {
        run(agent, Request::from_parts(head, &body[..]))
    } else {
        run(agent, Request::from_parts(head, ()))
    };
    let (head, body) = match response {
        Ok(response) => response.into_parts(),
        Err(error) => return drop(reply.send(Err(error))),
    };
    let (chunks, mut received) = mpsc::channel(MAX_QUEUED_CHUNKS);
    let received = stream::poll_fn(move |context| received.poll_recv(context));
    drop(reply.send(Ok(Response::from_parts(head, received.boxed()))));

    let (mut body, mut buffer) = (body.into_reader(), vec![0; CHUNK_BYTES]);
    while !chunks.is_closed() {
        match body.read(&mut buffer) {
            Ok(0) => return,
            Ok(length) => drop(chunks.blocking_send(Ok(Bytes::copy_from_slice(&buffer[..length])))),
            Err(error) => return drop(chunks.blocking_send(Err(HeadwaterError::network(error)))),
        }
    }
}

/// Makes each status a success, and limits each wait.
fn configure<B: AsSendBody>(
    agent: &Agent,
    request: Request<B>,
) -> ConfigBuilder<HttpCrateScope<B>> {
    let timeout = request.extensions().get::<Timeout>();
    let longest = timeout.map_or(MAX_TIMEOUT, |timeout| timeout.0.min(MAX_TIMEOUT));
    agent
        .configure_request(request)
        .http_status_as_error(false)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_global(None)
        .timeout_per_read(Some(longest))
        .timeout_per_write(Some(longest))
}

/// Sends a raw request on the caller's thread.
pub(crate) fn run_raw(
    agent: &Agent,
    mut request: Request<impl AsSendBody>,
) -> io::Result<Response<Body>> {
    // Only if needed: a request with a configuration of its own resumes no TLS session.
    if agent.config().http_status_as_error() || agent.config().timeout_per_read().is_none() {
        request = configure(agent, request).build();
    }
    // The agent would follow with a GET, whose success would pass for that of the write.
    if !request.method().is_safe() && agent.config().max_redirects() > 0 {
        request = agent.configure_request(request).max_redirects(0).build();
    }
    agent.run(request).map_err(ureq::Error::into_io)
}

fn run(agent: &Agent, request: Request<impl AsSendBody>) -> Result<Response<Body>> {
    agent.run(configure(agent, request).max_redirects(0).build()).map_err(|error| match error {
        // Its text can quote the URL with a password.
        ureq::Error::BadUri(_) => HeadwaterError::bad_connection("the URL is malformed"),
        ureq::Error::Http(_) => HeadwaterError::bad_connection(error),
        // A failed TLS handshake, for example with an untrusted certificate.
        ureq::Error::Io(cause) if cause.kind() == io::ErrorKind::InvalidData => {
            HeadwaterError::bad_connection(cause)
        }
        _ => HeadwaterError::network(error),
    })
}

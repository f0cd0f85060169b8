//! Sends one HTTP request and reads its response. Requests are not retried here.

pub(crate) mod batch;
pub(crate) mod bucket;
pub(crate) mod confirm;
pub(crate) mod delete;
pub(crate) mod incarnation;
pub(crate) mod json;
pub(crate) mod json_body;
pub(crate) mod listing;
pub(crate) mod multi_append;
pub(crate) mod multipart;
pub(crate) mod receipt;
pub(crate) mod retry;
pub(crate) mod selection;
pub(crate) mod server_args;
pub(crate) mod snapshot;

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::sync::OnceLock;

use serde_json::Value;
use ureq::http::{Method, Request, Response, StatusCode, request};
use ureq::tls::TlsConfig;
use ureq::{Agent, Body, SendBody};

use self::incarnation::Pin;
use self::server_args::{Authorities, ServerArgs};
use crate::address::{BaseUrl, StreamAddress, encode};
use crate::failure::hint::Subject;
use crate::failure::problem::Problem;
use crate::failure::{Exit, Failure};
use crate::text::printable;

/// The offset that stands for the beginning of a stream.
pub(crate) const EARLIEST: &str = "-1";
/// The retention rule that keeps everything.
pub(crate) const NO_RETENTION_RULE: &str = "none";

/// HTTP client for one server. Clones share their connections.
#[derive(Debug, Clone)]
pub(crate) struct Client {
    agent: Agent,
    base: BaseUrl,
    authorization: Option<String>,
    /// See [`Client::into_source`].
    is_source: bool,
    /// Set once the server has refused `/-/append` as an unknown path.
    lacks_multi_append: OnceLock<()>,
}

/// A request that has not been sent.
#[must_use = "a call does nothing until it is sent"]
pub(crate) struct Call<'a> {
    client: &'a Client,
    builder: request::Builder,
    method: Method,
    path: String,
    what: String,
    subject: Subject,
    pin: Option<Pin>,
}

/// The body of a request.
pub(crate) enum Payload<'a> {
    Bytes(&'a [u8]),
    /// Sent with Content-Length.
    File(File),
    /// Sent in chunks.
    Reader(Box<dyn Read>),
}

/// A successful response. Its body is read on demand.
#[derive(Debug)]
pub(crate) struct Answer {
    response: Response<Body>,
    what: String,
}

/// The most requests that a command sends at a time. macOS allows 256 open files by default.
pub(crate) const CONNECTIONS_MAX: usize = 128;
/// More would keep the places of a server near its limit, while other requests wait for one.
const IDLE_CONNECTIONS_MAX: usize = 8;
/// Larger bodies are sent with `Expect: 100-continue`.
const SMALL_BYTES_MAX: usize = 256 * 1024;
/// Maximum JSON response. A page of 1000 streams with the longest names is well below it.
const JSON_BYTES_MAX: u64 = 16 << 20;
/// Maximum part of an error body that is read.
const PROBLEM_BYTES_MAX: u64 = 1 << 20;

impl Client {
    pub(crate) fn new(args: &ServerArgs) -> Result<Self, Failure> {
        let timeout = Some(args.timeout.0);
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            .redirect_auth_headers(ureq::config::RedirectAuthHeaders::SameHost)
            .user_agent(concat!("headwater/", env!("CARGO_PKG_VERSION")))
            .max_idle_connections_per_host(IDLE_CONNECTIONS_MAX)
            .timeout_connect(timeout)
            .timeout_recv_response(timeout)
            .timeout_per_read(timeout)
            .timeout_per_write(timeout);
        if args.url.is_loopback() {
            config = config.proxy(None);
        }
        let mut tls = TlsConfig::builder().client_cert(args.client_cert()?);
        if let Some(Authorities(trusted)) = &args.ca {
            tls = tls.root_certs(trusted.clone());
        }
        Ok(Self {
            agent: config.tls_config(tls.build()).build().new_agent(),
            base: args.url.clone(),
            authorization: args.auth.clone(),
            is_source: false,
            lacks_multi_append: OnceLock::new(),
        })
    }

    /// Marks the server as the source of an import. The usual hints would name flags and commands
    /// for the target.
    pub(crate) fn into_source(self) -> Self {
        Self { is_source: true, ..self }
    }

    /// Starts a request about a stream. `what` completes "cannot …".
    pub(crate) fn stream_call(
        &self,
        method: Method,
        path: String,
        stream: &StreamAddress,
        what: impl Display,
    ) -> Call<'_> {
        let subject = Subject::stream(stream, self.bucket(stream));
        self.call(method, stream.path_at(&self.base, path), subject, what)
    }

    /// The stream's bucket on this server, or `None` for base-protocol streams.
    pub(crate) fn bucket<'a>(&self, stream: &'a StreamAddress) -> Option<&'a str> {
        stream.bucket().filter(|_| !self.base.is_of_base())
    }

    /// Starts a request about a bucket or the server.
    pub(crate) fn call(
        &self,
        method: Method,
        path: String,
        subject: Subject,
        what: impl Display,
    ) -> Call<'_> {
        let mut builder = Request::builder().method(method.clone());
        if let Some(value) = &self.authorization {
            builder = builder.header("authorization", value);
        }
        let what = printable(&format!("cannot {what}"));
        Call { client: self, builder, method, path, what, subject, pin: None }
    }

    /// Sends HEAD for `path`, the stream or a sub-resource. Error responses to HEAD have no body,
    /// so a refused request is repeated as GET to get the reason. For the stream itself, this GET
    /// reads no data.
    pub(crate) fn head(
        &self,
        stream: &StreamAddress,
        pin: &Pin,
        path: &str,
        what: &str,
    ) -> Result<Answer, Failure> {
        let call = |method| self.stream_call(method, path.to_owned(), stream, what).pinned(pin);
        match call(Method::HEAD).send(Payload::none()) {
            Ok(answer) => Ok(answer),
            Err(failure) if failure.is_transient() => Err(failure),
            Err(failure) => {
                let again = call(Method::GET).query("offset", "now");
                Err(again.send(Payload::none()).err().unwrap_or(failure))
            }
        }
    }
}

impl Call<'_> {
    pub(crate) fn header(mut self, name: &str, value: impl Display) -> Self {
        self.builder = self.builder.header(name, value.to_string());
        self
    }

    /// Adds a header if there is a value.
    pub(crate) fn header_if(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.header(name, value),
            None => self,
        }
    }

    pub(crate) fn query(mut self, name: &str, value: impl Display) -> Self {
        let mark = if self.path.contains('?') { '&' } else { '?' };
        self.path.push(mark);
        self.path.push_str(name);
        self.path.push('=');
        self.path.push_str(&encode(&value.to_string()));
        self
    }

    /// Adds a query parameter if there is a value.
    pub(crate) fn query_if(self, name: &str, value: Option<impl Display>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Makes the request fail if the stream is another one than that of `pin`.
    pub(crate) fn pinned(self, pin: &Pin) -> Self {
        Self { pin: Some(pin.clone()), ..self }.query_if("incarnation", pin.incarnation())
    }

    /// Like [`Self::send`], with a JSON body or none.
    pub(crate) fn send_json(self, body: Option<Value>) -> Result<Answer, Failure> {
        self.header_if("content-type", body.is_some().then_some("application/json"))
            .send(Payload::Bytes(body.map(|body| body.to_string()).unwrap_or_default().as_bytes()))
    }

    /// Sends the request. A response without a success status is a [`Failure`].
    pub(crate) fn send(mut self, payload: Payload<'_>) -> Result<Answer, Failure> {
        if !self.client.is_source {
            return self.exchange(payload);
        }
        self.what.push_str(" at the source");
        let hint = "check the URL of the source; --source-auth and --source-ca apply to it";
        self.exchange(payload).map_err(|failure| {
            if failure.is_conflict() { failure } else { failure.hint(hint.to_owned()) }
        })
    }

    fn exchange(mut self, payload: Payload<'_>) -> Result<Answer, Failure> {
        if payload.is_large() {
            // The server can refuse the request before the body is sent.
            self = self.header("expect", "100-continue");
        }
        let agent = &self.client.agent;
        let builder = self.builder.uri(self.client.base.join(&self.path));
        let has_body = matches!(self.method, Method::PUT | Method::POST | Method::PATCH);
        let request = builder.body(()).map_err(|error| {
            let what = format!("{}: a value does not fit into a header", self.what);
            Failure::because(Exit::Usage, what, &error)
        })?;
        let sent = match payload {
            Payload::Bytes(bytes) if has_body => agent.run(request.map(|()| bytes)),
            Payload::Bytes(_) => agent.run(request),
            Payload::File(file) => agent.run(request.map(|()| file)),
            Payload::Reader(reader) => {
                agent.run(request.map(|()| SendBody::from_owned_reader(reader)))
            }
        };
        let response = match sent {
            Ok(response) => response,
            Err(error) => return Err(no_answer(&self.what, &self.client.base, error)),
        };
        let status = response.status();
        if self.pin.is_some() && self.method == Method::HEAD && status == StatusCode::CONFLICT {
            // The response has no body to say so.
            return Err(incarnation::replaced(&self.what));
        }
        let answer = Answer { response, what: self.what };
        if status.is_success() {
            if let Some(pin) = &self.pin {
                pin.check(answer.response.headers(), &answer.what)?;
            }
            Ok(answer)
        } else {
            Err(answer.into_failure(status, &self.subject))
        }
    }
}

impl Payload<'_> {
    pub(crate) fn none() -> Self {
        Self::Bytes(&[])
    }

    fn is_large(&self) -> bool {
        match self {
            Self::Bytes(bytes) => bytes.len() > SMALL_BYTES_MAX,
            Self::File(_) | Self::Reader(_) => true,
        }
    }
}

impl Answer {
    pub(crate) fn status(&self) -> StatusCode {
        self.response.status()
    }

    /// A header as text; `None` if it is missing or not text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.response.headers().get(name)?.to_str().ok()
    }

    /// A header as JSON text; null if it is missing.
    pub(crate) fn text(&self, name: &str) -> Value {
        self.header(name).into()
    }

    /// A header as JSON number; null if it is missing or not a number.
    pub(crate) fn number(&self, name: &str) -> Value {
        self.header(name).and_then(|text| text.parse::<u64>().ok()).into()
    }

    /// Whether a header is `true`.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.header(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// A header that the protocol requires in this response.
    pub(crate) fn promised(&self, name: &str) -> Result<&str, Failure> {
        self.header(name)
            .ok_or_else(|| self.protocol_error(format_args!("the response has no {name} header")))
    }

    /// Fails if the response ends before `offset`, which the stream had already reached.
    pub(crate) fn check_reaches(&self, offset: &str) -> Result<(), Failure> {
        incarnation::check_not_shorter(offset, self.promised("stream-next-offset")?, &self.what)
    }

    /// The body as a stream.
    pub(crate) fn into_reader(self) -> impl Read {
        self.response.into_body().into_reader()
    }

    /// The whole body, of at most `bytes_max` bytes.
    pub(crate) fn into_bytes(self, bytes_max: u64) -> Result<Vec<u8>, Failure> {
        let Self { response, what } = self;
        let mut body = response.into_body();
        body.with_config()
            .limit(bytes_max)
            .read_to_vec()
            .map_err(|error| lost(&what, &error.into_io()))
    }

    /// The whole body as JSON.
    pub(crate) fn into_json(self) -> Result<Value, Failure> {
        let what = self.what.clone();
        let body = self.into_bytes(JSON_BYTES_MAX)?;
        serde_json::from_slice(&body).map_err(|error| {
            Failure::because(
                Exit::Failed,
                format!("{what}: the response is not JSON; is this a Headwater server?"),
                &error,
            )
        })
    }

    /// Returns a function that converts an error while reading the body. Call it before the
    /// response is consumed.
    pub(crate) fn on_lost(&self) -> impl Fn(&io::Error) -> Failure + use<> {
        let what = self.what.clone();
        move |error| lost(&what, error)
    }

    /// An error for a response that violates the protocol.
    pub(crate) fn protocol_error(&self, why: impl Display) -> Failure {
        Failure::new(Exit::Failed, format!("{}: {why}", self.what))
    }

    fn into_failure(self, status: StatusCode, subject: &Subject) -> Failure {
        let what = self.what.clone();
        let kind = self.header("content-type").unwrap_or_default();
        let is_text = kind.starts_with("text/plain");
        let retained = self.header("stream-retained-offset").filter(|_| status == StatusCode::GONE);
        let retained_offset = retained.map(str::to_owned);
        // If the body cannot be read, the status is sufficient.
        let body = self.into_bytes(PROBLEM_BYTES_MAX).unwrap_or_default();
        let problem = if is_text { Problem::of_text(&body) } else { Problem::parse(&body) };
        Failure::refused(&what, status, &Problem { retained_offset, ..problem }, subject)
    }
}

/// The connection was lost while the body was read.
fn lost(what: &str, error: &io::Error) -> Failure {
    Failure::because(Exit::Unavailable, format!("{what}: the response was cut off"), error)
}

/// No response was received.
fn no_answer(what: &str, base: &BaseUrl, error: ureq::Error) -> Failure {
    use ureq::Error;
    match error {
        Error::BadUri(_) | Error::InvalidProxyUrl | Error::Http(_) => {
            Failure::because(Exit::Usage, what, &error)
        }
        error => {
            // `into_io` returns the error of the operating system.
            let error = error.into_io();
            let message = error.to_string();
            let hint = match error.kind() {
                _ if message.contains("CaUsedAsEndEntity") => {
                    "the server uses a CA certificate as its own; create one that is not a CA, as \
                     `openssl req -x509` does with -addext basicConstraints=critical,CA:FALSE"
                }
                _ if message.contains("certificate") => {
                    "--ca or STREAM_CA sets the CA, or the certificate, to trust"
                }
                io::ErrorKind::BrokenPipe
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::UnexpectedEof => {
                    "the server closed the connection during the request, for example because the \
                     body exceeds its limit"
                }
                _ => {
                    "is a server running? `headwater dev` starts one on this machine; --url or \
                     STREAM_URL sets another"
                }
            };
            let what = format!("{what}: no response from {base}");
            Failure::because(Exit::Unavailable, what, &error).hint(hint.to_owned())
        }
    }
}

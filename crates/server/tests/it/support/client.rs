//! Requests, and assertions on their responses, over the blocking client of `headwater-plain-http`.

use std::fmt::Display;
use std::io::{self, ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::time::Duration;

use headwater_plain_http as http;
use serde_json::Value;

/// A test that waits for longer than this is broken.
/// On a busy machine, an unoptimised server takes more than 20 s for a million messages.
const TIMEOUT: Duration = Duration::from_mins(2);

/// A request in the making.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    head: http::Request,
    body: Vec<u8>,
    chunked: bool,
}

pub(crate) fn request(method: &str, target: impl Into<String>) -> Request {
    Request { head: http::Request::new(method, target), body: Vec::new(), chunked: false }
}

pub(crate) fn get(target: impl Into<String>) -> Request {
    request("GET", target)
}

pub(crate) fn head(target: impl Into<String>) -> Request {
    request("HEAD", target)
}

pub(crate) fn put(target: impl Into<String>) -> Request {
    request("PUT", target)
}

pub(crate) fn post(target: impl Into<String>) -> Request {
    request("POST", target)
}

pub(crate) fn patch(target: impl Into<String>) -> Request {
    request("PATCH", target)
}

pub(crate) fn delete(target: impl Into<String>) -> Request {
    request("DELETE", target)
}

impl Request {
    pub(crate) fn header(mut self, name: &str, value: impl Display) -> Self {
        self.head = self.head.header(name, value);
        self
    }

    pub(crate) fn body(mut self, body: impl AsRef<[u8]>) -> Self {
        self.body = body.as_ref().to_vec();
        self
    }

    /// A body with its content type.
    pub(crate) fn typed(self, content_type: &str, body: impl AsRef<[u8]>) -> Self {
        self.header("Content-Type", content_type).body(body)
    }

    pub(crate) fn text(self, body: impl AsRef<[u8]>) -> Self {
        self.typed("text/plain", body)
    }

    pub(crate) fn json(self, body: impl AsRef<[u8]>) -> Self {
        self.typed("application/json", body)
    }

    /// The headers of an idempotent producer.
    pub(crate) fn producer(self, id: impl Display, epoch: impl Display, seq: impl Display) -> Self {
        self.header("Producer-Id", id).header("Producer-Epoch", epoch).header("Producer-Seq", seq)
    }

    /// Sends the body in one chunk, without a declared length.
    pub(crate) fn chunked(mut self) -> Self {
        self.chunked = true;
        self
    }

    fn with_framing(&self) -> http::Request {
        if !self.chunked {
            return self.head.clone().content(self.body.clone());
        }
        let size = format!("{:x}\r\n", self.body.len());
        let chunks = [size.as_bytes(), &self.body, b"\r\n0\r\n\r\n"].concat();
        self.head.clone().header("Transfer-Encoding", "chunked").content(chunks)
    }
}

/// An answer as it came.
#[derive(Debug, Clone)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: Vec<u8>,
}

impl Answer {
    fn new(http::Response { status, headers, body }: http::Response) -> Self {
        Self { status, headers, body }
    }

    /// The value of a header, which must not come twice.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let mut values = self.headers.iter().filter(|(given, _)| given.eq_ignore_ascii_case(name));
        let value = values.next().map(|(_, value)| value.as_str());
        assert!(values.next().is_none(), "{name} comes twice: {self:?}");
        value
    }

    /// The value of a header that has to be there.
    pub(crate) fn need(&self, name: &str) -> &str {
        self.header(name).unwrap_or_else(|| panic!("no {name}: {}", self.shown()))
    }

    /// The path that `Location`, or the `Link` of a refusal, leads to from that of the request.
    pub(crate) fn leads_to(&self, asked: &str) -> String {
        let link = self.header("link").and_then(|link| link.strip_prefix('<')?.split('>').next());
        let reference =
            link.or(self.header("location")).unwrap_or_else(|| panic!("{}", self.shown()));
        let mut path: Vec<&str> = asked.split('?').next().unwrap().split('/').collect();
        path.pop();
        for part in reference.split('/') {
            match part {
                "." => {}
                ".." => drop(path.pop()),
                part => path.push(part),
            }
        }
        path.join("/")
    }

    pub(crate) fn next_offset(&self) -> &str {
        self.need("stream-next-offset")
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }

    pub(crate) fn value(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}", self.shown());
        self
    }

    /// A refusal with this status and code, its body being in order. Returns the answer.
    #[track_caller]
    pub(crate) fn problem(self, status: u16, code: &str) -> Self {
        assert_eq!(self.status, status, "{}", self.shown());
        assert_eq!(self.value()["code"], code, "{}", self.shown());
        self
    }

    /// Has every one of these headers with just this value.
    #[track_caller]
    pub(crate) fn has(self, headers: &[(&str, &str)]) -> Self {
        for (name, value) in headers {
            assert_eq!(self.need(name), *value, "{name}: {}", self.shown());
        }
        self
    }

    #[track_caller]
    pub(crate) fn lacks(self, names: &[&str]) -> Self {
        for name in names {
            assert_eq!(self.header(name), None, "{}", self.shown());
        }
        self
    }

    /// What is true of every answer (`protocol.md` §2).
    #[track_caller]
    pub(crate) fn check_common(&self, request: &Request) {
        assert_eq!(self.need("x-content-type-options"), "nosniff");
        assert_eq!(self.need("cross-origin-resource-policy"), "cross-origin");
        assert_eq!(self.need("access-control-allow-origin"), "*");
        if self.status >= 400 && request.head.method() != "HEAD" {
            self.check_problem();
        }
    }

    /// RFC 9457 and the members that the server promises.
    #[track_caller]
    pub(crate) fn check_problem(&self) {
        assert_eq!(self.need("content-type"), "application/problem+json", "{}", self.shown());
        let body = self.value();
        let text = |member: &str| match &body[member] {
            Value::String(text) if !text.is_empty() => text.clone(),
            other => panic!("{member} is {other}: {}", self.shown()),
        };
        assert_eq!(body["status"], self.status, "{}", self.shown());
        let code = text("code");
        let word = |b: u8| b.is_ascii_uppercase() || b.is_ascii_digit() || b == b'_';
        assert!(code.bytes().all(word), "{code}");
        assert!(text("type").contains(&code), "{}", self.shown());
        text("title");
        text("detail");
        assert!(self.status != 413 || body["limit"].is_u64(), "{}", self.shown());
        if !body["limit_name"].is_null() {
            assert!(body["limit_name"].is_string() && body["limit"].is_u64(), "{}", self.shown());
        }
    }

    /// For the message of a failed assertion.
    pub(crate) fn shown(&self) -> String {
        let body = String::from_utf8_lossy(&self.body);
        let cut = body.char_indices().nth(600).map_or(body.len(), |(at, _)| at);
        format!("{} {:#?}\n{}", self.status, self.headers, &body[..cut])
    }
}

/// One connection: requests out, answers in.
pub(crate) struct Connection(http::Connection);

impl Connection {
    pub(crate) fn open(address: SocketAddr) -> Self {
        Self(http::Connection::new(TcpStream::connect(address).unwrap(), address, TIMEOUT).unwrap())
    }

    /// As [`Self::open`], from an address of this machine.
    pub(crate) fn open_from(from: [u8; 4], address: SocketAddr) -> Self {
        let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None);
        let socket = socket.unwrap();
        socket.bind(&SocketAddr::from((from, 0)).into()).unwrap();
        socket.connect(&address.into()).unwrap();
        Self(http::Connection::new(socket.into(), address, TIMEOUT).unwrap())
    }

    /// Sends a request and reads its answer. An answer given early must not be lost, so a failed
    /// write is none.
    pub(crate) fn round(&mut self, request: &Request) -> Answer {
        let _answered_early = self.0.send(&request.with_framing()).is_err();
        self.answer(request.head.method())
    }

    pub(crate) fn send(&mut self, request: &Request) {
        self.0.send(&request.with_framing()).unwrap();
    }

    pub(crate) fn write(&mut self, bytes: &[u8]) {
        self.0.socket().get_ref().write_all(bytes).unwrap();
    }

    /// Says that nothing more will be sent.
    pub(crate) fn finish_writing(&mut self) {
        self.0.socket().get_ref().shutdown(Shutdown::Write).unwrap();
    }

    /// The answer to a request of `method`, body and all.
    pub(crate) fn answer(&mut self, method: &str) -> Answer {
        Answer::new(self.0.receive(method).unwrap())
    }

    /// The head of an answer only.
    pub(crate) fn answer_head(&mut self) -> Answer {
        Answer::new(self.0.receive_head().unwrap().0)
    }

    /// The next chunk of a body; nothing behind the last; an error when the connection ends first.
    pub(crate) fn chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.0.chunk().inspect_err(|error| assert_ne!(error.kind(), ErrorKind::InvalidData))
    }

    /// The next `len` bytes of a body.
    pub(crate) fn bytes(&mut self, len: usize) -> Vec<u8> {
        self.try_bytes(len).unwrap()
    }

    /// The same, or an error if the connection ends first.
    pub(crate) fn try_bytes(&mut self, len: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; len];
        self.0.socket().read_exact(&mut bytes).map(|()| bytes)
    }

    /// Whatever comes until the server closes the connection.
    pub(crate) fn rest(&mut self) -> Vec<u8> {
        let mut rest = Vec::new();
        self.0.socket().read_to_end(&mut rest).unwrap();
        rest
    }

    /// How many bytes come until the connection ends, in whatever way.
    pub(crate) fn rest_until_cut(&mut self) -> usize {
        let mut rest = Vec::new();
        drop(self.0.socket().read_to_end(&mut rest));
        rest.len()
    }
}

//! A small HTTP client with one blocking connection. It never repeats a write, since the torture
//! test must find out whether a request without a response was executed. A connection can also
//! receive a webhook.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::addresses::Addresses;

/// Longer waits are reported as a hang of the server.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum header line.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// Maximum body.
const BODY_BYTES_MAX: usize = 512 * 1024 * 1024;

/// A request without a response.
#[derive(Debug)]
pub enum Lost {
    /// Nothing was sent, so the request was not executed.
    NotSent,
    /// The request may have been executed.
    Unknown(io::Error),
}

impl Lost {
    /// Whether this was a timeout and not a closed connection.
    pub fn is_hang(&self) -> bool {
        matches!(self, Self::Unknown(error)
            if matches!(error.kind(), ErrorKind::TimedOut | ErrorKind::WouldBlock))
    }
}

impl From<io::Error> for Lost {
    fn from(error: io::Error) -> Self {
        Self::Unknown(error)
    }
}

/// A request's head and body.
#[derive(Debug, Clone)]
pub struct Request {
    method: &'static str,
    path: String,
    headers: Vec<(&'static str, String)>,
    body: Vec<u8>,
}

impl Request {
    /// A request without headers and body.
    pub fn new(method: &'static str, path: impl Into<String>) -> Self {
        Self { method, path: path.into(), headers: Vec::new(), body: Vec::new() }
    }

    /// Adds a header.
    #[must_use]
    pub fn header(mut self, name: &'static str, value: impl std::fmt::Display) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// Sets the body.
    #[must_use]
    pub fn body(mut self, content_type: &str, body: Vec<u8>) -> Self {
        self.body = body;
        self.header("Content-Type", content_type)
    }

    /// Sets the body without a content type.
    #[must_use]
    pub fn content(mut self, body: Vec<u8>) -> Self {
        self.body = body;
        self
    }

    /// Sets a JSON body.
    #[must_use]
    pub fn json(self, body: &Value) -> Self {
        self.body("application/json", body.to_string().into_bytes())
    }

    /// Method and path, for error messages.
    pub fn brief(&self) -> String {
        format!("{} {}", self.method, self.path)
    }

    /// Its method.
    pub fn method(&self) -> &'static str {
        self.method
    }

    fn encode(&self, host: SocketAddr) -> Vec<u8> {
        let mut head = format!("{} {} HTTP/1.1\r\nHost: {host}\r\n", self.method, self.path);
        let len = self.body.len().to_string();
        let has_body = !self.body.is_empty() || matches!(self.method, "PUT" | "POST");
        let own = has_body.then_some(("Content-Length", &len));
        for (name, value) in self.headers.iter().map(|(name, value)| (*name, value)).chain(own) {
            head.extend([name, ": ", value, "\r\n"]);
        }
        head.push_str("\r\n");
        let mut bytes = head.into_bytes();
        bytes.extend_from_slice(&self.body);
        bytes
    }
}

/// A response.
#[derive(Debug, Clone)]
pub struct Response {
    /// The status code.
    pub status: u16,
    headers: Vec<(String, String)>,
    /// The whole body.
    pub body: Vec<u8>,
}

impl Response {
    /// The value of a header; `name` in lower case.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(is, _)| is == name).map(|(_, value)| value.as_str())
    }

    /// A header that is a number.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.header(name)?.parse().ok()
    }

    /// A header that is either absent or `true`.
    pub fn flag(&self, name: &str) -> bool {
        self.header(name) == Some("true")
    }

    /// The body as JSON; null if it is something else.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }

    /// Status and beginning of the body, for error messages.
    pub fn brief(&self) -> String {
        format!("{} {}", self.status, crate::message::excerpt_long(&self.body))
    }
}

/// Length or encoding of a body.
#[derive(Clone, Copy)]
enum Framing {
    Length(usize),
    Chunked,
}

/// One connection.
#[derive(Debug)]
pub struct Connection {
    stream: BufReader<TcpStream>,
    host: SocketAddr,
}

impl Connection {
    /// Connects.
    pub fn open(host: SocketAddr) -> Result<Self, Lost> {
        Self::with_timeout(host, ANSWER_TIMEOUT)
    }

    /// Connects to the next of the running servers.
    pub fn to_any(addresses: &Addresses) -> Result<Self, Lost> {
        Self::with_timeout(addresses.next().ok_or(Lost::NotSent)?, addresses.timeout)
    }

    /// Connects. A longer wait than `timeout` counts as a hang.
    pub fn with_timeout(host: SocketAddr, timeout: Duration) -> Result<Self, Lost> {
        let stream = TcpStream::connect(host).map_err(|_refused| Lost::NotSent)?;
        Ok(Self::new(stream, host, timeout)?)
    }

    /// Accepts a connection, and reads the body of its request.
    pub fn accept(listener: &TcpListener) -> io::Result<(Self, Vec<u8>)> {
        let (stream, host) = listener.accept()?;
        stream.set_nonblocking(false)?;
        let mut connection = Self::new(stream, host, ANSWER_TIMEOUT)?;
        let _request_line = connection.line()?;
        let (_, framing) = connection.headers()?;
        let body = connection.body(framing)?;
        Ok((connection, body))
    }

    /// Answers the request of an accepted connection. Its sender may have been killed.
    pub fn respond(mut self, status: &str, body: &str) {
        let text = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        self.stream.get_mut().write_all(text.as_bytes()).ok();
    }

    fn new(stream: TcpStream, host: SocketAddr, timeout: Duration) -> io::Result<Self> {
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        Ok(Self { stream: BufReader::with_capacity(64 * 1024, stream), host })
    }

    /// Sends a request without waiting for the response.
    pub fn send(&mut self, request: &Request) -> io::Result<()> {
        self.stream.get_mut().write_all(&request.encode(self.host))
    }

    /// Sends a request whose last bytes are missing.
    pub fn send_all_but(&mut self, missing: u64, request: &Request) -> io::Result<()> {
        let bytes = request.encode(self.host);
        let missing = usize::try_from(missing).unwrap_or(usize::MAX);
        self.stream.get_mut().write_all(&bytes[..bytes.len().saturating_sub(missing)])
    }

    /// Reads the next response. `method` is the request's.
    pub fn receive(&mut self, method: &str) -> io::Result<Response> {
        let (mut response, framing) = self.head()?;
        if method == "HEAD" || matches!(response.status, 204 | 304) {
            return Ok(response);
        }
        response.body = self.body(framing)?;
        Ok(response)
    }

    fn body(&mut self, framing: Framing) -> io::Result<Vec<u8>> {
        let mut body = Vec::new();
        match framing {
            Framing::Length(len) => {
                body = vec![0; len];
                self.stream.read_exact(&mut body)?;
            }
            Framing::Chunked => {
                while let Some(chunk) = self.chunk()? {
                    body.extend_from_slice(&chunk);
                    if body.len() > BODY_BYTES_MAX {
                        return Err(broken("the body has no end"));
                    }
                }
            }
        }
        Ok(body)
    }

    /// Reads a response head. [`Self::chunk`] reads a chunked body.
    pub fn receive_head(&mut self) -> io::Result<(Response, bool)> {
        let (response, framing) = self.head()?;
        Ok((response, matches!(framing, Framing::Chunked)))
    }

    fn head(&mut self) -> io::Result<(Response, Framing)> {
        let line = self.line()?;
        let status = line.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3));
        let status = status.and_then(|status| status.parse().ok());
        let status = status.ok_or_else(|| broken("the response has no status line"))?;
        let (headers, framing) = self.headers()?;
        Ok((Response { status, headers, body: Vec::new() }, framing))
    }

    fn headers(&mut self) -> io::Result<(Vec<(String, String)>, Framing)> {
        let mut headers = Vec::new();
        let mut framing = Framing::Length(0);
        loop {
            let line = self.line()?;
            if line.is_empty() {
                break;
            }
            let (name, value) = line.split_once(':').ok_or_else(|| broken("invalid header"))?;
            let (name, value) = (name.to_ascii_lowercase(), value.trim().to_owned());
            match name.as_str() {
                "content-length" => {
                    let len = value.parse().ok().filter(|len| *len <= BODY_BYTES_MAX);
                    framing = Framing::Length(len.ok_or_else(|| broken("invalid Content-Length"))?);
                }
                "transfer-encoding" => framing = Framing::Chunked,
                _ => {}
            }
            headers.push((name, value));
        }
        Ok((headers, framing))
    }

    /// Reads the next chunk; `None` after the last one.
    pub fn chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        let line = self.line()?;
        let len = usize::from_str_radix(line.trim(), 16).ok().filter(|len| *len <= BODY_BYTES_MAX);
        let len = len.ok_or_else(|| broken("a chunk has no length"))?;
        let mut chunk = vec![0; len];
        self.stream.read_exact(&mut chunk)?;
        if !self.line()?.is_empty() {
            return Err(broken("a chunk does not end"));
        }
        Ok(Some(chunk).filter(|chunk| !chunk.is_empty()))
    }

    fn line(&mut self) -> io::Result<String> {
        let mut line = Vec::new();
        self.stream.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)?;
        if line.pop() != Some(b'\n') {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        if line.last() == Some(&b'\r') {
            line.pop();
        }
        String::from_utf8(line).map_err(|_bytes| broken("a header is not text"))
    }
}

fn broken(what: &'static str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}

/// A client with a keep-alive connection.
#[derive(Debug)]
pub struct Client {
    addresses: Addresses,
    connection: Option<Connection>,
    /// Number of sent requests for which [`Self::receive`] is still to be called.
    in_flight: usize,
    has_failed: bool,
    read_retries: u32,
}

impl Client {
    /// A client of the running servers. It connects when needed.
    pub fn new(addresses: &Addresses) -> Self {
        Self::with_read_retries(addresses, 0)
    }

    /// A client that repeats a failed GET or HEAD.
    pub fn with_read_retries(addresses: &Addresses, read_retries: u32) -> Self {
        let addresses = addresses.clone();
        Self { addresses, connection: None, in_flight: 0, has_failed: false, read_retries }
    }

    /// Whether the last request got 503 or no response.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Sends a request and waits for the response.
    pub fn call(&mut self, request: &Request) -> Result<Response, Lost> {
        let is_read = matches!(request.method, "GET" | "HEAD");
        let mut retries = if is_read { self.read_retries } else { 0 };
        loop {
            let answer = self.send(request).and_then(|()| self.receive(request.method));
            if !self.has_failed || retries == 0 || answer.as_ref().is_err_and(Lost::is_hang) {
                return answer;
            }
            retries -= 1;
        }
    }

    /// Sends a request without waiting. [`Self::receive`] returns the responses in order.
    pub fn send(&mut self, request: &Request) -> Result<(), Lost> {
        if self.has_failed {
            thread::sleep(self.addresses.backoff);
        }
        let sent = self.connect().and_then(|connection| Ok(connection.send(request)?));
        self.has_failed = sent.is_err();
        sent.inspect(|()| self.in_flight += 1).inspect_err(|_lost| self.connection = None)
    }

    /// Waits for the next response.
    pub fn receive(&mut self, method: &str) -> Result<Response, Lost> {
        self.in_flight -= 1;
        let Some(connection) = &mut self.connection else {
            return Err(Lost::Unknown(ErrorKind::NotConnected.into()));
        };
        let answer = connection.receive(method);
        self.has_failed = answer.as_ref().map_or(true, |answer| answer.status == 503);
        if answer.as_ref().map_or(true, |answer| answer.header("connection") == Some("close")) {
            self.connection = None;
        }
        Ok(answer?)
    }

    fn connect(&mut self) -> Result<&mut Connection, Lost> {
        match &mut self.connection {
            Some(connection) => Ok(connection),
            // A response on a new connection would be taken for that of an earlier request.
            None if self.in_flight > 0 => Err(Lost::NotSent),
            none => Ok(none.insert(Connection::to_any(&self.addresses)?)),
        }
    }
}

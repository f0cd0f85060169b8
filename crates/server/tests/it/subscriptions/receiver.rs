//! A receiver of webhooks on loopback. The test accepts each request and decides on its answer.

use std::collections::BTreeMap;
use std::io::{BufReader, ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use headwater_plain_http::Received;
use serde_json::Value;

use crate::metrics::reaches;
use crate::support::{Headwater, eventually};

/// Several rounds of webhooks. A slow machine can hide a wrong request, but cannot fail a test.
const SILENCE: Duration = Duration::from_millis(200);

const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) const DONE: &str = r#"{"done":true}"#;

pub(super) struct Receiver(TcpListener);

impl Receiver {
    pub(super) fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
    }

    pub(super) fn host(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/hook?a=1", self.host())
    }

    pub(super) fn accept(&self) -> TcpStream {
        let mut accepted = None;
        eventually("a webhook", || {
            accepted = self.0.accept().ok();
            accepted.is_some()
        });
        let (socket, _) = accepted.unwrap();
        socket.set_nonblocking(false).unwrap();
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.set_write_timeout(Some(TIMEOUT)).unwrap();
        socket
    }

    pub(super) fn next(&self) -> Webhook {
        Webhook::read(self.accept())
    }

    #[track_caller]
    pub(super) fn gets_no_connection(&self) {
        std::thread::sleep(SILENCE);
        assert_eq!(self.0.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

/// A request that waits for its answer.
pub(super) struct Webhook<S = TcpStream> {
    pub(super) request_line: String,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
    pub(super) wake: Value,
    pub(super) socket: S,
}

impl<S: Read + Write> Webhook<S> {
    pub(super) fn read(socket: S) -> Self {
        let mut reader = BufReader::new(socket);
        let Received { line: request_line, headers, body } = Received::read(&mut reader).unwrap();
        let headers: BTreeMap<_, _> = headers.into_iter().collect();
        assert!(headers.contains_key("content-length"), "{headers:?}");
        let wake = serde_json::from_slice(&body).unwrap();
        Self { request_line, headers, body, wake, socket: reader.into_inner() }
    }

    /// Sends any text, closes the connection, and returns the wake.
    pub(super) fn answer_raw(mut self, text: &str) -> Value {
        let _the_server_may_stop_reading = self.socket.write_all(text.as_bytes()).is_err();
        self.wake
    }

    pub(super) fn answer(self, status: u16, body: &str) -> Value {
        let len = body.len();
        self.answer_raw(&format!("HTTP/1.1 {status} X\r\nContent-Length: {len}\r\n\r\n{body}"))
    }

    pub(super) fn done(self) -> Value {
        self.answer(200, DONE)
    }
}

/// Waits until the server has recorded the results of all webhooks but `count`.
pub(super) fn in_flight(server: &Headwater, count: u32) {
    reaches(server, "headwater_webhooks_in_flight", count.into());
}

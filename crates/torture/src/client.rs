//! A client of the running servers. It never repeats a write, since the torture test must find out
//! whether a request without a response was executed.

use std::io::ErrorKind;
use std::thread;
use std::time::Duration;

use headwater_plain_http::{Connection, Lost, Request, Response};

use crate::addresses::Addresses;

/// A client with a keep-alive connection.
#[derive(Debug)]
pub struct Client {
    addresses: Addresses,
    connection: Option<Connection>,
    /// Number of sent requests for which [`Self::receive`] is still to be called.
    in_flight: usize,
    has_failed: bool,
    read_retries: u32,
    think_time: Duration,
}

impl Client {
    /// A worker's client of the running servers. It connects when needed.
    pub fn new(addresses: &Addresses) -> Self {
        Self { think_time: addresses.think_time, ..Self::with_read_retries(addresses, 0) }
    }

    /// A client that repeats a failed GET or HEAD, and has no think time.
    pub fn with_read_retries(addresses: &Addresses, read_retries: u32) -> Self {
        let (addresses, think_time) = (addresses.clone(), Duration::ZERO);
        Self {
            addresses,
            connection: None,
            in_flight: 0,
            has_failed: false,
            read_retries,
            think_time,
        }
    }

    /// Whether the last request got 503 or no response.
    pub fn has_failed(&self) -> bool {
        self.has_failed
    }

    /// Sends a request and waits for the response.
    pub fn call(&mut self, request: &Request) -> Result<Response, Lost> {
        let is_read = matches!(request.method(), "GET" | "HEAD");
        let mut retries = if is_read { self.read_retries } else { 0 };
        loop {
            let answer = self.send(request).and_then(|()| self.receive(request.method()));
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
        if self.in_flight == 0 {
            thread::sleep(self.think_time);
            self.connection.take_if(|connection| !self.addresses.is_reachable(connection.host()));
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
            none => Ok(none.insert(self.addresses.connect()?)),
        }
    }
}

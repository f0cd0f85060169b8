//! Receivers of webhooks on loopback.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;

use headwater_plain_http::Connection;
use serde_json::Value;

/// The response of a receiver.
#[derive(Debug, Clone, Copy)]
pub enum Reply {
    /// 200 with `{"done":true}`.
    Done,
    /// 202: callbacks follow.
    Accepted,
    /// 500.
    Failed,
}

/// A request that a receiver has answered.
#[derive(Debug)]
pub struct Webhook {
    /// The receiver.
    pub url: String,
    /// The body of the request.
    pub body: Value,
    /// The response.
    pub reply: Reply,
}

/// A receiver. Dropping it ends its thread.
pub struct Receiver {
    address: SocketAddr,
    received: mpsc::Receiver<(Value, Reply)>,
}

impl Receiver {
    /// Starts a receiver that repeats `replies` in their order.
    pub fn start(replies: &'static [Reply]) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let (sender, received) = mpsc::channel();
        std::thread::spawn(move || {
            replies.iter().cycle().try_for_each(|reply| {
                let (connection, body) = Connection::accept(&listener).ok()?;
                sender.send((serde_json::from_slice(&body).ok()?, *reply)).ok()?;
                let (status, body) = match reply {
                    Reply::Done => ("200 OK", r#"{"done":true}"#),
                    Reply::Accepted => ("202 Accepted", ""),
                    Reply::Failed => ("500 Internal Server Error", ""),
                };
                connection.respond(&format!("{status}\r\nConnection: close"), body);
                Some(())
            })
        });
        Self { address, received }
    }

    /// Its URL.
    pub fn url(&self) -> String {
        format!("http://{}/hook", self.address)
    }

    /// The requests since the last call.
    pub fn take(&self) -> impl Iterator<Item = Webhook> {
        self.received.try_iter().map(|(body, reply)| Webhook { url: self.url(), body, reply })
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        // A connection without a request ends the thread.
        drop(TcpStream::connect(self.address));
    }
}

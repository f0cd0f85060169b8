//! One connection to a server, for requests that no verb of the binary makes.

pub(crate) use headwater_plain_http::Response as Answer;
use headwater_plain_http::{Connection, Request};

use crate::support::Server;

/// One connection to a server.
pub(crate) struct Wire(Connection);

impl Wire {
    pub(crate) fn open(server: &Server) -> Self {
        let address = server.url.strip_prefix("http://").expect("a URL");
        Self(Connection::open(address.parse().expect("an address")).expect("it listens"))
    }

    /// Sends a request with further headers.
    pub(crate) fn send(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Answer {
        let mut request = Request::new(method, path).content(body.to_vec());
        for (name, value) in headers {
            request = request.header(name, value);
        }
        self.0.send(&request).and_then(|()| self.0.receive(method)).expect("a response")
    }

    /// Sends a request with text, or with nothing; the status and the body.
    pub(crate) fn ask(&mut self, method: &str, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let answer = self.send(method, path, &[("Content-Type", "text/plain")], body);
        (answer.status, answer.body)
    }

    /// The whole stream.
    pub(crate) fn read(&mut self, path: &str) -> Vec<u8> {
        let (status, body) = self.ask("GET", path, b"");
        assert_eq!(status, 200, "{path}");
        body
    }
}

//! The entry point.

use std::sync::Arc;
use std::time::Duration;

use crate::bucket::Bucket;
use crate::error::Result;
use crate::session::Session;
use crate::stream::Stream;

/// A client of one server. Clones and handles share its connections, also between threads.
#[derive(Debug, Clone)]
pub struct Headwater {
    session: Session,
}

impl Headwater {
    /// A client of the server at `url`, with an API key or JWT. Sends no request.
    pub fn new(url: &str, token: Option<&str>) -> Self {
        let client = Self { session: Session::new(url) };
        match token.map(str::to_owned) {
            Some(token) => client.with_token_source(move || token.clone()),
            None => client,
        }
    }

    /// Calls `source` for the credential of each request, so that it can be renewed.
    #[must_use]
    pub fn with_token_source(
        mut self,
        source: impl Fn() -> String + Send + Sync + 'static,
    ) -> Self {
        self.session.token = Some(Arc::new(source));
        self
    }

    /// How long a request is repeated while the server is unavailable. Default: 60 seconds.
    #[must_use]
    pub fn retry_for(mut self, duration: Duration) -> Self {
        self.session.retry_for = duration;
        self
    }

    /// Uses the certificates, proxy and connection pool of `agent`.
    #[must_use]
    pub fn with_agent(mut self, agent: ureq::Agent) -> Self {
        self.session.agent = agent;
        self
    }

    /// A handle of a bucket. Checks the id, and sends no request.
    pub fn bucket(&self, id: &str) -> Result<Bucket> {
        Bucket::new(self.session.clone(), id)
    }

    /// A handle of `demo/a`, `ds/demo/a` or `v1/stream/a/b`. Checks the path, and sends no request.
    pub fn stream(&self, path: &str) -> Result<Stream> {
        Stream::new(self.session.clone(), path)
    }
}

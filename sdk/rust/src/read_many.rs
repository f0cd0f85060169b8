//! One request to `/-/read` for the next page of many streams. It does not wait for messages.

use std::collections::HashMap;
use std::time::Duration;

use http::Method;
use serde_json::{Map, json};
use tokio::time::timeout;

use crate::follow::{Entry, read_route};
use crate::page::Batch;
use crate::response::silence;
use crate::retry::Attempt;
use crate::session::Session;
use crate::short_wait::Retried;

/// A proxy that has consumed the body of a request leaves the server waiting for it.
pub(crate) const BODY_DEADLINE: Duration = Duration::from_secs(5);

/// Where the read of a stream begins.
pub(crate) struct Cursor<'a> {
    pub(crate) stream: &'a str,
    pub(crate) offset: &'a str,
    pub(crate) incarnation: Option<&'a str>,
}

/// The route for the streams of one bucket, or of the base surface.
pub(crate) struct ReadMany {
    session: Session,
    route: String,
}

impl ReadMany {
    pub(crate) fn new(session: &Session, scope: &str, has_times: bool) -> Self {
        Self { session: session.clone(), route: read_route(scope, has_times) }
    }

    /// Otherwise each stream needs a request of its own.
    pub(crate) fn is_available(&self) -> bool {
        self.session.settings.groups_reads() && !self.session.pauses.has(&self.pause_key())
    }

    pub(crate) fn pause(&self) {
        self.session.pauses.add(&self.pause_key());
    }

    /// One attempt, whose response has to begin within `deadline`. Returns the batches of the
    /// streams that could be read, by their names.
    pub(crate) async fn attempt(
        &self,
        cursors: Vec<Cursor<'_>>,
        deadline: Duration,
    ) -> Attempt<HashMap<String, Batch>> {
        let position = |Cursor { stream, offset, incarnation }: Cursor<'_>| {
            (stream.to_owned(), json!({ "offset": offset, "incarnation": incarnation }))
        };
        let streams: Map<_, _> = cursors.into_iter().map(position).collect();
        let request = self.session.request(Method::POST, &self.route);
        let request = request.json_body(&json!({ "streams": streams }));
        let token = request.authorize().await?;
        let response = timeout(deadline, request.open_with(token, Retried::No)).await;
        let body = response.map_err(|_elapsed| silence())??.into_body();
        let entries = Entry::parse_all(&body.collect().await?)?;
        Ok(entries.into_iter().filter_map(|entry| Some((entry.stream, entry.batch?))).collect())
    }

    /// A proxy can refuse these long bodies, and still pass on those of live readers.
    fn pause_key(&self) -> String {
        format!("{} for groups", self.route)
    }
}

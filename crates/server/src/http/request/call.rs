//! What a handler gets and returns.

use std::pin::Pin;
use std::sync::Arc;

use http::request::Parts;
use http::{Method, StatusCode};

use super::body::RequestBody;
use crate::http::App;
use crate::http::response::respond::{Answer, Failure};

/// The arguments of every handler.
pub(crate) struct Call<'a> {
    pub(crate) app: &'a Arc<App>,
    pub(crate) head: &'a Parts,
    pub(crate) body: &'a mut RequestBody,
}

impl<'a> Call<'a> {
    /// The last segment of the path, still percent-encoded.
    pub(crate) fn last_segment(&self) -> &'a str {
        let path = self.head.uri.path();
        path.rsplit('/').next().unwrap_or_default()
    }
}

/// The future of a response. Each handler's future is boxed, so that it takes only the memory it
/// needs.
pub(crate) type Answering<'a> = Pin<Box<dyn Future<Output = Answer> + Send + 'a>>;

/// Runs a handler that reads or writes the body of a snapshot. Its permit for a file descriptor is
/// held until the response is sent.
pub(crate) async fn with_file(
    app: &App,
    head: &Parts,
    answering: impl Future<Output = Answer>,
) -> Answer {
    if head.method == Method::HEAD {
        return answering.await;
    }
    let file = app.file()?;
    let mut reply = answering.await?;
    reply.body_mut().hold(file);
    Ok(reply)
}

/// The failure of a path that names nothing.
pub(crate) fn nothing_here() -> Failure {
    Failure::problem(StatusCode::NOT_FOUND, "NOT_FOUND", "Not found", "This path does not exist.")
}

//! What a handler gets and returns.

use std::pin::Pin;
use std::sync::Arc;

use http::Method;

use super::App;
use crate::http::{HandlerResult, Head, RequestBody};
use crate::node::OwnerHandle;
use crate::node::cluster::Cluster;

/// What health checks and metrics get. No other handler learns the role of its node.
#[derive(Clone)]
pub(crate) enum Node {
    Owner(OwnerHandle),
    Standby(Arc<Cluster>),
}

/// What every handler gets, besides the argument that its route allows.
pub(crate) struct Call<'a> {
    pub(crate) app: &'a Arc<App>,
    pub(crate) head: &'a Head,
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
pub(crate) type HandlerFuture<'a> = Pin<Box<dyn Future<Output = HandlerResult> + Send + 'a>>;

/// Runs a handler that reads or writes the body of a snapshot. Its permit for a file descriptor is
/// held until the response is sent.
pub(crate) async fn with_file(
    app: &App,
    head: &Head,
    answering: impl Future<Output = HandlerResult>,
) -> HandlerResult {
    if head.method == Method::HEAD {
        return answering.await;
    }
    let file = app.budgets.file(app.access.tenant_of(head))?;
    let mut reply = answering.await?;
    reply.body_mut().hold(file);
    Ok(reply)
}

//! What carries a request: hyper's client, or the application's own HTTP client.

mod body;
mod connections;
mod failure;
#[cfg(feature = "reqwest")]
mod reqwest;
mod tls;
mod upload;

use std::io::{self, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt as _, TryStreamExt as _};
use headwater_connector::{Connector, Peer, Proxies};
use http::header::CONTENT_LENGTH;
use http::{Request, Response};
use http_body_util::{Either, Full};
use tokio::time::timeout;

pub(crate) use self::body::Body;
use self::connections::Connections;
pub use self::connections::IdleConnections;
use self::failure::Silence;
pub use self::failure::is_dead;
pub(crate) use self::failure::of_io;
use crate::error::Result;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// The pieces of a response's body, as they arrive.
pub type ResponseBody = BoxStream<'static, Result<Bytes>>;

/// The result of [`HttpClient::send`].
pub type ResponseFuture = BoxFuture<'static, Result<Response<ResponseBody>>>;

/// An HTTP client of the application. With the feature `reqwest`, `reqwest::Client` is one.
pub trait HttpClient: Send + Sync + 'static {
    /// Sends a request once, and returns when the head of the response has arrived.
    ///
    /// Each status is a success here. [`Network`](crate::HeadwaterError::Network) is retried, and
    /// [`Invalid`](crate::HeadwaterError::Invalid) is not. Dropping the future or the body ends the
    /// request.
    fn send(&self, request: Request<Bytes>) -> ResponseFuture;
}

type Chunks = BoxStream<'static, io::Result<Bytes>>;

/// Sends requests. A raw request needs the kind of an I/O error, and all others call [`of_io`].
#[derive(Clone)]
pub(crate) enum Transport {
    Hyper(Arc<Connections>),
    Own(Arc<dyn HttpClient>),
}

impl Default for Transport {
    fn default() -> Self {
        let connector = Connector::new(Proxies::from_env(), CONNECT_TIMEOUT, tls::on_first_use());
        Self::hyper(connector, IdleConnections::default())
    }
}

impl Transport {
    pub(crate) fn hyper(connector: Connector, idle: IdleConnections) -> Self {
        Self::Hyper(Arc::new(Connections::new(connector, idle)))
    }

    /// Waits `head_limit` for the response to begin, and then `limit` for each part of its body.
    pub(crate) async fn send(
        &self,
        mut request: Request<Bytes>,
        head_limit: Duration,
        limit: Duration,
    ) -> io::Result<Response<Body>> {
        let peer = matches!(self, Self::Hyper(_)).then(|| Peer::of(&mut request));
        let response = async {
            match self {
                Self::Hyper(connections) => {
                    connections.send(request.map(Full::new).map(Either::Left)).await
                }
                Self::Own(client) => {
                    let response = client.send(request).await.map_err(io::Error::other)?;
                    Ok(response.map(|chunks| chunks.map_err(io::Error::other).boxed()))
                }
            }
        };
        let Ok(response) = timeout(head_limit, response).await else {
            if let (Self::Hyper(connections), Some(peer)) = (self, &peer) {
                connections.avoid(peer, head_limit);
            }
            return Err(self.silence());
        };
        Ok(Body::of(response?, limit, self))
    }

    /// Sends `input` as the body, and fails after `limit` without progress. Reading `input` blocks,
    /// so only the thread of a blocking call may poll this.
    pub(crate) async fn upload(
        &self,
        mut request: Request<Bytes>,
        input: &mut dyn Read,
        length: Option<u64>,
        limit: Duration,
    ) -> io::Result<Response<Body>> {
        let mut input = input.take(length.unwrap_or(u64::MAX));
        let Self::Hyper(connections) = self else {
            let mut whole = Vec::new();
            let read = input.read_to_end(&mut whole)?;
            if length.is_some_and(|length| (read as u64) < length) {
                let why = "the body is shorter than its length";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, why));
            }
            request.headers_mut().insert(CONTENT_LENGTH, read.into());
            let head_limit = with_time_to_send(limit, read);
            return self.send(request.map(|_| whole.into()), head_limit, limit).await;
        };
        let response =
            upload::send(connections, request.map(drop), &mut input, length, limit).await?;
        Ok(Body::of(response, limit, self))
    }

    fn silence(&self) -> io::Error {
        match self {
            Self::Hyper(connections) => connections.silence(),
            Self::Own(_) => Silence { has_answered: false }.into(),
        }
    }
}

/// The progress of a body that is sent whole is not visible, so each 32 KiB add a second.
pub(crate) fn with_time_to_send(limit: Duration, body_bytes: usize) -> Duration {
    const BYTES_PER_SECOND: usize = 32 << 10;
    limit.saturating_add(Duration::from_secs((body_bytes / BYTES_PER_SECOND) as u64))
}

//! The HTTP/1.1 connections to receivers. Unused ones share the file descriptors of webhooks with
//! those in use, and are closed first when these run out.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::webhook_url::WebhookUrl;
use http_body_util::Full;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::Instant;

/// The longest head and the longest body of a response that are read, in bytes.
pub(super) const RESPONSE_BYTES_MAX: usize = 32 * 1024;

/// How long an unused connection is kept. Node.js and Uvicorn close theirs after 5 s.
const IDLE_MAX: Duration = Duration::from_secs(4);

/// An older connection is not used again, so that a new address of the host takes effect.
const AGE_MAX: Duration = Duration::from_mins(1);

pub(super) struct Connections {
    permits: Arc<Semaphore>,
    /// With the time of their last use, the newest one last.
    idle: Mutex<VecDeque<(Connection, Instant)>>,
}

/// Dropping a connection closes it.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Full<Bytes>>,
    url: WebhookUrl,
    opened_at: Instant,
    task: AbortHandle,
    _permit: OwnedSemaphorePermit,
}

impl Connections {
    pub(super) fn new(connections_max: usize) -> Self {
        Self { permits: crate::common::limits::permits(connections_max), idle: Mutex::default() }
    }

    /// An unused connection with the scheme, host and port of `url`.
    pub(super) fn take(&self, url: &WebhookUrl) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let at = idle.iter().rposition(|(it, _)| {
            (it.url.authority(), it.url.is_https()) == (url.authority(), url.is_https())
                && it.sender.is_ready()
        })?;
        Some(idle.remove(at)?.0)
    }

    /// Keeps a connection whose response is complete.
    pub(super) fn put(&self, connection: Connection) {
        if connection.opened_at.elapsed() < AGE_MAX && !connection.sender.is_closed() {
            self.idle.lock().push_back((connection, Instant::now()));
        }
    }

    pub(super) fn close_idle(&self) {
        let mut idle = self.idle.lock();
        while idle.pop_front_if(|(_, since)| since.elapsed() >= IDLE_MAX).is_some() {}
    }

    /// The permit for a new connection. `None` if all connections are in use.
    pub(super) fn permit(&self) -> Option<OwnedSemaphorePermit> {
        if self.permits.available_permits() == 0 {
            self.idle.lock().pop_front();
        }
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }
}

impl Connection {
    pub(super) async fn start(
        socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        url: &WebhookUrl,
        permit: OwnedSemaphorePermit,
    ) -> hyper::Result<Self> {
        let mut http1 = Builder::new();
        let handshake = http1.max_buf_size(RESPONSE_BYTES_MAX).handshake(TokioIo::new(socket));
        let (sender, connection) = handshake.await?;
        // An error of the connection also ends the response, which reports it.
        let task = tokio::spawn(connection).abort_handle();
        Ok(Self { sender, url: url.clone(), opened_at: Instant::now(), task, _permit: permit })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

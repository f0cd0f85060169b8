//! The HTTP/1.1 connections of a worker to the owner. Each request has one of its own, so a slow
//! client delays nobody else.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, header};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::super::RequestBody;
use super::upload::{self, Upload};
use crate::certificates::{Current, to_owner};
use crate::node_url::NodeUrl;

/// How long a new connection may take, with the lookup of the host, TLS and the ping.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long an unused connection is kept.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// The interval of TCP keep-alive probes, and the time without an acknowledgement after which a
/// connection fails. The owner does not change if only the network between the nodes is broken.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The largest buffer of a connection in each direction, in bytes.
const BUFFER_BYTES_MAX: usize = 64 * 1024;

/// Opens connections, and keeps the unused ones.
pub(super) struct Pool {
    tls: Option<Current>,
    /// The file descriptors for connections, shared by all workers.
    permits: Arc<Semaphore>,
    /// With the time of their last use, the newest one last.
    idle: Mutex<Vec<(Connection, Instant)>>,
}

/// A connection to the owner of `epoch`. Dropping it closes it, which ends its request.
pub(super) struct Connection {
    pub(super) sender: SendRequest<Upload>,
    pub(super) epoch: u64,
    task: AbortHandle,
}

impl Pool {
    pub(super) fn new(tls: Option<Current>, connections: usize) -> Arc<Self> {
        let permits = Arc::new(Semaphore::new(connections.min(Semaphore::MAX_PERMITS)));
        Arc::new(Self { tls, permits, idle: Mutex::default() })
    }

    pub(super) fn for_worker(&self) -> Arc<Self> {
        let (tls, permits) = (self.tls.clone(), Arc::clone(&self.permits));
        Arc::new(Self { tls, permits, idle: Mutex::default() })
    }

    /// An unused connection to the owner of `epoch`.
    pub(super) fn take(&self, epoch: u64) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let at = idle.iter().rposition(|(it, _)| it.epoch == epoch && it.sender.is_ready())?;
        Some(idle.remove(at).0)
    }

    /// Keeps a connection whose response is complete.
    pub(super) fn put(&self, connection: Connection) {
        self.idle.lock().push((connection, Instant::now()));
    }

    /// Closes unused connections well before the owner does, at `idle_timeout`. Otherwise a write
    /// could cross the close, and its effect would be unknown.
    pub(super) fn close_idle(&self, idle_timeout: Duration) {
        let longest = IDLE_MAX.min(idle_timeout / 2);
        self.idle.lock().retain(|(it, since)| since.elapsed() < longest && !it.sender.is_closed());
    }

    /// The permit for a new connection, if a file descriptor is left.
    pub(super) fn permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.permits).try_acquire_owned().ok()
    }

    pub(super) async fn connect(
        &self,
        epoch: u64,
        owner: &NodeUrl,
        is_for_write: bool,
        permit: OwnedSemaphorePermit,
    ) -> io::Result<Connection> {
        let connecting = async {
            let socket = open_socket(owner).await?;
            let mut connection = if owner.is_https {
                let name =
                    ServerName::try_from(owner.host().to_owned()).map_err(io::Error::other)?;
                Connection::start(self.connector().connect(name, socket).await?, epoch, permit)
                    .await?
            } else {
                Connection::start(socket, epoch, permit).await?
            };
            if is_for_write {
                connection.ping(owner).await?;
            }
            Ok(connection)
        };
        timeout(CONNECT_TIMEOUT, connecting).await?
    }

    fn connector(&self) -> TlsConnector {
        let config = self.tls.as_ref().and_then(|tls| tls.borrow().to_owner());
        config.unwrap_or_else(|| Arc::new(to_owner::without_certificate())).into()
    }
}

async fn open_socket(owner: &NodeUrl) -> io::Result<TcpStream> {
    let socket = TcpStream::connect((owner.host(), owner.port())).await?;
    socket.set_nodelay(true)?;
    let (options, probes) = (SockRef::from(&socket), TcpKeepalive::new());
    options.set_tcp_keepalive(&probes.with_time(KEEP_ALIVE).with_interval(KEEP_ALIVE))?;
    options.set_tcp_user_timeout(Some(SILENCE_MAX))?;
    Ok(socket)
}

impl Connection {
    async fn start(
        socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        epoch: u64,
        permit: OwnedSemaphorePermit,
    ) -> io::Result<Self> {
        let mut http1 = Builder::new();
        let handshake = http1.max_buf_size(BUFFER_BYTES_MAX).handshake(TokioIo::new(socket));
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        let task = tokio::spawn(async move {
            let _reported_by_the_response = connection.await.is_err();
            drop(permit);
        });
        Ok(Self { sender, epoch, task: task.abort_handle() })
    }

    /// Checks that the owner serves this connection. Its kernel also accepts connections while it
    /// is paused or closes its socket, and the effect of a write on those would be unknown.
    async fn ping(&mut self, owner: &NodeUrl) -> io::Result<()> {
        let request = Request::options("/").header(header::HOST, owner.authority.as_str());
        let request = request.body(()).map_err(io::Error::other)?;
        let (request, _no_body) = upload::attach(request, &RequestBody::empty());
        drop(self.sender.send_request(request).await.map_err(io::Error::other)?);
        self.sender.ready().await.map_err(io::Error::other)
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

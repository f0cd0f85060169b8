//! One HTTP/1.1 connection to another node.

use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use headwater_connector::KeepsResponse;
use headwater_uplink::trust::Transport;
use http::{Response, request};
use http_body::Body as _;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::AbortHandle;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;

use super::upload::{self, Upload};
use crate::common::certificates::{Current, to_owner};
use crate::common::socket_options;
use crate::config::node_url::NodeUrl;
use crate::http::request::body::RequestBody;
use crate::node::cluster::Claim;

/// The interval of TCP keep-alive probes, and the time without an acknowledgement after which a
/// connection fails. The owner does not change if only the network between the nodes is broken.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The largest buffer of a connection in each direction, in bytes.
const BUFFER_BYTES_MAX: usize = 64 * 1024;

/// The longest body of a response to [`Connection::ask`], in bytes.
const ANSWER_BYTES_MAX: usize = 4 * 1024;

/// A connection to the owner with `claim`. Dropping it closes it, which ends its request.
pub(in crate::dispatch) struct Connection {
    pub(in crate::dispatch) sender: SendRequest<Upload>,
    pub(in crate::dispatch) claim: Claim,
    task: AbortHandle,
    /// The task has the only strong reference, until the socket is closed or upgraded.
    descriptor: Weak<OwnedSemaphorePermit>,
}

impl Connection {
    /// Connects to `url`. `descriptor` is returned when the socket is closed.
    pub(in crate::dispatch) async fn open(
        url: &NodeUrl,
        claim: Claim,
        tls: Option<&Current>,
        descriptor: OwnedSemaphorePermit,
    ) -> io::Result<Self> {
        let (socket, descriptor) = (open_socket(url).await?, Arc::new(descriptor));
        if !url.is_https {
            return Self::start(socket, claim, descriptor).await;
        }
        let name = ServerName::try_from(url.host().to_owned()).map_err(io::Error::other)?;
        let config = tls.and_then(|tls| tls.borrow().to_owner());
        let config = config.unwrap_or_else(|| Arc::new(to_owner::without_certificate()));
        let socket = TlsConnector::from(config).connect(name, socket).await?;
        Self::start(socket, claim, descriptor).await
    }

    /// The descriptor, to keep it through an upgrade.
    pub(in crate::dispatch) fn descriptor(&self) -> io::Result<Arc<OwnedSemaphorePermit>> {
        self.descriptor.upgrade().ok_or_else(|| io::ErrorKind::ConnectionAborted.into())
    }

    /// Begins TLS on an upgraded socket. Fails unless `transport` accepts the peer's certificate.
    pub(in crate::dispatch) async fn with_tls(
        socket: Upgraded,
        transport: Transport,
        claim: Claim,
        descriptor: Arc<OwnedSemaphorePermit>,
    ) -> io::Result<Self> {
        // TLS sends no name for an address.
        let no_name = ServerName::from(IpAddr::from(Ipv4Addr::UNSPECIFIED));
        let connector = TlsConnector::from(Arc::new(to_owner::pinned(transport)));
        Self::start(connector.connect(no_name, TokioIo::new(socket)).await?, claim, descriptor)
            .await
    }

    async fn start(
        socket: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
        claim: Claim,
        descriptor: Arc<OwnedSemaphorePermit>,
    ) -> io::Result<Self> {
        let (mut http1, socket) = (Builder::new(), KeepsResponse::new(socket));
        let handshake = http1.max_buf_size(BUFFER_BYTES_MAX).handshake(TokioIo::new(socket));
        let (sender, connection) = handshake.await.map_err(io::Error::other)?;
        let weak = Arc::downgrade(&descriptor);
        let task = tokio::spawn(async move {
            let _reported_by_the_response = connection.with_upgrades().await.is_err();
            drop(descriptor);
        });
        Ok(Self { sender, claim, task: task.abort_handle(), descriptor: weak })
    }

    /// Waits until the connection takes a request. Fails if it is closed.
    pub(in crate::dispatch) async fn ready(&mut self) -> io::Result<()> {
        self.sender.ready().await.map_err(io::Error::other)
    }

    /// Sends a request of this node, without a body, and reads the short response.
    pub(in crate::dispatch) async fn ask(
        &mut self,
        request: request::Builder,
    ) -> io::Result<Response<Vec<u8>>> {
        let request = request.body(()).map_err(io::Error::other)?;
        let (request, _no_body) = upload::attach(request, &RequestBody::empty());
        self.ready().await?;
        let response = self.sender.send_request(request).await.map_err(io::Error::other)?;
        let ((head, mut body), mut bytes) = (response.into_parts(), Vec::new());
        while let Some(frame) = poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await {
            bytes.extend(frame.map_err(io::Error::other)?.into_data().unwrap_or_default());
            if bytes.len() > ANSWER_BYTES_MAX {
                return Err(io::Error::other("the response is too long for a Headwater server"));
            }
        }
        Ok(Response::from_parts(head, bytes))
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn open_socket(url: &NodeUrl) -> io::Result<TcpStream> {
    let socket = TcpStream::connect((url.host(), url.port())).await?;
    socket.set_nodelay(true)?;
    socket_options::limit_silence(&(&socket).into(), KEEP_ALIVE, SILENCE_MAX)?;
    Ok(socket)
}

//! TCP connections that show an upload's progress, and that keep an early response.

use std::pin::Pin;
use std::task::{Context, Poll};

use http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection, HttpConnector};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower_service::Service;

use crate::addresses::Addresses;
use crate::early_response::KeepsResponse;
use crate::platform;

/// The most that the kernel accepts beyond the bytes in flight. By default it takes megabytes,
/// which look like progress, and then like a stall.
const UNSENT_BYTES_MAX: u32 = 32 << 10;

pub(crate) type Socket = TokioIo<KeepsResponse<TcpStream>>;

/// Opens [`Socket`]s.
#[derive(Debug, Clone)]
pub(crate) struct Sockets {
    pub(crate) tcp: HttpConnector<Addresses>,
    /// Whether the peer is a proxy that needs the whole URL in request lines.
    pub(crate) is_forwarded: bool,
}

impl Service<Uri> for Sockets {
    type Response = Socket;
    type Error = <HttpConnector<Addresses> as Service<Uri>>::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Socket, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.tcp.poll_ready(context)
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let (connecting, is_forwarded) = (self.tcp.call(uri), self.is_forwarded);
        Box::pin(async move {
            let socket = connecting.await?.into_inner();
            platform::limit_unsent_bytes(&socket, UNSENT_BYTES_MAX);
            Ok(TokioIo::new(KeepsResponse { socket, is_forwarded }))
        })
    }
}

impl Connection for KeepsResponse<TcpStream> {
    fn connected(&self) -> Connected {
        self.socket.connected().proxy(self.is_forwarded)
    }
}

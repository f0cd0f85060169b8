//! An HTTP/2 connection with one request in flight.

use std::io;

use bytes::Bytes;
use h2::client::SendRequest;
use http::Request;

use crate::endpoint::Endpoint;

/// A connection to the server. Without TLS, the server must know HTTP/2 in advance.
#[derive(Debug)]
pub(crate) struct Http2Connection(SendRequest<Bytes>);

impl Http2Connection {
    pub(crate) async fn open(endpoint: &Endpoint) -> io::Result<Self> {
        let socket = endpoint.for_http2().connect().await?;
        let (sender, connection) = h2::client::handshake(socket).await.map_err(io::Error::other)?;
        // It ends with the sender, which also gets its errors.
        drop(tokio::task::spawn_local(connection));
        Ok(Self(sender))
    }

    /// Sends a request and reads the response. Returns its status.
    pub(crate) async fn exchange(&mut self, request: Request<Bytes>) -> Result<u16, h2::Error> {
        let (head, body) = request.into_parts();
        std::future::poll_fn(|cx| self.0.poll_ready(cx)).await?;
        let (response, mut upload) = self.0.send_request(Request::from_parts(head, ()), false)?;
        upload.send_data(body, true)?;
        let (head, mut body) = response.await?.into_parts();
        while let Some(piece) = body.data().await {
            body.flow_control().release_capacity(piece?.len())?;
        }
        Ok(head.status.as_u16())
    }
}

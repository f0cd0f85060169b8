//! The socket of an HTTP/2 connection as h2 reads it. It is read only as fast as handlers read
//! their bodies.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::super::io::Io;
use crate::http::UnreadBodies;

/// A socket that limits reads to the free space for unread bodies.
pub(super) struct Metered<'a> {
    pub(super) io: &'a mut Io,
    pub(super) unread: Arc<UnreadBodies>,
}

impl AsyncRead for Metered<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.unread.room() == 0 {
            return Poll::Pending;
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut *self.io).poll_read(cx, buf);
        self.unread.take_room(buf.filled().len() - before);
        read
    }
}

impl AsyncWrite for Metered<'_> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.io).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.io).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.io).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use bytes::Bytes;
    use tokio::net::{TcpListener, TcpStream};

    use super::super::super::accept::ConnectionPermit;
    use super::super::super::timeout_socket::TimeoutSocket;
    use super::super::{accept, wait_for_turn};
    use super::*;
    use crate::common::blocking::WorkerLoad;
    use crate::common::limits::{ResponseMemory, permits};
    use crate::http::{ConnectionSignals, UNREAD_BYTES_MAX};

    const WINDOW: u32 = 32 << 20;
    const BODY: usize = 8 << 20;

    /// Uploads a body and closes the connection.
    async fn upload(to: std::net::SocketAddr) {
        let socket = TcpStream::connect(to).await.unwrap();
        let (client, connection) = h2::client::handshake(socket).await.unwrap();
        tokio::spawn(connection);
        let request = http::Request::post("http://test/").body(()).unwrap();
        let (answer, mut body) =
            client.ready().await.unwrap().send_request(request, false).unwrap();
        let mut left = Bytes::from(vec![b'x'; BODY]);
        while !left.is_empty() {
            body.reserve_capacity(left.len());
            let len = poll_fn(|cx| body.poll_capacity(cx)).await.unwrap().unwrap();
            let piece = left.split_to(len);
            body.send_data(piece, left.is_empty()).unwrap();
        }
        answer.await.unwrap();
    }

    #[tokio::test]
    async fn an_unread_request_body_applies_backpressure_to_the_socket() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = tokio::spawn(upload(listener.local_addr().unwrap()));
        let signals = Arc::<ConnectionSignals>::default();
        let (socket, _) = listener.accept().await.unwrap();
        let write_timeout = Duration::from_mins(1);
        let socket =
            TimeoutSocket::new(socket, write_timeout, ResponseMemory::new(0), Arc::clone(&signals));
        let mut io = Io::Left(socket);
        let unread = Arc::new(UnreadBodies::new());
        let metered = Metered { io: &mut io, unread: Arc::clone(&unread) };
        let mut builder = h2::server::Builder::new();
        builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW);
        let mut connection = builder.handshake(metered).await.unwrap();
        let next = accept(&mut connection, &unread, &signals).await;
        let (mut request, mut answer) = next.unwrap().unwrap();
        let counted = unread.count(request.body_mut()).unwrap();
        let mut body = request.into_body();
        // A connection beyond the limit reads little more.
        let before = body.flow_control().used_capacity();
        let open = permits(1).try_acquire_owned().unwrap();
        let permit = ConnectionPermit::new(open, None, Arc::new(WorkerLoad::new(1)));
        let waiting = wait_for_turn(&mut connection, &unread, &permit);
        assert!(tokio::time::timeout(Duration::from_millis(300), waiting).await.is_err());
        let read = body.flow_control().used_capacity() - before;
        assert!(read < UNREAD_BYTES_MAX / 2, "{read}");
        // While the body is not read, only a small part of it is in memory.
        let idle = accept(&mut connection, &unread, &signals);
        assert!(tokio::time::timeout(Duration::from_millis(300), idle).await.is_err());
        let held = body.flow_control().used_capacity();
        assert!((UNREAD_BYTES_MAX..UNREAD_BYTES_MAX * 2).contains(&held), "{held}");
        // When it is read, the rest arrives.
        let handler = tokio::spawn(async move {
            let mut len = 0;
            while let Some(data) = body.data().await {
                len += data.as_ref().unwrap().len();
                body.flow_control().release_capacity(data.unwrap().len()).unwrap();
                counted.was_read();
            }
            answer.send_response(http::Response::new(()), true).unwrap();
            len
        });
        while accept(&mut connection, &unread, &signals).await.is_some() {}
        assert_eq!(handler.await.unwrap(), BODY);
        client.await.unwrap();
    }
}

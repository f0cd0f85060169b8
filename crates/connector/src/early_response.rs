//! A socket whose early response can still be read after a write has failed.
//!
//! A server or a proxy may refuse a request, and close the connection before the end of the body.
//! hyper would then report only the failed write, which invites a useless retry.

use std::io::{self, ErrorKind, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Discards writes once the peer has closed. A read then returns the response, or an error.
#[derive(Debug)]
pub struct KeepsResponse<S> {
    pub(crate) socket: S,
    /// Whether the peer is a proxy that needs the whole URL in request lines.
    pub(crate) is_forwarded: bool,
}

impl<S> KeepsResponse<S> {
    /// Wraps a connection to a server.
    pub fn new(socket: S) -> Self {
        Self { socket, is_forwarded: false }
    }
}

fn unless_closed<T>(result: io::Result<T>, discarded: impl FnOnce() -> T) -> io::Result<T> {
    result.or_else(|error| match error.kind() {
        ErrorKind::BrokenPipe | ErrorKind::ConnectionReset => Ok(discarded()),
        _ => Err(error),
    })
}

impl<S: AsyncRead + Unpin> AsyncRead for KeepsResponse<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_read(cx, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for KeepsResponse<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(cx, bytes).map(|it| unless_closed(it, || bytes.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let len = || slices.iter().map(|slice| slice.len()).sum();
        Pin::new(&mut self.socket).poll_write_vectored(cx, slices).map(|it| unless_closed(it, len))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx).map(|it| unless_closed(it, || ()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

//! A socket with a write timeout: it fails if the client reads nothing for too long. While other
//! responses wait for memory, the timeout is shorter, and also applies to clients that read little.

use std::os::fd::AsFd as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use std::{io, mem};

use bytes::{Buf as _, Bytes};
use headwater_storage::FileRange;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep};

use super::pace::Pace;
use super::revocation::Revocation;
use crate::common::limits::ResponseMemory;
use crate::common::socket_options;
use crate::http::ConnectionSignals;
use crate::http::response::signals::Writes;

/// How much input is read ahead during a live read, to detect when the client closes. With more
/// input than this, a close is detected only after the response.
const EARLY_BYTES_MAX: usize = 16 * 1024;

/// How often a stalled write is tried again within the write timeout.
const CHECKS_PER_TIMEOUT: u32 = 32;

/// The socket. A write that exceeds the timeout fails with `TimedOut`.
pub(super) struct TimeoutSocket {
    socket: TcpStream,
    write_timeout: Duration,
    response_memory: ResponseMemory,
    /// Set from the first write that had to wait until everything has reached the socket.
    stalled: Option<Box<StalledWrite>>,
    /// Whether writes are tried although the socket reports no room: from a check until it is full.
    /// Linux reports room only when a third of its buffer has drained, which can be a megabyte.
    is_probing: bool,
    has_timed_out: bool,
    resets_at_close: bool,
    /// Input that was read ahead, and must be read first.
    early: Bytes,
    /// Signalled when everything written has reached the socket.
    signals: Arc<ConnectionSignals>,
    /// Set if the client has shown a certificate.
    revocation: Option<Revocation>,
}

/// A write that waits for the client.
struct StalledWrite {
    pace: Pace,
    /// The next check.
    next_check: Pin<Box<Sleep>>,
}

impl TimeoutSocket {
    pub(super) fn new(
        socket: TcpStream,
        write_timeout: Duration,
        response_memory: ResponseMemory,
        signals: Arc<ConnectionSignals>,
    ) -> Self {
        let early = Bytes::new();
        Self {
            socket,
            write_timeout,
            response_memory,
            stalled: None,
            is_probing: false,
            has_timed_out: false,
            resets_at_close: false,
            early,
            signals,
            revocation: None,
        }
    }

    /// Makes each read and write fail from `revocation` on, even one that waits.
    pub(super) fn fail_at(&mut self, revocation: Revocation) {
        self.revocation = Some(revocation);
    }

    fn check_revocation(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        self.revocation.as_mut().map_or(Ok(()), |revocation| revocation.check(cx))
    }

    pub(super) fn socket(&self) -> &TcpStream {
        &self.socket
    }

    /// Whether the write timeout has expired.
    pub(super) fn has_timed_out(&self) -> bool {
        self.has_timed_out
    }

    pub(super) fn into_socket(self) -> TcpStream {
        self.socket
    }

    /// Puts back `bytes` that were read already.
    pub(super) fn unread(&mut self, bytes: Bytes) {
        self.early = joined(bytes, &self.early);
    }

    /// Sets the options that the current response needs.
    fn prepare_write(&mut self) {
        // Corked from the headers of a `sendfile` response to its end. Otherwise each piece would
        // end in a small packet, which wakes the client.
        if self.signals.writes_are(Writes::Corked) {
            self.signals.set_writes(Writes::Plain);
            self.cork(true);
        } else if self.signals.writes_are(Writes::Unframed) && !self.resets_at_close {
            self.reset_at_close(true);
        }
    }

    /// Sets whether a close is a reset, which is an error for the client. The kernel also does that
    /// if the process is killed.
    pub(super) fn reset_at_close(&mut self, resets: bool) {
        self.resets_at_close = resets;
        let linger = resets.then_some(Duration::ZERO);
        let _gone = SockRef::from(&self.socket).set_linger(linger).is_err();
    }

    /// See [`Self::reset_at_close`].
    pub(super) fn resets_at_close(&self) -> bool {
        self.resets_at_close
    }

    /// Holds back incomplete packets, or sends them.
    pub(super) fn cork(&self, holds: bool) {
        socket_options::set_cork(&(&self.socket).into(), holds);
    }

    /// Sends a part of a file.
    pub(super) fn poll_send(
        &mut self,
        cx: &mut Context<'_>,
        range: &mut FileRange,
    ) -> Poll<io::Result<usize>> {
        let sent = loop {
            match self.socket.poll_write_ready(cx) {
                Poll::Pending => break Poll::Pending,
                Poll::Ready(ready) => ready?,
            }
            let send = || range.send(self.socket.as_fd());
            match self.socket.try_io(Interest::WRITABLE, send) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => break Poll::Ready(sent),
            }
        };
        self.watch(cx, sent, |socket| range.send(socket.as_fd()))
    }

    /// Whether the client has closed its sending side. If not, the task is woken when it does.
    /// Earlier input is read ahead, since otherwise the close would not wake the task.
    fn poll_gone(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        while self.early.len() < EARLY_BYTES_MAX {
            if self.socket.poll_read_ready(cx)?.is_pending() {
                return Ok(false);
            }
            let mut buffer = [0; 1024];
            match self.socket.try_read(&mut buffer) {
                Ok(0) => return Ok(true),
                Ok(len) => self.early = joined(mem::take(&mut self.early), &buffer[..len]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Applies the timeout to the result of a write. `probe` is the same write as a system call.
    fn watch(
        &mut self,
        cx: &mut Context<'_>,
        mut written: Poll<io::Result<usize>>,
        mut probe: impl FnMut(SockRef<'_>) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        while written.is_pending() {
            if !self.is_probing {
                ready!(self.poll_check(cx));
                self.is_probing = true;
            }
            match probe((&self.socket).into()) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_probing = false;
                    self.check_pace()?;
                }
                result => written = Poll::Ready(result),
            }
        }
        if let (Poll::Ready(Ok(len)), Some(stalled)) = (&written, &mut self.stalled) {
            stalled.pace.advance(*len, Instant::now());
        }
        written
    }

    /// Waits for the next check of a stalled write.
    fn poll_check(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let interval = self.write_timeout / CHECKS_PER_TIMEOUT;
        let stalled = self.stalled.get_or_insert_with(|| {
            self.signals.set_behind(true);
            let pace = Pace::new(self.write_timeout, Instant::now());
            Box::new(StalledWrite { pace, next_check: Box::pin(tokio::time::sleep(interval)) })
        });
        ready!(stalled.next_check.as_mut().poll(cx));
        stalled.next_check.as_mut().reset(Instant::now() + interval);
        Poll::Ready(())
    }

    /// Fails if the client reads too slowly. The socket is full at this moment.
    fn check_pace(&mut self) -> io::Result<()> {
        let is_memory_short = || self.response_memory.is_short(self.signals.tenant());
        let stalled = self.stalled.as_ref();
        if stalled.is_some_and(|stalled| stalled.pace.is_too_slow(Instant::now(), is_memory_short))
        {
            self.has_timed_out = true;
            return Err(io::ErrorKind::TimedOut.into());
        }
        Ok(())
    }
}

fn joined(front: Bytes, back: &[u8]) -> Bytes {
    if back.is_empty() { front } else { [&front, back].concat().into() }
}

impl AsyncRead for TimeoutSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_revocation(cx)?;
        if !self.early.is_empty() {
            let len = self.early.len().min(buf.remaining());
            buf.put_slice(&self.early[..len]);
            self.early.advance(len);
            self.signals.set_received(true);
            return Poll::Ready(Ok(()));
        }
        let read = Pin::new(&mut self.socket).poll_read(cx, buf);
        if read.is_ready() {
            self.signals.set_received(true);
        }
        read
    }
}

impl AsyncWrite for TimeoutSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_revocation(cx)?;
        self.prepare_write();
        let written = Pin::new(&mut self.socket).poll_write(cx, buf);
        self.watch(cx, written, |socket| socket.send(buf))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        // A single buffer needs no vectored write, for which the kernel first reads a list.
        if let [only] = bufs {
            return self.poll_write(cx, only);
        }
        self.check_revocation(cx)?;
        self.prepare_write();
        let written = Pin::new(&mut self.socket).poll_write_vectored(cx, bufs);
        self.watch(cx, written, |socket| socket.send_vectored(bufs))
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_revocation(cx)?;
        let flushed = Pin::new(&mut self.socket).poll_flush(cx);
        if flushed.is_ready() {
            self.stalled = None;
            self.signals.set_behind(false);
            self.signals.flush();
        }
        // hyper flushes whenever it is polled, even while it waits for the response.
        if self.signals.is_waiting() && self.poll_gone(cx)? {
            self.signals.close();
            cx.waker().wake_by_ref();
        }
        flushed
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn is_behind_until_the_client_has_read_all_bytes() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (socket, _) = listener.accept().await.unwrap();
        let (signals, response_memory) =
            (Arc::<ConnectionSignals>::default(), ResponseMemory::new(0));
        let write_timeout = Duration::from_mins(1);
        let mut socket =
            TimeoutSocket::new(socket, write_timeout, response_memory, Arc::clone(&signals));
        // Far more than the buffers of two sockets.
        let bytes = vec![7; 30_000_000];
        let mut taken = vec![0; bytes.len()];
        let sends = async {
            socket.write_all(&bytes).await.unwrap();
            socket.flush().await.unwrap();
        };
        let reads = async {
            while !signals.is_behind() {
                tokio::task::yield_now().await;
            }
            client.read_exact(&mut taken).await.unwrap();
        };
        tokio::join!(sends, reads);
        assert!(!signals.is_behind());
    }
}

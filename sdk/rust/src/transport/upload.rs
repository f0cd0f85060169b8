//! A request whose body is read while it is sent. Its timeout follows the progress of the body, and
//! a response can arrive before the end of the body.

use std::io::{self, ErrorKind, Read};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use http::header::{CONTENT_LENGTH, EXPECT, TRANSFER_ENCODING};
use http::{HeaderValue, Request, Response, StatusCode};
use http_body_util::{Either, StreamBody};
use hyper::body::Frame;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::Chunks;
use super::connections::Connections;

const PIECE_BYTES: usize = 64 << 10;
/// The most pieces that are read, and that the kernel has not accepted yet.
const MAX_UNSENT_PIECES: usize = 8;
/// A body that waits for `100 Continue` is sent anyway after this time.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);
/// The most bytes of an upload that kernels and proxies are expected to hold.
const MAX_BUFFERED_BYTES: usize = 8 << 20;

/// Without a `length`, the body is sent in chunks.
pub(super) async fn send(
    connections: &Connections,
    mut request: Request<()>,
    input: &mut dyn Read,
    length: Option<u64>,
    limit: Duration,
) -> io::Result<Response<Chunks>> {
    let headers = request.headers_mut();
    headers.remove(CONTENT_LENGTH);
    match length {
        Some(length) => headers.insert(CONTENT_LENGTH, length.into()),
        None => headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked")),
    };
    let invitation = headers.contains_key(EXPECT).then(|| on_continue(&mut request));

    let (pieces, mut queued) = mpsc::unbounded_channel();
    let (on_first_poll, head_is_sent) = oneshot::channel();
    let mut on_first_poll = Some(on_first_poll);
    let frames = stream::poll_fn(move |context| {
        drop(on_first_poll.take());
        queued.poll_recv(context).map(|piece| match piece {
            Some(Next::Piece(bytes)) => Some(Ok(Frame::data(bytes))),
            Some(Next::End) => None,
            // The server must not take a part of the body for all of it.
            None => Some(Err(io::Error::from(ErrorKind::UnexpectedEof))),
        })
    });
    let request = request.map(|()| Either::Right(StreamBody::new(frames.boxed())));

    let mut feeder = Feeder {
        connections,
        input,
        limit,
        pieces,
        room: Arc::new(Semaphore::new(MAX_UNSENT_PIECES)),
        sent_bytes: 0,
        stalled: Duration::ZERO,
    };
    let mut stage = Stage::Head { is_sent: head_is_sent, invitation };
    let mut response = pin!(connections.send(request));
    let response = loop {
        stage = tokio::select! {
            biased;
            response = &mut response => break response?,
            next = feeder.advance(stage) => next?,
        };
    };
    // Breaking off the body closes the connection, so that waits for the end of an early response.
    let pieces = feeder.pieces;
    let break_off = stream::once(async move {
        drop(pieces);
        Ok(Bytes::new())
    });
    Ok(response.map(|chunks| chunks.chain(break_off).boxed()))
}

/// Is notified of `100 Continue`.
fn on_continue(request: &mut Request<()>) -> Arc<Notify> {
    let invitation = Arc::new(Notify::new());
    let notify = invitation.clone();
    hyper::ext::on_informational(request, move |response| {
        if response.status() == StatusCode::CONTINUE {
            notify.notify_one();
        }
    });
    invitation
}

enum Next {
    Piece(Bytes),
    End,
}

/// hyper drops it when the kernel has accepted its last byte.
struct Piece {
    bytes: Vec<u8>,
    _place: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// What the upload waits for.
enum Stage {
    Head { is_sent: oneshot::Receiver<()>, invitation: Option<Arc<Notify>> },
    Body,
    Response,
}

/// Passes the input on to the connection, as fast as that takes it.
struct Feeder<'a> {
    connections: &'a Connections,
    input: &'a mut dyn Read,
    limit: Duration,
    pieces: mpsc::UnboundedSender<Next>,
    /// The semaphore has a permit for each further piece that may be read.
    room: Arc<Semaphore>,
    sent_bytes: usize,
    /// The time that was spent waiting for room.
    stalled: Duration,
}

impl Feeder<'_> {
    /// Takes one step, so that the caller can look for a response after each.
    async fn advance(&mut self, stage: Stage) -> io::Result<Stage> {
        match stage {
            Stage::Head { is_sent, invitation } => {
                drop(self.within_limit(is_sent).await?);
                if let Some(invitation) = invitation {
                    let _is_late = timeout(CONTINUE_TIMEOUT, invitation.notified()).await;
                }
                Ok(Stage::Body)
            }
            Stage::Body => self.send_piece().await,
            Stage::Response => {
                for _ in 0..MAX_UNSENT_PIECES {
                    self.place().await?.forget();
                }
                sleep(self.limit.saturating_add(self.drain_time())).await;
                Err(self.connections.silence())
            }
        }
    }

    async fn send_piece(&mut self) -> io::Result<Stage> {
        let place = self.place().await?;
        let mut bytes = vec![0; PIECE_BYTES];
        let (next, stage) = match self.input.read(&mut bytes) {
            Ok(0) => (Next::End, Stage::Response),
            Ok(length) => {
                bytes.truncate(length);
                self.sent_bytes = self.sent_bytes.saturating_add(length);
                (Next::Piece(Bytes::from_owner(Piece { bytes, _place: place })), Stage::Body)
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => return Ok(Stage::Body),
            Err(error) => return Err(error),
        };
        // If the connection takes no more, the response or its error says why.
        Ok(if self.pieces.send(next).is_ok() { stage } else { Stage::Response })
    }

    async fn place(&mut self) -> io::Result<OwnedSemaphorePermit> {
        let began = Instant::now();
        let place = self.within_limit(self.room.clone().acquire_owned()).await?;
        self.stalled += began.elapsed();
        place.map_err(io::Error::other)
    }

    async fn within_limit<T>(&self, wait: impl Future<Output = T>) -> io::Result<T> {
        timeout(self.limit, wait).await.map_err(|_elapsed| self.connections.silence())
    }

    /// The time that the buffered end of the body may need, at the speed of its other bytes.
    fn drain_time(&self) -> Duration {
        let buffers = self.sent_bytes / MAX_BUFFERED_BYTES;
        self.stalled / u32::try_from(buffers).unwrap_or(u32::MAX).max(1)
    }
}

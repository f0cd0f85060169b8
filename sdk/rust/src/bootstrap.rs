//! The snapshot of a stream, with the messages behind it.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Buf as _, BytesMut};
use futures_util::Stream;
use http::Method;
use http::header::CONTENT_LENGTH;

use crate::error::{HeadwaterError, Result};
use crate::items::Items;
use crate::message::{FRAMES, Message, split_frame};
use crate::page::Gap;
use crate::response::{
    Body, broken_off, has_placeholder, has_type, header, incarnation, next_offset,
};
use crate::retry::{Attempt, Retry};
use crate::stream::AsyncStream;

/// The snapshot, and a `futures::Stream` of the later messages as they arrive.
#[derive(Debug)]
pub struct AsyncBootstrap {
    /// `None` if the stream has none, or only the placeholder of a retention rule.
    pub snapshot: Option<Vec<u8>>,
    /// The offset behind the last message.
    pub offset: String,
    /// Whether the stream is complete.
    pub closed: bool,
    /// Messages that are missing, and that no snapshot stands for. State cannot be folded then.
    pub gap: Option<Gap>,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
    pub(crate) messages: Items<Message>,
}

impl AsyncBootstrap {
    /// The next message.
    pub async fn next(&mut self) -> Option<Result<Message>> {
        self.messages.next().await
    }
}

impl Stream for AsyncBootstrap {
    type Item = Result<Message>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        Pin::new(&mut self.messages).poll_next(context)
    }
}

impl AsyncStream {
    /// The snapshot and all later messages.
    pub async fn bootstrap(&self) -> Result<AsyncBootstrap> {
        let mut retry = Retry::new(&self.session, self.session.patience());
        loop {
            match self.open_bootstrap().await {
                Ok(bootstrap) => return Ok(bootstrap),
                Err(failure) => retry.wait(failure).await?,
            }
        }
    }

    pub(crate) async fn open_bootstrap(&self) -> Attempt<AsyncBootstrap> {
        let request = self.resource(Method::GET, "bootstrap").header("accept", FRAMES);
        let (head, body) = request.open().await?.into_parts();
        let headers = head.headers;
        if !has_type(&headers, FRAMES) {
            return Err(HeadwaterError::invalid("the bootstrap does not come as frames").into());
        }
        let mut frames = Frames { body, unread: BytesMut::new() };
        let Message(snapshot) = frames.next().await?.ok_or_else(broken_off)?;
        // An empty snapshot at offset 0 only makes a retention rule wait.
        let covered: u64 = header(&headers, "stream-snapshot-offset").unwrap_or_default();
        let has_snapshot = (covered > 0 || !snapshot.is_empty()) && !has_placeholder(&headers);

        // Without a length, a response that breaks off between two messages looks complete.
        let start = covered.max(header(&headers, "stream-retained-offset").unwrap_or_default());
        let end = header(&headers, "stream-next-offset")
            .filter(|_| !headers.contains_key(CONTENT_LENGTH));
        let missing = end.map_or(0, |end: u64| end.saturating_sub(start));
        // Offsets count a separator behind each JSON message.
        let separator = u64::from(headers.contains_key("stream-record-next"));
        let messages = Items::unfold((frames, missing), move |(mut frames, missing)| async move {
            match frames.next().await? {
                Some(message) => {
                    let missing = missing.saturating_sub(message.0.len() as u64 + separator);
                    Ok(Some((message, (frames, missing))))
                }
                None if missing > 0 => Err(broken_off()),
                None => Ok(None),
            }
        });
        Ok(AsyncBootstrap {
            snapshot: has_snapshot.then_some(snapshot),
            offset: next_offset(&headers)?,
            closed: headers.contains_key("stream-closed"),
            gap: Gap::before(&headers, "-1").filter(|_| !has_snapshot),
            incarnation: incarnation(&headers),
            messages,
        })
    }
}

struct Frames {
    body: Body,
    unread: BytesMut,
}

impl Frames {
    async fn next(&mut self) -> Result<Option<Message>> {
        loop {
            if let Some((content, rest)) = split_frame(&self.unread) {
                let (message, length) = (Message(content.to_vec()), self.unread.len() - rest.len());
                self.unread.advance(length);
                return Ok(Some(message));
            }
            match self.body.chunk().await? {
                Some(chunk) => self.unread.extend_from_slice(&chunk),
                None if self.unread.is_empty() => return Ok(None),
                None => return Err(broken_off()),
            }
        }
    }
}

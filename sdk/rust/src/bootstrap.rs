//! The snapshot of a stream, with the messages after it.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::vec;

use bytes::{Buf as _, BytesMut};
use futures_util::Stream;
use http::{Method, Response};

use crate::error::{HeadwaterError, Result};
use crate::items::Items;
use crate::message::{FRAMES, Message, split_frame};
use crate::page::{Batch, Gap, ReadOptions};
use crate::request::Request;
use crate::response::{broken_off, has_type, header, incarnation, next_offset};
use crate::retry::{Attempt, Patience};
use crate::short_wait::Retried;
use crate::snapshot_info::SnapshotInfo;
use crate::stream::AsyncStream;
use crate::transport::Body;

/// A batch ends with the message that reaches this size.
const BATCH_BYTES: u64 = 1 << 20;

/// The snapshot, and a `futures::Stream` of the later messages as they arrive.
#[derive(Debug)]
pub struct AsyncBootstrap {
    /// `None` if the stream has none, or only the placeholder of a retention rule.
    pub snapshot: Option<Vec<u8>>,
    /// The offset before the first message that is in no batch.
    pub(crate) start: u64,
    /// What offsets count after each message.
    separator: u64,
    /// The offset after the last message.
    pub offset: String,
    /// Whether the stream is complete.
    pub closed: bool,
    /// Only with [`ReadOptions::skip_gaps`]: discarded messages that no snapshot stands for.
    pub gap: Option<Gap>,
    /// Identifies the stream: see [`AsyncStream::with_incarnation`].
    pub incarnation: Option<String>,
    pub(crate) snapshot_info: SnapshotInfo,
    pub(crate) retention_rule: Option<String>,
    pub(crate) messages: Items<Message>,
}

impl AsyncBootstrap {
    /// The next message.
    pub async fn next(&mut self) -> Option<Result<Message>> {
        self.messages.next().await
    }

    /// A batch without messages. It has the snapshot, or else the gap after `wanted`, if any.
    pub(crate) fn snapshot_batch(&mut self, wanted: &str, skips_gaps: bool) -> Result<Batch> {
        let snapshot = self.snapshot.take();
        let gap = Gap::between(wanted, self.start).filter(|_| snapshot.is_none());
        check_gap(gap.as_ref(), skips_gaps)?;
        Ok(Batch { snapshot, gap, ..self.empty_batch() })
    }

    /// The next messages. `None` once the response has ended or failed.
    pub(crate) async fn next_batch(&mut self) -> Option<Batch> {
        let limit = self.start.saturating_add(BATCH_BYTES);
        let mut messages = Vec::new();
        while self.start < limit
            && let Some(Ok(message)) = self.next().await
        {
            self.start += message.0.len() as u64 + self.separator;
            messages.push(message);
        }
        (!messages.is_empty()).then(|| Batch { messages, ..self.empty_batch() })
    }

    fn empty_batch(&self) -> Batch {
        let mut batch = Batch::empty(format!("{:020}", self.start), self.incarnation.clone());
        batch.up_to_date = batch.offset == self.offset;
        batch.closed = batch.up_to_date && self.closed;
        batch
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
    ///
    /// Fails with `OFFSET_TRIMMED` if messages are discarded that no snapshot stands for. If the
    /// response is cut, the remaining messages come from a read, which can fail in the same way.
    pub async fn bootstrap(&self) -> Result<AsyncBootstrap> {
        self.bootstrap_with(ReadOptions::default()).await
    }

    /// Like [`AsyncStream::bootstrap`], with options.
    pub async fn bootstrap_with(&self, options: ReadOptions) -> Result<AsyncBootstrap> {
        let bootstrap = self.fetch_bootstrap(OnCut::ReadOn, self.session.patience()).await?;
        check_gap(bootstrap.gap.as_ref(), options.skip_gaps).map_err(|it| it.about(&self.path))?;
        Ok(bootstrap)
    }

    /// The caller has to check for a gap.
    pub(crate) async fn fetch_bootstrap(
        &self,
        on_cut: OnCut,
        patience: Patience,
    ) -> Result<AsyncBootstrap> {
        let mut retry = self.session.retry(patience);
        let retried = Retried::from_now(patience);
        loop {
            match self.open_bootstrap(on_cut, retried).await {
                Ok(bootstrap) => return Ok(bootstrap),
                Err(failure) => retry.wait(failure).await?,
            }
        }
    }

    pub(crate) fn bootstrap_request(&self) -> Request {
        self.resource(Method::GET, "bootstrap").header("accept", FRAMES)
    }

    pub(crate) async fn open_bootstrap(
        &self,
        on_cut: OnCut,
        retried: Retried,
    ) -> Attempt<AsyncBootstrap> {
        let response = self.bootstrap_request().open(retried).await?;
        self.read_bootstrap(response, on_cut).await
    }

    /// Reads the response to a bootstrap up to the end of its snapshot.
    pub(crate) async fn read_bootstrap(
        &self,
        response: Response<Body>,
        on_cut: OnCut,
    ) -> Attempt<AsyncBootstrap> {
        let (head, body) = response.into_parts();
        let headers = head.headers;
        if !has_type(&headers, FRAMES) {
            return Err(
                HeadwaterError::bad_connection("the bootstrap does not come as frames").into()
            );
        }
        let mut frames = Frames { body, unread: BytesMut::new() };
        let Message(snapshot) = frames.next().await?.ok_or_else(broken_off)?;
        let snapshot_info = SnapshotInfo::of_bootstrap(&headers, &snapshot);
        let covered = snapshot_info.offset;
        let has_snapshot = snapshot_info.has_state();

        let offset = next_offset(&headers)?;
        let incarnation = incarnation(&headers);
        let messages = Messages {
            source: Source::Response(frames),
            stream: self.with_incarnation(incarnation.as_deref()),
            on_cut,
            position: covered.max(header(&headers, "stream-retained-offset").unwrap_or_default()),
            end: offset.parse().unwrap_or_default(),
            separator: u64::from(headers.contains_key("stream-record-next")),
        };
        let start = messages.position;
        let separator = messages.separator;
        let messages = Items::unfold(messages, |mut messages| async move {
            Ok(messages.next().await?.map(|message| (message, messages)))
        });
        Ok(AsyncBootstrap {
            snapshot: has_snapshot.then_some(snapshot),
            start,
            separator,
            offset,
            closed: headers.contains_key("stream-closed"),
            gap: Gap::before(&headers, "-1").filter(|_| !has_snapshot),
            incarnation,
            snapshot_info,
            retention_rule: header(&headers, "stream-retention"),
            messages,
        })
    }
}

fn check_gap(gap: Option<&Gap>, skips_gaps: bool) -> Result<()> {
    let Some(gap) = gap.filter(|_| !skips_gaps) else { return Ok(()) };
    let error = HeadwaterError::history_lost(&gap.to_offset);
    Err(error.with_note("`skip_gaps` reads the messages that are left"))
}

/// What a bootstrap does if its response is cut after the snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnCut {
    ReadOn,
    Fail,
}

/// The messages of a bootstrap.
struct Messages {
    source: Source,
    stream: AsyncStream,
    on_cut: OnCut,
    /// The offset after the last message that was returned.
    position: u64,
    end: u64,
    /// What offsets count after each message: 1 for JSON, else 0.
    separator: u64,
}

enum Source {
    Response(Frames),
    /// A read from the position of the cut, and the rest of its last batch.
    Read(Items<Batch>, vec::IntoIter<Message>),
}

impl Messages {
    async fn next(&mut self) -> Result<Option<Message>> {
        loop {
            let is_complete = self.position >= self.end;
            let message = match &mut self.source {
                Source::Response(frames) => match frames.next().await {
                    Ok(Some(message)) => message,
                    // Without a length, a response that is cut between two messages looks whole.
                    Ok(None) | Err(HeadwaterError::Network(_)) if is_complete => return Ok(None),
                    Ok(None) | Err(HeadwaterError::Network(_)) if self.on_cut == OnCut::ReadOn => {
                        let batches = self.stream.read(&format!("{:020}", self.position));
                        self.source = Source::Read(batches, vec::IntoIter::default());
                        continue;
                    }
                    Ok(None) => return Err(broken_off()),
                    Err(error) => return Err(error),
                },
                Source::Read(..) if is_complete => return Ok(None),
                Source::Read(batches, rest) => {
                    let Some(message) = rest.next() else {
                        *rest = batches.next().await.ok_or_else(broken_off)??.messages.into_iter();
                        continue;
                    };
                    message
                }
            };
            self.position += message.0.len() as u64 + self.separator;
            return Ok(Some(message));
        }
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

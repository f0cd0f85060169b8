//! One stream of a multi-stream read: where the client is in it, and what to read next.

use futures_util::future::Either;
use headwater_core::ids::{Boundary, Offset, Record, StreamId, StreamName};
use headwater_core::position::{OffsetToken, ReadStart};
use headwater_core::refusal::Refusal;
use headwater_core::stream::read::{Start, StreamMetadata};
use headwater_core::wire::multi::StreamRead;
use serde_json::{Map, Value};

use super::place::place;
use super::stalled::StalledRead;
use crate::http::response::stream_failure::stream_failure;
use crate::http::{Failure, Telemetry};
use crate::node::EngineHandle;
use crate::node::engine_handle::lookup;
use crate::node::engine_handle::watch::Watch;
use crate::node::permissions::CheckedRead;

/// The state of one stream during a response.
pub(super) struct Source {
    /// Its offset moves with each page, and its incarnation is set by the first lookup.
    read: StreamRead,
    /// The record at the offset, once it is known.
    record: Option<Record>,
    phase: Phase,
    /// Whether the stream may have something that the client lacks.
    pub(super) is_due: bool,
    /// Whether the requested offset was beyond the tail at the first lookup.
    pub(super) began_beyond_tail: bool,
    /// The registration of a live reader, while it follows the stream.
    pub(super) watch: Option<Watch>,
}

enum Phase {
    /// The client has no entry yet.
    New,
    /// The stream does not exist, and the client waits for its creation.
    Missing,
    Reading,
    /// Pages leave the stream out until a read has ended, which is here until it begins.
    Stalled(Option<Box<StalledRead>>),
    /// The next page has this failure.
    Failed(Map<String, Value>),
    /// The client has the end of the stream, or a failure.
    Ended,
}

/// What the next page has of a stream.
pub(super) enum Found {
    /// The stream, and where the client is in it.
    Stream(Box<StreamMetadata>, Start),
    /// The stream does not exist yet. That is no reason to end a long-poll.
    Missing,
    /// The members of its failure.
    Failure(Map<String, Value>),
}

impl Source {
    /// A read that is not permitted has failed from the start.
    pub(super) fn new(telemetry: &Telemetry, read: CheckedRead) -> Self {
        let (read, denial) = read.into_parts();
        let mut source = Self {
            read,
            record: None,
            phase: Phase::New,
            is_due: true,
            began_beyond_tail: false,
            watch: None,
        };
        if let Some(denial) = denial {
            source.fail(telemetry, denial);
        }
        source
    }

    pub(super) fn name(&self) -> &StreamName {
        &self.read.name
    }

    /// The incarnation, while more of it may follow.
    pub(super) fn followed(&self) -> Option<StreamId> {
        let is_followed = matches!(self.phase, Phase::Reading | Phase::Stalled(_));
        self.read.incarnation.filter(|_| is_followed).map(|it| it.stream)
    }

    /// Whether the read holds only while the stream has no snapshot.
    pub(super) fn is_conditional(&self) -> bool {
        self.read.if_no_snapshot
    }

    /// The `N` of `tail-N`, until the offset that it stands for is known.
    pub(super) fn tail_bytes(&self) -> Option<u64> {
        self.read.tail_bytes()
    }

    pub(super) fn is_missing(&self) -> bool {
        matches!(self.phase, Phase::Missing)
    }

    /// Whether the client has no entry with the position in the stream.
    pub(super) fn is_new(&self) -> bool {
        matches!(self.phase, Phase::New | Phase::Missing)
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Ended)
    }

    /// Makes `failure` the last entry of the stream.
    pub(super) fn fail(&mut self, telemetry: &Telemetry, failure: Failure) {
        (self.phase, self.is_due) =
            (Phase::Failed(stream_failure(telemetry.worker(), failure)), true);
    }

    /// Begins the lookup for the next page, unless the stream has failed.
    pub(super) fn lookup<'a>(
        &self,
        engine: &'a EngineHandle,
    ) -> Option<impl Future<Output = Result<lookup::Found, Failure>> + Send + use<'a>> {
        match (&self.phase, &self.watch) {
            (Phase::Failed(_) | Phase::Ended, _) => None,
            (_, Some(watch)) => Some(Either::Left(watch.lookup(engine))),
            (_, None) => Some(Either::Right(engine.lookup_for_read(self.name()))),
        }
    }

    /// Takes the result of [`Self::lookup`].
    pub(super) fn find(
        &mut self,
        telemetry: &Telemetry,
        stream: Option<Result<StreamMetadata, Refusal>>,
    ) -> Found {
        self.is_due = false;
        let has_position = self.read.incarnation.is_some()
            || matches!(
                self.read.offset,
                ReadStart::Offset(OffsetToken::At(_) | OffsetToken::Beyond(_))
            );
        let with_start = |stream| Ok((self.read.start(&stream)?, stream));
        match stream.map(|stream| stream.and_then(with_start)) {
            Some(Ok((start, stream))) => {
                self.began_beyond_tail |= self.is_new() && matches!(start, Start::Beyond(_));
                return Found::Stream(Box::new(stream), start);
            }
            Some(Err(Refusal::StreamNotFound)) if !has_position => {
                // All messages of the stream will be later than this request.
                if let ReadStart::Offset(OffsetToken::Now) | ReadStart::TailBytes(_) =
                    self.read.offset
                {
                    self.read.offset = ReadStart::Offset(OffsetToken::Start);
                }
                self.phase = Phase::Missing;
                return Found::Missing;
            }
            Some(Err(refusal)) => self.fail(telemetry, refusal.into()),
            None => {}
        }
        match &self.phase {
            Phase::Failed(members) => Found::Failure(members.clone()),
            _ => Found::Failure(Map::new()),
        }
    }

    /// The message boundary of `start`. `None` beyond the tail.
    pub(super) async fn place(
        &self,
        engine: &EngineHandle,
        stream: &StreamMetadata,
        start: &Start,
    ) -> Result<Option<Boundary>, Failure> {
        match (start, self.record) {
            (Start::Beyond(_), _) => Ok(None),
            (Start::At(offset), Some(record)) => Ok(Some(Boundary { offset: *offset, record })),
            _ => place(engine, stream, start, self.tail_bytes()).await.map(Some),
        }
    }

    /// Records that the client has everything of `stream` before `next`, or waits beyond its tail.
    pub(super) fn advance(&mut self, stream: &StreamMetadata, next: Option<Boundary>) {
        self.read.incarnation = Some(stream.incarnation());
        // At the beginning, a snapshot can still make the client begin with that.
        let is_at_beginning = self.read.offset == ReadStart::Offset(OffsetToken::Start)
            && next.is_some_and(|Boundary { offset, .. }| offset == Offset::ZERO);
        if let Some(next) = next.filter(|_| !is_at_beginning) {
            self.move_to(next);
        }
        self.is_due = next.is_some_and(|Boundary { offset, .. }| offset < stream.tail);
        self.phase = if stream.closed && !self.is_due { Phase::Ended } else { Phase::Reading };
    }

    fn move_to(&mut self, boundary: Boundary) {
        self.read.offset = ReadStart::Offset(OffsetToken::At(boundary.offset));
        self.record = Some(boundary.record);
    }

    /// Records that the client has a failure of the stream.
    pub(super) fn finish(&mut self) {
        (self.phase, self.is_due) = (Phase::Ended, false);
    }

    /// Records that the client has got nothing, because storage was slow.
    pub(super) fn stall(&mut self, read: StalledRead) {
        if !self.is_stalled() {
            self.read.incarnation = Some(read.stream.incarnation());
            self.phase = Phase::Stalled(Some(Box::new(read)));
        }
    }

    pub(super) fn is_stalled(&self) -> bool {
        matches!(self.phase, Phase::Stalled(_))
    }

    /// The stalled read, if it has not begun. The caller gives its result to [`Self::resume`].
    pub(super) fn take_stalled(&mut self) -> Option<Box<StalledRead>> {
        if let Phase::Stalled(read) = &mut self.phase { read.take() } else { None }
    }

    /// Takes the result of the stalled read: the boundary at which it began.
    pub(super) fn resume(&mut self, telemetry: &Telemetry, result: Result<Boundary, Failure>) {
        match result {
            _ if !self.is_stalled() => {}
            Ok(from) => {
                // `tail-N` counts from the tail of the first lookup, and the stream may have grown.
                if self.tail_bytes().is_some() {
                    self.move_to(from);
                }
                (self.phase, self.is_due) = (Phase::Reading, true);
            }
            Err(failure) => self.fail(telemetry, failure),
        }
    }
}

//! Reading and following one stream.

use std::time::Duration;

use futures_util::stream;
use http::Method;
use tokio::time::{Instant, sleep_until};

use crate::bootstrap::OnCut;
use crate::error::{HeadwaterError, Result, TRIMMED_CODE};
use crate::follow::{Membership, News};
use crate::items::Items;
use crate::message::FRAMES;
use crate::page::{Batch, Gap, OLDEST, RECORDS, ReadOptions};
use crate::position::Position;
use crate::range::{RangeReader, RangeStart};
use crate::retry::Patience;
use crate::stream::AsyncStream;

/// After these times without a message, a shared connection yields an empty batch.
const FIRST_QUIET_TIME: Duration = Duration::from_secs(2);
const QUIET_TIME: Duration = Duration::from_secs(25);

/// Where a read begins, and what its batches have.
#[derive(Debug, Clone)]
pub struct Start {
    position: Position,
    before: Option<u64>,
    skips_gaps: bool,
    has_times: bool,
    snapshot_use: SnapshotUse,
}

/// When a reader yields the snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SnapshotUse {
    Never,
    AfterTrim,
    FirstAndAfterTrim,
}

impl Start {
    /// An offset. `-1` is the beginning, `oldest` the first message that is left, `now` the end.
    pub fn offset(offset: &str) -> Self {
        Self { skips_gaps: offset == OLDEST, ..Self::new("offset", offset.to_owned()) }
    }

    /// The snapshot, or a `saved` offset. Whenever the next messages are discarded, the reader
    /// continues with the newest [`Batch::snapshot`]. If none covers them, it fails with
    /// `OFFSET_TRIMMED`, unless it [skips gaps](Self::skip_gaps).
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let mut sum = 0;
    /// let mut batches = stream.follow_from(Start::bootstrap(None));
    /// while let Some(batch) = batches.next().await.transpose()? {
    ///     if let Some(snapshot) = batch.snapshot {
    ///         sum = serde_json::from_slice(&snapshot)?;
    ///     }
    ///     for message in batch.messages {
    ///         sum += message.parse::<i64>()?;
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn bootstrap(saved: Option<&str>) -> Self {
        let snapshot_use =
            if saved.is_some() { SnapshotUse::AfterTrim } else { SnapshotUse::FirstAndAfterTrim };
        Self { snapshot_use, ..Self::offset(saved.unwrap_or("-1")) }
    }

    /// The last `count` messages of a JSON stream.
    pub fn last(count: u64) -> Self {
        Self::new("tail_records", count.to_string())
    }

    /// The first message of a JSON stream that was appended at this Unix time or later.
    pub fn since_ms(time: u64) -> Self {
        Self::new("since", time.to_string())
    }

    /// The message of a JSON stream with this number, counted from 0.
    pub fn record(number: u64) -> Self {
        Self::new("record", number.to_string())
    }

    /// Ends a read before this record, or at the end of the stream if that comes first. It needs
    /// [`Start::record`] or [`Start::last`], which then counts from there. A follower refuses it.
    ///
    /// Fewer messages than `last` asks for mean that the oldest kept message is reached.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # fn run(stream: Stream, shown: Batch) -> Result<(), BoxError> {
    /// let before = shown.record().ok_or("not a JSON stream")?;
    /// for batch in stream.read_from(Start::last(50).before(before)) {
    ///     println!("{} older messages", batch?.messages.len());
    /// }
    /// # Ok(()) }
    /// ```
    #[must_use]
    pub fn before(self, record: u64) -> Self {
        Self { before: Some(record), ..self }
    }

    fn new(parameter: &'static str, value: String) -> Self {
        Self {
            position: Position::new(parameter, value),
            before: None,
            skips_gaps: false,
            has_times: false,
            snapshot_use: SnapshotUse::Never,
        }
    }

    /// Fills [`Batch::times`], on a JSON stream. Such followers share a second connection.
    #[must_use]
    pub fn with_times(self) -> Self {
        Self { has_times: true, ..self }
    }

    /// See [`ReadOptions::skip_gaps`].
    #[must_use]
    pub fn skip_gaps(self) -> Self {
        Self { skips_gaps: true, ..self }
    }

    pub(crate) fn with_options(offset: &str, options: ReadOptions) -> Self {
        if options.skip_gaps { Self::offset(offset).skip_gaps() } else { Self::offset(offset) }
    }

    fn continues_at_oldest(&self) -> bool {
        self.skips_gaps && self.snapshot_use == SnapshotUse::Never
    }

    fn as_range_start(&self) -> Option<RangeStart> {
        let (parameter, value) = self.position.parameter();
        let number = value.parse().ok()?;
        match parameter {
            "record" => Some(RangeStart::Record(number)),
            "tail_records" => Some(RangeStart::Last(number)),
            _ => None,
        }
    }
}

impl AsyncStream {
    /// The messages from an offset to the end. `-1` is the beginning, and `oldest` is the first
    /// message that retention has left.
    ///
    /// It ends with the first batch that is `up_to_date`, so it includes messages that are appended
    /// meanwhile, and does not end while a writer is faster than your loop. To set a limit, call
    /// [`AsyncStream::head`] first, and leave the loop when a batch reaches that offset.
    ///
    /// Fails with `OFFSET_TRIMMED` if messages after the offset are discarded, and with
    /// `STREAM_REPLACED` if the stream ends before the offset.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let mut batches = stream.read("-1");
    /// while let Some(batch) = batches.next().await {
    ///     for message in batch?.messages {
    ///         println!("{}", message.parse::<String>()?);
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn read(&self, offset: &str) -> Items<Batch> {
        self.read_from(Start::offset(offset))
    }

    /// Like [`AsyncStream::read`], with options.
    pub fn read_with(&self, offset: &str, options: ReadOptions) -> Items<Batch> {
        self.read_from(Start::with_options(offset, options))
    }

    /// Like [`AsyncStream::read`], from any [`Start`].
    pub fn read_from(&self, start: Start) -> Items<Batch> {
        let Some(before) = start.before else {
            return self.batches(start, self.session.patience(), |batch| batch.up_to_date);
        };
        let Some(range_start) = start.as_range_start() else {
            return refuse("`before` needs `Start::last` or `Start::record`");
        };
        let Start { skips_gaps, has_times, .. } = start;
        let reader = RangeReader { stream: self.with_incarnation(None), skips_gaps, has_times };
        reader.batches(range_start, before)
    }

    /// Like [`AsyncStream::read`], then waits for messages until the stream is closed.
    ///
    /// A quiet stream yields an empty batch at least every 30 seconds.
    ///
    /// ```no_run
    /// # use headwater_client::*;
    /// # async fn run(stream: AsyncStream) -> Result<(), BoxError> {
    /// let mut batches = stream.follow("now");
    /// while let Some(batch) = batches.next().await {
    ///     for message in batch?.messages {
    ///         println!("{}", message.parse::<String>()?);
    ///     }
    /// }
    /// # Ok(()) }
    /// ```
    pub fn follow(&self, offset: &str) -> Items<Batch> {
        self.follow_from(Start::offset(offset))
    }

    /// Like [`AsyncStream::follow`], with options.
    pub fn follow_with(&self, offset: &str, options: ReadOptions) -> Items<Batch> {
        self.follow_from(Start::with_options(offset, options))
    }

    /// Like [`AsyncStream::follow`], from any [`Start`].
    pub fn follow_from(&self, start: Start) -> Items<Batch> {
        if start.before.is_some() {
            return refuse("only a read takes `before`");
        }
        self.batches(start, self.session.settings.live_patience, |batch| batch.closed)
    }

    pub(crate) fn batches(
        &self,
        start: Start,
        patience: Patience,
        is_last: fn(&Batch) -> bool,
    ) -> Items<Batch> {
        let reader = Reader {
            stream: self.with_incarnation(None),
            start,
            patience,
            next_record: None,
            membership: None,
            quiet_time: FIRST_QUIET_TIME,
        };
        Items::unfold(Some(reader), move |reader| async move {
            let Some(mut reader) = reader else { return Ok(None) };
            let batch = reader.next().await?;
            reader.start.position = batch.end().into();
            reader.next_record = batch.next_record();
            let reader = (!is_last(&batch)).then_some(reader);
            Ok(Some((batch, reader)))
        })
    }
}

/// A read that fails for its arguments.
fn refuse(reason: &str) -> Items<Batch> {
    Items::new(stream::iter([Err(HeadwaterError::bad_argument(reason))]))
}

struct Reader {
    stream: AsyncStream,
    /// Where the next batch begins.
    start: Start,
    patience: Patience,
    /// The number of the next message in a JSON stream, once a page has shown it.
    next_record: Option<u64>,
    membership: Option<Membership>,
    quiet_time: Duration,
}

impl Reader {
    /// Empty at a start that is no offset.
    fn offset(&self) -> &str {
        self.start.position.offset().unwrap_or_default()
    }

    async fn next(&mut self) -> Result<Batch> {
        match self.start.snapshot_use {
            SnapshotUse::Never => self.messages().await,
            SnapshotUse::AfterTrim => match self.messages().await {
                Err(error) if error.code() == Some(TRIMMED_CODE) => {
                    let batch = self.snapshot().await?;
                    // Without progress, as from a stale cache, the reader would go round for ever.
                    if batch.offset.as_str() > self.offset() { Ok(batch) } else { Err(error) }
                }
                result => result,
            },
            SnapshotUse::FirstAndAfterTrim => self.snapshot().await,
        }
    }

    async fn snapshot(&mut self) -> Result<Batch> {
        self.start.snapshot_use = SnapshotUse::AfterTrim;
        self.membership = None;
        let mut bootstrap =
            Box::pin(self.stream.fetch_bootstrap(OnCut::Fail, self.patience)).await?;
        let batch = bootstrap.snapshot_batch(self.offset(), self.start.skips_gaps);
        batch.map_err(|error| error.about(&self.stream.path))
    }

    async fn messages(&mut self) -> Result<Batch> {
        if let Some(batch) = self.shared_batch().await? {
            return Ok(Batch { record: self.next_record, ..batch });
        }
        let (position, began) = (&self.start.position, Instant::now());
        let batch = match self.page(position).await {
            Err(error)
                if self.start.continues_at_oldest() && error.code() == Some(TRIMMED_CODE) =>
            {
                self.page(&Position::at(OLDEST)).await
            }
            page => page,
        }?;
        if let Some(interval) = position.interval_after(&batch.end()) {
            sleep_until(began + interval).await;
        }
        Ok(batch)
    }

    /// `None` if the reader has to send its own request.
    async fn shared_batch(&mut self) -> Result<Option<Batch>> {
        if self.membership.is_none() && self.start.position.waits() {
            let (offset, has_times) = (self.offset(), self.start.has_times);
            self.membership = Membership::join(&self.stream, offset, has_times, self.patience);
        }
        let Some(membership) = &self.membership else { return Ok(None) };
        let news = membership.next(self.quiet_time).await;
        self.quiet_time = QUIET_TIME;
        match news {
            News::Batch(batch) => {
                if self.stream.session.settings.credential_varies() {
                    Box::pin(self.check_access()).await?;
                }
                Ok(Some(batch))
            }
            News::Quiet => {
                let incarnation = self.stream.incarnation().map(str::to_owned);
                let empty = Batch::empty(self.offset().to_owned(), incarnation);
                Ok(Some(Batch { up_to_date: self.start.position.waits(), ..empty }))
            }
            News::Released => {
                self.membership = None;
                Ok(None)
            }
            News::Failed(error) => Err(error),
        }
    }

    /// Fails unless this reader's own credential may read the stream now.
    async fn check_access(&self) -> Result<()> {
        let AsyncStream { session, path, .. } = &self.stream;
        let request = self.stream.request(Method::GET).query("offset", "now");
        let mut retry = session.retry(self.patience);
        loop {
            let attempt = async {
                let limit = session.settings.timeout;
                let _place = session.request_limit.enter(&path.scope, limit).await?;
                request.attempt().await
            };
            let Err(failure) = attempt.await else { return Ok(()) };
            retry.wait(failure).await?;
        }
    }

    async fn page(&self, position: &Position) -> Result<Batch> {
        let has_times = self.start.has_times;
        let request = position
            .query()
            .fold(self.stream.request(Method::GET), |request, (name, it)| request.query(name, it))
            .query("times", has_times.then_some("true"))
            .header("accept", if has_times { RECORDS } else { FRAMES })
            .patience(self.patience);
        let request = if position.waits() { request.waiting() } else { request };
        let page = request.send_and(|response| {
            let mut batch = Batch::of_page(&response, position.offset(), has_times)?;
            if position.offset() == Some(OLDEST) {
                batch.gap = Gap::before(response.headers(), self.offset());
            }
            Ok(batch)
        });
        page.await
    }
}

//! Lookups of streams for readers, and notifications of changes.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, ready};

use futures_util::future::Either;
use headwater_core::command::Command;
use headwater_core::ids::{Boundary, Lsn, StreamId, StreamName};
use headwater_core::refusal::Refusal;
use headwater_core::state::{Life, ProducerStamp, Stream};
use headwater_core::stream::read::StreamMetadata;

use super::shard::{EarlyBatch, StreamReaders};
use super::watermark::{QueueNo, Readers};
use super::{Durable, Engine, EngineError, wait_for_disk};

/// The result of a lookup. The metadata is available only through [`Self::wait`] or [`Self::poll`],
/// when it is durable.
#[derive(Debug)]
pub struct StreamLookup {
    metadata: Result<StreamMetadata, Refusal>,
    durable: Durable,
    /// The incarnation, with the newest entry that the result depends on.
    newest: Option<(StreamId, Lsn)>,
}

impl StreamLookup {
    /// For a bucket that this cluster does not serve. That refusal is true without a commit.
    #[cold]
    fn unserved(refusal: Refusal) -> Self {
        Self { metadata: Err(refusal), durable: Durable::Now, newest: None }
    }

    /// Waits until the metadata is durable. An `async fn` would store the metadata twice, in each
    /// live reader.
    pub fn wait(
        self,
    ) -> impl Future<Output = Result<Result<StreamMetadata, Refusal>, EngineError>> + Send {
        let Self { metadata, mut durable, .. } = self;
        let mut metadata = Some(metadata);
        poll_fn(move |cx| {
            ready!(Pin::new(&mut durable).poll(cx))?;
            Poll::Ready(Ok(metadata.take().expect("a future must not be polled after it is ready")))
        })
    }

    /// Whether the metadata is durable already.
    pub fn is_durable(&self) -> bool {
        matches!(self.durable, Durable::Now)
    }

    /// The metadata of an existing stream without a wait. It is not durable, so it must not be sent
    /// to clients.
    pub fn peek(self) -> Option<StreamMetadata> {
        self.metadata.ok()
    }

    /// Like [`Self::wait`], for callers that drive the engine themselves.
    pub fn poll(&mut self) -> Result<Option<&Result<StreamMetadata, Refusal>>, EngineError> {
        Ok(self.durable.poll()?.then_some(&self.metadata))
    }
}

impl Engine {
    /// Looks up the stream called `name`.
    pub fn lookup(&self, name: &StreamName) -> StreamLookup {
        let now = self.now();
        let shard = self.shards.get(name.shard());
        if let Err(refusal) = shard.state.check_name(name) {
            return StreamLookup::unserved(refusal);
        }
        let live = shard.state.live(name, now);
        let has_expired = |stream: &Stream| !stream.is_soft_deleted() && stream.expired(now);
        if live.is_err() && shard.state.find(name).is_some_and(has_expired) {
            drop(shard);
            return self.lookup_expired(name);
        }
        let metadata = live.map(Stream::metadata);
        let touched = metadata.as_ref().map_or_else(|_| shard.state.touched(name), |it| it.lsn);
        let durable = self.log.durable(touched);
        drop(shard);
        self.explained(name, metadata, durable)
    }

    /// The first lookup after an expiry logs it. Without disk space for that, the stream stays
    /// expired and cannot be used.
    fn lookup_expired(&self, name: &StreamName) -> StreamLookup {
        let logged = self.submit(&Command::Expire(name.clone()));
        if logged.is_err_and(|error| error.lacks_log_file()) {
            let durable = Durable::TimedOut;
            return StreamLookup { metadata: Err(Refusal::StreamNotFound), durable, newest: None };
        }
        let shard = self.shards.get(name.shard());
        let live = shard.state.check_name(name).and_then(|()| shard.state.live(name, self.now()));
        let metadata = live.map(Stream::metadata);
        let durable = self.log.durable(shard.state.touched(name));
        drop(shard);
        self.explained(name, metadata, durable)
    }

    /// Distinguishes a missing bucket from a missing stream.
    fn explained(
        &self,
        name: &StreamName,
        metadata: Result<StreamMetadata, Refusal>,
        durable: Durable,
    ) -> StreamLookup {
        if matches!(metadata, Err(Refusal::StreamNotFound))
            && let bucket = name.bucket()
            && !bucket.is_base()
        {
            let shard = self.shards.get(bucket.shard());
            if let Err(refusal) = shard.state.bucket(&bucket) {
                let durable = self.log.durable(shard.state.bucket_touched(&bucket));
                return StreamLookup { metadata: Err(refusal), durable, newest: None };
            }
        }
        let newest = metadata.as_ref().ok().map(|it| (it.id, it.lsn));
        StreamLookup { metadata, durable, newest }
    }

    /// Looks up an incarnation, for live readers: its name may belong to another stream by then.
    pub fn lookup_by_id(&self, id: StreamId) -> StreamLookup {
        let now = self.now();
        let shard = self.shards.get(id.shard());
        if let Err(refusal) = shard.state.check_stream(id) {
            return StreamLookup::unserved(refusal);
        }
        let stream = shard.state.stream(id).ok_or(Refusal::StreamNotFound);
        let metadata = stream.and_then(|stream| stream.check_live(now).map(|()| stream.metadata()));
        let lsn = shard.state.stream(id).map_or(shard.applied, Stream::touched);
        let durable = self.log.durable(lsn);
        StreamLookup { metadata, durable, newest: Some((id, lsn)) }
    }

    /// Lets a lookup that waits for uncommitted entries return the durable state instead. A read of
    /// it is linearizable, since none of these entries has been acknowledged or shown. Its
    /// `written_at` may be that of a later append.
    ///
    /// If that state is not known, this returns the next commit. Call it again after that.
    pub fn skip_uncommitted(&self, lookup: &mut StreamLookup) -> Option<Durable> {
        let (id, newest) = lookup.newest.filter(|_| !lookup.is_durable())?;
        match self.durable_metadata(id) {
            (lsn, _) if lsn >= newest => None,
            (lsn, Some(metadata)) => {
                let durable = self.log.durable(lsn);
                *lookup = StreamLookup { metadata: Ok(metadata), durable, newest: None };
                None
            }
            (lsn, None) => Some(self.log.durable(Lsn(lsn.0 + 1))),
        }
    }

    /// The newest durable position, and the metadata of a stream there. They are `None` if the
    /// stream has ended, or if they are not known.
    fn durable_metadata(&self, id: StreamId) -> (Lsn, Option<StreamMetadata>) {
        let (lsn, end) = self.log.store.durable_end(id);
        let Some(Boundary { offset: tail, record: next }) = end else { return (lsn, None) };
        let (now, shard) = (self.now(), self.shards.get(id.shard()));
        let live = shard.state.stream(id).filter(|it| it.check_live(now).is_ok());
        let metadata = self.log.uncommitted.lock().metadata_at(id, lsn, live);
        (lsn, metadata.map(|it| StreamMetadata { tail, next, lsn: it.lsn.min(lsn), ..it }))
    }

    /// The result of `lookup` without a wait for uncommitted writes. Not an `async fn`, which would
    /// store the lookup twice in each live reader.
    pub fn durable_state(
        &self,
        mut lookup: StreamLookup,
    ) -> impl Future<Output = Result<Result<StreamMetadata, Refusal>, EngineError>> + Send {
        let Some(mut commit) = self.skip_uncommitted(&mut lookup) else {
            return Either::Left(lookup.wait());
        };
        Either::Right(Box::pin(async move {
            loop {
                commit.await?;
                match self.skip_uncommitted(&mut lookup) {
                    Some(next) => commit = next,
                    None => return lookup.wait().await,
                }
            }
        }))
    }

    /// Renews the sliding TTL of incarnation `id` for a read. If the TTL has ended while the read
    /// was waiting, the read is refused: its success would imply a renewal.
    pub async fn renew_for_read(
        &self,
        id: StreamId,
        name: &StreamName,
    ) -> Result<Result<(), Refusal>, EngineError> {
        let renewed = wait_for_disk(|| self.renew_incarnation(id)).await?;
        if !self.exists(name)
            && let Err(refusal) = self.lookup(name).wait().await?
        {
            return Ok(Err(refusal));
        }
        renewed.await.map(Ok)
    }

    /// Whether a stream is usable at the moment. The result is not durable, so it must not be sent
    /// to clients.
    pub fn exists(&self, name: &StreamName) -> bool {
        let state = &self.shards.get(name.shard()).state;
        state.check_name(name).is_ok() && state.live(name, self.now()).is_ok()
    }

    /// Renews a sliding TTL after a read. Renewals within an eighth of the TTL are not logged, as
    /// recovery adds that much. Later ones are logged, and the response must wait until the entry
    /// is durable: a crash may only lengthen the life of a stream.
    ///
    /// # Errors
    /// Only if the disk is slow to create the next log file, see [`wait_for_disk`].
    pub fn renew(&self, metadata: &StreamMetadata) -> Result<Durable, EngineError> {
        if metadata.life == Life::Endless {
            return Ok(Durable::Now);
        }
        self.renew_incarnation(metadata.id)
    }

    /// Like [`Engine::renew`], for an incarnation.
    pub fn renew_incarnation(&self, id: StreamId) -> Result<Durable, EngineError> {
        let mut shard = self.shards.get(id.shard());
        let now = self.now();
        if shard.state.renew(id, now) {
            drop(shard);
            return match self.submit(&Command::Renew(id)) {
                Ok(pending) => Ok(pending.durable),
                Err(error) if error.lacks_log_file() => Err(error),
                // On a full disk, reads still succeed.
                Err(_) => Ok(Durable::Now),
            };
        }
        // The newest recorded renewal may be in an uncommitted entry.
        let stream = shard.state.stream(id).filter(|it| it.touched() > self.log.store.durable());
        let stream = stream.filter(|it| {
            self.log.uncommitted.lock().lacks_renewal(it, self.log.store.durable(), now)
        });
        Ok(stream.map_or(Durable::Now, |it| self.log.durable(it.touched())))
    }

    /// Registers a batch whose predecessor is missing. `None` if it is not early, or if the stream
    /// has too many such batches.
    pub fn early_batch<'a>(
        &'a self,
        name: &StreamName,
        stamp: &'a ProducerStamp,
    ) -> Option<EarlyBatch<'a>> {
        EarlyBatch::register(&self.shards.all()[name.shard().index()], name, stamp)
    }

    /// The number of live readers of an incarnation.
    pub fn readers(&self, id: StreamId) -> usize {
        self.shards.get(id.shard()).waiters.get(&id).map_or(0, StreamReaders::readers)
    }

    /// Registers a live reader of an incarnation.
    pub fn watch(self: &Arc<Self>, id: StreamId) -> StreamWatch {
        let now = self.now();
        let mut shard = self.shards.get(id.shard());
        let queue = self.log.watermark.queue_no();
        let readers = shard.waiters.entry(id).or_default().join(queue);
        let touched = shard.state.stream(id).map_or(shard.applied, Stream::touched);
        if touched > self.log.store.durable() {
            // If the commit has passed meanwhile, the reader's lookup sees the entries.
            self.log.uncommitted.lock().wake_until(touched, id, queue, Arc::clone(&readers));
        }
        shard.state.count_reader(id, true, now);
        self.shards.schedule_expiry(&mut shard, id, now);
        StreamWatch { engine: Arc::clone(self), id, queue, readers, sharing: AtomicUsize::new(0) }
    }
}

/// The registration of a live reader, which ends when it is dropped. While it exists, a sliding TTL
/// of the stream does not run.
pub struct StreamWatch {
    engine: Arc<Engine>,
    id: StreamId,
    queue: QueueNo,
    readers: Arc<Readers>,
    /// The readers besides the first one. It changes under the lock of the shard.
    sharing: AtomicUsize,
}

impl StreamWatch {
    /// The incarnation.
    pub fn stream(&self) -> StreamId {
        self.id
    }

    /// Lets it count as several readers, for those of a standby.
    pub fn set_readers(&self, readers: usize) {
        let mut shard = self.engine.shards.get(self.id.shard());
        let sharing = readers.saturating_sub(1);
        let before = self.sharing.swap(sharing, Ordering::Relaxed);
        if let Some(waiter) = shard.waiters.get_mut(&self.id) {
            waiter.sharing = waiter.sharing - before + sharing;
        }
    }

    /// Resolves at the first publication after this call. To miss nothing, call it, look up the
    /// stream, and then await it.
    pub fn changed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.readers.next_call()
    }

    /// The number of publications. It changes after each commit that changes the messages.
    pub fn publications(&self) -> u64 {
        self.readers.calls()
    }
}

impl Drop for StreamWatch {
    fn drop(&mut self) {
        if *self.sharing.get_mut() > 0 {
            self.set_readers(1);
        }
        let now = self.engine.now();
        let mut shard = self.engine.shards.get(self.id.shard());
        if shard.waiters.get_mut(&self.id).is_some_and(|waiter| waiter.leave(self.queue)) {
            shard.waiters.remove(&self.id);
        }
        shard.state.count_reader(self.id, false, now);
        self.engine.shards.schedule_expiry(&mut shard, self.id, now);
    }
}

//! The owner's end of an uplink. Whoever drives the connection passes the messages of the standby
//! in, and polls for messages only while the connection has room. Reads happen in these polls.

mod answer;
mod host;
mod updates;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{AbortHandle, BoxFuture, abortable};
use futures_util::stream::{self, BoxStream, FuturesUnordered, SelectAll};
use futures_util::{FutureExt as _, StreamExt as _};
use headwater_core::ids::{BucketId, StreamId, StreamName};
use headwater_core::wire::changes::Selection;
use headwater_engine::{BucketReaders, Engine, Preparedness, StreamWatch};
use tokio::sync::futures::OwnedNotified;

pub use self::host::Host;
use crate::wire::{AccessUpdate, AccessVersion, Answer, Call, Lookup, ToOwner, ToStandby};
use crate::{CALLS_MAX, Fault, access};

/// The owner's end.
pub struct Session<H: Host> {
    host: Arc<H>,
    /// The keys that the standby has.
    access: AccessVersion,
    access_changed: Pin<Box<OwnedNotified>>,
    /// Messages that need no work.
    ready: VecDeque<ToStandby>,
    /// Each resolves to its reply, unless it is cancelled.
    calls: FuturesUnordered<BoxFuture<'static, Option<ToStandby>>>,
    /// The calls that wait for a creation.
    creations: HashMap<u64, AbortHandle>,
    watches: HashMap<StreamId, Watch<H::Permit>>,
    /// The live readers on the standby, for each bucket that has any.
    bucket_readers: HashMap<BucketId, BucketReaders>,
    updates: SelectAll<BoxStream<'static, ToStandby>>,
    /// Calls and updates take turns, so that neither starves.
    are_updates_first: bool,
    last_call: u64,
    is_closing: bool,
    is_standby_stopping: bool,
    standby_preparedness: Preparedness,
}

/// A stream with live readers on the standby. Dropping it ends its updates.
struct Watch<P> {
    registration: Arc<StreamWatch>,
    updates: AbortHandle,
    _permit: P,
}

impl<P> Drop for Watch<P> {
    fn drop(&mut self) {
        self.updates.abort();
    }
}

impl<H: Host> Session<H> {
    /// Accepts a standby that has the keys of version `known`. Returns what it lacks of them.
    pub fn new(host: Arc<H>, epoch: u64, known: Option<AccessVersion>) -> (Self, AccessUpdate) {
        let access_changed = Box::pin(host.engine().access.changed());
        let update = access::update(host.engine(), epoch, known);
        let session = Self {
            host,
            access: update.version,
            access_changed,
            ready: VecDeque::new(),
            calls: FuturesUnordered::new(),
            creations: HashMap::new(),
            watches: HashMap::new(),
            bucket_readers: HashMap::new(),
            updates: SelectAll::new(),
            are_updates_first: false,
            last_call: 0,
            is_closing: false,
            is_standby_stopping: false,
            standby_preparedness: Preparedness::Off,
        };
        (session, update)
    }

    /// Whether [`Self::receive`] may be called. A standby within its limit is never held up.
    pub fn has_room(&self) -> bool {
        self.ready.len() + self.calls.len() <= self.creations.len() + 2 * CALLS_MAX
    }

    /// Whether the standby has reported a stop signal.
    pub fn is_standby_stopping(&self) -> bool {
        self.is_standby_stopping
    }

    /// What the standby has last reported of its state.
    pub fn standby_preparedness(&self) -> Preparedness {
        self.standby_preparedness
    }

    /// Handles a message of the standby, which had `bytes` bytes.
    pub fn receive(&mut self, message: ToOwner, bytes: usize) {
        match message {
            _ if self.is_closing => {}
            ToOwner::Call(no, access, call) => {
                self.last_call = no;
                if let Err(fault) = self.begin(no, access, call, bytes) {
                    self.ready.push_back(ToStandby::Reply(no, Err(fault)));
                }
            }
            ToOwner::Leave(stream, readers) => {
                if let Some(watch) = self.watches.get(&stream) {
                    watch.registration.set_readers(readers as usize);
                }
                if readers == 0 {
                    self.watches.remove(&stream);
                }
            }
            ToOwner::LeaveBucket(bucket, 0) => drop(self.bucket_readers.remove(&bucket)),
            ToOwner::LeaveBucket(bucket, remaining) => {
                if let Some(readers) = self.bucket_readers.get_mut(&bucket) {
                    readers.truncate(remaining.into());
                }
            }
            ToOwner::Cancel(no) => self.creations.remove(&no).iter().for_each(AbortHandle::abort),
            ToOwner::Stopping => self.is_standby_stopping = true,
            ToOwner::Preparedness(preparedness) => self.standby_preparedness = preparedness,
            ToOwner::Ping(time) => {
                // During a lapse, the live reads of the standby end when those of the owner do.
                let had_lease_at =
                    self.engine().log.lease_lapse().map(|it| time.saturating_sub(it));
                self.ready.push_back(ToStandby::Pong(had_lease_at));
            }
        }
    }

    /// Accepts no more calls, and says so. Those that have arrived are still answered.
    /// `successor` is the id of the member that should take over.
    pub fn close(&mut self, successor: Option<u128>) {
        if !std::mem::replace(&mut self.is_closing, true) {
            self.ready.push_back(ToStandby::Bye(self.last_call, successor));
            self.watches.clear();
            for (no, creation) in self.creations.drain() {
                creation.abort();
                self.ready.push_back(ToStandby::Reply(no, Err(Fault::Unsent)));
            }
        }
    }

    /// The next message for the standby. `None` when the session is closed and has answered all.
    pub fn poll_message(&mut self, cx: &mut Context<'_>) -> Poll<Option<ToStandby>> {
        while self.access_changed.poll_unpin(cx).is_ready() {
            self.access_changed.set(self.host.engine().access.changed());
        }
        let message = self.ready.pop_front().or_else(|| self.poll_work(cx));
        // Checked after the message was made: a reader whose key was revoked before a write must
        // end before it sees that write.
        if self.engine().access.number() != self.access.number {
            let update = access::update(self.engine(), self.access.epoch, Some(self.access));
            self.access = update.version;
            if let Some(later) = message {
                self.ready.push_front(later);
            }
            return Poll::Ready(Some(ToStandby::Access(update)));
        }
        match message {
            None if !self.is_closing || !self.calls.is_empty() => Poll::Pending,
            message => Poll::Ready(message),
        }
    }

    fn poll_work(&mut self, cx: &mut Context<'_>) -> Option<ToStandby> {
        self.are_updates_first ^= true;
        if self.are_updates_first {
            self.poll_update(cx).or_else(|| self.poll_reply(cx))
        } else {
            self.poll_reply(cx).or_else(|| self.poll_update(cx))
        }
    }

    fn poll_reply(&mut self, cx: &mut Context<'_>) -> Option<ToStandby> {
        while let Poll::Ready(Some(reply)) = self.calls.poll_next_unpin(cx) {
            if let Some(ToStandby::Reply(no, _)) = &reply {
                if !self.creations.is_empty() {
                    self.creations.remove(no);
                }
                return reply;
            }
        }
        None
    }

    fn poll_update(&mut self, cx: &mut Context<'_>) -> Option<ToStandby> {
        match self.updates.poll_next_unpin(cx) {
            Poll::Ready(update) => update,
            Poll::Pending => None,
        }
    }

    fn begin(
        &mut self,
        no: u64,
        access: Option<AccessVersion>,
        call: Call,
        bytes: usize,
    ) -> Result<(), Fault> {
        let call = match call {
            Call::AwaitCreation(bucket, names) => return self.await_creation(no, bucket, &names),
            Call::JoinBucket(bucket) => {
                self.join_bucket(bucket)?;
                self.ready.push_back(ToStandby::Reply(no, Ok(Answer::Done)));
                return Ok(());
            }
            Call::Join(stream, readers) => {
                self.join(stream, readers)?;
                Call::Lookup(Lookup::Incarnation(stream))
            }
            other => other,
        };
        let (host, epoch) = (Arc::clone(&self.host), self.access.epoch);
        let bucket = match &call {
            Call::Append(append, _) => append.name.bucket_str(),
            Call::MultiAppend(request) => request.bucket.as_str(),
            _ => "",
        };
        let memory = host.reserve_memory(bucket, bytes)?;
        self.calls.push(answer::Caller { host, no, epoch, access, memory }.begin(call)?);
        Ok(())
    }

    fn join(&mut self, stream: StreamId, readers: u32) -> Result<(), Fault> {
        self.host.admit_reader(stream)?;
        let watch = match self.watches.entry(stream) {
            Entry::Occupied(watch) => watch.into_mut(),
            Entry::Vacant(free) => {
                let engine = self.host.engine();
                let found = engine.lookup_by_id(stream).peek();
                let bucket = found.as_ref().map_or("", |it| it.name.bucket_str());
                let permit = self.host.reserve_watches(bucket, 1)?;
                let registration = Arc::new(engine.watch(stream));
                let updates = updates::of(Arc::clone(engine), Arc::clone(&registration));
                let (updates, handle) = stream::abortable(updates);
                self.updates.push(updates.boxed());
                free.insert(Watch { registration, updates: handle, _permit: permit })
            }
        };
        watch.registration.set_readers(readers as usize);
        Ok(())
    }

    fn join_bucket(&mut self, bucket: BucketId) -> Result<(), Fault> {
        let Some(counters) = self.engine().usage.counters(bucket.as_str()) else { return Ok(()) };
        let none = || BucketReaders::new(Arc::clone(&counters));
        let readers = self.bucket_readers.entry(bucket).or_insert_with(none);
        // The readers of a deleted bucket do not count for a new one of the same name.
        if !Arc::ptr_eq(readers.counters(), &counters) {
            *readers = none();
        }
        readers.add().map_err(Fault::BucketReaderLimit)
    }

    fn await_creation(
        &mut self,
        no: u64,
        bucket: BucketId,
        names: &[StreamName],
    ) -> Result<(), Fault> {
        let permit = self.host.reserve_watches(bucket.as_str(), names.len().max(1))?;
        let engine = self.engine();
        let watch = engine.feeds.watch(bucket, Selection::Streams(names.iter().cloned().collect()));
        let exists = names.iter().any(|name| engine.exists(name));
        let (created, handle) = abortable(async move {
            let _until_created = permit;
            if !exists {
                watch.changed().await;
            }
            ToStandby::Reply(no, Ok(Answer::Done))
        });
        self.creations.insert(no, handle);
        self.calls.push(created.map(Result::ok).boxed());
        Ok(())
    }

    fn engine(&self) -> &Arc<Engine> {
        self.host.engine()
    }
}

//! The standby's end of an uplink. Requests make calls on it. Whoever drives the connection takes
//! the messages for the owner, passes those of the owner in, and gives the time.

mod bucket_reader;
mod cache;
mod calls;
mod snapshot;
mod watch;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::{Boundary, BucketId, Incarnation, Offset, Record, StreamId, StreamName};
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::Preparedness;
use parking_lot::Mutex;
use tokio::sync::Notify;

pub use self::bucket_reader::BucketReader;
use self::cache::Cache;
use self::calls::{Calls, Reply};
pub use self::watch::Watch;
use self::watch::Watched;
use crate::wire::{AccessUpdate, AccessVersion, Answer, Call, Location, Piece, Query};
use crate::wire::{ToOwner, ToStandby};
use crate::{Fault, PIECE_BYTES_MAX};

/// How often [`Client::tick`] has to be called.
pub const PING_INTERVAL: Duration = Duration::from_millis(500);

/// How long a standby's new connection to the owner may take, with the lookup of the host, TLS and
/// the check of the peer.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// A standby's pause between two attempts with the same owner.
pub const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// The pause after an owner has refused an uplink, before the standby asks it again.
pub const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(5);

/// An end of an uplink closes it when it has received nothing for this long.
pub const SILENCE_MAX: Duration = Duration::from_secs(10);

/// Live reads go on for this long after the sending of a ping that found the owner with its lease.
const LEASE_KNOWN_FOR: Duration = Duration::from_secs(2);

/// The standby's end. All times are of one monotonic clock.
pub struct Client {
    salt: u64,
    state: Mutex<State>,
    /// See [`Self::is_usable`].
    is_usable: AtomicBool,
    has_messages: Notify,
}

struct State {
    calls: Calls,
    cache: Cache,
    /// The streams with live readers, and their numbers.
    watches: HashMap<StreamId, (Arc<Watched>, u32)>,
    /// The buckets with live readers, and their numbers. They include those that wait to join.
    bucket_readers: HashMap<BucketId, u32>,
    lease_known_until: Duration,
    received_at: Duration,
}

impl Client {
    /// An uplink that the owner of the data with `salt` has just accepted.
    pub fn new(salt: u64, now: Duration) -> Arc<Self> {
        let (calls, cache, watches, bucket_readers) = Default::default();
        let lease_known_until = now + LEASE_KNOWN_FOR;
        let state =
            State { calls, cache, watches, bucket_readers, lease_known_until, received_at: now };
        let (is_usable, has_messages) = (AtomicBool::new(true), Notify::new());
        Arc::new(Self { salt, state: Mutex::new(state), is_usable, has_messages })
    }

    /// Tells the owner that this node has got a stop signal.
    pub fn announce_stop(&self) {
        self.queue(|state| state.calls.send(ToOwner::Stopping));
    }

    /// Tells the owner whether this node has the state in memory.
    pub fn announce_preparedness(&self, preparedness: Preparedness) {
        self.queue(|state| state.calls.send(ToOwner::Preparedness(preparedness)));
    }

    /// The number that identifies the owner's data in entity tags.
    pub fn salt(&self) -> u64 {
        self.salt
    }

    /// Whether the owner accepts calls and has recently had its lease. Otherwise live reads end,
    /// since another node may have newer messages, and new requests should wait.
    pub fn is_usable(&self) -> bool {
        self.is_usable.load(Ordering::Relaxed)
    }

    /// Queues a call at once, and returns the wait for its result. The owner does nothing if
    /// `access` is outdated.
    pub fn call(
        &self,
        access: Option<AccessVersion>,
        call: Call,
    ) -> impl Future<Output = Result<Answer, Fault>> + Send + use<> {
        self.queue(|state| state.calls.add(access, call).1).wait()
    }

    /// Waits until one of these streams may exist.
    pub async fn await_creation(
        &self,
        bucket: BucketId,
        names: Vec<StreamName>,
    ) -> Result<(), Fault> {
        struct CancelOnDrop<'a>(&'a Client, u64);
        impl Drop for CancelOnDrop<'_> {
            fn drop(&mut self) {
                self.0.queue(|state| state.calls.cancel(self.1));
            }
        }
        let call = Call::AwaitCreation(bucket, names);
        let (no, reply) = self.queue(|state| state.calls.add(None, call));
        let _cancel = CancelOnDrop(self, no);
        reply.wait().await.map(drop)
    }

    /// Finds a message boundary in durable messages. `None` if no message starts at an offset.
    pub async fn locate(
        &self,
        stream: Incarnation,
        location: Location,
    ) -> Result<Option<Boundary>, Fault> {
        if let Location::Offset(offset) = location
            && let Some(record) = self.state.lock().cache.boundary(stream, offset)
        {
            return Ok(Some(Boundary { offset, record }));
        }
        match self.query(stream, Query::Locate(location)).wait().await? {
            Answer::Position(position) => Ok(position),
            _ => Err(Fault::Unanswered),
        }
    }

    /// The durable bytes between two offsets, from the cache as far as it has them.
    pub async fn read(
        &self,
        stream: Incarnation,
        from: Offset,
        to: Offset,
    ) -> Result<Piece, Fault> {
        let mut all = Piece { offset: from, record: Record(0), bytes: Bytes::new(), ends: vec![] };
        while all.end() < to {
            let next = all.end();
            let cached = self.state.lock().cache.get(stream, next, to);
            let piece = if let Some(piece) = cached {
                piece
            } else {
                let query = Query::Read(next, to.min(next.plus(PIECE_BYTES_MAX)));
                match self.query(stream, query).wait().await? {
                    Answer::Piece(piece) => cache::slice(&piece, next, to),
                    _ => None,
                }
                .ok_or(Fault::Unanswered)?
            };
            if next == from {
                all.record = piece.record;
            }
            all.extend(piece.bytes, piece.ends);
        }
        Ok(all)
    }

    /// Registers a live reader. While it exists, a sliding TTL of the stream does not run.
    pub async fn watch(self: &Arc<Self>, stream: StreamId) -> Result<Watch, Fault> {
        let (watched, reply) = self.queue(|state| {
            let (watched, readers) = state.watches.entry(stream).or_default();
            *readers += 1;
            (Arc::clone(watched), state.calls.add(None, Call::Join(stream, *readers)).1)
        });
        let watch = Watch::new(Arc::clone(self), stream, watched);
        watch.set(Ok(Self::metadata(reply.wait().await?)?));
        Ok(watch)
    }

    /// The metadata in the answer to a lookup.
    pub fn metadata(answer: Answer) -> Result<StreamMetadata, Fault> {
        if let Answer::Metadata(metadata) = answer { Ok(*metadata) } else { Err(Fault::Unanswered) }
    }

    /// Resolves when [`Self::next_message`] may have a message.
    pub async fn has_messages(&self) {
        self.has_messages.notified().await;
    }

    /// The next message for the owner. From now on it counts as sent.
    pub fn next_message(&self) -> Option<ToOwner> {
        self.state.lock().calls.next_message()
    }

    /// Handles a message of the owner. The caller applies a returned update before the next one.
    pub fn receive(&self, message: ToStandby, now: Duration) -> Option<AccessUpdate> {
        let mut state = self.state.lock();
        state.received_at = now;
        match message {
            ToStandby::Reply(no, result) => {
                if let Some((stream, piece)) = state.calls.answer(no, result) {
                    state.cache.insert(stream, piece, now);
                }
                if state.calls.has_queued() {
                    self.has_messages.notify_one();
                }
            }
            ToStandby::Update(stream, metadata, piece) => {
                if let (Ok(metadata), Some(piece)) = (&metadata, piece) {
                    state.cache.insert(metadata.incarnation(), piece, now);
                }
                if let Some((watched, _)) = state.watches.get(&stream) {
                    watched.set(metadata.map(|metadata| *metadata));
                    watched.wake();
                }
            }
            ToStandby::Access(update) => return Some(update),
            ToStandby::Pong(None) => {}
            ToStandby::Pong(Some(sent_at)) => {
                state.lease_known_until = sent_at.min(now) + LEASE_KNOWN_FOR;
                self.check_usable(&state, now);
            }
            ToStandby::Bye(last, _) => {
                state.calls.end_after(last);
                self.check_usable(&state, now);
            }
        }
        None
    }

    /// Sends a ping, and checks the deadlines. Returns false if the owner has been silent for too
    /// long. The caller then closes the uplink.
    pub fn tick(&self, now: Duration) -> bool {
        self.queue(|state| {
            state.calls.ping(now);
            state.cache.expire(now);
            self.check_usable(state, now);
            now < state.received_at + SILENCE_MAX
        })
    }

    /// Ends the uplink: all calls fail, and live reads end.
    pub fn close(&self) {
        let mut state = self.state.lock();
        state.calls.close();
        state.cache = Cache::default();
        self.check_usable(&state, Duration::MAX);
    }

    fn check_usable(&self, state: &State, now: Duration) {
        let is_usable = state.calls.is_open() && now < state.lease_known_until;
        if self.is_usable.swap(is_usable, Ordering::Relaxed) && !is_usable {
            state.watches.values().for_each(|(watched, _)| watched.wake());
        }
    }

    fn query(&self, stream: Incarnation, query: Query) -> Reply {
        self.queue(|state| state.calls.add_query(stream, query))
    }

    fn leave(&self, stream: StreamId) {
        self.queue(|state| {
            let Some((_, readers)) = state.watches.get_mut(&stream) else { return };
            *readers -= 1;
            state.calls.send(ToOwner::Leave(stream, *readers));
            if *readers == 0 {
                state.watches.remove(&stream);
            }
        });
    }

    /// Runs `add`, which may queue messages.
    fn queue<T>(&self, add: impl FnOnce(&mut State) -> T) -> T {
        let result = add(&mut self.state.lock());
        self.has_messages.notify_one();
        result
    }
}

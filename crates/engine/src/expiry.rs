//! Expiry of streams. Timers are checked in small steps. Each step marks some streams as expired,
//! so that they do not count. The maintenance thread writes their log entries later. A caller that
//! needs exact counts runs the remaining steps first, and never waits for the entries.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};

use headwater_core::command::Command;
use headwater_core::ids::{BucketId, StreamId, StreamName};
use headwater_core::state::Now;
use parking_lot::Mutex;

use super::shard::Shard;
use super::{Engine, EngineError};

/// How many timers one step checks.
const TIMERS_A_STEP: usize = 256;

/// What the expiry of a fork costs, in timers.
const TIMERS_A_FORK: usize = 16;

/// How many streams one step of the maintenance thread expires or renews.
const STREAMS_A_STEP: usize = 512;

/// Expiry state that all shards share.
#[derive(Default)]
pub(super) struct Expiry {
    /// The shard whose timers are next. Locked for a whole step of expiry or removal.
    pub(super) sweep: Mutex<usize>,
    /// The earliest timers in node time and in wall clock time. They may be too early, never too
    /// late.
    next: [AtomicU64; 2],
    work: Mutex<ExpiryWork>,
}

/// Work for the maintenance thread.
#[derive(Default)]
struct ExpiryWork {
    /// Expired streams, whose log entries are missing.
    expired: VecDeque<StreamName>,
    /// Streams whose TTL is renewed by live readers, which must be logged.
    renewed: BTreeSet<StreamId>,
}

/// An expired stream.
struct ExpiredStream {
    id: StreamId,
    name: StreamName,
    is_fork: bool,
}

impl Expiry {
    /// Lowers the earliest times to those of the shard's timers.
    fn note(&self, shard: &Shard) {
        let node = shard.node_timers.next().map(|at| at.0);
        let wall = shard.wall_timers.next().map(|at| at.0);
        for (next, at) in self.next.iter().zip([node, wall]) {
            if let Some(at) = at {
                next.fetch_min(at, Ordering::AcqRel);
            }
        }
    }

    fn is_due(&self, now: Now) -> bool {
        let due = |next: &AtomicU64, now: u64| next.load(Ordering::Acquire) <= now;
        due(&self.next[0], now.node.0) || due(&self.next[1], now.wall.0)
    }
}

impl Engine {
    /// Sets the expiry timer of a stream.
    pub(super) fn schedule_expiry(&self, shard: &mut Shard, id: StreamId, now: Now) {
        if shard.schedule_expiry(id, now) {
            self.expiry.note(shard);
        }
    }

    /// Marks some expired streams. Returns false if there was none; the counts of all buckets are
    /// then exact.
    pub fn note_expired(&self) -> bool {
        let mut next_shard = self.expiry.sweep.lock();
        let now = self.now();
        if now.is_paused || !self.expiry.is_due(now) {
            return false;
        }
        for next in &self.expiry.next {
            next.store(u64::MAX, Ordering::Release);
        }
        let mut left = TIMERS_A_STEP;
        for _ in 0..self.shards.len() {
            let mut shard = self.shards[*next_shard].lock();
            let over = self.take_due(&mut shard, now, &mut left);
            self.expiry.note(&shard);
            drop(shard);
            for over in over {
                left = left.saturating_sub(self.note_end(over));
            }
            if left == 0 {
                // The remaining shards may have expired streams too.
                self.expiry.next[0].store(0, Ordering::Release);
                return true;
            }
            *next_shard = (*next_shard + 1) % self.shards.len();
        }
        left < TIMERS_A_STEP
    }

    /// Checks up to `left` due streams of a shard, and returns the expired ones.
    fn take_due(&self, shard: &mut Shard, now: Now, left: &mut usize) -> Vec<ExpiredStream> {
        let mut over = Vec::new();
        while *left > 0
            && let Some(id) = shard.pop_due(now)
        {
            *left -= 1;
            let Some(stream) = shard.state.stream(id).filter(|stream| !stream.is_soft_deleted())
            else {
                continue;
            };
            if stream.expired(now) {
                let (name, is_fork) = (stream.name.clone(), stream.origin().is_some());
                over.push(ExpiredStream { id, name, is_fork });
                continue;
            }
            if stream.deadline().is_none() {
                self.expiry.work.lock().renewed.insert(id);
            }
            shard.schedule_expiry(id, now);
        }
        over
    }

    /// Marks a stream as expired, so that it no longer counts. The maintenance thread does the
    /// rest. Returns the cost in timers.
    fn note_end(&self, over: ExpiredStream) -> usize {
        let ExpiredStream { id, name, is_fork } = over;
        // A fork is ended at once, since deleted streams that only it needs must not count either.
        if is_fork && self.end_expired(&name).is_ok() {
            return TIMERS_A_FORK;
        }
        let mut locked = self.lock_both(&name);
        let now = self.now();
        let stream = locked.get(name.shard()).and_then(|state| state.stream(id));
        // A stream with forks still counts, since they need it.
        if stream.is_some_and(|stream| stream.expired(now) && !stream.has_forks()) {
            locked.shard(name.bucket().shard()).state.mark_expired(&name);
        }
        drop(locked);
        self.expiry.work.lock().expired.push_back(name);
        0
    }

    /// Logs the end of some expired streams, and renewals by live readers. Returns false if there
    /// was nothing to do, or no disk space for it.
    pub(super) fn settle_lifetimes(&self) -> bool {
        if self.lacks_room() {
            return false;
        }
        let mut busy = false;
        // An idle log would begin a commit with the first renewal alone.
        let has_renewals = !self.expiry.work.lock().renewed.is_empty();
        let _one_commit = has_renewals.then(|| self.committing.try_lock());
        for _ in 0..STREAMS_A_STEP {
            let mut work = self.expiry.work.lock();
            let (expired, held) = (work.expired.pop_front(), work.renewed.pop_first());
            drop(work);
            if expired.is_none() && held.is_none() {
                break;
            }
            busy = true;
            if let Some(name) = expired
                && let Err(fault) = self.end_expired(&name)
            {
                self.put_off(&fault);
                self.expiry.work.lock().expired.push_front(name);
                return false;
            }
            if let Some(id) = held
                && let Err(fault) = self.submit(&Command::Renew(id))
            {
                // The stream has a new timer already, which leads to the next attempt.
                self.put_off(&fault);
                return false;
            }
        }
        busy
    }

    /// Ends some expired streams of a bucket, without waiting for the maintenance thread. Returns
    /// false if there was none.
    pub fn end_expired_of(&self, bucket: &BucketId) -> Result<bool, EngineError> {
        let shard = self.shard(bucket.shard()).lock();
        let found = shard.state.bucket(bucket);
        let names = found.map(|found| found.expired().take(STREAMS_A_STEP).cloned().collect());
        drop(shard);
        let names: Vec<StreamName> = names.unwrap_or_default();
        for name in &names {
            self.end_expired(name)?;
        }
        Ok(!names.is_empty())
    }

    fn end_expired(&self, name: &StreamName) -> Result<(), EngineError> {
        self.submit(&Command::Expire(name.clone()))?;
        let mut locked = self.lock_both(name);
        if locked.shard(name.bucket().shard()).state.unmark_expired(name) {
            // The wall clock was set back, and the stream has not expired.
            let now = self.now();
            let shard = locked.shard(name.shard());
            if let Some(id) = shard.state.find(name).map(|stream| stream.id) {
                self.schedule_expiry(shard, id, now);
            }
        }
        Ok(())
    }
}

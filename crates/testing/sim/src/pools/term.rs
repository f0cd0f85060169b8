//! One engine that serves the pool: checks each entry that it queues, and delivers its responses.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use headwater_core::command::Logged;
use headwater_core::entry::{Entry, SubscriptionChange};
use headwater_core::ids::{NodeTime, Offset, StreamId, WallTime};
use headwater_core::refusal::Refusal;
use headwater_core::values::{LeaseName, StreamLease};
use headwater_engine::{Durable, Engine, EngineError};
use headwater_testkit::{Rng, Trace};
use parking_lot::Mutex;

use super::Bug;
use super::history::{History, Wake};
use super::stored::{Stored, pool_name};
use crate::oracle::subscription::equal;
use crate::oracle::{Check, violation};

/// From this many stalls on, a stream may be delayed.
const STALLS_DELAYED: u64 = 2;

pub(crate) struct Term {
    pub(super) engine: Arc<Engine>,
    pub(super) history: Rc<RefCell<History>>,
    pub(super) rng: Rng,
    pub(super) trace: Trace,
    pub(super) bug: Option<Bug>,
    pub(super) no: usize,
    /// The state after the groups that were checked so far, and its version.
    pub(super) stored: Stored,
    pub(super) version: usize,
    /// Before this time, the lease with each generation must not expire.
    pub(super) deadlines: BTreeMap<u64, NodeTime>,
    /// The cursors, as the accepted requests have set them.
    pub(super) acked: BTreeMap<StreamId, Offset>,
    /// The same for the alarms.
    pub(super) alarms: BTreeMap<StreamId, WallTime>,
    pub(super) are_alarms_allowed: bool,
    /// The generations of the leases that have cleared or postponed a due alarm.
    pub(super) handled_alarms: BTreeSet<u64>,
    pub(super) stalls: BTreeMap<StreamId, u64>,
    /// The streams that may have fewer stalls than `stalls` says.
    pub(super) doubtful_stalls: BTreeSet<StreamId>,
    /// Until when streams must not get a lease, because their workers have asked for a delay.
    pub(super) asked_delays: BTreeMap<StreamId, NodeTime>,
    /// The streams that are certainly ready, each with those that have got a lease before it.
    pub(super) ready: BTreeMap<StreamId, BTreeSet<StreamId>>,
    pub(super) replies: Vec<Reply>,
    /// The groups that are not checked yet.
    log: Arc<Mutex<Vec<Vec<Logged>>>>,
}

/// What a call may write, besides expiries and the removal of the cursors of ended streams.
#[derive(Default)]
pub(super) struct Allowed {
    pub(super) changes: bool,
    /// It may change something only while this lease runs.
    pub(super) lease: Option<LeaseName>,
    /// The generations of the leases that it ends, and how.
    pub(super) ends: BTreeMap<u64, End>,
}

/// How a lease ends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum End {
    /// It is no stall.
    Released,
    /// It is a stall unless the turn has made progress.
    Done,
    /// It is a stall, after which the worker may have asked for a delay of some milliseconds.
    Failed(Option<u64>),
}

/// Returns the answer to a request, once that may be sent.
pub(super) type Answer = Box<dyn FnMut() -> Result<Option<Result<(), Refusal>>, EngineError>>;

/// Checks an answer. Returns whether it shows the whole state at the time of its request.
pub(super) type Judge = Box<dyn FnOnce(&Result<(), Refusal>, &mut History) -> Check<bool>>;

/// A response that is not sent yet.
pub(super) struct Reply {
    answer: Answer,
    judge: Judge,
    version: usize,
    /// Whether a successor had responded before the request.
    is_stale: bool,
}

impl Allowed {
    pub(super) fn changes() -> Self {
        Self { changes: true, ..Self::default() }
    }
}

/// The answer to a request whose result is known.
pub(super) fn when_durable(result: Result<(), Refusal>, mut durable: Durable) -> Answer {
    Box::new(move || Ok(durable.poll()?.then(|| result.clone())))
}

impl Term {
    /// Must be called at the time when the engine begins to drive its subscriptions.
    pub(crate) fn begin(
        engine: &Arc<Engine>,
        history: &Rc<RefCell<History>>,
        rng: Rng,
        trace: Trace,
        bug: Option<Bug>,
    ) -> Check<Self> {
        let (stored, now) = (Stored::of(engine), engine.now().node);
        let (no, version) = history.borrow_mut().begin_term(&stored)?;
        let log = Arc::new(Mutex::new(Vec::new()));
        let observed = Arc::clone(&log);
        engine.writer.observe_log(move |_, group| observed.lock().push(group.to_vec()));
        Ok(Self {
            engine: Arc::clone(engine),
            history: Rc::clone(history),
            rng,
            trace,
            bug,
            no,
            deadlines: stored.leases().map(|it| (it.generation, now.plus(it.ttl_ms))).collect(),
            acked: stored.cursors(),
            alarms: stored.alarms(),
            are_alarms_allowed: false,
            handled_alarms: BTreeSet::new(),
            stored,
            version,
            stalls: BTreeMap::new(),
            doubtful_stalls: BTreeSet::new(),
            asked_delays: BTreeMap::new(),
            ready: BTreeMap::new(),
            replies: Vec::new(),
            log,
        })
    }

    pub(crate) fn has_pool(&self) -> bool {
        self.stored.pool.is_some()
    }

    pub(crate) fn has_leases(&self) -> bool {
        self.stored.leases().next().is_some()
    }

    /// Checks what the engine has queued by itself, and sends the responses that are durable. Must
    /// be called after each step of the notifier, before time passes.
    pub(crate) fn follow(&mut self) -> Check {
        self.check_log(&Allowed::default())?;
        for mut reply in std::mem::take(&mut self.replies) {
            match (reply.answer)() {
                Ok(None) => self.replies.push(reply),
                Ok(Some(Err(refusal))) if refusal.is_of_placement() => {}
                Ok(Some(answer)) if reply.is_stale => {
                    return violation!("stale: term {} answers {answer:?}", self.no);
                }
                Ok(Some(answer)) => {
                    let history = &mut self.history.borrow_mut();
                    let shows_state = (reply.judge)(&answer, history)?;
                    history.show(self.no, if shows_state { reply.version } else { 0 })?;
                }
                Err(_unknown_outcome) => {}
            }
        }
        Ok(())
    }

    /// Lets the notifier do all of its work. Returns whether it knows all changes then.
    pub(super) fn settle(&mut self) -> Check<bool> {
        let engine = Arc::clone(&self.engine);
        let (is_complete, name) = (engine.durable_lsn() == engine.enqueued_lsn(), pool_name());
        let mut step = engine.settle_pending(&name);
        while step() {}
        self.check_log(&Allowed::default())?;
        for id in self.stored.tails.values().map(|tail| tail.stream).filter(|_| is_complete) {
            let may_be_delayed = self.stalls.get(&id) >= Some(&STALLS_DELAYED)
                || self.asked_delays.contains_key(&id);
            if self.stored.needs_lease(id, self.wall()) && !may_be_delayed {
                self.ready.entry(id).or_default();
            }
        }
        Ok(is_complete)
    }

    pub(super) fn count(&self, event: &'static str) {
        self.history.borrow_mut().count(event);
    }

    pub(super) fn reply(&mut self, answer: Answer, judge: Judge) {
        let is_stale = self.history.borrow().answering_term > self.no;
        self.replies.push(Reply { answer, judge, version: self.version, is_stale });
    }

    /// The response to a request on the pool, which waits for the whole log.
    pub(super) fn reply_with(&mut self, answer: Answer, wakes: Vec<Wake>) {
        let judge = |_: &Result<(), Refusal>, history: &mut History| {
            history.add_wakes(wakes);
            Ok(true)
        };
        self.reply(answer, Box::new(judge));
    }

    /// Checks and applies the new groups.
    pub(super) fn check_log(&mut self, allowed: &Allowed) -> Check {
        let groups = std::mem::take(&mut *self.log.lock());
        for group in &groups {
            let mut has_changed = false;
            for Logged { entry, .. } in group {
                has_changed |= self.check_entry(entry, allowed)?;
            }
            if has_changed {
                self.version = self.history.borrow_mut().add(self.no, &self.stored);
            }
        }
        self.doubt_stalls();
        let (stored, now) = (&self.stored, self.wall());
        self.ready.retain(|id, _| stored.needs_lease(*id, now));
        self.alarms.retain(|id, _| stored.tail_of(*id).is_some());
        self.acked.retain(|id, _| stored.tail_of(*id).is_some());
        if !groups.is_empty() {
            equal("the state of the engine", &Stored::of(&self.engine), stored)?;
        }
        equal("the alarms", &stored.alarms(), &self.alarms)?;
        equal("the cursors", &stored.cursors(), &self.acked)
    }

    /// Returns whether the entry belongs to the pool or its streams.
    fn check_entry(&mut self, entry: &Entry, allowed: &Allowed) -> Check<bool> {
        let is_background = match entry {
            Entry::Subscription(name, change) if *name == pool_name() => {
                self.trace.comment(format_args!("  {change:?}"));
                self.check_change(change, allowed)?
            }
            Entry::Trimmed { id, offset, .. } if self.stored.has_messages(*id) => {
                if Some(*offset) > self.stored.cursor(*id) {
                    self.count("log: pending messages are trimmed");
                }
                true
            }
            _ => false,
        };
        let ended = allowed.lease.as_ref().filter(|lease| self.stored.running(lease).is_none());
        let is_own = self.stored.apply(entry);
        match ended {
            _ if !is_own || is_background => Ok(is_own),
            Some(lease) => violation!("{entry:?} is written after the end of {lease:?}"),
            None if allowed.changes => Ok(true),
            None => violation!("{entry:?} is written by a heartbeat, or without a request"),
        }
    }

    /// Returns whether the engine may write the change by itself.
    fn check_change(&mut self, change: &SubscriptionChange, allowed: &Allowed) -> Check<bool> {
        match change {
            SubscriptionChange::LeasesBegun(leases) => {
                let mut names = BTreeSet::new();
                if !leases.iter().all(|lease| names.insert(&lease.tail.name)) {
                    return violation!("two leases for one name: {leases:?}");
                }
                leases.iter().try_for_each(|lease| self.check_begin(lease))?;
            }
            SubscriptionChange::LeasesEnded(generations) => {
                generations.iter().try_for_each(|it| self.check_end(*it, allowed))?;
                return Ok(true);
            }
            SubscriptionChange::CursorsSet(cursors) => {
                self.stalls.retain(|id, _| cursors.iter().all(|(moved, _)| moved != id));
            }
            SubscriptionChange::AlarmsSet(alarms) => {
                for (id, at) in alarms {
                    self.note_alarm_set(*id, *at);
                }
            }
            SubscriptionChange::CursorRemoved(id) => {
                self.stalls.remove(id);
                return Ok(self.stored.tail_of(*id).is_none());
            }
            SubscriptionChange::Deleted => {
                self.stalls.clear();
                self.handled_alarms.clear();
            }
            _ => {}
        }
        Ok(false)
    }

    fn check_begin(&mut self, lease: &StreamLease) -> Check {
        let (stored, id) = (&self.stored, lease.tail.stream);
        if let Some(other) = stored.lease_on(&lease.tail.name) {
            return violation!("two leases for one name: {other:?} and {lease:?}");
        }
        let is_new = stored.pool.as_ref().is_some_and(|pool| {
            !pool.is_paused && lease.generation > pool.generation && lease.ttl_ms == pool.ttl_ms
        });
        let is_current = stored.tail_of(id) == Some(&lease.tail)
            && stored.cursor(id).unwrap_or_default() == lease.acked.unwrap_or_default();
        if !(is_new && is_current && self.is_pending(id)) {
            return violation!("{lease:?} begins in {stored:?}");
        }
        if self.asked_delays.remove(&id).is_some_and(|until| lease.since < until) {
            return violation!("{lease:?} begins during the delay that its worker has asked for");
        }
        self.ready.remove(&id);
        for (waiting, passed) in &mut self.ready {
            if !passed.insert(id) {
                return violation!("{id:?} gets its second turn while {waiting:?} waits");
            }
        }
        self.deadlines.insert(lease.generation, self.engine.now().node.plus(lease.ttl_ms));
        Ok(())
    }

    fn check_end(&mut self, generation: u64, allowed: &Allowed) -> Check {
        let Some(lease) = self.stored.leases().find(|it| it.generation == generation) else {
            return violation!("the lease {generation} ends twice");
        };
        let (now, deadline) = (self.engine.now().node, self.deadlines[&generation]);
        let end = match allowed.ends.get(&generation) {
            Some(end) => *end,
            None if now < deadline => {
                return violation!("{lease:?} expires at {now:?}, before {deadline:?}");
            }
            None => {
                self.count("log: a lease expires");
                End::Failed(None)
            }
        };
        let id = lease.tail.stream;
        let (is_pending, cursor) = (self.is_pending(id), self.stored.cursor(id));
        let has_moved = cursor.unwrap_or_default() != lease.acked.unwrap_or_default();
        let has_progress = has_moved || self.handled_alarms.contains(&generation);
        if is_pending && end != End::Released && !(end == End::Done && has_progress) {
            *self.stalls.entry(id).or_default() += 1;
        }
        if let End::Failed(Some(ms)) = end
            && is_pending
        {
            self.count("ack: a worker asks for a delay");
            // A message ends the delay of an alarm.
            let is_of_alarm = self.stored.alarm(id).is_some_and(|at| at <= self.wall())
                && cursor >= Some(lease.tail.offset);
            self.asked_delays.insert(id, if is_of_alarm { now } else { now.plus(ms) });
        }
        if is_pending && has_moved && cursor < Some(lease.tail.offset) {
            match allowed.ends.get(&generation) {
                Some(End::Done) => self.count("ack: a turn ends early"),
                Some(End::Failed(_)) => self.count("ack: a turn fails after progress"),
                Some(End::Released) | None => {}
            }
        }
        let successor = self.stored.tails.get(&lease.tail.name).filter(|it| it.stream != id);
        if successor.is_some_and(|it| self.is_pending(it.stream)) {
            self.count("log: a new stream has waited for the lease of its name");
        }
        Ok(())
    }
}

//! What each owner has applied, and what clients have seen of it.
//!
//! ```text
//! term 1   a ─ b ─ c ─ d          d is not in the store
//! term 2           └── e ─ f
//! seen     a ─ b ─ c ─ e
//! ```
//! All that clients have seen must be one sequence, or a write is *lost*. A response must include
//! what they had seen of its stream before its request, or it is *stale*. Neither rule knows of
//! seals, claims or leases.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;

use headwater_core::ids::{Lsn, StreamId, StreamName};
use headwater_engine::Engine;

use super::host::Host;
use super::task::Micros;
use crate::model::{Change, Model};
use crate::oracle::{self, Check, violation};
use crate::record::{PendingAppend, Record};

/// A change that an owner has applied.
pub(super) struct Applied {
    /// Unique in the simulation, unlike an LSN or the id of a stream.
    serial: u64,
    /// The number of changes before it.
    index: usize,
    lsn: Lsn,
    /// When the command was sent. 0 for a change without one.
    sent_at: Micros,
    /// The stream of the command.
    stream: Option<StreamName>,
    change: Change,
}

/// One opened engine, and its expected state.
pub(super) struct Term {
    pub(super) engine: Arc<Engine>,
    pub(super) model: RefCell<Model>,
    epoch: Option<u64>,
    /// The last group that it has inherited.
    start: Lsn,
    /// All changes since the store was empty.
    changes: RefCell<Vec<Rc<Applied>>>,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// In the order of their epochs.
    terms: Vec<Rc<Term>>,
    /// The changes up to the newest one that a response has shown.
    seen: Vec<Rc<Applied>>,
    /// When each of them was first shown.
    seen_at: Vec<Micros>,
    pub(super) record: Record,
}

impl Term {
    /// The term of `engine`, if it has the state that `changes` had at its start.
    fn new(engine: &Arc<Engine>, epoch: Option<u64>, changes: &[Rc<Applied>]) -> Check<Self> {
        let (start, mut model) = (engine.durable_lsn(), Model::default());
        let changes: Vec<_> = changes.iter().take_while(|it| it.lsn <= start).cloned().collect();
        for applied in &changes {
            model.apply(&applied.change);
        }
        let (model, changes) = (RefCell::new(model), RefCell::new(changes));
        let term = Self { engine: Arc::clone(engine), model, epoch, start, changes };
        term.follow_removals();
        oracle::check_metadata(engine, &term.model.borrow())?;
        Ok(term)
    }

    /// Removes the soft-deleted streams from the model that the engine has removed, as it may.
    pub(super) fn follow_removals(&self) {
        let removed = || {
            let model = self.model.borrow();
            let mut removable = model.streams.iter().filter(|(_, stream)| model.removable(stream));
            removable.find(|(name, _)| self.engine.peek(name).is_none()).map(|it| it.0.clone())
        };
        while let Some(name) = removed() {
            self.push(0, self.engine.enqueued_lsn(), 0, None, Change::Removed(name));
        }
    }

    /// The newest change of a stream.
    pub(super) fn last_change(&self, name: &StreamName) -> Option<Rc<Applied>> {
        last_of(&self.changes.borrow(), name).cloned()
    }

    /// The id of an existing stream for the history checker.
    pub(super) fn history_id(&self, name: &StreamName) -> StreamId {
        let changes = self.changes.borrow();
        let created =
            changes.iter().rfind(|it| matches!(&it.change, Change::Created(it, _) if it == name));
        StreamId(created.expect("the stream exists").serial)
    }

    fn push(
        &self,
        serial: u64,
        lsn: Lsn,
        sent_at: Micros,
        stream: Option<StreamName>,
        change: Change,
    ) -> Rc<Applied> {
        self.model.borrow_mut().apply(&change);
        let mut changes = self.changes.borrow_mut();
        let index = changes.len();
        let applied = Rc::new(Applied { serial, index, lsn, sent_at, stream, change });
        changes.push(Rc::clone(&applied));
        applied
    }

    fn has(&self, applied: &Rc<Applied>) -> bool {
        self.changes.borrow().get(applied.index).is_some_and(|own| Rc::ptr_eq(own, applied))
    }

    fn require(&self, applied: Option<&Rc<Applied>>, harm: &str) -> Check {
        let Some(lacking) = applied.filter(|applied| !self.has(applied)) else { return Ok(()) };
        let (epoch, lsn) = (self.epoch.unwrap_or(0), lacking.lsn.0);
        let of = lacking.stream.as_ref().map_or("a bucket", StreamName::key);
        violation!("{harm}: epoch {epoch} answers without the acknowledged write {lsn} to {of}")
    }
}

impl Ledger {
    /// Adds an engine that was just opened. It must have a state that an earlier one had.
    pub(super) fn begin_term(&mut self, host: &Host, engine: &Arc<Engine>) -> Check<Rc<Term>> {
        if host.env.config.has_uplinks {
            // Writes of standbys are not in the ledger.
            let (engine, start) = (Arc::clone(engine), engine.durable_lsn());
            let (model, changes) = Default::default();
            return Ok(Rc::new(Term { engine, model, epoch: host.epoch(), start, changes }));
        }
        let position = self.terms.partition_point(|term| term.epoch < host.epoch());
        let term = Rc::new(self.continue_one_of(&self.terms[..position], host, engine)?);
        if host.is_owner() {
            host.env.bucket.lock().check_blobs(&term.model.borrow())?;
        }
        self.terms.insert(position, Rc::clone(&term));
        Ok(term)
    }

    fn continue_one_of(
        &self,
        earlier: &[Rc<Term>],
        host: &Host,
        engine: &Arc<Engine>,
    ) -> Check<Term> {
        let (start, mut first_difference) = (engine.durable_lsn(), None);
        for before in earlier.iter().rev().filter(|before| before.start < start) {
            match Term::new(engine, host.epoch(), &before.changes.borrow()) {
                Ok(term) => return self.compare(host, before, &term).map(|()| term),
                Err(why) => first_difference = first_difference.or(Some(why)),
            }
        }
        match first_difference {
            Some(why) => violation!("no owner had the state restored at lsn {}: {why}", start.0),
            None => Term::new(engine, host.epoch(), &[]),
        }
    }

    /// Compares two engines completely, if neither has queued a group that the other one lacks.
    fn compare(&self, host: &Host, before: &Term, term: &Term) -> Check {
        if term.changes.borrow().iter().skip(self.seen.len()).any(|it| it.stream.is_some()) {
            host.event("failover: unanswered write kept");
        }
        if before.changes.borrow().last().is_some_and(|last| last.lsn > term.start) {
            host.event("failover: unanswered write dropped");
        }
        if [before, term].iter().any(|it| it.engine.enqueued_lsn() != term.start) {
            return Ok(());
        }
        host.event("failover: engines compared");
        check_equal(&before.engine, &term.engine)
    }

    /// Records a change that the engine of `term` has queued as group `lsn`.
    pub(super) fn apply(
        &mut self,
        term: &Term,
        lsn: Lsn,
        now: Micros,
        stream: Option<StreamName>,
        mut change: Change,
    ) -> (Rc<Applied>, Option<PendingAppend>) {
        let (serial, mut append) = (self.record.moment(), None);
        match &mut change {
            Change::Created(name, stream) => {
                stream.id = term.engine.peek(name).map_or(stream.id, |it| it.id);
                self.record.created(StreamId(serial), stream.tail(), stream.closed);
            }
            Change::Appended { name, appended, .. } => {
                append = self.record.request(term.history_id(name), appended);
            }
            _ => {}
        }
        (term.push(serial, lsn, now, stream, change), append)
    }

    /// The stream that has changed last, as far as clients know.
    pub(super) fn newest_stream(&self) -> Option<StreamName> {
        self.seen.iter().rev().find_map(|applied| applied.stream.clone())
    }

    /// Checks whether `term` may answer a request about `name` that is sent now.
    pub(super) fn check_fresh(&self, term: &Term, name: &StreamName) -> Check {
        term.require(last_of(&self.seen, name), "stale")
    }

    /// Checks that `term` has all that clients have seen.
    pub(super) fn check_complete(&self, term: &Term) -> Check {
        term.require(self.seen.last(), "lost")
    }

    /// Records that a response of `term` has shown a change.
    pub(super) fn show(&mut self, term: &Term, shown: &Applied, now: Micros) -> Check {
        term.require(self.seen.get(shown.index).or(self.seen.last()), "lost")?;
        let changes = term.changes.borrow();
        self.seen.extend_from_slice(changes.get(self.seen.len()..=shown.index).unwrap_or_default());
        self.seen_at.resize(self.seen.len(), now);
        Ok(())
    }

    /// Checks that a restored engine has all that clients had seen at `time`, and nothing that
    /// they have sent later.
    pub(super) fn check_restored(&self, engine: &Arc<Engine>, time: Micros) -> Check {
        let last_seen = self.seen[..self.seen_at.partition_point(|at| *at <= time)].last();
        let check = |changes: &[Rc<Applied>]| {
            let term = Term::new(engine, None, changes)?;
            term.require(last_seen, "lost")?;
            if let Some(later) = term.changes.borrow().iter().find(|it| it.sent_at > time) {
                return violation!("it has write {}, which was sent later", later.lsn.0);
            }
            oracle::check_everything(engine, &term.model.borrow())
        };
        let mut earlier = self.terms.iter().rev().filter(|it| it.start <= engine.durable_lsn());
        let newest = earlier.next().map_or(Ok(()), |term| check(&term.changes.borrow()));
        newest.or_else(|why| {
            earlier.any(|term| check(&term.changes.borrow()).is_ok()).then_some(()).ok_or(why)
        })
    }
}

pub(super) fn check_equal(owner: &Engine, successor: &Engine) -> Check {
    match owner.differs_from(successor) {
        Some(shard) => violation!("shard {} of a successor differs from its predecessor", shard.0),
        None => Ok(()),
    }
}

fn last_of<'a>(changes: &'a [Rc<Applied>], name: &StreamName) -> Option<&'a Rc<Applied>> {
    changes.iter().rfind(|applied| match &applied.change {
        Change::Redacted(streams) => streams.iter().any(|it| it.name == *name),
        _ => applied.stream.as_ref() == Some(name),
    })
}

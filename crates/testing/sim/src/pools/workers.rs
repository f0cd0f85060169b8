//! The requests of workers: claims, heartbeats, acks and releases. Workers go on after their leases
//! have ended, and some die.

use std::sync::Arc;

use headwater_core::ids::Offset;
use headwater_core::refusal::{Refusal, SubscriptionRefusal};
use headwater_core::subscription::{Ack, AlarmChange, PoolClaim, Position, TurnFailure, Update};
use headwater_core::values::Tail;
use headwater_engine::{AckedLeases, Acknowledged, Durable, DurableResult, EngineError, PoolWake};

use super::Bug;
use super::history::Wake;
use super::stored::{bucket, pool_name};
use super::term::{Allowed, End, Term, when_durable};
use super::writes::MESSAGE_BYTES;
use crate::oracle::subscription::equal;
use crate::oracle::{Check, violation};

/// The most wakes of one request.
const WAKES_A_REQUEST: usize = 3;

/// The delay for which workers ask.
const RETRY_AFTER_MS: u64 = 1_500;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Heartbeat,
    Ack,
    Release,
}

/// The result for one wake.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Accepted,
    /// The offset has no effect, but the rest has.
    Skipped,
    Invalid,
    Fenced,
    /// It sets an alarm before the format allows that.
    TooEarly,
}

impl Verdict {
    fn of(result: &Result<Acknowledged, Refusal>) -> Self {
        match result {
            Ok(accepted) if accepted.skipped.is_empty() => Self::Accepted,
            Ok(_) => Self::Skipped,
            Err(refusal) if *refusal == SubscriptionRefusal::Fenced.into() => Self::Fenced,
            Err(refusal) if *refusal == SubscriptionRefusal::FirstAlarm.into() => Self::TooEarly,
            Err(_) => Self::Invalid,
        }
    }
}

/// A claim, and what the pool had before it.
struct BeforeClaim {
    claim: PoolClaim,
    /// The newest generation of a lease.
    generation: u64,
    /// The claim must get at least this many wakes.
    fewest: usize,
}

impl Term {
    /// Sends a random request.
    pub(crate) fn step(&mut self) -> Check {
        self.follow()?;
        match self.rng.below(100) {
            0..40 => self.write(),
            _ if !self.has_pool() => self.write(),
            40..58 => self.claim(),
            58..72 => self.use_wakes(Verb::Heartbeat),
            72..90 => self.use_wakes(Verb::Ack),
            90..93 => self.use_wakes(Verb::Release),
            _ => self.change_pool(),
        }
    }

    /// One step of workers that do all of their work. Returns whether none is left.
    pub(crate) fn finish_work(&mut self) -> Check<bool> {
        self.follow()?;
        let Some(pool) = &self.stored.pool else { return Ok(true) };
        if pool.is_paused {
            self.update(Update { paused: Some(false), ..Update::default() })?;
        }
        let wakes = std::mem::take(&mut self.history.borrow_mut().wakes);
        for wake in wakes {
            let alarm = if wake.is_alarm_due { AlarmChange::Clear } else { AlarmChange::Keep };
            let ack = self.ack_of(&wake, Some(wake.tail), alarm, true);
            self.acknowledge(Verb::Ack, &[wake], &[ack])?;
        }
        self.claim()?;
        let has_pending = self.stored.tails.values().any(|it| self.is_pending(it.stream));
        Ok(!has_pending && !self.awaits_alarm() && !self.has_leases() && self.replies.is_empty())
    }

    fn claim(&mut self) -> Check {
        let (subscriptions, mut before) =
            (Arc::clone(&self.engine.subscriptions), self.new_claim()?);
        let claimed = if before.generation % 2 == 1 {
            self.claim_by_name(&mut before)
        } else {
            let Ok(waiting) = subscriptions.begin_claim(&pool_name()) else {
                return violation!("a claim does not find the pool");
            };
            subscriptions.claim_streams(&waiting, &before.claim)
        };
        self.check_log(&Allowed::changes())?;
        let (wakes, durable) = match claimed.map(|it| it.map(DurableResult::into_parts)) {
            Ok(Some((Ok(wakes), durable))) => (wakes, durable),
            Ok(Some((Err(refusal), _))) if refusal.is_of_placement() => return Ok(()),
            Ok(Some((Err(refusal), _))) => return violation!("a claim gets {refusal:?}"),
            Ok(None) => (Vec::new(), Durable::Now),
            Err(error) => return self.note_error(&error),
        };
        let wakes = self.check_wakes(&before, wakes)?;
        if !wakes.is_empty() {
            let durable =
                if self.bug == Some(Bug::WakeBeforeDurable) { Durable::Now } else { durable };
            self.reply_with(when_durable(Ok(()), durable), wakes);
        }
        Ok(())
    }

    /// The same claim on all pools of its name.
    fn claim_by_name(
        &mut self,
        before: &mut BeforeClaim,
    ) -> Result<Option<DurableResult<Vec<PoolWake>>>, EngineError> {
        let subscriptions = &self.engine.subscriptions;
        let waiting = subscriptions.begin_name_claim(pool_name().id().into());
        let wakes = subscriptions.claim_by_name(&waiting, &before.claim, |_| Ok(()))?.wakes;
        // The fence of a split leaves the pool out, for some time beyond its end.
        if self.engine.placement().is_some() {
            before.fewest = 0;
        }
        if wakes.is_empty() {
            return Ok(None);
        }
        self.count("claim: by name");
        Ok(Some(self.engine.log.after_whole_log(Ok(wakes))))
    }

    fn new_claim(&mut self) -> Check<BeforeClaim> {
        let is_settled = !self.rng.one_in(4) && self.settle()?;
        let claim = PoolClaim { worker: "worker".into(), limit: self.rng.index(3) + 1 };
        self.trace.line(format_args!("claim of {}", claim.limit));
        let pool = self.stored.pool.as_ref().map(|pool| (pool.generation, pool.is_paused));
        let (generation, is_paused) = pool.unwrap_or_default();
        // Streams whose leases expire during the claim are too late for it.
        let ready = self.ready.len();
        if is_paused && ready > 0 {
            self.count("claim: waits while paused");
        }
        let fewest = if is_settled && !is_paused { ready.min(claim.limit) } else { 0 };
        Ok(BeforeClaim { claim, generation, fewest })
    }

    /// Checks the wakes of a claim against the log, which was checked already.
    fn check_wakes(&mut self, before: &BeforeClaim, wakes: Vec<PoolWake>) -> Check<Vec<Wake>> {
        let BeforeClaim { claim, generation, fewest } = before;
        let begun = self.stored.leases().filter(|lease| lease.generation > *generation).count();
        if wakes.len() != begun || !(*fewest..=claim.limit).contains(&begun) {
            return violation!("{claim:?} gets {wakes:?}, and should get at least {fewest}");
        }
        wakes.into_iter().map(|wake| self.check_wake(wake)).collect()
    }

    fn check_wake(&mut self, got: PoolWake) -> Check<Wake> {
        let (Some(lease), [link]) = (self.stored.running(&got.lease), &got.wake.links[..]) else {
            return violation!("{got:?} is not a lease of the log");
        };
        let Tail { name, stream, offset } = &lease.tail;
        if self.doubtful_stalls.remove(stream) {
            self.stalls
                .entry(*stream)
                .and_modify(|it| *it = got.attempt.saturating_sub(1).min(*it));
        }
        let attempt = self.stalls.get(stream).copied().unwrap_or(0) + 1;
        let alarm = self.stored.alarm(*stream).map(|at| (at, at <= self.wall()));
        equal("the alarm of a wake", &got.alarm.map(|it| (it.at, it.is_due)), &alarm)?;
        let is_alarm_due = alarm.is_some_and(|(_, is_due)| is_due);
        if !link.has_pending() {
            self.count("claim: only an alarm is due");
        }
        equal(
            "a wake",
            &(
                &link.name,
                link.stream,
                link.acked.unwrap_or_default(),
                link.tail,
                &got.wake.fence,
                got.attempt,
            ),
            &(
                name,
                Some(*stream),
                lease.acked.unwrap_or_default(),
                *offset,
                &lease.fence(),
                attempt,
            ),
        )?;
        if attempt > 2 {
            self.count("claim: a stream after its delay");
        }
        let (stream, tail) = (name.clone(), *offset);
        Ok(Wake {
            lease: got.lease,
            fence: got.wake.fence,
            stream,
            tail,
            is_alarm_due,
            term: self.no,
        })
    }

    fn use_wakes(&mut self, verb: Verb) -> Check {
        let mut wakes = self.history.borrow().wakes.clone();
        let count = self.rng.index(WAKES_A_REQUEST) + 1;
        while wakes.len() > count {
            wakes.remove(self.rng.index(wakes.len()));
        }
        let mut acks = Vec::new();
        for wake in &wakes {
            // Also behind the cursor, and beyond the tail.
            let any = Offset(self.rng.below(wake.tail.0 / MESSAGE_BYTES + 3) * MESSAGE_BYTES);
            let offset = *self.rng.pick(&[None, Some(any), Some(wake.tail), Some(wake.tail)]);
            let done = verb == Verb::Release || (verb == Verb::Ack && !self.rng.one_in(3));
            let error = self.rng.one_in(4).then_some("Error: the handler has failed");
            let failure = TurnFailure::new(error, self.rng.one_in(6).then_some(RETRY_AFTER_MS));
            let alarm = self.pick_alarm();
            let ack = self.ack_of(wake, offset.filter(|_| verb == Verb::Ack), alarm, done);
            acks.push(Ack { failure: failure.filter(|_| done && verb == Verb::Ack), ..ack });
            if self.stored.running(&wake.lease).is_none() && !self.rng.one_in(3) {
                self.history.borrow_mut().wakes.retain(|it| it.lease != wake.lease);
            }
        }
        if wakes.is_empty() { self.claim() } else { self.acknowledge(verb, &wakes, &acks) }
    }

    fn ack_of(
        &self,
        wake: &Wake,
        offset: Option<Offset>,
        alarm: AlarmChange,
        done: bool,
    ) -> Ack<Position> {
        let offsets =
            offset.map(|offset| Position { alarm, ..self.position(&wake.stream, offset) });
        Ack::new(wake.fence.clone(), offsets.into_iter().collect(), done)
    }

    fn expect(&self, wake: &Wake, ack: &Ack<Position>) -> Verdict {
        let Some(lease) = self.stored.running(&wake.lease) else { return Verdict::Fenced };
        let Some(position @ Position { offset, .. }) = ack.offsets.first() else {
            return Verdict::Accepted;
        };
        let cursor = self.stored.cursor(lease.tail.stream).unwrap_or_default();
        match self.stored.tail_of(lease.tail.stream) {
            Some(tail) if self.stored.is_linked(&tail.name) => {
                if (cursor..=tail.offset).contains(offset) {
                    let is_too_early = self.sets_alarm_too_early(tail.stream, position);
                    if is_too_early { Verdict::TooEarly } else { Verdict::Accepted }
                } else if *offset == lease.tail.offset {
                    Verdict::Skipped
                } else {
                    Verdict::Invalid
                }
            }
            _ => Verdict::Skipped,
        }
    }

    fn acknowledge(&mut self, verb: Verb, wakes: &[Wake], acks: &[Ack<Position>]) -> Check {
        let claims = verb == Verb::Ack && self.rng.one_in(2);
        let before = claims.then(|| self.new_claim()).transpose()?;
        let expected: Vec<_> =
            wakes.iter().zip(acks).map(|(it, ack)| self.expect(it, ack)).collect();
        self.trace.line(format_args!("{verb:?} of {acks:?}: {expected:?}"));
        let mut sent = acks.to_vec();
        for position in sent.iter_mut().flat_map(|ack| &mut ack.offsets) {
            if self.bug == Some(Bug::AckForgetsAlarm) && position.alarm == AlarmChange::Keep {
                position.alarm = AlarmChange::Clear;
            }
        }
        let subscriptions = &self.engine.subscriptions;
        let is_lost = verb == Verb::Heartbeat && self.bug == Some(Bug::HeartbeatIgnored);
        let claim = before.as_ref().map(|before| &before.claim);
        let submitted = match verb {
            _ if is_lost => return self.note_acks(verb, wakes, acks, &expected),
            Verb::Release => subscriptions.release_leases(&pool_name(), acks),
            _ => subscriptions.acknowledge_leases(&pool_name(), &sent, claim),
        };
        let (acked, durable) = match submitted.map(DurableResult::into_parts) {
            Ok((Ok(acked), durable)) => (acked, durable),
            Ok((Err(refusal), _)) if refusal.is_of_placement() => {
                self.count("split: an ack is refused");
                return self.check_log(&Allowed::default());
            }
            Ok((Err(refusal), _)) => return violation!("{verb:?} gets {refusal:?}"),
            Err(error) if verb == Verb::Heartbeat && error.is_full() => {
                return violation!("a full disk refuses a heartbeat");
            }
            Err(error) => return self.note_error(&error),
        };
        let AckedLeases { results, wakes: claimed } = acked;
        equal("the results", &results.iter().map(Verdict::of).collect(), &expected)?;
        self.note_acks(verb, wakes, acks, &expected)?;
        // A split refuses only the claim if the acks change nothing.
        let bucket = bucket();
        let is_refused =
            claimed.is_empty() && self.engine.check_bucket(|| Some(bucket.as_str())).is_err();
        let claimed = match before.filter(|_| !is_refused) {
            Some(before) => self.check_wakes(&before, claimed)?,
            None => Vec::new(),
        };
        if claimed.iter().any(|new| wakes.iter().any(|old| old.stream == new.stream)) {
            self.count("ack: claims its own stream");
        }
        self.reply_with(when_durable(Ok(()), durable), claimed);
        Ok(())
    }

    /// Checks that the log has the effects of the results, and no others.
    fn note_acks(
        &mut self,
        verb: Verb,
        wakes: &[Wake],
        acks: &[Ack<Position>],
        results: &[Verdict],
    ) -> Check {
        let mut allowed = Allowed { changes: verb != Verb::Heartbeat, ..Allowed::default() };
        for ((wake, ack), result) in wakes.iter().zip(acks).zip(results) {
            self.count(match result {
                Verdict::Accepted if wake.term < self.no => "ack: a lease of an earlier term",
                Verdict::Accepted => "ack: accepted",
                Verdict::Skipped => "ack: skipped",
                Verdict::Invalid => "ack: invalid",
                Verdict::Fenced => "ack: fenced",
                Verdict::TooEarly => "ack: an alarm waits for its format",
            });
            let lease = self.stored.running(&wake.lease).cloned();
            let is_applied = matches!(result, Verdict::Accepted | Verdict::Skipped);
            let Some(lease) = lease.filter(|_| is_applied) else { continue };
            self.deadlines.insert(lease.generation, self.engine.now().node.plus(lease.ttl_ms));
            let end = match &ack.failure {
                Some(failure) => End::Failed(failure.retry_after_ms),
                None if verb == Verb::Ack => End::Done,
                None => End::Released,
            };
            allowed.ends.extend(ack.done.then_some((lease.generation, end)));
            let moves = |it: &&Position| *result == Verdict::Accepted && it.offset > Offset::ZERO;
            let cursor = ack.offsets.iter().find(moves).map(|it| (lease.tail.stream, it.offset));
            self.acked.extend(cursor);
            for position in ack.offsets.iter().filter(|_| *result == Verdict::Accepted) {
                self.expect_alarm(lease.tail.stream, position.alarm);
            }
        }
        self.check_ends(&allowed)
    }

    /// Checks the log of a request that must have ended leases.
    pub(super) fn check_ends(&mut self, allowed: &Allowed) -> Check {
        self.check_log(allowed)?;
        match self.stored.leases().find(|lease| allowed.ends.contains_key(&lease.generation)) {
            Some(lease) => violation!("{lease:?} has not ended"),
            None => Ok(()),
        }
    }
}

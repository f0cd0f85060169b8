//! Takes the open split of an owner through its phases. The steps block on the object store.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::access::KeyId;
use headwater_core::ids::Lsn;
use headwater_core::split::{Side, SplitStep};
use headwater_core::values::{Split, SplitPhase};
use headwater_replication::Owner;
use headwater_replication::layout::{OpenSplit, Version};
use headwater_replication::split::{AuditObstacle, Connect, Cut, Target};
use headwater_storage::{Error, Kind};

use crate::Engine;

/// The fence follows a round with at most this many objects, or else the last round.
const FEW_OBJECTS: usize = 64;
const ROUNDS_MAX: u32 = 20;

/// How long the copy waits for its checkpoint. Without that, the target only starts more slowly.
const CHECKPOINT_WAIT: Duration = Duration::from_mins(5);

/// A fence is abandoned if the rest is not copied in this time.
const FENCE_TIME: Duration = Duration::from_secs(5);

/// How often the driver checks whether the fence is durable.
const FENCE_CHECK_INTERVAL: Duration = Duration::from_millis(2);

/// The pause after an abandoned fence. It doubles each time, since each fence makes clients wait.
const FENCE_PAUSES: [Duration; 2] = [Duration::from_secs(2), Duration::from_mins(5)];

/// The pauses while the driver waits for this process, for the target, and after a failure.
const WAIT_PAUSE: Duration = Duration::from_millis(20);
const AUDIT_PAUSE: Duration = Duration::from_millis(250);
const FAILURE_PAUSE: Duration = Duration::from_millis(500);

/// After this long with only failures, a cancelled split ends and leaves its copies behind.
const CANCEL_TIME: Duration = Duration::from_mins(1);

/// How often the driver looks for a reason why the audit does not end.
const OBSTACLE_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Fails if the nodes of the target must not get the buckets.
type NodeCheck = dyn Fn(&Target, &Split) -> Result<(), Error> + Send + Sync;

/// Drives the splits of one owner.
pub struct SplitDriver {
    engine: Arc<Engine>,
    owner: Arc<Owner>,
    connect: Arc<Connect>,
    check_nodes: Arc<NodeCheck>,
    run: Option<Run>,
    /// Whether an earlier owner has begun the open cancellation. It may still send deletions.
    has_inherited_cancel: bool,
}

/// What this process has done for the open split.
struct Run {
    target: Target,
    check_nodes: Arc<NodeCheck>,
    /// The phase that the store shows to operators.
    reported: Option<&'static str>,
    stage: Stage,
    fence_pause: Duration,
    next_fence: Duration,
    failing_since: Option<Duration>,
    next_obstacle_check: Option<Duration>,
}

/// How far the copy before one fence is. A round copies the objects that the source had at its
/// beginning. The next stage follows when all of them are copied.
///
/// ```text
/// Start ─► FirstRound ─► Checkpoint ─► Round(2) ─► Round(3) … ─► LastRound ─► the fence
/// ```
/// A damaged object, a target that is not ready for the fence, or a lifted fence leads to `Start`.
#[derive(Clone, Copy)]
enum Stage {
    Start,
    FirstRound,
    /// Waits for a checkpoint, so that the target has little to replay.
    Checkpoint(WantedCheckpoint),
    /// The round with this number has so many objects that another one follows.
    Round(u32),
    LastRound,
}

#[derive(Clone, Copy)]
struct WantedCheckpoint {
    /// The group that it must cover.
    lsn: Lsn,
    deadline: Duration,
}

impl Stage {
    /// The stage during the round with this number, counted from 1.
    fn of_round(number: u32, objects: usize) -> Self {
        if number == 1 {
            Self::FirstRound
        } else if objects <= FEW_OBJECTS || number >= ROUNDS_MAX {
            Self::LastRound
        } else {
            Self::Round(number)
        }
    }
}

impl SplitDriver {
    /// `None` unless the engine owns an object store.
    pub fn new(engine: &Arc<Engine>, connect: Arc<Connect>) -> Option<Self> {
        let owner = Arc::clone(engine.owner()?);
        let has_inherited_cancel =
            engine.open_split().is_some_and(|it| it.phase == SplitPhase::Cancel);
        Some(Self {
            engine: Arc::clone(engine),
            owner,
            connect,
            check_nodes: Arc::new(|_, _| Ok(())),
            run: None,
            has_inherited_cancel,
        })
    }

    /// Raises no fence while `check_nodes` fails. Nodes can join the target during the copy.
    #[must_use]
    pub fn checking(self, check_nodes: Arc<NodeCheck>) -> Self {
        Self { check_nodes, ..self }
    }

    /// Does one step, and returns the pause before the next one. `None` if no split is open.
    pub fn step(&mut self) -> Option<Duration> {
        let split = self.engine.open_split()?;
        Some(self.try_step(&split).unwrap_or_else(|error| {
            tracing::warn!(%error, "a step of the split will be retried");
            self.engine.splitting.progress.lock().error = Some(error.to_string());
            FAILURE_PAUSE
        }))
    }

    fn try_step(&mut self, split: &Split) -> Result<Duration, Error> {
        let Self { engine, owner, connect, check_nodes, run, .. } = self;
        let stepped_at = engine.shards.get(KeyId::shard()).state.keys_touched();
        let is_fenced = matches!(split.phase, SplitPhase::Fence(_));
        // A successor must know the split whose objects it finds, and no earlier owner may serve.
        if !is_fenced && (engine.durable_lsn() < stepped_at || !owner.lease().has_begun()) {
            return Ok(WAIT_PAUSE);
        }
        let run = if let Some(run) = run {
            run
        } else {
            let target = Target::connect(owner, &split.target.url, &**connect)?;
            run.insert(Run::new(target, Arc::clone(check_nodes)))
        };
        if !is_fenced {
            run.report(owner, split);
        }
        match split.phase {
            SplitPhase::Copy => run.copy(engine, owner, split),
            SplitPhase::Fence(version) => {
                run.settle(engine, owner, split, version).inspect_err(|_| run.report(owner, split))
            }
            SplitPhase::Audit => run.audit(engine, owner, split),
            SplitPhase::Drop if !engine.has_dropped() => Ok(WAIT_PAUSE),
            SplitPhase::Cancel if run.delete_copies(engine, owner, split)? => Ok(Duration::ZERO),
            SplitPhase::Drop | SplitPhase::Cancel => self.close(split).map(|()| Duration::ZERO),
        }
    }

    fn close(&mut self, split: &Split) -> Result<(), Error> {
        let has_failed = self.run.as_ref().is_some_and(|it| it.target.has_failed_deletion());
        if self.has_inherited_cancel || has_failed {
            self.engine.take_step(SplitStep::Retire)?;
        }
        self.owner.report_split(None)?;
        (self.run, self.has_inherited_cancel) = (None, false);
        match split.phase {
            SplitPhase::Drop => self.engine.close_after_drop(),
            _ => self.engine.take_step(SplitStep::Close),
        }
    }
}

impl Run {
    fn new(target: Target, check_nodes: Arc<NodeCheck>) -> Self {
        Self {
            target,
            check_nodes,
            reported: None,
            stage: Stage::Start,
            fence_pause: FENCE_PAUSES[0],
            next_fence: Duration::ZERO,
            failing_since: None,
            next_obstacle_check: None,
        }
    }

    /// After a failure, the next step tries again.
    fn report(&mut self, owner: &Owner, split: &Split) {
        let phase = split.phase.name();
        if self.reported != Some(phase) {
            let (source, target) = (split.source.url.to_string(), split.target.url.to_string());
            let report = OpenSplit { source, target, phase: phase.to_owned() };
            self.reported = owner.report_split(Some(&report)).ok().map(|()| phase);
        }
    }

    /// Copies some objects of the current round. If none is left, it goes on to the next stage.
    fn copy(&mut self, engine: &Engine, owner: &Owner, split: &Split) -> Result<Duration, Error> {
        let now = owner.client().clock().now();
        if now < self.next_fence {
            return Ok(FAILURE_PAUSE.min(self.next_fence.saturating_sub(now)));
        }
        if self.copy_some(engine)? {
            return Ok(Duration::ZERO);
        }
        match self.stage {
            Stage::Start => {
                self.reservation(split)?;
                engine.splitting.progress.lock().error = None;
                Ok(self.begin_round(engine, owner, 1))
            }
            Stage::FirstRound => {
                let lsn = engine.durable_lsn();
                *engine.splitting.wanted_checkpoint.lock() = Some(lsn);
                let wanted = WantedCheckpoint { lsn, deadline: now + CHECKPOINT_WAIT };
                self.stage = Stage::Checkpoint(wanted);
                Ok(self.await_checkpoint(engine, owner, wanted, now))
            }
            Stage::Checkpoint(wanted) => Ok(self.await_checkpoint(engine, owner, wanted, now)),
            Stage::Round(number) => Ok(self.begin_round(engine, owner, number + 1)),
            Stage::LastRound => self.fence(engine, owner, split),
        }
    }

    /// Returns false if the round had no object left.
    fn copy_some(&mut self, engine: &Engine) -> Result<bool, Error> {
        let has_copied = self.target.copy_some().inspect_err(|error| {
            if error.kind == Kind::Corrupt {
                self.stage = Stage::Start;
            }
        })?;
        self.note_progress(engine, has_copied);
        Ok(has_copied)
    }

    /// Begins the second round if the checkpoint is stored or overdue. Returns the next pause.
    fn await_checkpoint(
        &mut self,
        engine: &Engine,
        owner: &Owner,
        wanted: WantedCheckpoint,
        now: Duration,
    ) -> Duration {
        if now >= wanted.deadline || owner.replays_from() > wanted.lsn {
            self.begin_round(engine, owner, 2)
        } else {
            WAIT_PAUSE
        }
    }

    /// Begins a round, unless the owner cannot list its objects yet. Returns the next pause.
    fn begin_round(&mut self, engine: &Engine, owner: &Owner, number: u32) -> Duration {
        let Some(cut) = Cut::of(owner) else { return WAIT_PAUSE };
        let objects = self.target.begin_round(&cut);
        self.stage = Stage::of_round(number, objects);
        self.note_progress(engine, false);
        Duration::ZERO
    }

    /// The newest version of the target, if that can still take the buckets.
    fn reservation(&self, split: &Split) -> Result<Version, Error> {
        let reservation = self.target.reservation_with_node()?;
        if reservation.store_id != split.target.id {
            let url = &split.target.url;
            let detail = format!("{url} was emptied during the split: cancel it, and repeat it");
            return Err(Error::format("", detail));
        }
        (self.check_nodes)(&self.target, split)?;
        Ok(reservation)
    }

    fn note_progress(&self, engine: &Engine, has_succeeded: bool) {
        let ([done, left], mut progress) =
            (self.target.progress(), engine.splitting.progress.lock());
        (progress.done, progress.total) = (done, done + left);
        progress.error.take_if(|_| has_succeeded);
    }

    /// Raises the fence, and tries to decide for the split.
    fn fence(&mut self, engine: &Engine, owner: &Owner, split: &Split) -> Result<Duration, Error> {
        // After a failure the rounds begin again, since the source goes on writing meanwhile.
        let reservation = self.reservation(split).inspect_err(|_| self.stage = Stage::Start)?;
        let version = reservation.number + 1;
        for bucket in &split.buckets {
            // After a failure, the target lacks the newest reads in the usage, as after a crash.
            drop(engine.writer.log_reads_of(bucket));
        }
        engine.take_step(SplitStep::Fence(version))?;
        if engine.open_split().is_none_or(|it| it.phase != SplitPhase::Fence(version)) {
            return Ok(Duration::ZERO);
        }
        let failure = match self.decide(engine, owner, &reservation) {
            Ok(true) => {
                return engine.take_step(SplitStep::Finish(Side::Source)).map(|()| Duration::ZERO);
            }
            decided => decided.err(),
        };
        let pause = self.settle(engine, owner, split, version)?;
        let is_lifted = engine.open_split().is_some_and(|it| it.phase == SplitPhase::Copy);
        failure.filter(|_| is_lifted).map_or(Ok(pause), |error| {
            let detail = format!("the fence was lifted: {}", error.detail);
            Err(Error { detail, ..error })
        })
    }

    /// Returns whether this process has created the ready version.
    fn decide(
        &mut self,
        engine: &Engine,
        owner: &Owner,
        reservation: &Version,
    ) -> Result<bool, Error> {
        let (clock, fenced_at) = (owner.client().clock(), engine.enqueued_lsn());
        let until = clock.now() + FENCE_TIME;
        let too_late = || Error::unavailable("", format!("it has lasted for {FENCE_TIME:?}"));
        while engine.durable_lsn() < fenced_at {
            until.checked_sub(clock.now()).ok_or_else(too_late)?;
            clock.sleep(FENCE_CHECK_INTERVAL);
        }
        let (cut, time) = (Cut::of(owner).ok_or_else(too_late)?, until.saturating_sub(clock.now()));
        let ready = self.target.prepare(reservation, &cut, engine.now(), time);
        let ready = ready.map_err(|error| if clock.now() < until { error } else { too_late() })?;
        self.target.decide(&ready)
    }

    /// Ends a fence by the version that decides it. Unless that exists, it abandons the fence.
    fn settle(
        &mut self,
        engine: &Engine,
        owner: &Owner,
        split: &Split,
        version: u64,
    ) -> Result<Duration, Error> {
        if self.target.settle(split.target.id, version)? {
            return engine.take_step(SplitStep::Finish(Side::Source)).map(|()| Duration::ZERO);
        }
        engine.take_step(SplitStep::Lift)?;
        let now = owner.client().clock().now();
        self.stage = Stage::Start;
        self.next_fence = now + self.fence_pause;
        self.fence_pause = FENCE_PAUSES[1].min(2 * self.fence_pause);
        Ok(Duration::ZERO)
    }

    /// Ends the audit if the target has all objects. Otherwise the progress shows any obstacle.
    fn audit(&mut self, engine: &Engine, owner: &Owner, split: &Split) -> Result<Duration, Error> {
        let is_audited = match engine.side_in(split) {
            Some(Side::Target) => owner.report_audit()?,
            _ => self.target.is_audited(split.target.id)?,
        };
        if is_audited {
            return engine.take_step(SplitStep::Audited).map(|()| Duration::ZERO);
        }
        let now = owner.client().clock().now();
        if now >= *self.next_obstacle_check.get_or_insert(now + OBSTACLE_CHECK_INTERVAL) {
            self.next_obstacle_check = None;
            let error = self.target.audit_obstacle()?.map(|obstacle| explain(obstacle, split));
            let mut progress = engine.splitting.progress.lock();
            if error.is_some() && error != progress.error {
                tracing::warn!(error, "the audit of the split cannot end");
            }
            progress.error = error;
        }
        Ok(AUDIT_PAUSE)
    }

    /// Deletes some copies of a cancelled split. Returns false if the split can end.
    fn delete_copies(
        &mut self,
        engine: &Engine,
        owner: &Owner,
        split: &Split,
    ) -> Result<bool, Error> {
        let now = owner.client().clock().now();
        let failure = match self.target.delete_some() {
            Ok(true) => {
                self.failing_since = None;
                return Ok(true);
            }
            Ok(false) => None,
            Err(error) if now < *self.failing_since.get_or_insert(now) + CANCEL_TIME => {
                return Err(error);
            }
            Err(error) => {
                tracing::error!(%error, "the cancelled split leaves copies in its target");
                Some(format!("copies of all buckets may remain in {}: {error}", split.target.url))
            }
        };
        engine.splitting.progress.lock().error = failure;
        Ok(false)
    }
}

fn explain(obstacle: AuditObstacle, split: &Split) -> String {
    let source = &split.source.url;
    let target = &split.target.url;
    match obstacle {
        AuditObstacle::LostObjects(count) => format!(
            "{target} has lost objects ({count} missing): the log of its owner names them; copy \
             them from {source} to the same keys"
        ),
        AuditObstacle::NoOwner => format!(
            "no node of {target} serves the buckets: start one; if its log names a missing or \
             damaged object, copy that from {source} to the same key"
        ),
    }
}

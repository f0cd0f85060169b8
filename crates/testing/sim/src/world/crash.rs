//! Ends runs of the process, and recovers.

use std::sync::Arc;

use headwater_core::command::Command;
use headwater_core::state::{CLOCK_TOLERANCE_MS, Life};
use headwater_core::stream::create::Create;
use headwater_engine::{Dependencies, Engine, StreamNow};
use headwater_storage::{Disk, Kind};

use super::World;
use crate::bug::Bug;
use crate::model::Action;
use crate::oracle::{self, Check, violation};

/// Maximum number of kills during one recovery.
const RECOVERY_DEATHS_MAX: u32 = 3;

impl World {
    /// Ends this run in one of several ways, and starts the next.
    pub(super) fn end_run(&mut self) -> Check {
        if !self.down && self.rng.one_in(6) && self.stop_cleanly()? {
            return self.recover();
        }
        if !self.down && self.rng.one_in(4) {
            self.reclaim_early()?;
        }
        if !self.down && self.has_redactions && self.rng.one_in(2) {
            self.compact_during_redaction()?;
        }
        if !self.down && self.history.unsettled() > 0 && self.rng.one_in(2) {
            let after = self.rng.below(3);
            self.disk.with(|medium| medium.faults.die_in = Some(after));
            self.commit_all()?;
        }
        let (dead, broken) = self.disk.with(|medium| (medium.dead, medium.failed));
        if dead {
            self.sometimes("died in a call");
        }
        if let Some(what) = broken {
            self.sometimes(what);
        }
        let unknown = self.end_process();
        match self.rng.below(4) {
            0 => {
                self.trace.line(format_args!("kill"));
                self.sometimes("kill");
                self.disk = self.disk.crash(false);
                self.recover()?;
            }
            1 => {
                self.trace.line(format_args!("kill, then power cut"));
                self.sometimes("kill, then power cut");
                self.disk = self.disk.crash(false);
                self.recover()?;
                let _none = self.end_process();
                self.cut_power();
                self.recover()?;
            }
            _ => {
                self.trace.line(format_args!("power cut"));
                self.sometimes("power cut");
                self.cut_power();
                self.recover()?;
            }
        }
        self.retry(unknown)
    }

    /// Cuts the power: unsynced data and the uptime are lost.
    fn cut_power(&mut self) {
        self.disk = self.disk.crash(true);
        self.clock.reboot();
        (self.uptime_logged, self.clock_was_set) = (false, false);
    }

    /// Lets a checkpoint reclaim log files while a deletion is only queued. The stream's data must
    /// be kept.
    fn reclaim_early(&mut self) -> Check {
        self.begin_checkpoint()?;
        self.commit_all()?;
        let name = self.rng.pick(&self.workload.names).clone();
        if !self.down {
            self.submit(Action::plain(Command::Delete(name)))?;
        }
        if !self.down {
            self.finish_checkpoint()?;
        }
        if self.down { Ok(()) } else { self.maintain() }
    }

    /// Stops the server normally. Returns false if the disk failed.
    pub(super) fn stop_cleanly(&mut self) -> Check<bool> {
        self.trace.line(format_args!("clean stop"));
        let engine = self.engine();
        if let Err(error) = self.seal()? {
            self.failed("sealing", &error)?;
            if !self.down {
                return violation!("a clean stop ran out of room: {error}");
            }
            return Ok(false);
        }
        self.history.settle(engine.durable_lsn());
        self.poll()?;
        if self.history.unsettled() > 0 || !self.flights.is_empty() {
            return violation!("a clean stop left answers waiting");
        }
        drop(engine);
        let _none = self.end_process();
        // A sealed log must survive a power cut, too.
        if self.rng.one_in(2) {
            self.cut_power();
        } else {
            self.disk = self.disk.crash(false);
        }
        self.sometimes("clean stop");
        Ok(true)
    }

    /// Ends the process and discards its memory. Returns the commands without a result.
    pub(super) fn end_process(&mut self) -> Vec<Action> {
        self.disk.with(|medium| medium.dead = true);
        if self.engine.as_ref().is_some_and(|engine| engine.purges.status().phase.is_some()) {
            self.sometimes("purge interrupted");
        }
        self.slow.clear();
        self.renewals.clear();
        self.clients
            .disconnect(self.engine.as_ref().map(|it| it.durable_lsn()).unwrap_or_default());
        for watched in std::mem::take(&mut self.watched) {
            let read = self.history.reads.entry(watched.id).or_insert(0);
            *read = watched.since.max(*read);
        }
        self.engine = None;
        self.down = false;
        std::mem::take(&mut self.flights).into_iter().map(|flight| flight.action).collect()
    }

    /// Opens the data directory, possibly with kills during recovery, and determines which changes
    /// survived.
    pub(super) fn recover(&mut self) -> Check {
        self.apply_recovery_bug();
        for attempt in 0.. {
            let full = self.rng.one_in(2);
            let die = !self.scripted && attempt < RECOVERY_DEATHS_MAX && self.rng.one_in(3);
            let after = self.rng.below(40);
            self.disk.with(|medium| medium.faults.die_in = die.then_some(after));
            let files = self.log_files();
            let opened = Engine::open(self.dependencies(), self.options.clone());
            let resized = |(path, len)| files.iter().any(|it| it.0 == path && it.1 != len);
            if self.log_files().into_iter().any(resized) {
                self.sometimes("footer rebuilt at the start");
            }
            let dead = self.disk.with(|medium| medium.dead);
            match opened {
                Ok(engine) if !dead => {
                    self.engine = Some(engine);
                    break;
                }
                Err(error) if !dead => {
                    if error.0.kind == Kind::Full && self.is_tight() {
                        self.trace.line(format_args!("no room to start"));
                        self.disk.with(|medium| medium.capacity = self.ample_capacity);
                        self.disk = self.disk.crash(false);
                        continue;
                    }
                    return violation!("the data directory does not open: {}", error.0);
                }
                _ => {
                    self.trace.line(format_args!("died in recovery"));
                    self.sometimes("died in recovery");
                    if full {
                        self.cut_power();
                    } else {
                        self.disk = self.disk.crash(false);
                    }
                }
            }
        }
        self.disk.with(|medium| medium.faults.die_in = None);
        self.settle_history()
    }

    pub(super) fn settle_history(&mut self) -> Check {
        let engine = self.engine();
        if engine.recovered().cut_bytes > 0 {
            self.sometimes("torn tail cut");
        }
        let (was, now) = (self.born + self.elapsed, engine.now().node.0);
        if self.uptime_logged && now > was + 1 && self.bug.is_none() {
            return violation!("a restart made {now} of {was} in no time");
        }
        if self.uptime_logged && self.clock_was_set {
            self.sometimes("restarted after the clock was set");
        }
        self.elapsed = 0;
        self.born = now;
        let (model, happened, lost) =
            oracle::resolve(&engine, &self.history, &self.workload.buckets)?;
        self.trace.line(format_args!("recovered: {happened} happened, {lost} lost"));
        if happened > 0 {
            self.sometimes("unknown outcome: happened");
        }
        if lost > 0 {
            self.sometimes("unknown outcome: lost");
        }
        for name in model.streams.keys() {
            // Renewals by reads may have been recorded at any time. Recovery adds an eighth of the
            // TTL. A newer read had no response.
            let Some(StreamNow { metadata, .. }) = engine.stream_now(name) else { continue };
            if let Life::Ttl { renewed_at, window, .. } = metadata.life {
                let granted = renewed_at.0 + window.millis() / 8;
                if self.history.answered.get(&metadata.id).is_some_and(|at| granted < *at) {
                    return violation!("{}: the crash cut a read's renewal short", name.key());
                }
                self.history.reads.insert(metadata.id, granted);
            }
        }
        for (name, stream) in &model.streams {
            let (life, renewed) = (stream.life, stream.renewed);
            let read = self.history.reads.get(&stream.id);
            self.trace.line(format_args!("  {} {life:?}, {renewed}, {read:?}", name.key()));
        }
        self.history.restart(model);
        (self.was_tight, self.started_tight) = (self.is_tight(), self.is_tight());
        self.observe_log();
        self.start_features()?;
        self.trace.line(format_args!("  it is {}", self.born));
        if self.bug == Some(Bug::DeletedComesBack) {
            self.resurrect(&engine);
        }
        oracle::check_everything(&engine, &self.history.live)
    }

    /// Repeats commands without a result, like clients with idempotent producers.
    fn retry(&mut self, unknown: Vec<Action>) -> Check {
        self.retrying = true;
        for action in unknown {
            let produced = action.append().is_some_and(|append| append.producer.is_some());
            if produced && !self.down {
                self.submit(action)?;
            }
        }
        self.retrying = false;
        self.poll()
    }

    /// Opens a copy of the disk, as after a kill at this time. The replayed state must equal the
    /// live one.
    pub(super) fn compare_replay(&mut self) -> Check {
        // The copy would detect and record a change of the wall clock. If the disk was full, the
        // engine retries after a second.
        self.pass(1_000);
        let _recorded = self.engine().clock_steps();
        self.commit_all()?;
        if self.down || self.is_tight() || self.bug.is_some_and(|bug| bug.disk_fault().is_some()) {
            return Ok(());
        }
        let live = self.engine();
        let dependencies = Dependencies { disk: Arc::new(self.disk.copy()), ..self.dependencies() };
        let copy = match Engine::open(dependencies, self.options.clone()) {
            Ok(copy) => copy,
            Err(error) => return violation!("a copy does not open: {}", error.0),
        };
        // No step records a small change of the wall clock, so the copy counts less downtime. If an
        // earlier start did so too, the copy records a step that the live engine cannot have.
        let behind_ms = live.now().node.0.saturating_sub(copy.now().node.0);
        let has_new_step = copy.enqueued_lsn() > copy.durable_lsn();
        let differing = if has_new_step && (1..=CLOCK_TOLERANCE_MS).contains(&behind_ms) {
            live.differs_before_clock_step(&copy)
        } else {
            live.differs_from(&copy)
        };
        self.sometimes("replayed state compared");
        match differing {
            Some(shard) => violation!("the replayed state of shard {} differs", shard.0),
            None => Ok(()),
        }
    }

    pub(super) fn dependencies(&mut self) -> Dependencies {
        Dependencies {
            disk: Arc::new(self.disk.clone()),
            clock: Box::new(self.clock.clone()),
            log_id: self.rng.id(),
            directory_id: self.rng.id(),
        }
    }

    /// Deletes all streams and checks that the disk space is freed.
    pub(super) fn delete_all_streams(&mut self) -> Check {
        self.tight = false;
        self.disk.with(|medium| {
            medium.capacity = self.ample_capacity;
            medium.faults = headwater_testkit::disk::Faults {
                injected: medium.faults.injected,
                ..Default::default()
            };
        });
        self.finish_start()?;
        self.check_progress()?;
        self.purge_and_search()?;
        self.check()?;
        self.compare_replay()?;
        if self.rng.one_in(2) {
            return Ok(());
        }
        // Readers keep the files that they need.
        self.slow.clear();
        let names: Vec<_> = self.history.live.streams.keys().cloned().collect();
        for name in names {
            self.submit(Action::plain(Command::Delete(name)))?;
        }
        for _ in 0..64 {
            self.maintain()?;
            self.commit_all()?;
            self.begin_checkpoint()?;
            self.finish_checkpoint()?;
        }
        self.check()?;
        if let Some((name, _)) = self.history.live.streams.first_key_value() {
            return violation!("{} was deleted and never removed", name.key());
        }
        let bytes: u64 = self.log_files().iter().map(|(_, len)| len).sum();
        if bytes > 4 * self.options.log_file_bytes {
            return violation!("nothing is left, but the log takes {bytes} bytes");
        }
        Ok(())
    }

    fn apply_recovery_bug(&mut self) {
        match self.bug {
            Some(Bug::OlderStateRecovered) => {
                if let Some(earlier) = self.earlier.take().filter(|_| self.rng.one_in(2)) {
                    self.disk = earlier;
                }
                self.earlier = Some(self.disk.copy());
            }
            Some(Bug::NewestLogFileIgnored) => {
                if let Some((path, _)) = self.log_files().last() {
                    let gone = self.disk.remove(path);
                    debug_assert!(gone.is_ok(), "it was there");
                }
            }
            _ => {}
        }
    }

    /// Simulates a deletion that the log has lost.
    fn resurrect(&mut self, engine: &Engine) {
        let missing = self.workload.names.iter().find(|name| {
            let free = !self.history.live.streams.contains_key(*name);
            free && self.history.live.has_bucket(&name.bucket())
        });
        if let Some(name) = missing {
            let create = Create::new(name.clone());
            let _back = engine.submit(&Command::Create(Box::new(create))).is_ok();
        }
    }
}

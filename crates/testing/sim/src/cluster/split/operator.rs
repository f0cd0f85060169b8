//! Asks an owner for the split, runs its driver, and watches the phases.

use std::rc::Rc;

use headwater_core::ids::{ShardNo, StreamName};
use headwater_core::split::SplitStep;
use headwater_core::state::Stream;
use headwater_core::values::{Split, SplitPhase};
use headwater_engine::SplitDriver;
use headwater_format::manifest::Features;
use headwater_replication::layout::{Audited, Version};

use super::config::{Bug, Death};
use super::prefix::{URLS, env_of};
use super::process::Process;
use super::seen::{Moving, SCRATCH};
use super::shared::Wish;
use crate::cluster::bucket::version_in;
use crate::cluster::host::micros;
use crate::cluster::task::{self, MS};

impl Process {
    /// Compares the first state of a target with that of the source at the deciding fence.
    pub(super) fn check_opened(self: &Rc<Self>) {
        let Some(split) = self.engine().open_split() else { return };
        self.host.event(match split.phase {
            SplitPhase::Copy => "split: failover in the copy",
            SplitPhase::Fence(_) => "split: failover in the fence",
            SplitPhase::Audit if self.is_source_of(&split) => "split: failover in the audit",
            SplitPhase::Audit => "split: failover of the target",
            SplitPhase::Drop => "split: failover in the drop",
            SplitPhase::Cancel => "split: failover in a cancellation",
        });
        if self.engine().was_prepared() {
            self.host.event("split: failover with a prepared state");
        }
        let version = |number| {
            let key = Version::key(number);
            version_in(&key, &self.env().bucket.lock().get(&key)?)
        };
        let ready = (0..).map_while(version).find(|it| it.awaited_source().is_none());
        let Some(Version { epoch, number, .. }) = ready else { return };
        let fence = (URLS[self.cluster].to_owned(), epoch, number);
        let Some(mut fenced) = self.shared.seen.borrow_mut().fences.remove(&fence) else { return };
        let mut moved = self.moving(&split);
        // A fork of the other side may release its source behind the fence.
        let may_differ =
            |name: &StreamName, it: &Stream| name.key().ends_with(SCRATCH) && it.has_forks();
        for (name, _) in fenced.streams.extract_if(.., |name, it| may_differ(name, it)) {
            moved.streams.remove(&name);
        }
        self.host.event("split: states compared");
        if self.engine().was_prepared() {
            self.host.event("split: the target has prepared the source");
        }
        if moved != fenced {
            self.env().fail(format!("the target has {moved:?} instead of {fenced:?}"));
        }
    }

    /// Called whenever a thread of this process falls asleep.
    pub(super) fn watch(&self) {
        let placement = self.engine.get().and_then(|engine| engine.placement());
        let Some(split) = placement.as_ref().and_then(|it| it.open.as_ref()) else { return };
        let target = &split.target.url;
        let has = |key: &str| env_of(&self.shared.envs, target).bucket.lock().get(key).is_some();
        match split.phase {
            SplitPhase::Fence(version) if !has(&Version::key(version)) => {
                let fence = (target.to_string(), self.owner().epoch(), version);
                let fences = &mut self.shared.seen.borrow_mut().fences;
                fences.entry(fence).or_insert_with(|| self.moving(split));
            }
            SplitPhase::Drop if !has(Audited::KEY) => {
                self.env().fail(format!("process {} drops before the audit", self.host.id));
            }
            _ => {}
        }
    }

    pub(super) fn start_operator(self: &Rc<Self>) {
        self.repeat(300 * MS, |process| {
            process.ask();
            Ok(false)
        });
        self.spawn(|process| process.drive());
    }

    fn ask(&self) {
        let (engine, shared) = (self.engine(), &self.shared);
        let Some(planned) = shared.last_move().filter(|it| it.source == self.cluster) else {
            return;
        };
        let request = planned.request();
        if shared.wish.get() == Wish::Cancel {
            drop(engine.step_split(SplitStep::Cancel, None));
        } else if shared.wish.get() == Wish::Split && !engine.has_begun_split(&request) {
            let Ok(split) = engine.check_split(&request, &*self.connect()) else { return };
            if let Some(Death::OfSource(requests)) = shared.config.death
                && !shared.has_planned_death.replace(true)
            {
                self.host.state.lock().dies_after = Some(requests);
            }
            // Only this part of the begin needs a lock that is held during downloads.
            if self.reading(|| engine.store().allow(Features::SPLIT)).is_ok()
                && shared.wish.get() == Wish::Split
            {
                drop(engine.begin_split(split, None));
            }
        }
    }

    fn drive(&self) {
        let engine = self.engine();
        let mut driver = SplitDriver::new(engine, self.connect()).expect("an owner");
        let phase = || engine.open_split().map(|it| it.phase);
        loop {
            let before = phase();
            let pause = driver.step().map_or(100 * MS, micros);
            match (before, phase()) {
                (Some(SplitPhase::Fence(_)), Some(SplitPhase::Copy)) => {
                    self.host.event("split: fence lifted after an interruption");
                }
                (Some(SplitPhase::Fence(_)), Some(SplitPhase::Audit)) => {
                    self.host.event("split: ready version found");
                }
                (_, Some(SplitPhase::Audit)) if self.shared.has(Bug::DropBeforeAudit) => {
                    drop(engine.step_split(SplitStep::Audited, None));
                }
                _ => {}
            }
            task::sleep(1 + pause);
        }
    }

    fn is_source_of(&self, split: &Split) -> bool {
        *split.source.url == *URLS[self.cluster]
    }

    fn moving(&self, split: &Split) -> Moving {
        let engine = self.engine();
        let buckets = split.buckets.iter();
        let buckets =
            buckets.map(|id| engine.with_state(id.shard(), |it| it.bucket(id).ok().cloned()));
        let streams = ShardNo::all().flat_map(|shard| {
            engine.with_state(shard, |state| {
                let streams =
                    state.streams().filter(|it| split.buckets.contains(it.name.bucket_str()));
                streams.map(|it| (it.name.clone(), it.clone())).collect::<Vec<_>>()
            })
        });
        Moving { buckets: buckets.collect(), streams: streams.collect() }
    }
}

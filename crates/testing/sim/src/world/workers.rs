//! Workers. They learn of work only from wake events and webhooks, and outlive the server.

use headwater_core::ids::{Lsn, SubscriptionName};
use headwater_core::subscription::Ack;
use headwater_engine::Wake;

use super::World;
use super::act::code;
use super::wakes::parse_event;
use crate::history::Key;
use crate::model::Request;
use crate::oracle::subscription::{check_wake, equal};
use crate::oracle::{Check, violation};

/// With more workers, the oldest one dies.
const WORKERS_MAX: usize = 4;

/// A worker with a wake, which may have ended.
pub(super) struct Worker {
    pub(super) wake: Wake,
    /// It has the wake once the log is durable up to here. `None` after a restart.
    pub(super) needs: Option<Lsn>,
}

impl World {
    /// Reads the new durable events of all wake streams. Returns the subscriptions that they name.
    pub(super) fn read_wake_events(&mut self) -> Vec<SubscriptionName> {
        let (durable, mut woken) = (&self.history.base, Vec::new());
        for (name, subscription) in &durable.subscriptions {
            let Some(stream) = subscription.wake_stream().and_then(|it| durable.visible(it)) else {
                continue;
            };
            let read = self.clients.events_read.insert((name.clone(), stream.id), stream.next());
            let mut unread = stream.messages.iter().skip(read.unwrap_or(0).max(stream.first));
            if unread.any(|message| parse_event(message)["subscription_id"] == name.id()) {
                woken.push(name.clone());
            }
        }
        woken
    }

    /// Workers claim the wakes of new events. Some die before, and some compete.
    pub(super) fn claim_woken(&mut self) -> Check {
        for name in self.read_wake_events() {
            for _ in 0..*self.rng.pick(&[0, 1, 1, 1, 1, 2]) {
                self.claim(&name)?;
            }
        }
        Ok(())
    }

    pub(super) fn claim(&mut self, name: &SubscriptionName) -> Check {
        if self.down {
            return Ok(());
        }
        self.check_claim(name).map_err(|wrong| wrong.prefixed(&format!("claim of {name}")))
    }

    fn check_claim(&mut self, name: &SubscriptionName) -> Check {
        self.settle_pending(name)?;
        let (engine, model) = (self.engine(), &self.history.live);
        // A claim sees each append that was answered before.
        let is_durable = |stream: &_| {
            self.history.touched(&[Key::Stream(Clone::clone(stream))]) <= engine.durable_lsn()
        };
        let expected: Result<Vec<_>, _> = match model.subscriptions.get(name) {
            None => Err("SUBSCRIPTION_NOT_FOUND"),
            Some(it) if it.wake_stream().is_none() => Err("INVALID_REQUEST"),
            Some(it) if it.is_paused => Err("SUBSCRIPTION_PAUSED"),
            Some(it) if it.wakes.fence(self.now()).is_some() => Err("ALREADY_CLAIMED"),
            Some(it) => {
                Ok(model.surely_pending(it).map(|it| it.0.clone()).filter(is_durable).collect())
            }
        };
        let mut result = match engine.subscriptions.claim(name, "worker") {
            Ok(result) => result,
            Err(fault) => return self.refused_write("a claim", &fault),
        };
        let got = result.decided().as_ref().cloned().map_err(code);
        self.trace.line(format_args!("claim {name}: {:?}", got.as_ref().err()));
        self.absorb()?;
        let subscription = self.history.live.subscriptions.get(name);
        let may_be_narrow = subscription.is_some_and(|found| found.wakes.may_be_narrow());
        match (got, expected) {
            (Ok(mut wake), Ok(pending))
                if may_be_narrow
                    || pending.iter().all(|it| wake.links.iter().any(|link| link.name == *it)) =>
            {
                let needs = self.hand_over(&mut wake)?;
                self.clients
                    .replies
                    .push((Box::new(move || matches!(result.poll(), Ok(Some(_)))), needs));
                self.add_worker(wake, needs);
            }
            (Err("NO_PENDING_WORK"), Ok(pending)) if pending.is_empty() => {}
            (Err(got), Err(expected)) => {
                equal("refusal", &got, &expected)?;
                if got == "SUBSCRIPTION_PAUSED" {
                    self.sometimes("claim while paused");
                }
            }
            (got, expected) => return violation!("{got:?} instead of {expected:?}"),
        }
        self.poll()
    }

    /// Checks a wake for a worker or a receiver. Returns the position that it depends on.
    pub(super) fn hand_over(&mut self, wake: &mut Wake) -> Check<Lsn> {
        self.perturb_wake(wake);
        check_wake(&self.history.live, wake, self.now())?;
        for link in &wake.links {
            match link.discarded() {
                Some(range) if range.end == link.tail => {
                    self.sometimes("wake with all messages discarded");
                }
                Some(_) => self.sometimes("wake with some messages discarded"),
                None => {}
            }
        }
        let streams = wake.links.iter().map(|link| Key::Stream(link.name.clone()));
        let keys: Vec<_> = streams.chain([Key::Subscription(wake.name.clone())]).collect();
        Ok(self.history.touched(&keys))
    }

    pub(super) fn add_worker(&mut self, wake: Wake, needs: Lsn) {
        if self.clients.workers.len() == WORKERS_MAX {
            self.clients.workers.remove(0);
        }
        self.clients.workers.push(Worker { wake, needs: Some(needs) });
    }

    /// Lets a worker acknowledge, release or die. Some go on after their wake has ended.
    pub(super) fn work(&mut self) -> Check {
        if self.clients.workers.is_empty() {
            self.notify()?;
            self.claim_woken()?;
        }
        if self.clients.workers.is_empty() {
            return Ok(());
        }
        let at = self.rng.index(self.clients.workers.len());
        if self.clients.workers[at].needs > Some(self.engine().durable_lsn()) {
            self.commit_all()?;
        }
        let worker = self.clients.workers.remove(at);
        let Wake { name, fence, .. } = &worker.wake;
        if self.down || self.rng.one_in(10) {
            return Ok(());
        }
        let subscription = self.history.live.subscriptions.get(name);
        let has_lease =
            subscription.is_some_and(|it| it.wakes.fence(self.now()).as_ref() == Some(fence));
        if has_lease && worker.needs.is_none() {
            self.sometimes("lease used after a restart");
        }
        let request = if !self.rng.one_in(self.clients.failure_odds) {
            Request::Ack(self.workload.ack(&self.history.live, &worker.wake))
        } else if worker.wake.definition.config.wake_stream().is_some() {
            Request::Release(fence.clone())
        } else {
            Request::Ack(Ack::new(fence.clone(), Vec::new(), true))
        };
        self.request(name, &request)?;
        self.perturb_delay(name);
        if (has_lease && matches!(request, Request::Ack(Ack { done: false, .. })))
            || self.rng.one_in(4)
        {
            self.clients.workers.push(worker);
        }
        Ok(())
    }

    /// Lets all workers acknowledge all that they were given.
    pub(super) fn finish_work(&mut self) -> Check {
        self.commit_all()?;
        for Worker { wake, .. } in std::mem::take(&mut self.clients.workers) {
            let offsets = wake.links.into_iter().map(|link| (link.name, link.tail)).collect();
            self.request(&wake.name, &Request::Ack(Ack::new(wake.fence, offsets, true)))?;
        }
        Ok(())
    }
}

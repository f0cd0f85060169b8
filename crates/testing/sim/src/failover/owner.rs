//! An owner: its heartbeat, its `Bye`, and the watch of `server/run/ownership.rs`.

use headwater_core::ids::{NodeTime, WallTime};
use headwater_replication::failover::{GiveUps, Isolation, Remedy, Standbys};
use headwater_replication::layout::{Heartbeat, Lag};

use super::Bug;
use super::state::{Ending, NEVER, Owner, Process, Role, Route, ms, time};
use super::world::{Next, World};
use crate::oracle::Check;

impl World {
    pub(super) fn step_owner(&mut self, no: usize, process: &mut Process) -> Check<Next> {
        let (give_ups, is_stopping) =
            (process.give_ups.after(&process.contact), process.is_stopping());
        let Process { role: Role::Owner(owner), drains_at, .. } = process else {
            unreachable!("the caller has matched the role");
        };
        if owner.epoch != self.store.epoch {
            self.event(no, "owner fenced");
            return Ok(Next::Restart(match owner.ending {
                Some(Ending::GiveUp(give_ups)) => give_ups,
                _ => GiveUps::default(),
            }));
        }
        if let Some((_, heartbeat)) = owner.in_flight.take_if(|(at, _)| self.now >= *at) {
            (self.store.heartbeat, self.store.heartbeat_at) = (Some(heartbeat), self.now);
            if owner.ending.is_none() {
                let gap = ms(self.nodes[no].settings.heartbeat_gap());
                owner.heartbeat_at = owner.heartbeat_at.max(self.now + gap);
            }
            match owner.ending.filter(|_| heartbeat.has_stopped) {
                Some(Ending::GiveUp(give_ups)) => return Ok(Next::Restart(give_ups)),
                Some(Ending::Stop) => {
                    self.store.has_clean_seal = self.now >= owner.serves_at;
                    return Ok(Next::Exit);
                }
                None => {}
            }
        }
        if owner.ending.is_none() && self.now >= *drains_at {
            (owner.ending, owner.heartbeat_at) = (Some(Ending::Stop), self.now);
            self.say_bye(no, owner.epoch);
        }
        if self.now >= owner.ticks_at {
            owner.ticks_at = NEVER;
            if owner.ending.is_none() && !is_stopping {
                self.tick(no, owner, give_ups)?;
            }
        }
        if owner.in_flight.is_none() && self.now >= owner.heartbeat_at {
            self.begin_heartbeat(no, owner);
        }
        let heartbeat_at = owner.in_flight.map_or(owner.heartbeat_at, |(at, _)| at);
        let drains_at = if owner.ending.is_none() { *drains_at } else { NEVER };
        Ok(Next::WakeAt(heartbeat_at.min(owner.ticks_at).min(drains_at)))
    }

    fn begin_heartbeat(&mut self, no: usize, owner: &mut Owner) {
        let node = &self.nodes[no];
        let has_uplinks = self.nodes.iter().any(|it| it.has_uplink(owner.epoch));
        let interval_ms = ms(node.settings.owner_heartbeat_interval(has_uplinks));
        let heartbeat = Heartbeat {
            count: owner.heartbeats,
            time: NodeTime(self.now),
            wall: WallTime(self.now),
            lag: Lag::default(),
            has_stopped: owner.ending.is_some(),
            interval_ms,
            serving_ms: (self.now + 1).saturating_sub(owner.serves_at),
            missing_objects: 0,
        };
        (owner.heartbeats, owner.heartbeat_at) = (owner.heartbeats + 1, self.now + interval_ms);
        let took = self.put_time();
        owner.in_flight = Some((self.now + took, heartbeat));
        // The first attempt reaches the store even if it times out, but the owner repeats it.
        if let Some(lost) = self.slowness.as_mut().map(|slow| slow.time_out(took)) {
            let gap = ms(self.nodes[no].settings.heartbeat_gap());
            owner.heartbeat_at = owner.heartbeat_at.max(self.now + lost + took + gap);
        }
        if self.now >= owner.serves_at {
            self.report(no, owner.epoch, u64::from(has_uplinks));
        }
    }

    /// Ends the uplinks, and names the standby that has started last.
    fn say_bye(&mut self, no: usize, epoch: u64) {
        let is_connected =
            |it: &usize| self.nodes[*it].has_uplink(epoch) && self.routes[*it][no] == Route::Open;
        let connected: Vec<_> = (0..self.nodes.len()).filter(is_connected).collect();
        let start = |standby: &usize| {
            let node = &self.nodes[*standby];
            Some((node.process.as_ref().filter(|it| !it.is_stopping())?.started_at, *standby))
        };
        let names = !self.has_bug(Bug::NoSuccessor);
        let named = connected.iter().filter_map(start).max().filter(|_| names).map(|it| it.1);
        for standby in connected {
            if let Some(process) = &mut self.nodes[standby].process {
                let names_another = named.is_some_and(|named| named != standby);
                process.contact.note_bye(time(self.now), epoch, names_another);
            }
        }
        self.wake_all();
    }

    fn tick(&mut self, no: usize, owner: &mut Owner, mut give_ups: GiveUps) -> Check {
        if self.now < owner.serves_at {
            owner.ticks_at = owner.serves_at;
            return Ok(());
        }
        let (node, now, arrivals) = (&self.nodes[no], time(self.now), owner.arrivals);
        if owner.isolation.is_none() {
            owner.heartbeat_at = self.now;
        }
        if self.has_bug(Bug::NoDoubling) {
            give_ups.in_a_row = 0;
        }
        let first = || Isolation::new(&node.settings, give_ups, now, arrivals);
        let isolation = owner.isolation.get_or_insert_with(first);
        owner.ticks_at = self.now + ms(Isolation::TICK);
        if !std::mem::take(&mut owner.reads_members) {
            if isolation.tick(now, arrivals) {
                owner.reads_members = true;
                owner.ticks_at = self.now + self.request_time() + self.request_time();
            }
            return Ok(());
        }
        let members = self.nodes.iter().filter_map(|node| node.member.as_ref());
        let standbys = Standbys::among(members, WallTime(self.now));
        match isolation.decide(now, arrivals, standbys, owner.epoch) {
            Some(Remedy::EndLiveReads) => owner.has_readers &= self.has_bug(Bug::LiveReadsNotEnded),
            Some(Remedy::GiveUp(give_ups)) => {
                let is_first = give_ups.in_a_row == 1;
                self.event(no, if is_first { "owner gives up" } else { "owner gives up again" });
                (owner.ending, owner.heartbeat_at) = (Some(Ending::GiveUp(give_ups)), self.now);
                self.check_give_up(no)?;
            }
            None => {}
        }
        Ok(())
    }
}

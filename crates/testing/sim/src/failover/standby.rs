//! A standby: the election of `server/run/candidate.rs`, and the uplink and the checks of
//! `server/dispatch/standby/`.

use std::time::Duration;

use headwater_replication::Lease;
use headwater_replication::failover::{Arrivals, Contact, FullDisk, Preparedness, Ticks};
use headwater_replication::failover::{UplinkSign, Vacancy};
use headwater_uplink::{CONNECT_TIMEOUT, PING_INTERVAL, RETRY_PAUSE, SILENCE_MAX};

use super::Bug;
use super::state::{Disk, Election, Ms, Owner, Process, Role, Route, Standby, Store, Uplink};
use super::state::{ms, time};
use super::world::{Next, World};
use crate::oracle::Check;

/// The requests of a claim, and those of the restore after it.
const CLAIM_REQUESTS: usize = 4;

impl World {
    pub(super) fn step_standby(&mut self, no: usize, process: &mut Process) -> Check<Next> {
        let is_stopping = process.is_stopping();
        let Process { role: Role::Standby(standby), contact, drains_at, .. } = process else {
            unreachable!("the caller has matched the role");
        };
        if self.now >= *drains_at {
            return Ok(Next::Exit);
        }
        if standby.uplink.is_some() && self.now >= standby.ticks_at {
            self.count_tick(standby, contact);
        }
        if self.now >= standby.sends_at {
            standby.sends_at = self.now + self.send(no, standby, contact);
        }
        if self.now >= standby.asks_at {
            standby.asks_at = self.now + ms(FullDisk::CHECK_INTERVAL);
            self.ask_about_disk(no, standby, contact);
        }
        if self.now >= self.election_due(no, standby, contact) {
            match standby.election {
                Election::Pausing { .. } => self.begin_poll(no, standby, contact),
                Election::Polling { began, found, .. } => {
                    self.end_poll(standby, contact, began, found);
                    self.set_uplink_sign(no, standby, contact);
                    self.decide(no, standby, contact, began, is_stopping)?;
                }
                Election::Claiming { .. } if standby.known.epoch == self.store.epoch => {
                    contact.note_poll(time(self.now), self.store.epoch + 1, None);
                    process.role = Role::Owner(Box::new(self.claim(no)));
                    return Ok(Next::WakeAt(self.now));
                }
                Election::Claiming { .. } => {
                    standby.election = Election::Pausing { since: self.now }
                }
            }
        }
        self.report(no, 0, u64::from(standby.uplink.is_some() && !contact.is_cut_off()));
        let due = self.election_due(no, standby, contact);
        let due = if standby.uplink.is_some() { due.min(standby.ticks_at) } else { due };
        Ok(Next::WakeAt(due.min(standby.sends_at).min(standby.asks_at).min(*drains_at)))
    }

    /// Counts a tick of the uplink, which makes a ping due.
    fn count_tick(&self, standby: &mut Standby, contact: &mut Contact) {
        let slept = (self.now - standby.ticks_at) / ms(PING_INTERVAL);
        let count = if self.has_bug(Bug::OwnPauseCounts) { 1 + slept } else { 1 };
        for _ in 0..count {
            contact.note_tick(standby.known.epoch, &mut standby.ticks);
        }
        (standby.ticks_at, standby.sends_at) = (self.now + ms(PING_INTERVAL), self.now);
    }

    fn set_uplink_sign(&self, no: usize, standby: &mut Standby, contact: &Contact) {
        if self.has_bug(Bug::PartitionIgnored) {
            standby.silence.set_uplink_sign(UplinkSign::Alive);
        }
        let sign = contact.uplink_sign(time(self.now), standby.known.epoch);
        standby.silence.set_uplink_sign(if self.has_room(no) { sign } else { UplinkSign::Unknown });
    }

    fn ask_about_disk(&self, no: usize, standby: &Standby, contact: &mut Contact) {
        let Store { epoch, owner, .. } = self.store;
        let asks = !self.has_bug(Bug::FullOwnerStays);
        let is_answered = standby.known.epoch == epoch
            && self.routes[no][owner] == Route::Open
            && self.is_served();
        if asks && is_answered && !contact.is_cut_off() {
            let is_stopping = self.nodes[owner].process.as_ref().is_some_and(Process::is_stopping);
            let is_full = self.nodes[owner].disk != Disk::HasRoom && !is_stopping;
            contact.note_disk(time(self.now), epoch, is_full);
        }
    }

    fn has_room(&self, no: usize) -> bool {
        self.nodes[no].disk != Disk::Full || self.has_bug(Bug::OwnDiskIgnored)
    }

    /// A standby loads the state after its start.
    fn preparedness(&self, no: usize, standby: &Standby) -> Preparedness {
        if self.now < standby.prepared_at {
            Preparedness::Preparing
        } else {
            self.nodes[no].preparedness
        }
    }

    fn election_due(&self, no: usize, standby: &Standby, contact: &Contact) -> Ms {
        let node = &self.nodes[no];
        match standby.election {
            Election::Pausing { since } => {
                let heeds_pings = standby.silence.heeds_pings() && self.has_room(no);
                since + ms(contact.poll_interval(time(self.now), &node.settings, heeds_pings))
            }
            Election::Polling { until, .. } | Election::Claiming { until } => until,
        }
    }

    fn begin_poll(&mut self, no: usize, standby: &mut Standby, contact: &Contact) {
        self.set_uplink_sign(no, standby, contact);
        let until = self.now + self.request_time() + self.request_time();
        standby.election = Election::Polling { began: self.now, until, found: self.store };
    }

    fn end_poll(&mut self, standby: &mut Standby, contact: &mut Contact, began: Ms, found: Store) {
        let (Standby { silence, known, uplink, .. }, now) = (standby, time(self.now));
        // The longer of two requests has taken at least half of the time.
        silence.note_request(time((self.now - began).div_ceil(2)));
        silence.note_request(Duration::ZERO);
        if found.epoch != known.epoch {
            silence.note_version();
            (known.heartbeat, *uplink) = (None, None);
        }
        let ignores_interval = self.has_bug(Bug::OwnLimitOnly)
            && contact.uplink_sign(now, found.epoch) != UplinkSign::Lost;
        match found.heartbeat.filter(|it| Some(*it) != known.heartbeat) {
            Some(_) if ignores_interval => {
                silence.note_heartbeat(now, Duration::ZERO);
            }
            Some(new) => silence.note_heartbeat(now, new.interval()),
            None => silence.note_no_heartbeat(now),
        }
        if silence.needs_log_end() {
            silence.note_log_end(found.log_end);
        }
        *known = found;
        contact.note_poll(now, found.epoch, found.heartbeat);
    }

    /// Claims after the poll that `began` then, or pauses.
    fn decide(
        &mut self,
        no: usize,
        standby: &mut Standby,
        contact: &Contact,
        began: Ms,
        is_stopping: bool,
    ) -> Check {
        let (Store { epoch, heartbeat, has_clean_seal, .. }, now) = (standby.known, time(self.now));
        let has_stopped = heartbeat.is_some_and(|it| it.has_stopped);
        let has_ended = epoch == 0 || has_stopped || self.nodes[no].claimed == Some(epoch);
        let sign = contact.uplink_sign(now, epoch);
        let (is_lost, is_silent) = (sign == UplinkSign::Lost, sign == UplinkSign::Silent);
        let is_vacant = has_ended
            || standby.silence.is_too_long()
            || (is_lost && self.has_bug(Bug::ResetAloneTakesOver))
            || (is_silent && self.has_bug(Bug::PingsAloneTakeOver));
        let seen = Vacancy {
            epoch,
            is_vacant,
            is_stopping,
            has_room: self.has_room(no),
            preparedness: self.preparedness(no, standby),
        };
        let claims = standby.turn.has_come(now, seen, contact)
            || standby.full_disk.replaces_owner(now, seen, contact);
        standby.election = Election::Pausing { since: self.now };
        if claims {
            standby.election = Election::Claiming { until: self.now + self.requests_time() };
            let events = [
                (has_stopped && !has_clean_seal, "claim after a give-up"),
                (is_vacant && !has_ended && is_lost, "claim after a lost uplink"),
                (is_vacant && !has_ended && is_silent, "claim after missed pings"),
                (is_vacant && !has_ended && !is_lost && !is_silent, "claim after silence"),
                (!is_vacant, "claim from a full owner"),
                (!self.has_room(no), "claim while full"),
                (is_stopping, "claim while stopping"),
                (self.preparedness(no, standby) == Preparedness::Cold, "claim while cold"),
                (
                    self.preparedness(no, standby) == Preparedness::Preparing,
                    "claim while preparing",
                ),
            ];
            events.into_iter().filter(|it| it.0).for_each(|(_, event)| self.event(no, event));
            if !has_ended {
                self.check_claim(no, standby.known, began)?;
            }
        }
        Ok(())
    }

    fn requests_time(&mut self) -> Ms {
        (0..CLAIM_REQUESTS).map(|_| self.request_time()).sum()
    }

    fn claim(&mut self, no: usize) -> Owner {
        let epoch = self.store.epoch + 1;
        let wait = if self.store.has_clean_seal { 0 } else { ms(Lease::SUCCESSOR_WAIT) };
        self.store = Store { epoch, owner: no, heartbeat_at: self.now, ..Store::default() };
        self.nodes[no].claimed = Some(epoch);
        self.log(format_args!("node {no} has claimed"));
        self.oracle.note_claim(self.now);
        Owner {
            epoch,
            serves_at: self.now + wait.max(self.requests_time()),
            heartbeats: 0,
            heartbeat_at: self.now,
            in_flight: None,
            arrivals: Arrivals::default(),
            has_readers: false,
            isolation: None,
            ticks_at: self.now,
            reads_members: false,
            ending: None,
        }
    }

    /// Sends a ping, or opens a connection. Returns the time until the next one.
    fn send(&mut self, no: usize, standby: &mut Standby, contact: &mut Contact) -> Ms {
        let (Store { epoch, owner, .. }, now) = (standby.known, time(self.now));
        let proxies = self.nodes[no].proxies;
        if epoch == 0 || owner == no || (proxies && !contact.needs_check(now)) {
            return ms(PING_INTERVAL);
        }
        let route = match self.routes[no][owner] {
            Route::Open | Route::NoReplies if self.nodes[owner].paused_until > self.now => {
                Route::Silent
            }
            Route::Open if epoch != self.store.epoch || !self.is_served() => Route::Reset,
            route => route,
        };
        if route == Route::Open || (route == Route::NoReplies && standby.uplink.is_some()) {
            self.serving().into_iter().for_each(|owner| owner.arrivals.from_standbys += 1);
            self.oracle.note_reached(self.now);
        }
        self.oracle.links[no].unanswered_since.get_or_insert(self.now);
        match (route, standby.uplink) {
            (Route::Open, _) => {
                self.receive_answer(no, standby, contact);
                ms(PING_INTERVAL)
            }
            (Route::Reset, None) => {
                self.oracle.links[no].is_refused = true;
                contact.note_refusal(epoch);
                ms(RETRY_PAUSE)
            }
            (_, None) => ms(CONNECT_TIMEOUT) + ms(RETRY_PAUSE),
            (_, Some(it))
                if route == Route::Reset || self.now >= it.answered_at + ms(SILENCE_MAX) =>
            {
                contact.note_uplink_end(now, it.epoch);
                standby.uplink = None;
                ms(RETRY_PAUSE)
            }
            (_, Some(_)) => ms(PING_INTERVAL),
        }
    }

    /// Handles the answer to a ping, a hello or a check.
    fn receive_answer(&mut self, no: usize, standby: &mut Standby, contact: &mut Contact) {
        let epoch = standby.known.epoch;
        self.oracle.note_answered(no);
        contact.note_answer(time(self.now));
        if self.nodes[no].proxies {
            return;
        }
        if standby.uplink.replace(Uplink { epoch, answered_at: self.now }).is_none() {
            (standby.ticks, standby.ticks_at) = (Ticks::default(), self.now);
        }
        let has_lapsed = self.slowness.is_some_and(|slow| slow.has_lapses);
        if !(has_lapsed && self.has_bug(Bug::LapseCountsAsSilence)) {
            contact.note_frame(epoch);
        }
    }
}

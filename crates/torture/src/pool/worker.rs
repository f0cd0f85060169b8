//! A worker of the pool. It keeps its wakes from round to round, and sometimes freezes one,
//! abandons it, or ends its turn early. It also queues the work, and sets and clears alarms.

use headwater_plain_http::Request;
use serde_json::{Value, json};

use super::alarms::{NO_ALARM, now_ms};
use super::{
    BUCKET, INBOXES, NAME_CLAIM, Pool, SUBSCRIPTION, WORK, inbox_no, session_path, tail_in,
};
use crate::attempt::{Attempt, expect};
use crate::client::Client;
use crate::events::Link;
use crate::judge::RoundContext;
use crate::log::{Checked, breach};
use crate::rng::Rng;
use crate::world::World;

/// The longest time from a claim to the alarm that its turn sets, in milliseconds.
const ALARM_DELAY_MS_MAX: u64 = 200;

/// The worker.
#[derive(Debug)]
pub struct PoolWorker<'a> {
    pool: &'a Pool,
    current: Option<Wake>,
    /// A wake without heartbeats. Now and then, it writes as if it still had its lease.
    frozen: Option<Wake>,
}

#[derive(Debug, Clone)]
struct Wake {
    inbox: usize,
    stream: String,
    lease: String,
    generation: u64,
    cursor: u64,
    /// Where the turn ends: at the tail of the wake, or before it.
    end: u64,
    /// Whether the session says that the inbox is processed up to `end`.
    is_processed: bool,
    /// The member `alarm_due`, which older servers lack.
    is_alarm_due: Option<bool>,
    /// The member `alarm_at_ms` of its last ack.
    next_alarm: Option<u64>,
}

impl<'a> PoolWorker<'a> {
    /// A worker at the start of the run.
    pub fn new(pool: &'a Pool) -> Self {
        Self { pool, current: None, frozen: None }
    }

    /// Works until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        if self.pool.exists() {
            round.repeat("pool", |client| self.step(round.world, client, &mut rng));
        }
    }

    /// Claims a stream, and processes it without faults.
    pub(super) fn take_turn(&self, world: &World, client: &mut Client) -> Attempt {
        match self.claim(world, client)? {
            Some(wake) if self.write(world, client, &wake)? => {
                self.finish(client, &wake, json!({}))
            }
            _ => Ok(()),
        }
    }

    fn step(&mut self, world: &World, client: &mut Client, rng: &mut Rng) -> Attempt {
        let Some(wake) = self.current.clone() else {
            let inbox = usize::try_from(rng.below(INBOXES as u64)).expect("a small number");
            self.pool.queue_work(client, inbox)?;
            self.current = self.claim(world, client)?;
            if let Some(wake) = &mut self.current {
                wake.vary(rng);
            }
            return Ok(());
        };
        // Each request of this step may have an unknown outcome, which leaves the wake as it is.
        self.current = match rng.below(40) {
            0 => None,
            1 => self.frozen.replace(wake),
            2 => expect(client, &wake.request("release", json!({})), &[204, 409]).map(|_| None)?,
            3..6 => {
                let heartbeat = expect(client, &wake.request("ack", json!({})), &[200, 409])?;
                (heartbeat.status == 200).then_some(wake)
            }
            6..12 if self.frozen.is_some() => {
                if !self.frozen.as_ref().map_or(Ok(false), |it| self.write(world, client, it))? {
                    self.frozen = None;
                }
                Some(wake)
            }
            12..36 if wake.is_processed => {
                let failure = match rng.below(6) {
                    0 => json!({"error": "Error: the next message has failed"}),
                    1 => json!({"error": "RetryAfter", "retry_after_ms": rng.within(1, 200)}),
                    _ => json!({}),
                };
                self.finish(client, &wake, failure)?;
                // Like a thread that its handler has left behind.
                self.frozen.get_or_insert(wake);
                None
            }
            _ => self.write(world, client, &wake)?.then_some(Wake { is_processed: true, ..wake }),
        };
        Ok(())
    }

    fn claim(&self, world: &World, client: &mut Client) -> Attempt<Option<Wake>> {
        let acked: Vec<_> = (0..INBOXES).map(|no| self.pool.with(no, |it| it.acked)).collect();
        let body = json!({"worker": "torture", "limit": 1});
        // The workers of one pool and of all pools of its name serve it together.
        let is_by_name = world.counted("leases") % 2 == 1;
        let path = if is_by_name { NAME_CLAIM.to_owned() } else { format!("{SUBSCRIPTION}/claim") };
        let answer = expect(client, &Request::new("POST", path).json(&body), &[200])?.json();
        let (wake, alarm) = match answer["wakes"].as_array().map(Vec::as_slice) {
            Some([]) => return Ok(None),
            Some([wake]) if !is_by_name || wake["bucket_id"] == BUCKET => {
                (Wake::of(wake, &acked)?, wake["alarm_at_ms"].as_u64())
            }
            _ => breach!("invalid wakes: {answer}")?,
        };
        world.count("leases", 1);
        if wake.is_alarm_due == Some(true) {
            world.count("alarms", 1);
            if alarm.is_none_or(|at| at > now_ms()) {
                breach!("an alarm rings early: {answer}")?;
            }
        }
        let alarm = alarm.unwrap_or(NO_ALARM);
        self.pool.check(wake.inbox, |session| session.alarms.check(wake.generation, alarm))?;
        self.pool.with(wake.inbox, |session| session.claimed(wake.generation));
        let head = Request::new("HEAD", session_path(wake.inbox));
        let tail = tail_in(&expect(client, &head, &[200])?)?;
        self.pool.with(wake.inbox, |session| session.found(wake.generation, tail));
        Ok(Some(wake))
    }

    /// Writes to the session. Returns false if the lease has ended.
    fn write(&self, world: &World, client: &mut Client, wake: &Wake) -> Attempt<bool> {
        let (write, has_successor) =
            self.pool.with(wake.inbox, |session| session.send(wake.generation, wake.end));
        let request = Request::new("POST", session_path(wake.inbox))
            .header("Stream-Lease", &wake.lease)
            .body("text/plain", write.to_string().into());
        let statuses: &[u16] = if has_successor { &[409] } else { &[200, 204, 409] };
        let answer = expect(client, &request, statuses)?;
        let is_stored = answer.status != 409;
        if !is_stored && answer.json()["code"] != "FENCED" {
            breach!("{}: unexpected response: {}", request.brief(), answer.brief())?;
        }
        world.count(if is_stored { "leased writes" } else { "fenced writes" }, 1);
        self.pool.with(wake.inbox, |session| session.answered(write, is_stored));
        Ok(is_stored)
    }

    /// Ends a turn. `body` has the members that report a failure, if any.
    fn finish(&self, client: &mut Client, wake: &Wake, mut body: Value) -> Attempt {
        body["acks"] = json!([{"stream": wake.stream, "offset": format!("{:020}", wake.end)}]);
        body["done"] = true.into();
        if let Some(at_ms) = wake.next_alarm {
            body["acks"][0]["alarm_at_ms"] = at_ms.into();
            self.pool.with(wake.inbox, |session| session.alarms.send(wake.generation, at_ms));
        }
        let request = wake.request("ack", body);
        if expect(client, &request, &[200, 409])?.status == 200 {
            self.pool.with(wake.inbox, |session| {
                session.acked = session.acked.max(wake.end);
                session.alarms.accepted(wake.generation);
            });
        }
        Ok(())
    }
}

impl Wake {
    /// `acked` has the cursors that were certain before the claim.
    fn of(wake: &Value, acked: &[u64]) -> Checked<Self> {
        let links = Link::all_of(wake)?;
        let ([link], Some(lease), Some(generation)) =
            (&links[..], wake["lease"].as_str(), wake["generation"].as_u64())
        else {
            return breach!("invalid wake: {wake}");
        };
        let inbox = inbox_no(link)?;
        let is_alarm_due = wake["alarm_due"].as_bool();
        let has_work = link.cursor < link.tail || is_alarm_due == Some(true);
        if !(has_work && (acked[inbox]..=link.tail).contains(&link.cursor)) {
            return breach!("after an ack of {}, a claim gets {wake}", acked[inbox]);
        }
        let (stream, lease, cursor, end) =
            (link.name.clone(), lease.to_owned(), link.cursor, link.tail);
        let next_alarm = (is_alarm_due == Some(true)).then_some(NO_ALARM);
        let is_processed = false;
        Ok(Self {
            inbox,
            stream,
            lease,
            generation,
            cursor,
            end,
            is_processed,
            is_alarm_due,
            next_alarm,
        })
    }

    /// Lets the turn end early, or set, keep or clear an alarm.
    fn vary(&mut self, rng: &mut Rng) {
        if rng.one_in(3) {
            self.end = self.end.min(self.cursor + WORK.len() as u64);
        }
        if self.is_alarm_due.is_some() {
            self.next_alarm = match rng.below(8) {
                0..4 => Some(now_ms() + rng.below(ALARM_DELAY_MS_MAX)),
                4 => Some(NO_ALARM),
                5 => None,
                _ => self.next_alarm,
            };
        }
    }

    fn request(&self, verb: &str, mut body: Value) -> Request {
        body["lease"] = self.lease.as_str().into();
        Request::new("POST", format!("{SUBSCRIPTION}/{verb}")).json(&body)
    }
}

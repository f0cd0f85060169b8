//! Runs the rounds. Each has a fault under load, and is followed by an audit.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use headwater_plain_http::Request;

use crate::addresses::Addresses;
use crate::attempt::expect;
use crate::audit::audit;
use crate::client::Client;
use crate::deleted_streams::DeletedStreams;
use crate::events::{self, EventStreams, EventWriter, Subscriber};
use crate::follower::{Follower, Selection};
use crate::judge::RoundContext;
use crate::lifecycle::{BUCKETS, Lifecycle};
use crate::log::{Breach, Checked};
use crate::plain::Plain;
use crate::pool::{self, Pool, PoolWorker};
use crate::process::Launch;
use crate::producer::Producer;
use crate::publisher;
use crate::reader::{Mode, Reader};
use crate::redactor::{self, Redactor};
use crate::rng::Rng;
use crate::tenant::{TTL_BUCKET, Tenant};
use crate::world::World;

const PRODUCERS: usize = 4;
const PLAIN_WRITERS: usize = 4;
const POOL_WORKERS: usize = 3;
const READERS: [Mode; 6] =
    [Mode::CatchUp, Mode::CatchUp, Mode::LongPoll, Mode::LongPoll, Mode::Sse, Mode::Sse];

/// Interval of the audits that wait for all wakes and trims, which can take minutes.
const LIVENESS_ROUNDS: u32 = 32;

/// Settings of a run.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Random seed for the workers' choices and the end of each round.
    pub seed: u64,
    /// Number of rounds.
    pub rounds: u32,
    /// Duration of a round.
    pub round_ms: RangeInclusive<u64>,
    /// No round begins after this time.
    pub time_limit: Duration,
    /// See [`Addresses::think_time`].
    pub think_time: Duration,
    /// Whether to continue after a violation.
    pub keep_going: bool,
}

impl Settings {
    /// Draws the duration of a round.
    pub fn draw_duration(&self, rng: &mut Rng) -> Duration {
        let (min, max) = self.round_ms.clone().into_inner();
        Duration::from_millis(rng.within(min, max.max(min)))
    }
}

/// The servers under test, and their faults. An error is a violation.
pub trait Deployment {
    /// How often an audit repeats a failed read.
    const AUDIT_RETRIES: u32;

    /// Where its servers listen.
    fn addresses(&self) -> Addresses;

    /// The command line of each server.
    fn launches(&self) -> Vec<&Launch>;

    /// Whether a node will start with an older binary, which may lack the newest features.
    fn has_old_node(&self) -> bool {
        false
    }

    /// The directory with all stored data, unless an object store has them.
    fn data_dir(&self) -> Option<PathBuf> {
        None
    }

    /// Returns when a server answers, and no earlier request can have an effect any more.
    fn prepare_audit(&mut self, world: &World) -> Result<(), String>;

    /// Called between the audit and the start of the workers.
    fn prepare_work(&mut self, _world: &World) -> Result<(), String> {
        Ok(())
    }

    /// Causes the faults of a round while the workers run. Returns a note for the round's line.
    fn supervise(&mut self, world: &World) -> Result<Option<&'static str>, String>;

    /// Stops the servers cleanly after the last audit.
    fn terminate(&mut self, world: &World) -> Result<(), String>;

    /// Kills the servers after a violation.
    fn abort(&mut self);
}

/// Workers with state that lasts for all rounds.
struct Workers<'a> {
    producers: Vec<Producer>,
    plain: Vec<Plain>,
    readers: Vec<Reader>,
    lifecycle: Lifecycle,
    tenant: Tenant,
    deleted: DeletedStreams,
    followers: Vec<Follower>,
    event_writer: EventWriter<'a>,
    pool: &'a Pool,
    lease_holders: Vec<PoolWorker<'a>>,
    redactor: Redactor,
}

impl<'a> Workers<'a> {
    fn new(world: &World, events: &'a EventStreams, pool: &'a Pool) -> Self {
        Self {
            producers: (0..PRODUCERS).map(|_| Producer::default()).collect(),
            plain: (0..PLAIN_WRITERS).map(|_| Plain::new(world)).collect(),
            readers: READERS.into_iter().map(Reader::new).collect(),
            lifecycle: Lifecycle::new(world),
            tenant: Tenant::default(),
            deleted: DeletedStreams::default(),
            followers: vec![
                Follower::new(BUCKETS[0], Selection::Prefix("")),
                Follower::new(BUCKETS[1], Selection::Prefix("")),
                Follower::new(TTL_BUCKET, Selection::Prefix("")),
                Follower::new(events::BUCKET, Selection::Prefix(events::PREFIX)),
                Follower::new(events::BUCKET, Selection::Streams(&events::WAKE_STREAMS)),
            ],
            event_writer: EventWriter::new(events),
            pool,
            lease_holders: (0..POOL_WORKERS).map(|_| PoolWorker::new(pool)).collect(),
            redactor: Redactor::default(),
        }
    }

    /// Compares the state after a restart with all earlier responses.
    fn audit(&mut self, world: &World, client: &mut Client, seed: u64, last: bool) {
        let rng = &mut Rng::of(seed, &[5, world.round().into()]);
        // First, since an early trim shows only until the messages are old enough.
        world.require("event streams, audit", self.event_writer.observe(world, client));
        audit(world, client, rng);
        self.tenant.audit(world, client);
        world.require("pool, audit", self.pool.audit(client));
        world.require("redactor, audit", self.redactor.audit(world, client, last));
        self.deleted.audit(world, client, rng);
        self.followers.iter_mut().for_each(|follower| follower.audit(world, client));
        for producer in &mut self.producers {
            producer.retry(world, client);
        }
        self.deleted.forget_deleted(world, rng);
        if last || (world.round() + 1).is_multiple_of(LIVENESS_ROUNDS) {
            world.require("event streams", self.event_writer.check_liveness(world, client, rng));
            world.require("pool", self.pool.check_liveness(world, client));
            self.followers.iter_mut().for_each(|follower| follower.audit(world, client));
        }
    }

    /// Runs all workers until `supervise` returns.
    fn work<T>(&mut self, round: &RoundContext<'_>, seed: u64, supervise: impl FnOnce() -> T) -> T {
        let number = round.world.round().into();
        let mut workers: Vec<Box<dyn FnOnce(Rng) + Send + '_>> = Vec::new();
        self.producers.iter_mut().for_each(|it| workers.push(Box::new(|rng| it.work(round, rng))));
        self.plain.iter_mut().for_each(|it| workers.push(Box::new(|rng| it.work(round, rng))));
        self.readers.iter_mut().for_each(|it| workers.push(Box::new(|rng| it.work(round, rng))));
        workers.push(Box::new(|rng| self.lifecycle.work(round, rng)));
        workers.push(Box::new(|rng| self.tenant.work(round, rng)));
        workers.push(Box::new(|rng| publisher::work(round, rng)));
        self.followers.iter_mut().for_each(|it| workers.push(Box::new(|rng| it.work(round, rng))));
        workers.push(Box::new(|rng| self.event_writer.work(round, rng)));
        for worker in &mut self.lease_holders {
            workers.push(Box::new(|rng| worker.work(round, rng)));
        }
        workers.push(Box::new(|rng| self.redactor.work(round, rng)));
        thread::scope(|scope| {
            for (no, work) in (1..).zip(workers) {
                scope.spawn(move || work(Rng::of(seed, &[4, number, no])));
            }
            let result = supervise();
            round.over.store(true, Ordering::SeqCst);
            result
        })
    }
}

/// Runs all rounds, or up to the first violation, or until `stop` is set. The current round is then
/// finished and audited. `print_line` gets a line per round.
pub fn run(
    settings: &Settings,
    servers: &mut impl Deployment,
    stop: &AtomicBool,
    mut print_line: impl FnMut(&str),
) -> World {
    let (world, run_began) = (World::new(settings.seed), Instant::now());
    let (events, pool) = (EventStreams::default(), Pool::default());
    let mut workers = Workers::new(&world, &events, &pool);
    let mut subscribers = match Subscriber::all(&events) {
        Ok(subscribers) => subscribers,
        Err(error) => {
            world.breach(format!("cannot listen for webhooks: {error}"));
            return world;
        }
    };
    for round in 0..=settings.rounds {
        world.round.store(round, Ordering::SeqCst);
        let began = Instant::now();
        let is_late = run_began.elapsed() >= settings.time_limit;
        let last = round == settings.rounds || is_late || stop.load(Ordering::SeqCst);
        let turned = turn(settings, servers, &world, &mut workers, &mut subscribers, last);
        let note = turned.unwrap_or_else(|what| {
            world.breach(what);
            servers.abort();
            None
        });
        servers.launches().into_iter().for_each(|launch| check_log(&world, launch));
        world.count("rounds", u64::from(!last));
        let note = note.map(|note| format!(", {note}")).unwrap_or_default();
        print_line(&(line(&world, round, began.elapsed()) + &note));
        if last || !(settings.keep_going || world.breaches().is_empty()) {
            break;
        }
    }
    servers.abort();
    world.streams().iter().for_each(|stream| world.judge_history(stream));
    world.count("cut tails", servers.launches().into_iter().map(Launch::cut_tails).sum());
    world
}

fn line(world: &World, round: u32, took: Duration) -> String {
    let count = |what: &str| world.counted(what);
    format!(
        "round {round}: {} acked, {} unknown, {} retries, {} messages read, {} audits, {} ms",
        count("acked appends"),
        count("unknown outcomes"),
        count("retries"),
        count("messages read"),
        count("audits"),
        took.as_millis()
    )
}

/// Runs one round. The `last` one only starts the server, audits, and stops it.
fn turn<D: Deployment>(
    settings: &Settings,
    servers: &mut D,
    world: &World,
    workers: &mut Workers<'_>,
    subscribers: &mut [Subscriber<'_>],
    last: bool,
) -> Result<Option<&'static str>, String> {
    servers.prepare_audit(world)?;
    let addresses = &servers.addresses();
    if world.round() == 0 {
        set_up(&mut Client::new(addresses), subscribers).map_err(|Breach(what)| what)?;
    }
    if !servers.has_old_node() {
        workers.redactor.is_enabled = true;
        world.require("pool", workers.pool.create(world, &mut Client::new(addresses)));
    }
    let over = AtomicBool::new(false);
    let context = &RoundContext { world, addresses, over: &over };
    thread::scope(|scope| {
        // Subscribers also run during the audit, since unanswered webhooks delay the next ones.
        for (no, subscriber) in (0..).zip(subscribers) {
            let rng = Rng::of(settings.seed, &[6, world.round().into(), no]);
            scope.spawn(move || subscriber.work(context, rng));
        }
        let client = &mut Client::with_read_retries(addresses, D::AUDIT_RETRIES);
        workers.audit(world, client, settings.seed, last);
        let ended = if !(settings.keep_going || world.breaches().is_empty()) {
            servers.abort();
            Ok(None)
        } else if last {
            if let Some(data_dir) = servers.data_dir() {
                world.require("redactor", workers.redactor.check_erasure(client, &data_dir));
            }
            servers.terminate(world).map(|()| None)
        } else {
            servers.prepare_work(world).and_then(|()| {
                // Workers would wait for a server that an error has left paused.
                let supervise = || servers.supervise(world).inspect_err(|_| servers.abort());
                workers.work(context, settings.seed, supervise)
            })
        };
        over.store(true, Ordering::SeqCst);
        ended
    })
}

pub(crate) fn check_log(world: &World, launch: &Launch) {
    match launch.error_lines() {
        Ok(lines) => {
            for line in lines {
                world.breach(format!("the server logged: {line}"));
            }
        }
        Err(error) => world.breach(format!("cannot read {}: {error}", launch.log.display())),
    }
}

/// Creates the buckets and the subscriptions.
fn set_up(client: &mut Client, subscribers: &[Subscriber<'_>]) -> Checked {
    let further = [TTL_BUCKET, events::BUCKET, pool::BUCKET, redactor::BUCKET];
    for bucket in BUCKETS.into_iter().chain(further) {
        expect(client, &Request::new("PUT", format!("/{bucket}")), &[201])?;
    }
    Ok(subscribers.iter().try_for_each(|subscriber| subscriber.subscribe(client))?)
}

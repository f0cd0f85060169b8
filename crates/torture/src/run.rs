//! Runs the rounds. Each ends with a kill or shutdown, followed by a restart and an audit.

use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::attempt::expect;
use crate::audit::audit;
use crate::deleted_streams::DeletedStreams;
use crate::events::{self, EventStreams, EventWriter, Subscriber};
use crate::follower::{Follower, Selection};
use crate::http::{Client, Request};
use crate::judge::RoundContext;
use crate::lifecycle::{BUCKETS, Lifecycle};
use crate::log::{Breach, Checked};
use crate::plain::Plain;
use crate::process::{Launch, Server, copy_dir};
use crate::producer::Producer;
use crate::publisher;
use crate::reader::{Mode, Reader};
use crate::rng::Rng;
use crate::tenant::{TTL_BUCKET, Tenant};
use crate::world::World;

const PRODUCERS: usize = 4;
const PLAIN_WRITERS: usize = 4;
const READERS: [Mode; 6] =
    [Mode::CatchUp, Mode::CatchUp, Mode::LongPoll, Mode::LongPoll, Mode::Sse, Mode::Sse];

/// Interval of the audits that wait for all wakes and trims, which takes a few seconds.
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
    /// The server and its data directory.
    pub launch: Launch,
    /// Whether to continue after a violation.
    pub keep_going: bool,
    /// Whether to keep a copy of the data after each round.
    pub keep_images: bool,
}

/// How a round ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ending {
    /// kill -9.
    Kill,
    /// SIGSTOP, then kill -9 after 50 ms.
    KillPaused,
    /// SIGTERM.
    Terminate,
}

/// Random plan for a round.
#[derive(Debug, Clone)]
struct Plan {
    /// Delays of kills during recovery, before the round.
    recovery_kills: Vec<Duration>,
    work: Duration,
    /// Duration of a pause (SIGSTOP) in the middle of the round.
    pause: Option<Duration>,
    ending: Ending,
}

impl Plan {
    fn draw(settings: &Settings, round: u32) -> Self {
        let mut rng = Rng::of(settings.seed, &[3, round.into()]);
        let kills = if round > 0 && rng.below(10) < 3 { rng.within(1, 3) } else { 0 };
        // Recovery takes about 10 ms here. Half of the kills should happen during it.
        let delay = |rng: &mut Rng| {
            let longest = if rng.one_in(2) { 20 } else { 200 };
            Duration::from_millis(rng.within(1, longest))
        };
        let recovery_kills = (0..kills).map(|_| delay(&mut rng)).collect();
        let (min, max) = settings.round_ms.clone().into_inner();
        let work = Duration::from_millis(rng.within(min, max.max(min)));
        let pause = rng.one_in(5).then(|| Duration::from_millis(rng.within(20, 200)));
        let ending = match rng.below(20) {
            0..3 => Ending::Terminate,
            3 => Ending::KillPaused,
            _ => Ending::Kill,
        };
        Self { recovery_kills, work, pause, ending }
    }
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
}

impl<'a> Workers<'a> {
    fn new(world: &World, events: &'a EventStreams) -> Self {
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
        }
    }

    /// Compares the state after a restart with all earlier responses.
    fn audit(&mut self, round: &RoundContext<'_>, seed: u64, last: bool) {
        let (world, client) = (round.world, &mut Client::new(round.address));
        let rng = &mut Rng::of(seed, &[5, world.round().into()]);
        // First, since an early trim shows only until the messages are old enough.
        world.require("event streams, audit", self.event_writer.observe(world, client));
        audit(world, client, rng);
        self.tenant.audit(world, client);
        self.deleted.audit(world, client, rng);
        self.followers.iter_mut().for_each(|follower| follower.audit(world, client));
        for producer in &mut self.producers {
            producer.retry(world, client);
        }
        self.deleted.forget_deleted(world, rng);
        if last || (world.round() + 1).is_multiple_of(LIVENESS_ROUNDS) {
            world.require("event streams", self.event_writer.check_liveness(world, client, rng));
            self.followers.iter_mut().for_each(|follower| follower.audit(world, client));
        }
    }

    /// Runs all workers until `supervise` returns.
    fn work(&mut self, round: &RoundContext<'_>, seed: u64, supervise: impl FnOnce()) {
        let number = round.world.round().into();
        let mut no = 0;
        let mut rng = || {
            no += 1;
            Rng::of(seed, &[4, number, no])
        };
        thread::scope(|scope| {
            for producer in &mut self.producers {
                let rng = rng();
                scope.spawn(move || producer.work(round, rng));
            }
            for plain in &mut self.plain {
                let rng = rng();
                scope.spawn(move || plain.work(round, rng));
            }
            for reader in &mut self.readers {
                let rng = rng();
                scope.spawn(move || reader.work(round, rng));
            }
            let (lifecycle, tenant) = (&mut self.lifecycle, &mut self.tenant);
            let rngs = [rng(), rng(), rng()];
            let [first, second, third] = rngs;
            scope.spawn(move || lifecycle.work(round, first));
            scope.spawn(move || tenant.work(round, second));
            scope.spawn(move || publisher::work(round, third));
            for follower in &mut self.followers {
                let rng = rng();
                scope.spawn(move || follower.work(round, rng));
            }
            let (event_writer, rng) = (&mut self.event_writer, rng());
            scope.spawn(move || event_writer.work(round, rng));
            supervise();
        });
    }
}

/// Runs all rounds, or up to the first violation, or until `stop` is set. The current round is then
/// finished and audited. `tell` gets a line per round.
pub fn run(settings: &Settings, stop: &AtomicBool, mut tell: impl FnMut(&str)) -> World {
    let world = World::new(settings.seed);
    let events = EventStreams::default();
    let mut workers = Workers::new(&world, &events);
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
        let last = round == settings.rounds || stop.load(Ordering::SeqCst);
        let told = turn(settings, &world, &mut workers, &mut subscribers, round, last);
        if let Err(what) = told {
            world.breach(what);
        }
        world.count("rounds", u64::from(!last));
        tell(&line(&world, round, began.elapsed()));
        if last || !(settings.keep_going || world.breaches().is_empty()) {
            break;
        }
    }
    world.streams().iter().for_each(|stream| world.judge_history(stream));
    world.count("cut tails", settings.launch.cut_tails());
    world
}

fn line(world: &World, round: u32, took: Duration) -> String {
    let counts = world.counts();
    let count = |what: &str| counts.get(what).copied().unwrap_or(0);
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
fn turn(
    settings: &Settings,
    world: &World,
    workers: &mut Workers<'_>,
    subscribers: &mut [Subscriber<'_>],
    round: u32,
    last: bool,
) -> Result<(), String> {
    let plan = Plan::draw(settings, round);
    for delay in &plan.recovery_kills {
        settings.launch.start_and_kill(*delay)?;
        world.count("kills during recovery", 1);
    }
    let server = settings.launch.start()?;
    if round == 0 {
        set_up(&mut Client::new(server.address), subscribers).map_err(|Breach(what)| what)?;
    }
    let over = AtomicBool::new(false);
    let context = &RoundContext { world, address: server.address, over: &over };
    thread::scope(|scope| {
        // Subscribers also run during the audit, since unanswered webhooks delay the next ones.
        for (no, subscriber) in (0..).zip(subscribers) {
            let rng = Rng::of(settings.seed, &[6, round.into(), no]);
            scope.spawn(move || subscriber.work(context, rng));
        }
        workers.audit(context, settings.seed, last);
        let mut ended = Ok(());
        if !(settings.keep_going || world.breaches().is_empty()) {
            drop(server);
        } else if last {
            ended = server.terminate();
        } else {
            workers.work(context, settings.seed, || {
                ended = supervise(world, server, &plan);
                over.store(true, Ordering::SeqCst);
            });
        }
        over.store(true, Ordering::SeqCst);
        ended
    })?;
    for complaint in settings.launch.complaints().map_err(|error| error.to_string())? {
        world.breach(format!("the server logged: {complaint}"));
    }
    if settings.keep_images && !last {
        let image = settings.launch.data_dir.with_extension(format!("round-{round}"));
        copy_dir(&settings.launch.data_dir, &image).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// Creates the buckets and the subscriptions.
fn set_up(client: &mut Client, subscribers: &[Subscriber<'_>]) -> Checked {
    for bucket in BUCKETS.into_iter().chain([TTL_BUCKET, events::BUCKET]) {
        expect(client, &Request::new("PUT", format!("/{bucket}")), &[201])?;
    }
    Ok(subscribers.iter().try_for_each(|subscriber| subscriber.subscribe(client))?)
}

/// Waits for the duration of the round, then stops the server as planned.
fn supervise(world: &World, mut server: Server, plan: &Plan) -> Result<(), String> {
    match plan.pause {
        Some(pause) => {
            thread::sleep(plan.work / 2);
            server.pause();
            thread::sleep(pause);
            server.resume();
            world.count("pauses", 1);
            thread::sleep(plan.work / 2);
        }
        None => thread::sleep(plan.work),
    }
    if let Some(status) = server.ended() {
        return Err(format!("the server exited unexpectedly: {status}"));
    }
    match plan.ending {
        Ending::Terminate => {
            world.count("drains", 1);
            return server.terminate();
        }
        Ending::KillPaused => {
            server.pause();
            thread::sleep(Duration::from_millis(50));
        }
        Ending::Kill => {}
    }
    world.count("kills", 1);
    let _status = server.kill().map_err(|error| error.to_string())?;
    Ok(())
}

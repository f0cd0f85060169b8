//! Splits under load, with faults on both sides. The target of each round is the next source.
//!
//! One bucket moves in each round. Each source keeps one further bucket, which has moved until
//! then. Each node has a client that stays with it, and one more client changes between all nodes.

mod journal;
mod side;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use headwater_plain_http::Request;
use serde_json::json;

use self::journal::Journal;
use self::side::Side;
use super::{Options, Prefix};
use crate::process::Launch;
use crate::rng::Rng;
use crate::run::Settings;
use crate::world::World;

const MOVING_BUCKET: &str = "moves";
const MOVING_STREAMS: usize = 4;
/// The faults of each round but the first.
const FAULTS: u32 = 3;
/// A node does not forward a request that has passed this many clusters.
const HOPS_MAX: usize = 8;

/// The clusters of a run.
pub struct Splits<'a> {
    /// The settings of the run.
    pub settings: &'a Settings,
    /// How to start a node.
    pub launch: Launch,
    /// The settings of each cluster.
    pub options: Options,
    /// It has a folder for each cluster.
    pub prefix: &'a Prefix,
}

impl Splits<'_> {
    /// Runs all rounds, or up to the first violation, or until `stop` is set.
    pub fn run(&self, stop: &AtomicBool, print_line: impl FnMut(&str)) -> World {
        let world = World::new(self.settings.seed);
        self.rounds(&world, stop, print_line).unwrap_or_else(|what| world.breach(what));
        world
    }

    fn rounds(
        &self,
        world: &World,
        stop: &AtomicBool,
        mut print_line: impl FnMut(&str),
    ) -> Result<(), String> {
        let (Settings { seed, rounds, time_limit, .. }, began) = (self.settings, Instant::now());
        let journal = |bucket, no| Journal::new(*seed, bucket, no);
        let mut moving: Vec<_> =
            (0..MOVING_STREAMS).map(|no| journal(MOVING_BUCKET.into(), no)).collect();
        // The last one stays first.
        let mut staying: Vec<_> =
            (0..*rounds).rev().map(|it| journal(format!("stays-{it}"), 0)).collect();
        let mut source = self.start(world, 0)?;
        moving.iter_mut().chain(&mut staying).try_for_each(|it| it.create(world, &source))?;
        while world.breaches().is_empty()
            && began.elapsed() < *time_limit
            && !stop.load(Ordering::SeqCst)
            && let Some(mut stays) = staying.pop()
        {
            let mut target = self.start(world, world.round() + 1)?;
            let mut buckets = vec![MOVING_BUCKET];
            buckets.extend(staying.iter().map(|it| it.bucket.as_str()));
            let body = json!({"target": target.url, "buckets": buckets});
            let request = Request::new("POST", "/-/split").json(&body);
            let over = AtomicBool::new(false);
            let nodes = [source.each_node(), target.each_node()].concat();
            // The bucket that stays is last, so its client has a node of the target.
            let routes = [&nodes[..]].into_iter().chain(nodes.chunks(1));
            thread::scope(|scope| {
                for (journal, nodes) in moving.iter_mut().chain([&mut stays]).zip(routes) {
                    scope.spawn(|| journal.work(world, nodes, &over));
                }
                let split = self.split(world, [&mut source, &mut target], &request);
                over.store(true, Ordering::SeqCst);
                split
            })?;
            self.audit(world, &source, &[&stays], &moving[0])?;
            self.audit(world, &target, &moving.iter().chain(&staying).collect::<Vec<_>>(), &stays)?;
            std::mem::replace(&mut source, target).stop(world)?;
            world.count("rounds", 1);
            let [acked, kills, pauses] =
                ["acked appends", "kills", "pauses"].map(|it| world.counted(it));
            let round = world.round.fetch_add(1, Ordering::SeqCst);
            print_line(&format!("round {round}: {acked} acked, {kills} kills, {pauses} pauses"));
        }
        source.stop(world)
    }

    fn start(&self, world: &World, number: u32) -> Result<Side, String> {
        Side::start(world, number, &self.launch, &self.options, self.settings.think_time)
    }

    /// Returns when both sides have ended the split, and all their nodes run.
    fn split(&self, world: &World, sides: [&mut Side; 2], request: &Request) -> Result<(), String> {
        let rng = &mut Rng::of(self.settings.seed, &[8, world.round().into()]);
        thread::sleep(self.settings.draw_duration(rng));
        // A node of the target may not have reported yet.
        sides[0].repeat_until(request, |answer| answer.status == 202)?;
        for _ in 0..if world.round() == 0 { 0 } else { FAULTS } {
            thread::sleep(self.settings.draw_duration(rng) / 2);
            let pause = rng.one_in(2).then(|| self.options.takeover_after * 3 / 2);
            sides[usize::from(rng.one_in(2))].interrupt_owner(world, pause)?;
        }
        for side in sides {
            // Before its failover, the target passes the request on to the source.
            side.repeat_until(&Request::new("GET", "/-/split"), |answer| {
                let status = answer.json();
                status["store"] == side.url.as_str() && status["phase"].is_null()
            })?;
        }
        thread::sleep(self.settings.draw_duration(rng) / 2);
        Ok(())
    }

    /// A cluster must have its own streams. It must not serve `foreign` itself, and erase its data.
    fn audit(
        &self,
        world: &World,
        side: &Side,
        own: &[&Journal],
        foreign: &Journal,
    ) -> Result<(), String> {
        own.iter().try_for_each(|journal| journal.audit(world, side))?;
        let hops = ["1.1 headwater-cluster-0"; HOPS_MAX].join(", ");
        let answer = side.call(&Request::new("HEAD", foreign.path()).header("Via", hops))?;
        if answer.status != 421 {
            return Err(format!("{} answers for {}: {}", side.url, foreign.path(), answer.brief()));
        }
        side.purge()?;
        if let Some(key) = self.prefix.find(&side.folder, foreign.marker())? {
            return Err(format!("after a purge, {key} has data of {}", foreign.path()));
        }
        let found = self.prefix.find(&side.folder, own[0].marker())?;
        world.count("audits", 1);
        found.map(drop).ok_or_else(|| format!("no object shows the data of {}", own[0].path()))
    }
}

//! One server on a local disk. Each round ends with a kill or a shutdown.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use headwater_plain_http::ANSWER_TIMEOUT;
use rustix::process::Signal;

use crate::addresses::Addresses;
use crate::process::{Launch, Server, Start, copy_dir};
use crate::rng::Rng;
use crate::run::{Deployment, Settings};
use crate::world::World;

/// One server.
#[derive(Debug)]
pub struct Single {
    settings: Settings,
    launch: Launch,
    keep_images: bool,
    addresses: Addresses,
    server: Option<Server>,
}

impl Single {
    /// With `keep_images`, it keeps a copy of the data after each round.
    pub fn new(settings: Settings, launch: Launch, keep_images: bool) -> Self {
        let addresses = Addresses::new(ANSWER_TIMEOUT, Duration::ZERO, settings.think_time);
        Self { settings, launch, keep_images, addresses, server: None }
    }

    fn take_server(&mut self) -> Server {
        self.server.take().expect("the server was started for the audit")
    }
}

impl Deployment for Single {
    const AUDIT_RETRIES: u32 = 0;

    fn addresses(&self) -> Addresses {
        self.addresses.clone()
    }

    fn launches(&self) -> Vec<&Launch> {
        vec![&self.launch]
    }

    fn data_dir(&self) -> Option<PathBuf> {
        Some(self.launch.data_dir.clone())
    }

    fn prepare_audit(&mut self, world: &World) -> Result<(), String> {
        if let Some(ended) = world.round().checked_sub(1).filter(|_| self.keep_images) {
            let image = self.launch.data_dir.with_extension(format!("round-{ended}"));
            copy_dir(&self.launch.data_dir, &image).map_err(|error| error.to_string())?;
        }
        for delay in Plan::draw(&self.settings, world.round()).recovery_kills {
            self.launch.start_and_kill(delay)?;
            world.count("kills during recovery", 1);
        }
        match self.launch.start(&self.addresses)? {
            Start::Listening(server) => self.server = Some(server),
            Start::Exited(status) => return Err(format!("the server does not start: {status}")),
        }
        Ok(())
    }

    fn supervise(&mut self, world: &World) -> Result<Option<&'static str>, String> {
        run_plan(world, self.take_server(), &Plan::draw(&self.settings, world.round()))?;
        Ok(None)
    }

    fn terminate(&mut self, _world: &World) -> Result<(), String> {
        self.take_server().terminate()
    }

    fn abort(&mut self) {
        self.server = None;
    }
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
        let work = settings.draw_duration(&mut rng);
        let pause = rng.one_in(5).then(|| Duration::from_millis(rng.within(20, 200)));
        let ending = match rng.below(20) {
            0..3 => Ending::Terminate,
            3 => Ending::KillPaused,
            _ => Ending::Kill,
        };
        Self { recovery_kills, work, pause, ending }
    }
}

/// Waits for the duration of the round, then stops the server as planned.
fn run_plan(world: &World, mut server: Server, plan: &Plan) -> Result<(), String> {
    match plan.pause {
        Some(pause) => {
            thread::sleep(plan.work / 2);
            server.signal(Signal::STOP);
            thread::sleep(pause);
            server.signal(Signal::CONT);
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
            server.signal(Signal::STOP);
            thread::sleep(Duration::from_millis(50));
        }
        Ending::Kill => {}
    }
    world.count("kills", 1);
    server.kill()
}

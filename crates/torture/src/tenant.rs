//! The worker with private buckets and streams with a TTL. Other workers do not use them.

use std::time::{Duration, Instant, SystemTime};

use headwater_plain_http::{Request, Response};

use crate::client::Client;
use crate::judge::RoundContext;
use crate::judge::ask;
use crate::log::Breach;
use crate::rng::Rng;
use crate::stream_state::Certainty;
use crate::world::World;

/// The bucket for streams with a TTL.
pub const TTL_BUCKET: &str = "short-lived";

/// Maximum streams with a TTL at a time.
const TIMED_MAX: usize = 6;

/// Maximum number of tracked buckets.
const BUCKETS_MAX: usize = 30;

/// Maximum delay of an expiry.
const SLACK: Duration = Duration::from_secs(3);

/// A request that takes longer may have waited for a failover.
const TAKEOVER_MIN: Duration = Duration::from_secs(2);

/// The worker.
#[derive(Debug, Default)]
pub struct Tenant {
    numbered: u32,
    buckets: Vec<Bucket>,
    timed: Vec<Timed>,
}

/// A bucket with at most one stream. Either is in doubt after a change without a response.
#[derive(Debug)]
struct Bucket {
    name: String,
    there: Certainty,
    stream: Certainty,
}

/// A stream with a TTL.
#[derive(Debug)]
struct Timed {
    path: String,
    window: Duration,
    born: Certainty,
    /// Whether a response has shown its expiry.
    gone: bool,
    /// Send time of the last request that certainly renewed the TTL.
    renewed_after: Option<(Instant, SystemTime)>,
    /// Method of that request, and whether the server was restarted since.
    renewed_by: String,
    restarted: bool,
    /// End time of the last request that may have renewed the TTL.
    renewed_before: Instant,
}

impl Tenant {
    /// Works until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        let mut client = Client::new(round.addresses);
        while round.is_running() {
            let began = Instant::now();
            if rng.one_in(2) {
                self.bucket(round.world, &mut client, &mut rng);
            } else {
                self.time(round.world, &mut client, &mut rng);
            }
            if client.has_failed() || began.elapsed() > TAKEOVER_MIN {
                self.timed.iter_mut().for_each(Timed::note_recovery);
            }
            (0..3).for_each(|_| round.rest());
        }
    }

    /// Checks after a restart that buckets exist as reported before, that expired streams are still
    /// gone, and that no stream exists in a deleted bucket.
    pub fn audit(&mut self, world: &World, client: &mut Client) {
        for bucket in &mut self.buckets {
            if let Err(Breach(what)) = bucket.audit(client) {
                world.breach(format!("bucket {}: {what}", bucket.name));
            }
        }
        let keep_from = self.buckets.len().saturating_sub(BUCKETS_MAX);
        for mut bucket in self.buckets.drain(..keep_from) {
            bucket.end(world, client);
        }
        for timed in &mut self.timed {
            timed.note_recovery();
            timed.check_head(world, client);
        }
    }

    fn bucket(&mut self, world: &World, client: &mut Client, rng: &mut Rng) {
        let mut open: Vec<&mut Bucket> = self
            .buckets
            .iter_mut()
            .filter(|bucket| bucket.there == Certainty::Yes && bucket.stream != Certainty::Maybe)
            .collect();
        let Some(bucket) = open.pop().filter(|_| rng.below(4) > 0) else {
            self.numbered += 1;
            let name = format!("bucket-{}", self.numbered);
            let mut bucket = Bucket { name, there: Certainty::No, stream: Certainty::No };
            bucket.turn(world, client, "PUT", false, 201);
            return self.buckets.push(bucket);
        };
        match bucket.stream {
            Certainty::No if rng.one_in(2) => bucket.turn(world, client, "DELETE", false, 204),
            Certainty::No => bucket.turn(world, client, "PUT", true, 201),
            Certainty::Yes if rng.one_in(3) => bucket.refused(world, client),
            _ => bucket.turn(world, client, "DELETE", true, 204),
        }
    }

    fn time(&mut self, world: &World, client: &mut Client, rng: &mut Rng) {
        self.timed.retain(|timed| !(timed.gone && rng.one_in(20)));
        if self.timed.len() < TIMED_MAX && rng.one_in(10) {
            self.numbered += 1;
            let path = format!("/{TTL_BUCKET}/t{}", self.numbered);
            let window = Duration::from_secs(rng.within(1, 3));
            let now = Instant::now();
            let mut timed = Timed {
                path,
                window,
                born: Certainty::Maybe,
                gone: false,
                renewed_after: None,
                renewed_by: String::new(),
                restarted: false,
                renewed_before: now,
            };
            let request = Request::new("PUT", timed.path.clone())
                .header("Stream-TTL", window.as_secs())
                .body("text/plain", b"born".to_vec());
            timed.renew(world, client, &request);
            return self.timed.push(timed);
        }
        let count = self.timed.len();
        let choice = rng.below(count.max(1) as u64);
        let Some(timed) = usize::try_from(choice).ok().and_then(|at| self.timed.get_mut(at)) else {
            return;
        };
        match rng.below(40) {
            0 => {
                let request =
                    Request::new("POST", timed.path.clone()).body("text/plain", b"more".to_vec());
                timed.renew(world, client, &request);
            }
            1 => timed.renew(world, client, &Request::new("GET", timed.path.clone())),
            _ => timed.check_head(world, client),
        }
    }
}

impl Bucket {
    fn path(&self, of_stream: bool) -> String {
        if of_stream { format!("/{}/only", self.name) } else { format!("/{}", self.name) }
    }

    /// Creates or deletes the bucket or its stream.
    fn turn(
        &mut self,
        world: &World,
        client: &mut Client,
        method: &'static str,
        of_stream: bool,
        expected: u16,
    ) {
        let answer = client.call(&Request::new(method, self.path(of_stream)));
        let fact = match answer {
            Ok(answer) if answer.status == expected => {
                world.count("bucket operations", 1);
                if method == "PUT" { Certainty::Yes } else { Certainty::No }
            }
            Ok(answer) if answer.status != 503 => {
                let path = self.path(of_stream);
                return world.breach(format!("{method} {path}: {}", answer.brief()));
            }
            Ok(_) | Err(_) => Certainty::Maybe,
        };
        *(if of_stream { &mut self.stream } else { &mut self.there }) = fact;
    }

    /// Deletes the stream and the bucket. No other worker runs, so every response is certain.
    fn end(&mut self, world: &World, client: &mut Client) {
        for (fact, of_stream) in [(self.stream, true), (self.there, false)] {
            if fact == Certainty::Yes {
                self.turn(world, client, "DELETE", of_stream, 204);
            }
        }
    }

    /// Checks that a bucket with a stream cannot be deleted.
    fn refused(&mut self, world: &World, client: &mut Client) {
        match client.call(&Request::new("DELETE", self.path(false))) {
            Ok(answer) if !matches!(answer.status, 409 | 503) => {
                let path = self.path(false);
                world.breach(format!("DELETE {path}, which has a stream: {}", answer.brief()));
            }
            _ => {}
        }
    }

    fn audit(&mut self, client: &mut Client) -> Result<(), Breach> {
        let bucket = ask(client, &Request::new("GET", self.path(false)))?;
        let stream = ask(client, &Request::new("HEAD", self.path(true)))?;
        let is = |answer: &Response| answer.status == 200;
        for (what, fact, is) in
            [("bucket", self.there, is(&bucket)), ("stream", self.stream, is(&stream))]
        {
            if matches!((fact, is), (Certainty::Yes, false) | (Certainty::No, true)) {
                return Err(Breach(format!("the {what} was reported as {fact:?} and is now {is}")));
            }
        }
        let body = bucket.json();
        if is(&bucket) && body["streams"] != u64::from(is(&stream)) {
            let is = is(&stream);
            return Err(Breach(format!("its stream is there: {is}, and it says {body}")));
        }
        let fact = |is| if is { Certainty::Yes } else { Certainty::No };
        (self.there, self.stream) = (fact(is(&bucket)), fact(is(&stream)));
        Ok(())
    }
}

impl Timed {
    /// Recovery may restart the TTL.
    fn note_recovery(&mut self) {
        (self.renewed_before, self.restarted) = (Instant::now(), true);
    }

    /// Sends a request that renews the TTL.
    fn renew(&mut self, world: &World, client: &mut Client, request: &Request) {
        let (began, began_on_the_wall) = (Instant::now(), SystemTime::now());
        let answer = client.call(request);
        let was = self.renewed_before;
        self.renewed_before = Instant::now();
        match answer {
            Ok(answer) if answer.status < 300 => {
                self.there(world, began, was);
                self.renewed_after = Some((began, began_on_the_wall));
                (self.renewed_by, self.restarted) = (request.method().to_owned(), false);
            }
            Ok(answer) if matches!(answer.status, 404 | 410) => {
                self.renewed_before = was;
                self.missing(world);
            }
            Ok(answer) if answer.status != 503 => {
                world.breach(format!("{} (with a TTL): {}", self.path, answer.brief()));
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// Sends HEAD, which does not renew the TTL.
    fn check_head(&mut self, world: &World, client: &mut Client) {
        let began = Instant::now();
        match client.call(&Request::new("HEAD", self.path.clone())) {
            Ok(answer) if answer.status == 200 => self.there(world, began, self.renewed_before),
            Ok(answer) if matches!(answer.status, 404 | 410) => self.missing(world),
            _ => {}
        }
    }

    fn there(&mut self, world: &World, began: Instant, renewed_before: Instant) {
        if self.gone {
            world.breach(format!("{}: it had expired and exists again", self.path));
        }
        if self.born == Certainty::Yes && began > renewed_before + self.window * 2 + SLACK {
            let (window, late) = (self.window, began - renewed_before);
            world.breach(format!(
                "{}: it still exists after {late:?} with a TTL of {window:?}",
                self.path
            ));
        }
        self.born = Certainty::Yes;
    }

    fn missing(&mut self, world: &World) {
        if let Some((renewed, on_the_wall)) = self.renewed_after.filter(|_| !self.gone) {
            world.count("expiries seen", 1);
            // Across a restart, the server can only measure time by the wall clock, which may be
            // changed.
            let reported =
                on_the_wall.elapsed().ok().filter(|_| self.restarted).unwrap_or_default();
            let (window, age) = (self.window, renewed.elapsed().max(reported));
            if age < window {
                world.breach(format!(
                    "{}: gone {age:?} after {}, with a TTL of {window:?}; restarted between: {}",
                    self.path, self.renewed_by, self.restarted
                ));
            }
        }
        self.gone = true;
    }
}

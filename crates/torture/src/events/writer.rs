//! The only worker that creates, writes and deletes event streams. Between its writes, it compares
//! listing and cursors with the known facts.

use std::thread;
use std::time::{Duration, Instant};

use headwater_plain_http::Request;

use super::rule::Rule;
use super::stream::{EventStream, Phase};
use super::{BUCKET, EventStreams, Link, PREFIX, SUBSCRIPTIONS, subscription_path};
use crate::attempt::{Attempt, PAUSE, expect};
use crate::client::Client;
use crate::judge::RoundContext;
use crate::listing::{Listing, listing};
use crate::log::{Checked, breach};
use crate::message::Key;
use crate::rng::Rng;
use crate::world::World;

/// Maximum streams that get appends, and maximum streams in all.
const APPENDING_MAX: usize = 6;
const STREAMS_MAX: usize = 24;

/// Average number of appends to a stream.
const APPENDS: u64 = 30;

/// Number of requests for each stream between two comparisons.
const STEPS: usize = 3;

/// Maximum wait for wakes and trims. The server may delay a delivery by 72 s, and the trim after
/// its ack by 60 s.
const LIVENESS_TIMEOUT: Duration = Duration::from_secs(150);

/// The worker.
#[derive(Debug)]
pub struct EventWriter<'a> {
    streams: &'a EventStreams,
    numbered: u32,
}

impl<'a> EventWriter<'a> {
    /// A worker at the start of the run.
    pub fn new(streams: &'a EventStreams) -> Self {
        Self { streams, numbered: 0 }
    }

    /// Works until the round is over.
    pub fn work(&mut self, round: &RoundContext<'_>, mut rng: Rng) {
        round.repeat("event streams", |client| self.write(round.world, client, &mut rng));
    }

    /// Waits for all wakes and trims that are left from before the restart. Then does the same for
    /// new appends, since a restart would repair what a running server has missed.
    pub fn check_liveness(&mut self, world: &World, client: &mut Client, rng: &mut Rng) -> Attempt {
        self.finish(world, client, rng)?;
        (0..4).try_for_each(|_| self.write(world, client, rng))?;
        self.finish(world, client, rng)
    }

    /// Checks all streams and cursors.
    pub fn observe(&self, world: &World, client: &mut Client) -> Attempt {
        let before = self.streams.lock().clone();
        let mut subscriptions = Vec::new();
        for no in 0..SUBSCRIPTIONS {
            let answer = expect(client, &Request::new("GET", subscription_path(no)), &[200])?;
            subscriptions.push(Link::all_of(&answer.json())?);
        }
        // This forgets the streams that a rule has deleted with their cursors.
        self.check_listing(world, listing(client, BUCKET)?)?;
        for (name, before) in &before {
            for (no, links) in subscriptions.iter().enumerate() {
                self.streams.check(name, |stream| {
                    match links.iter().find(|it| it.name == *name) {
                        Some(link) => {
                            stream.cursors[no].observed(before.cursors[no].floor, link.cursor)
                        }
                        None => breach!("subscription {no} does not link it"),
                    }
                })?;
            }
        }
        Ok(())
    }

    fn check_listing(&self, world: &World, mut listed: Listing) -> Checked {
        for name in self.names() {
            let Some(entry) = listed.remove(&name) else {
                let checked = self.streams.check(&name, |stream| stream.missing());
                self.streams.lock().remove(&name);
                checked?;
                continue;
            };
            let [tail, retained] =
                ["tail_offset", "retained_offset"].map(|it| entry[it].as_u64().unwrap_or(0));
            self.streams.check(&name, |stream| {
                world.count("trims", u64::from(retained > stream.retained));
                stream.listed(tail, retained, entry["snapshot_offset"].as_u64())
            })?;
        }
        match listed.keys().find(|name| name.starts_with(PREFIX)) {
            Some(name) => breach!("{name} was gone and exists again"),
            None => Ok(()),
        }
    }

    fn names(&self) -> Vec<String> {
        self.streams.lock().keys().cloned().collect()
    }

    fn write(&mut self, world: &World, client: &mut Client, rng: &mut Rng) -> Attempt {
        self.observe(world, client)?;
        let mut streams = self.streams.lock();
        let appending = streams.values().filter(|stream| stream.phase != Phase::Waiting).count();
        for _ in (appending..APPENDING_MAX).take(STREAMS_MAX - streams.len()) {
            self.numbered += 1;
            let stream = EventStream::new(self.numbered, Rule::draw(rng));
            streams.insert(format!("{PREFIX}{}", self.numbered), stream);
        }
        drop(streams);
        (0..STEPS).try_for_each(|_| self.step(world, client, rng))
    }

    /// Stops appending, and waits until all streams are finished and deleted.
    fn finish(&self, world: &World, client: &mut Client, rng: &mut Rng) -> Attempt {
        let began = Instant::now();
        // A subscriber stops at a violation.
        while !self.names().is_empty() && world.breaches().is_empty() {
            let is_overdue = began.elapsed() > LIVENESS_TIMEOUT;
            self.observe(world, client)?;
            for name in self.names() {
                self.streams.check(&name, |stream| {
                    if stream.phase == Phase::Appending {
                        stream.phase = Phase::Waiting;
                    }
                    if is_overdue { stream.finished() } else { Ok(()) }
                })?;
            }
            self.step(world, client, rng)?;
            thread::sleep(PAUSE);
        }
        Ok(())
    }

    /// Sends the next request of each stream. After a 404, the next listing checks the deletion.
    fn step(&self, world: &World, client: &mut Client, rng: &mut Rng) -> Attempt {
        let streams = self.streams.lock().clone();
        for (name, stream) in &streams {
            let path = format!("/{BUCKET}/{name}");
            match stream.phase {
                Phase::Creating => {
                    let request = Request::new("PUT", path).header("Stream-Retention", stream.rule);
                    expect(client, &request.body("text/plain", Vec::new()), &[200, 201])?;
                    self.streams.update(name, |stream| stream.phase = Phase::Appending);
                }
                _ if stream.snapshot != stream.snapshot_sent => {
                    let request = Request::new("PUT", snapshot_path(&path, stream.tail));
                    expect(client, &request.body("text/plain", path.into()), &[204, 404])?;
                    self.streams.update(name, |stream| stream.snapshot = stream.snapshot_sent);
                }
                Phase::Appending => {
                    self.append(client, name, content(world, stream, stream.tail), rng)?;
                }
                Phase::Waiting if stream.finished().is_ok() => {
                    check_content(world, client, &path, stream)?;
                    self.streams.update(name, |stream| stream.phase = Phase::Deleting);
                }
                Phase::Waiting => {}
                Phase::Deleting => {
                    expect(client, &Request::new("DELETE", path), &[204])?;
                    self.streams.lock().remove(name);
                }
            }
        }
        Ok(())
    }

    fn append(&self, client: &mut Client, name: &str, body: Vec<u8>, rng: &mut Rng) -> Attempt {
        self.streams.update(name, |stream| stream.sending(body.len() as u64));
        let request = Request::new("POST", format!("/{BUCKET}/{name}")).body("text/plain", body);
        let answer = expect(client, &request, &[204, 404])?;
        let Some(tail) = answer.number("stream-next-offset") else { return Ok(()) };
        Ok(self.streams.check(name, |stream| {
            if !rng.one_in(APPENDS) {
                stream.phase = Phase::Appending;
            }
            if stream.no.is_multiple_of(3) && rng.one_in(10) {
                stream.snapshot_sent = Some(tail);
            }
            stream.reached(tail)
        })?)
    }
}

/// The message that begins at `start`.
fn content(world: &World, stream: &EventStream, start: u64) -> Vec<u8> {
    world.recipe.message(stream.no, Key { writer: 0, n: start.try_into().unwrap_or(u32::MAX) })
}

fn snapshot_path(path: &str, offset: u64) -> String {
    format!("{path}/snapshot/{offset:020}")
}

/// Checks what the rule has left of a finished stream. The application's snapshots contain the path
/// of their stream, and those of a rule are empty.
fn check_content(world: &World, client: &mut Client, path: &str, stream: &EventStream) -> Attempt {
    let mut get = |path, status| expect(client, &Request::new("GET", path), &[status]);
    let kept = stream.messages().iter().filter(|message| message.start >= stream.retained);
    let kept: Vec<u8> = kept.flat_map(|message| content(world, stream, message.start)).collect();
    let mut rest = kept.as_slice();
    while !rest.is_empty() {
        let from = stream.tail - rest.len() as u64;
        let page = get(format!("{path}?offset={from:020}"), 200)?;
        match rest.strip_prefix(page.body.as_slice()) {
            Some(later) if !page.body.is_empty() => rest = later,
            _ => breach!("{path} is altered after {from}: {}", page.brief())?,
        }
    }
    let boundary = Some(stream.retained).filter(|retained| *retained > 0);
    if boundary.is_some() {
        get(format!("{path}?offset=-1"), 410)?;
    }
    if let Some(offset) = stream.snapshot.or(boundary) {
        let snapshot = get(snapshot_path(path, offset), 200)?;
        if snapshot.body != stream.snapshot.map_or("", |_| path).as_bytes() {
            breach!("the snapshot of {path} at {offset} is altered: {}", snapshot.brief())?;
        }
    }
    Ok(())
}

//! A stream with one producer, whose content follows from the number of its messages.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Instant;

use headwater_plain_http::Request;

use super::side::Side;
use crate::addresses::Addresses;
use crate::client::Client;
use crate::cluster::{POLL_INTERVAL, TIMEOUT};
use crate::rng::{Rng, hash};
use crate::world::World;

const CONTENT_TYPE: &str = "application/octet-stream";
/// A message is the marker, and then bytes that do not compress. So the marker shows in objects.
const MESSAGE_BYTES: u64 = 1_024;

pub(super) struct Journal {
    pub(super) bucket: String,
    no: usize,
    seed: u64,
    marker: [u8; 8],
    /// The number of acknowledged messages.
    acked: u64,
}

impl Journal {
    pub(super) fn new(seed: u64, bucket: String, no: usize) -> Self {
        let parts: Vec<_> = bucket.bytes().map(u64::from).chain([no as u64]).collect();
        let seed = hash(seed, &parts);
        Self { bucket, no, seed, marker: seed.to_le_bytes(), acked: 0 }
    }

    pub(super) fn path(&self) -> String {
        format!("/{}/journal-{}", self.bucket, self.no)
    }

    pub(super) fn marker(&self) -> &[u8] {
        &self.marker
    }

    /// Creates the stream with its bucket and its first message.
    pub(super) fn create(&mut self, world: &World, side: &Side) -> Result<(), String> {
        side.call(&Request::new("PUT", format!("/{}", self.bucket)))?;
        side.call(&Request::new("PUT", self.path()).body(CONTENT_TYPE, Vec::new()))?;
        side.repeat_until(&self.append(), |answer| answer.status < 300)?;
        self.acked += 1;
        world.count("acked appends", 1);
        Ok(())
    }

    /// Appends and reads the tail until `over`, and often changes between `nodes`. After that, each
    /// of them must acknowledge an append.
    pub(super) fn work(&mut self, world: &World, nodes: &[Addresses], over: &AtomicBool) {
        let mut rng = Rng::of(self.seed, &[world.round().into()]);
        let goes_on = || !over.load(Ordering::SeqCst) && world.breaches().is_empty();
        for node in nodes.iter().cycle().take_while(|_| goes_on()) {
            let mut client = Client::new(node);
            while !rng.one_in(20) && self.request(world, &mut client, rng.one_in(4)) {}
        }
        let began = Instant::now();
        for mut client in nodes.iter().map(Client::new) {
            while world.breaches().is_empty() && !self.request(world, &mut client, false) {
                if began.elapsed() > TIMEOUT {
                    world.breach(format!("after the split, a node does not serve {}", self.path()));
                }
            }
        }
    }

    /// Returns whether the node has answered for the stream.
    fn request(&mut self, world: &World, client: &mut Client, is_read: bool) -> bool {
        let request = if is_read { Request::new("HEAD", self.path()) } else { self.append() };
        world.count("operations", 1);
        let answer = client.call(&request).ok().filter(|answer| answer.status != 503);
        let Some(answer) = answer else {
            world.count("retries", 1);
            thread::sleep(POLL_INTERVAL);
            return false;
        };
        if !is_read && answer.status < 300 {
            self.acked += 1;
            world.count("acked appends", 1);
        }
        // An append without a response may be stored.
        let tails =
            [self.acked, self.acked + u64::from(is_read)].map(|it| Some(it * MESSAGE_BYTES));
        if answer.status >= 300 || !tails.contains(&answer.number("stream-next-offset")) {
            world.breach(format!(
                "{} after {} messages: {}",
                request.brief(),
                self.acked,
                answer.brief()
            ));
        }
        true
    }

    /// Reads all messages. Each must be there once.
    pub(super) fn audit(&self, world: &World, side: &Side) -> Result<(), String> {
        let mut content = Vec::new();
        loop {
            let path = format!("{}?offset={:020}", self.path(), content.len());
            let answer = side.call(&Request::new("GET", &path))?;
            if answer.status != 200 {
                return Err(format!("GET {path} at {}: {}", side.url, answer.brief()));
            }
            content.extend_from_slice(&answer.body);
            if answer.flag("stream-up-to-date") {
                break;
            }
        }
        let count = content.len() as u64 / MESSAGE_BYTES;
        world.count("messages read", count);
        let is_intact = content.into_iter().eq((0..count).flat_map(|seq| self.message(seq)));
        if is_intact && (self.acked..=self.acked + 1).contains(&count) {
            return Ok(());
        }
        Err(format!("{} has {count} of {} messages, intact: {is_intact}", self.path(), self.acked))
    }

    fn append(&self) -> Request {
        Request::new("POST", self.path())
            .header("Producer-Id", "torture")
            .header("Producer-Epoch", 0)
            .header("Producer-Seq", self.acked)
            .body(CONTENT_TYPE, self.message(self.acked))
    }

    fn message(&self, seq: u64) -> Vec<u8> {
        let words = (1..MESSAGE_BYTES / 8).map(|word| hash(self.seed, &[seq, word]).to_le_bytes());
        [self.marker].into_iter().chain(words).flatten().collect()
    }
}

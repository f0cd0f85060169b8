//! The requests of workers: claim, ack, callback and release.

use serde_json::{Value, json};

use super::{Subscription, invalid};
use crate::ask::{ANY, Ask, Expect};
use crate::coverage::Coverage;
use crate::json::{elements, text};
use crate::model::{Answer, Live, Stream};

impl Subscription {
    /// The `Authorization` header for its last lease.
    pub fn authorization(&self) -> String {
        let token = self.lease["token"].as_str().or(self.lease["callback_token"].as_str());
        format!("Bearer {}", token.unwrap_or("none"))
    }

    pub(super) fn claim(
        &mut self,
        body: &Value,
        live: &Live<'_>,
        now: u64,
        coverage: &mut Coverage,
    ) -> Answer {
        self.wake_stream().ok_or_else(invalid)?;
        if self.paused {
            return Err(Expect::problem(409, "SUBSCRIPTION_PAUSED"));
        }
        if self.is_leased() {
            return Err(Expect::problem(409, "ALREADY_CLAIMED"));
        }
        if !self.has_pending() {
            self.reset();
            return Err(Expect::problem(409, "NO_PENDING_WORK"));
        }
        self.begin_lease(live, Some(text(&body["worker"]).to_owned()), now);
        self.succeed();
        for stream in self.pending_streams(live).values() {
            let has_gap = self.cursor(stream) < stream.retained;
            coverage
                .count("claim reports a gap of a rule", has_gap && stream.own_snapshot().is_none());
            coverage.count(
                "claim reports a gap under a snapshot",
                has_gap && stream.own_snapshot().is_some(),
            );
            coverage.count("claim has a fork", stream.is_fork());
        }
        let lease = json!({
            "wake_id": ANY,
            "generation": self.generation,
            "token": ANY,
            "streams": self.expected_streams(live),
            "lease_ttl_ms": self.lease_ms(),
        });
        Ok(Expect::json(200, lease))
    }

    pub(super) fn check_token(&self, ask: &Ask, verb: &str, body: &Value) -> Result<(), Expect> {
        if verb != "callback" && self.wake_stream().is_none() {
            return Err(invalid());
        }
        if self.lease.is_null() || ask.header("authorization") != Some(&self.authorization()) {
            return Err(Expect::problem(401, "TOKEN_INVALID"));
        }
        let is_current =
            body["generation"] == self.generation && body["wake_id"] == self.lease["wake_id"];
        if self.is_leased() && is_current { Ok(()) } else { Err(Expect::problem(409, "FENCED")) }
    }

    pub(super) fn acknowledge(
        &mut self,
        verb: &str,
        body: &Value,
        live: &Live<'_>,
        now: u64,
        coverage: &mut Coverage,
    ) -> Answer {
        if verb == "release" {
            self.end_wake(now);
            return Ok(Expect::empty(204));
        }
        let (mut moved, mut skipped, missing) = (Vec::new(), Vec::new(), Stream::new(""));
        for ack in elements(&body["acks"]) {
            let (name, at) = (text(&ack["stream"]), text(&ack["offset"]).parse().expect("digits"));
            let stream = live.get(name).copied();
            if self.skips(name, stream, at) {
                skipped.push(name);
                continue;
            }
            let stream = stream.unwrap_or(&missing);
            moved.extend(self.moves_cursor(name, stream, at)?.then_some((stream.id, at)));
        }
        self.extend_lease(moved, live, now);
        self.find_pending(live);
        let is_done = body["done"] == true;
        if is_done {
            self.end_wake(now);
        }
        let mut reply = json!({ "ok": true, "next_wake": is_done && self.has_pending() });
        coverage.count("ack skips a stream", !skipped.is_empty());
        if !skipped.is_empty() {
            reply["skipped"] = skipped.into();
        }
        Ok(Expect::json(200, reply))
    }

    fn extend_lease(&mut self, moved: Vec<(u64, u64)>, live: &Live<'_>, now: u64) {
        let is_progress = self.is_progress(&moved, live);
        self.succeed();
        let until = now + self.lease_ms();
        let wake = self.wake.as_mut().expect("the token was checked");
        wake.lease_until = Some(until);
        if is_progress {
            (wake.has_moved_a_cursor, self.stalls) = (true, 0);
        }
        self.cursors.extend(moved);
    }

    /// For a pull-wake, the cursors of wake streams count only if no other stream is left.
    fn is_progress(&self, moved: &[(u64, u64)], live: &Live<'_>) -> bool {
        let mut others = live.clone();
        others.retain(|name, _| self.links(name) && !self.wake_streams.iter().any(|it| it == name));
        let mut announced = self.wake.iter().flat_map(|wake| wake.announced.values());
        let is_stuck = self.wake_stream().is_some()
            && announced.any(|(id, tail)| {
                others.values().any(|it| it.id == *id && self.cursor(it) < *tail)
            });
        moved.iter().any(|(id, _)| !is_stuck || others.values().any(|it| it.id == *id))
    }

    /// Whether an ack has no effect because of a change that the worker cannot know.
    fn skips(&self, name: &str, stream: Option<&Stream>, at: u64) -> bool {
        match (self.wake.as_ref().and_then(|wake| wake.announced.get(name)), stream) {
            (Some((id, tail)), Some(stream)) => {
                !self.links(name) || stream.id != *id || (at == *tail && at < self.cursor(stream))
            }
            (Some(_), None) => true,
            (None, Some(_)) => at == 0 && !self.links(name),
            (None, None) if at == 0 => !self.explicit.contains(name),
            (None, None) => self.links(name),
        }
    }

    /// Checks the offset of an ack, and returns whether it is beyond the cursor.
    pub(super) fn moves_cursor(
        &self,
        name: &str,
        stream: &Stream,
        at: u64,
    ) -> Result<bool, Expect> {
        self.check_position(name, stream, at)?;
        if at < self.cursor(stream) {
            return Err(Expect::problem(409, "INVALID_OFFSET"));
        }
        Ok(at > self.cursor(stream))
    }

    /// Checks that the cursor of a stream can be at an offset.
    pub(super) fn check_position(
        &self,
        name: &str,
        stream: &Stream,
        at: u64,
    ) -> Result<(), Expect> {
        if !self.links(name) || at > stream.tail() {
            return Err(Expect::problem(409, "INVALID_OFFSET"));
        }
        if at > stream.retained && stream.record_at(at).is_none() {
            return Err(Expect::problem(400, "OFFSET_NOT_A_BOUNDARY"));
        }
        Ok(())
    }
}

//! The requests of a pool's workers: claim, ack and release.

use serde_json::{Value, json};

use super::pool::{End, Lease, SentWake, Waiting};
use super::{Subscription, alarms, invalid};
use crate::ask::{ANY, Ask, Body, Expect};
use crate::check::covers;
use crate::coverage::Coverage;
use crate::json::{elements, text};
use crate::model::{Answer, Live};

/// The response to a claim that does not wait. [`Subscription::learn_claim`] checks its wakes.
pub(super) fn claim(body: &Value) -> Answer {
    check_limit(body)?;
    Ok(Expect::json(200, json!({ "wakes": ANY })).with("preference-applied", "wait=0"))
}

fn check_limit(claim: &Value) -> Result<(), Expect> {
    claim["limit"].as_u64().filter(|limit| (1..=500).contains(limit)).map(drop).ok_or_else(invalid)
}

impl Subscription {
    /// Checks that a claim has got the first ready streams, and begins their leases.
    pub(super) fn learn_claim(
        &mut self,
        (claim, wakes): (&Value, &Value),
        live: &Live<'_>,
        now: u64,
        coverage: &mut Coverage,
    ) -> Result<(), String> {
        let is_ready = |it: &Waiting| it.delay.as_ref().is_none_or(|delay| *delay.end() <= now);
        for wake in elements(wakes) {
            let name = text(&wake["streams"][0]["path"]);
            let stream = live.get(name).ok_or(format!("{name} does not exist"))?;
            let waiting = self.pool.queue.remove(&stream.id).filter(|it| {
                !self.paused && it.delay.as_ref().is_none_or(|delay| *delay.start() <= now)
            });
            let arrival = waiting.ok_or(format!("{name} is not ready"))?.arrival;
            let others = || self.pool.queue.values().filter(|it| is_ready(it));
            if others().any(|it| it.arrival.end() < arrival.start()) {
                return Err(format!("{name} has overtaken another stream"));
            }
            let is_first = others().any(|it| it.arrival.start() > arrival.end());
            coverage.count("pool: claim takes the earlier of two streams", is_first);
            self.generation += 1;
            let mut link = self.link_json(name, stream, stream.tail());
            link["incarnation"] = stream.incarnation.as_str().into();
            let (attempt, ttl_ms) = (self.pool.attempt(stream.id), self.lease_ms());
            let mut wanted = json!({
                "wake_id": ANY,
                "generation": self.generation,
                "token": ANY,
                "streams": [link],
                "lease_ttl_ms": ttl_ms,
                "attempt": attempt,
                "lease": ANY,
                "alarm_at_ms": self.pool.alarms.of(stream.id),
                "alarm_due": self.pool.alarms.is_due(stream.id),
            });
            if stream.closed && self.pool.alarms.is_due(stream.id) {
                wanted["closed"] = true.into();
            }
            if !covers(wake, &wanted) {
                return Err(format!("the wake is not {wanted}"));
            }
            coverage.count("pool: claim follows a delay", attempt > 2);
            coverage.count("pool: alarm rings without a message", link["has_pending"] == false);
            let is_early = wake["alarm_at_ms"].is_u64() && wake["alarm_due"] == false;
            coverage.count("pool: message comes before an alarm", is_early);
            let lease = Lease {
                text: text(&wake["lease"]).to_owned(),
                holder: text(&claim["worker"]).to_owned(),
                since: now,
                ttl_ms,
                until: now + ttl_ms,
                stream: stream.id,
                tail: stream.tail(),
                cursor: self.cursor(stream),
                has_handled_alarm: false,
            };
            self.pool.leases.insert(name.to_owned(), lease);
        }
        let (count, limit) = (elements(wakes).count() as u64, claim["limit"].as_u64().unwrap_or(0));
        let has_more = !self.paused && self.pool.queue.values().any(is_ready);
        if count > limit || (count < limit && has_more) {
            return Err(format!("the claim has got {count} wakes"));
        }
        let is_delayed = !self.pool.queue.values().all(is_ready);
        coverage.count("pool: claim leaves a delayed stream", count < limit && is_delayed);
        Ok(())
    }

    /// An ack or a release, of one wake or of a list. [`Self::learn_claim`] checks the wakes of a
    /// claim in it.
    pub(super) fn acknowledge_wakes(
        &mut self,
        (ask, body): (&Ask, &Value),
        sent: &[SentWake],
        live: &Live<'_>,
        now: u64,
        coverage: &mut Coverage,
    ) -> Answer {
        let mut body = body.clone();
        if let Some(token) = ask.header("authorization").and_then(|it| it.strip_prefix("Bearer ")) {
            let own =
                || sent.iter().filter(|it| it.pool_number == self.pool.number).map(|it| &it.json);
            let wake = own().find(|wake| wake["token"] == token);
            let generation = &wake.ok_or(Expect::problem(401, "TOKEN_INVALID"))?["generation"];
            // After a restore, generations repeat.
            let named = own().find(|it| it["wake_id"] == body["wake_id"]);
            let named = named.filter(|it| it["generation"] == *generation);
            alarms::check_members(&body["acks"])?;
            body["lease"] = named.ok_or(Expect::problem(409, "FENCED"))?["lease"].clone();
        }
        elements(&body["wakes"])
            .chain([&body])
            .try_for_each(|it| alarms::check_members(&it["acks"]))?;
        let is_release = ask.resource.ends_with("/release");
        let has_claim = !is_release && body["claim"].is_object();
        if has_claim {
            body["wakes"].as_array().ok_or_else(invalid)?;
            check_limit(&body["claim"])?;
        }
        let mut apply = |wake: &Value| self.acknowledge_wake(wake, is_release, live, now, coverage);
        let Some(wakes) = body["wakes"].as_array() else {
            let reply = apply(&body)?;
            return Ok(if is_release { Expect::empty(204) } else { Expect::json(200, reply) });
        };
        let results = wakes.iter().map(|wake| match apply(wake) {
            Ok(mut result) => {
                result["status"] = if is_release { 204 } else { 200 }.into();
                result
            }
            Err(Expect { status, body: Body::Problem(code), .. }) => {
                json!({ "status": status, "code": code, "ok": false, "next_wake": false })
            }
            Err(other) => unreachable!("a refusal has a problem, not {other:?}"),
        });
        let results: Vec<_> = results.collect();
        let is_mixed = [true, false].map(|ok| results.iter().any(|it| it["ok"] == ok)) == [true; 2];
        coverage.count("pool: list has accepted and refused wakes", is_mixed);
        let mut reply = json!({ "results": results });
        if has_claim {
            (reply["wakes"], reply["streams"]) = (ANY.into(), ANY.into());
        }
        Ok(Expect::json(200, reply))
    }

    /// The generator sends at most one offset for a wake, and none in a release.
    fn acknowledge_wake(
        &mut self,
        wake: &Value,
        is_release: bool,
        live: &Live<'_>,
        now: u64,
        coverage: &mut Coverage,
    ) -> Result<Value, Expect> {
        let found = self.pool.leases.iter().find(|(_, lease)| wake["lease"] == lease.text);
        let (name, lease) = found.ok_or(Expect::problem(409, "FENCED"))?;
        let (name, mut lease, mut reply) = (name.clone(), lease.clone(), json!({ "ok": true }));
        if let Some(ack) = elements(&wake["acks"]).next() {
            if ack["stream"] != name {
                return Err(invalid());
            }
            let at = text(&ack["offset"]).parse().expect("digits");
            let stream = live.get(name.as_str()).filter(|it| it.id == lease.stream);
            let is_passed = |cursor| at == lease.tail && at < cursor;
            match stream.filter(|it| self.links(&name) && !is_passed(self.cursor(it))) {
                Some(stream) => {
                    let moves = self.moves_cursor(&name, stream, at)?;
                    let handles_alarm = self.pool.alarms.apply(stream.id, &ack["alarm_at_ms"]);
                    lease.has_handled_alarm |= handles_alarm;
                    coverage.count("pool: ack handles only an alarm", handles_alarm && !moves);
                    if moves || self.pool.alarms.of(stream.id).is_some() {
                        self.cursors.insert(stream.id, at);
                    }
                    if moves || handles_alarm {
                        self.pool.forget_stalls(stream.id);
                    }
                }
                None => reply["skipped"] = json!([name]),
            }
            coverage.count("pool: ack skips its stream", reply["skipped"].is_array());
        }
        let is_done = is_release || wake["done"] == true;
        coverage.count("pool: ack extends a lease", !is_done && lease.until < now + lease.ttl_ms);
        lease.until = now + lease.ttl_ms;
        let id = lease.stream;
        let has_moved = self.cursors.get(&id).copied().unwrap_or(0) != lease.cursor;
        self.pool.leases.insert(name.clone(), lease);
        let end = if is_release { End::Released } else { End::Done(wake) };
        let has_next = is_done && self.end_lease(&name, end, live, now);
        let ends_early = has_next && has_moved && self.pool.lagging.contains(&id);
        let has_error = wake["error"].is_string();
        coverage.count("pool: turn ends early without an error", ends_early && !has_error);
        coverage.count("pool: turn ends early with an error", ends_early && has_error);
        coverage
            .count("pool: worker asks for a delay", has_next && wake["retry_after_ms"].is_u64());
        reply["next_wake"] = has_next.into();
        Ok(reply)
    }
}

//! Retention rules (`protocol.md` §26). This file has what their tests share.

mod directives;
mod requests;
mod snapshots;
mod storage;
mod subscribers;

use headwater_engine::clock::ManualClock;
use serde_json::json;

use crate::clock::{SECOND, manual_clock};
use crate::metrics::check;
use crate::support::{Headwater, Request, eventually, get, head, put};

const RULE: &str = "Stream-Retention";

/// Lets `ms` and two more seconds pass. Returns when the server has applied all rules that were due
/// after `ms`, so a test can also check what was not discarded.
pub(crate) fn apply_rules(server: &Headwater, clock: &ManualClock, ms: u64) {
    // Rules are applied in the order of their times, so a stream that is due last marks the end.
    // The second round is for checks that ran while the clock moved.
    for ms in [ms, 0] {
        // A poll of the feed schedules the checks of all changes so far.
        let schedule = || server.send(get("/-/changes/demo?after=now")).expect(200);
        schedule();
        clock.pass(ms + 1);
        server.send(put("/v1/stream/last").header(RULE, "delete-after=1ms")).expect(201);
        schedule();
        clock.pass(SECOND);
        eventually("rules are applied", || server.send(head("/v1/stream/last")).status == 404);
    }
}

fn set_rule(stream: &str, rule: &str) -> Request {
    put(format!("{stream}/retention-rule")).header(RULE, rule)
}

/// A server with the text stream `/demo/log`, which has a rule.
struct Log {
    server: Headwater,
    clock: ManualClock,
}

impl Log {
    fn new(rule: &str, messages: &[&str]) -> Self {
        let clock = manual_clock();
        let log = Self { server: Headwater::at(clock.clone()), clock };
        log.server.send(put("/demo/log").header(RULE, rule).text("")).expect(201);
        log.append(messages);
        log
    }

    fn append(&self, messages: &[&str]) {
        for message in messages {
            self.server.append("/demo/log", "text/plain", message);
        }
    }

    /// See [`apply_rules`].
    fn after(&self, ms: u64) -> &Self {
        apply_rules(&self.server, &self.clock, ms);
        self
    }

    /// All that can still be read of a stream.
    fn content(&self, path: &str) -> String {
        let metadata = self.server.send(head(path)).expect(200);
        let from = metadata.header("stream-retained-offset").unwrap_or("-1");
        self.server.send(get(format!("{path}?offset={from}"))).expect(200).text().to_owned()
    }

    #[track_caller]
    fn keeps(&self, expected: &str) -> &Self {
        assert_eq!(self.content("/demo/log"), expected);
        self
    }

    #[track_caller]
    fn is_gone(&self) {
        self.server.send(head("/demo/log")).expect(404);
    }

    /// Checks what the rule waits for, in `HEAD`, the listing and the metrics.
    #[track_caller]
    fn waits_for(&self, expected: Option<&str>) {
        let metadata = self.server.send(head("/demo/log"));
        assert_eq!(metadata.header("stream-retention-waits-for"), expected);
        let listing = self.server.send(get("/demo/streams?prefix=log")).value();
        assert_eq!(listing["streams"][0]["retention_waits_for"], json!(expected));
        for reason in ["snapshot", "subscription"] {
            let series = format!("headwater_retention_waiting_streams{{reason=\"{reason}\"}}");
            let waits = expected.is_some_and(|text| text.split('=').next() == Some(reason));
            check(&self.server, &[(&series, waits.into())]);
        }
    }
}

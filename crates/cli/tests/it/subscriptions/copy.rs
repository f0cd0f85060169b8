//! A pool moves to another server with its cursors and alarms.

use serde_json::{Value, json};

use super::Subscription;
use crate::support::{DEMO, Directory, Run, Server, json, send};

const YEAR_2120_MS: u64 = 4_733_510_400_000;

/// Two servers. The pool of the first has finished `order-1`, which has an alarm, and half of
/// `order-2`. It also names `later`, which does not exist.
struct Move {
    old: Server,
    new: Server,
    _directories: [Directory; 2],
}

impl Move {
    fn new() -> Self {
        let directories = [Directory::new(), Directory::new()];
        let [old, new] = directories.each_ref().map(|directory| Server::start(directory, DEMO));
        let settings = ["--pool", "--pattern=order-*", "--stream=later", "--lease=2m"];
        pool(&old).run("create", &settings).ok();
        old.create_json("demo/order-1", "[1]");
        old.create_json("demo/order-2", "[1,2]");
        seek(&old, &json!({ "stream": "order-1", "offset": "now", "alarm_at_ms": YEAR_2120_MS }));
        seek(&old, &json!({ "stream": "order-2", "record": 1 }));
        Self { old, new, _directories: directories }
    }

    fn import(&self, flags: &[&str]) -> String {
        let run = self.new.run(&[&["import", &format!("{}/demo", self.old.url)], flags].concat());
        assert_eq!(run.code, Some(0), "{run:?}");
        run.stderr
    }

    fn copy(&self, flags: &[&str]) -> Run {
        let source = format!("{}/demo/expiry", self.old.url);
        self.new.run(&[&["subscription", "copy", &source, "--json"], flags].concat())
    }
}

fn pool(server: &Server) -> Subscription<'_> {
    Subscription(server, &["demo/expiry"])
}

fn seek(server: &Server, cursor: &Value) {
    let body = json!({ "cursors": [cursor] }).to_string();
    let length = format!("Content-Length: {}\r\n", body.len());
    let response = send(server, "POST", "/-/subscriptions/demo/expiry/seek", &length, &body);
    assert!(response.starts_with("HTTP/1.1 204"), "{response}");
}

fn state(pool: &Subscription<'_>) -> [Vec<Value>; 4] {
    ["path", "link_type", "acked_offset", "alarm_at_ms"].map(|member| pool.streams(member))
}

fn shown(pool: &Subscription<'_>) -> Value {
    json(&pool.run("show", &["--json"]).ok())
}

#[test]
fn import_names_the_alarms_and_the_command_that_copies_them() {
    let it = Move::new();
    let notes = it.import(&[]);
    let command = format!("headwater subscription copy '{}/demo/expiry'", it.old.url);
    assert!(notes.contains("has 1 alarm") && notes.contains(&command), "{notes}");
    pool(&it.new).run("show", &[]).fails_with(3);

    assert_eq!(json(&it.copy(&[]).ok()), json!({ "cursors": 2, "alarms": 1 }));
    assert_eq!(state(&pool(&it.new)), state(&pool(&it.old)));
    let copy = shown(&pool(&it.new));
    assert_eq!((&copy["lease_ttl_ms"], &copy["paused"]), (&json!(120_000), &json!(false)));
    assert_eq!(json(&pool(&it.new).run("claim", &[]).ok())["streams"][0]["path"], "order-2");
}

#[test]
fn a_stream_that_is_missing_or_shorter_than_its_source_changes_nothing() {
    let it = Move::new();
    it.import(&[]);
    it.old.run(&["append", "demo/order-1", "2"]).ok();
    it.old.create_json("demo/order-3", "[]");
    assert!(it.copy(&[]).fails_with(4).contains("shorter: order-1, order-3\n"));
    pool(&it.new).run("show", &[]).fails_with(3);

    pool(&it.new).run("create", &["--pool", "--pattern=order-*"]).ok();
    let before = state(&pool(&it.new));
    it.copy(&["--yes"]).fails_with(4);
    assert_eq!(state(&pool(&it.new)), before);
    assert_eq!(shown(&pool(&it.new))["paused"], false);
}

#[test]
fn an_existing_pool_needs_a_confirmation_and_loses_the_alarms_that_its_source_lacks() {
    let it = Move::new();
    it.import(&[]);
    it.copy(&[]).ok();
    seek(&it.new, &json!({ "stream": "order-2", "offset": "now", "alarm_at_ms": YEAR_2120_MS }));
    assert!(it.copy(&[]).fails_with(2).contains("--yes"));
    it.copy(&["--yes"]).ok();
    assert_eq!(state(&pool(&it.new)), state(&pool(&it.old)));
}

#[test]
fn the_copy_of_a_paused_pool_is_paused_and_skips_no_stream_that_only_it_has() {
    let it = Move::new();
    pool(&it.old).run("pause", &[]).ok();
    assert!(it.import(&["--as=moved"]).contains("/demo/expiry' --as moved`"));
    it.new.create_json("moved/order-3", "[1]");
    assert!(it.copy(&["--as=moved"]).stderr.contains("subscription resume moved/expiry"));
    let copy = Subscription(&it.new, &["moved/expiry"]);
    assert_eq!(shown(&copy)["paused"], true);
    assert_eq!(copy.streams("has_pending"), [false, false, true, true]);
}

#[test]
fn more_named_streams_than_fit_into_a_request_are_linked() {
    let it = Move::new();
    let names: Vec<String> = (0..450).map(|number| number.to_string()).collect();
    pool(&it.old).run("link", &names.iter().map(String::as_str).collect::<Vec<_>>()).ok();
    it.import(&[]);
    it.copy(&[]).ok();
    assert_eq!(state(&pool(&it.new)), state(&pool(&it.old)));
}

#[test]
fn a_subscription_of_another_type_has_to_exist_and_gets_its_cursors() {
    let it = Move::new();
    let create = ["--pattern=order-*", "--wake-stream=wakes"];
    pool(&it.old).run("rm", &[]).ok();
    pool(&it.old).run("create", &create).ok();
    seek(&it.old, &json!({ "stream": "order-2", "record": 1 }));
    assert!(it.import(&[]).contains("headwater subscription copy"));
    assert!(it.copy(&[]).fails_with(3).contains("headwater subscription create demo/expiry"));
    pool(&it.new).run("create", &create).ok();
    it.copy(&["--yes"]).ok();
    assert_eq!(state(&pool(&it.new)), state(&pool(&it.old)));
}

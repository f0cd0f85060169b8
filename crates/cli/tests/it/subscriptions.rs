//! `headwater subscription` against a real server.

mod copy;
mod operator;

use std::io::{BufRead as _, BufReader, Write as _};

use serde_json::Value;

use crate::fake::answer;
use crate::support::{
    DEMO, Directory, Run, Server, bearer, eventually, json, lines, mock_listener,
};

/// A subscription, and the flags of all its commands.
struct Subscription<'a>(&'a Server, &'a [&'a str]);

impl Subscription<'_> {
    fn run(&self, verb: &str, args: &[&str]) -> Run {
        self.0.run(&[&["subscription", verb], self.1, args].concat())
    }

    fn with_wake(&self, verb: &str, wake: &str, args: &[&str]) -> Run {
        self.0.run_with(&[&["subscription", verb], self.1, &["-"], args].concat(), wake.as_bytes())
    }

    /// One member of each linked stream.
    fn streams(&self, member: &str) -> Vec<Value> {
        let streams = lines(&self.run("show", &["--streams", "--json"]).ok());
        streams.iter().map(|stream| stream[member].clone()).collect()
    }
}

const PULL: &[&str] = &["--pattern=order-*", "--wake-stream=wakes", "--lease=10m", "--json"];

#[test]
fn subscriptions_are_managed_in_buckets_and_on_the_base_surface() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for (namespace, stream) in [("demo", "a 100%"), ("/v1/stream", "a/b c")] {
        let name = format!("{namespace}/mail");
        let mail = Subscription(&server, &[&name]);
        let created = mail.run("create", PULL).ok();
        assert_eq!(json(&created)["lease_ttl_ms"], 600_000);
        assert_eq!(mail.run("create", PULL).ok(), created);
        assert_eq!(mail.run("show", &["--json"]).ok(), created);
        let output = mail.run("create", &PULL[..2]).fails_with(4);
        assert!(
            output.contains("`headwater subscription update`") && !output.contains("rm`"),
            "{output}"
        );
        let listed = server.run(&["subscription", "ls", namespace]).ok();
        assert_eq!(listed, "mail\tpull-wake\tactive\t0\torder-*\t-\t-\t-\t-\n");
        assert_eq!(server.run(&["subscription", "ls", namespace, "--prefix=x"]).ok(), "");

        mail.run("link", &[stream, "z"]).ok();
        assert_eq!(mail.streams("path"), [stream, "z"]);
        mail.run("unlink", &[stream]).ok();
        assert_eq!(mail.streams("path"), ["z"]);
        let many: Vec<String> = (0..1_000).map(|n| n.to_string()).collect();
        mail.run("link", &many.iter().map(String::as_str).collect::<Vec<_>>()).ok();
        assert_eq!(mail.streams("path").len(), 1_001, "two pages");

        mail.run("rm", &[]).ok();
        let output = mail.run("rm", &[]).fails_with(3);
        assert!(output.contains(&format!("`headwater subscription ls {namespace}`")), "{output}");
    }
}

#[test]
fn ack_acknowledges_only_the_claimed_offsets() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let scope = "--scope=demo:subscribe,read,append,create";
    let auth = bearer(&server.json(&["key", "create", scope, "--auth", &admin]));
    let mail = Subscription(&server, &["demo/mail", "--auth", &auth]);
    let append = || server.run(&["append", "demo/order-a=b", "x", "--auth", &auth]).ok();
    mail.run("create", PULL).ok();
    assert!(mail.run("claim", &[]).fails_with(4).contains("NO_PENDING_WORK"));
    server.run(&["create", "demo/order-a=b", "--data=x", "--auth", &auth]).ok();
    append();

    let released = mail.run("claim", &["--worker=first"]).ok();
    assert_eq!(json(&mail.run("show", &["--json"]).ok())["holder"], "first");
    assert!(mail.run("claim", &[]).fails_with(4).contains("ALREADY_CLAIMED"));
    mail.with_wake("release", &released, &[]).ok();
    assert!(mail.with_wake("ack", &released, &[]).fails_with(4).contains("hint: claim again"));

    let wake = mail.run("claim", &[]).ok();
    mail.with_wake("ack", &wake, &["--extend"]).ok();
    assert_eq!(mail.streams("acked_offset"), ["-1"]);
    mail.with_wake("ack", &wake, &["--extend", "--offset", "order-a=b=1"]).ok();
    assert_eq!(mail.streams("acked_offset"), ["00000000000000000001"]);
    append();
    assert_eq!(mail.with_wake("ack", &wake, &[]).ok(), "acks\t1\nnext_wake\ttrue\nskipped\t[]\n");
    assert_eq!(mail.streams("acked_offset"), ["00000000000000000002"]);
}

#[test]
fn a_pool_gives_each_claim_one_stream_and_shows_holders_and_failing_streams() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = Subscription(&server, &["demo/agents"]);
    for name in ["a", "b", "c"] {
        server.create_json(&format!("demo/inbox.{name}"), "1");
    }
    assert!(pool.run("create", &["--pattern=inbox.*"]).fails_with(2).contains("--pool"));
    pool.run("create", &["--pattern=inbox.*", "--pool", "--wake-stream=w"]).fails_with(2);
    let created = json(&pool.run("create", &["--pattern=inbox.*", "--pool", "--json"]).ok());
    assert!(created["lease_ttl_ms"] == 60_000 && created["pending_streams"] == 3, "{created}");
    pool.run("update", &["--lease=10m"]).ok();
    assert!(pool.run("update", &["--webhook", &server.url]).fails_with(1).contains("of a pool"));

    let claim = |worker| pool.run("claim", &["--worker", worker]).ok();
    let [a, b, c] = ["first", "second", "third"].map(claim);
    assert!(pool.run("claim", &[]).fails_with(4).contains("no stream is ready"));
    pool.with_wake("ack", &a, &["--extend"]).ok();
    pool.with_wake("ack", &c, &[]).ok();
    pool.with_wake("release", &b, &[]).ok();
    assert!(pool.with_wake("ack", &b, &[]).fails_with(4).contains("hint: claim again"));
    for attempt in [1, 2] {
        let wake = claim("second");
        assert_eq!(json(&wake)["attempt"], attempt);
        pool.with_wake("ack", &wake, &["--offset=inbox.b=0"]).ok();
    }

    let active = lines(&pool.run("show", &["--active", "--json"]).ok());
    let [held, failing] = &active[..] else { panic!("{active:?}") };
    assert!(held["path"] == "inbox.a" && held["holder"] == "first", "{held}");
    assert!(held["leased_since"].is_string() && held["attempt"] == 1, "{held}");
    assert!(failing["holder"].is_null() && failing["attempt"] == 3, "{failing}");
    let listed = server.run(&["subscription", "ls", "demo"]).ok();
    assert!(listed.starts_with("agents\tpool\tfailed\t2\t") && listed.ends_with("\t1\t0\n"));
    assert!(listed.contains("\"inbox.b\" has failed 2 times"), "{listed}");
    pool.run("retry", &[]).ok();
    claim("fourth");
    assert_eq!(pool.streams("holder"), [Value::from("first"), "fourth".into(), Value::Null]);
    pool.run("seek", &["--all", "--offset=now", "--yes"]).ok();
    assert_eq!(pool.run("show", &["--active"]).ok(), "");

    let mail = Subscription(&server, &["demo/mail"]);
    mail.run("create", PULL).ok();
    assert!(mail.run("show", &["--active"]).fails_with(2).contains("is not a pool"));
}

#[test]
fn a_webhook_has_the_rotated_key_and_its_body_can_be_acknowledged() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let receiver = mock_listener();
    let url = format!("http://{}/hook", receiver.local_addr().expect("bound"));
    let hook = Subscription(&server, &["demo/hook"]);
    let created = hook.run("create", &["--stream=a", "--webhook", &url, "--lease=10m", "--json"]);
    assert_eq!(json(&created.ok())["webhook_url"], url);
    let keys = server.run(&["subscription", "rotate-key"]).ok();
    let [new, _old] = keys.lines().collect::<Vec<_>>()[..] else { panic!("{keys}") };
    server.run(&["create", "demo/a", "--data=x"]).ok();

    receiver.set_nonblocking(true).expect("a socket");
    let mut accepted = None;
    eventually("the webhook", || accepted.insert(receiver.accept()).is_ok());
    let mut request = BufReader::new(accepted.expect("tried").expect("a connection").0);
    // On macOS, the connection inherits the mode of the listener.
    request.get_ref().set_nonblocking(false).expect("a socket");
    let head = (&mut request).lines().map_while(Result::ok).take_while(|line| !line.is_empty());
    assert!(head.collect::<String>().contains(&format!("kid={new},")));
    let mut body = serde_json::Deserializer::from_reader(&mut request).into_iter::<Value>();
    let wake = body.next().expect("a body").expect("JSON").to_string();
    request.get_mut().write_all(answer("202 Accepted", "", "").as_bytes()).expect("a socket");
    hook.with_wake("ack", &wake, &[]).ok();
    assert_eq!(hook.streams("has_pending"), [false]);
}

#[test]
fn update_pause_and_resume_change_only_their_settings() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let (hook, mail) =
        (Subscription(&server, &["demo/hook"]), Subscription(&server, &["demo/mail"]));
    let [old, new] = ["old", "new"].map(|path| format!("{}/{path}", server.url));
    hook.run("create", &["--stream=none", "--webhook", &old, "--description=kept"]).ok();
    hook.run("update", &[]).fails_with(2);
    let updated = json(&hook.run("update", &["--webhook", &new, "--lease=2s", "--json"]).ok());
    assert!(updated["webhook_url"] == new && updated["lease_ttl_ms"] == 2_000, "{updated}");
    assert_eq!(updated["description"], "kept");

    mail.run("create", PULL).ok();
    server.create_json("demo/order-1", "1");
    assert_eq!(json(&mail.run("pause", &["--json"]).ok())["status"], "paused");
    assert!(mail.run("claim", &[]).fails_with(4).contains("`headwater subscription resume`"));
    mail.run("retry", &[]).fails_with(4);
    let listed = server.run(&["subscription", "ls", "demo/", "--json"]);
    assert!(listed.stderr.starts_with("in use: 2 of "), "{listed:?}");
    assert_eq!(lines(&listed.ok())[1]["paused"], true);
    mail.run("resume", &[]).ok();
    mail.run("retry", &[]).ok();
    mail.run("claim", &[]).ok();
}

#[test]
fn seek_moves_one_or_all_cursors_and_workers_see_discarded_and_skipped_streams() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let mail = Subscription(&server, &["demo/mail"]);
    server.create_json("demo/order-1", "[1,2]");
    server.create_json("demo/order-2", "[1,2]");
    mail.run("create", PULL).ok();
    mail.run("link", &["unborn"]).ok();
    assert_eq!(mail.run("seek", &["--all", "--offset=oldest", "--yes"]).ok(), "cursors\t2\n");
    mail.run("seek", &["--stream=order-2", "--offset=2", "--yes"]).ok();
    assert_eq!(mail.streams("acked_offset"), [0, 2, 0].map(|offset| format!("{offset:020}")));

    server.run_with(&["snapshot", "put", "/ds/demo/order-1", "-", "--offset=2"], b"s").ok();
    let output = mail.run("seek", &["--all", "--offset", "-1"]).fails_with(3);
    assert!(output.contains("--offset oldest replays"), "{output}");
    assert_eq!(mail.streams("discarded")[0]["to_offset"], "00000000000000000002");
    let claim = mail.run("claim", &[]);
    assert!(claim.stderr.contains("order-1: unacknowledged messages from"), "{claim:?}");
    server.run(&["delete", "demo/order-2"]).ok();
    let acked = json(&mail.with_wake("ack", &claim.ok(), &["--json"]).ok());
    assert!(acked["acks"] == 1 && acked["skipped"][0] == "order-2", "{acked}");
}

#[test]
fn an_import_omits_a_limit_of_size_that_is_keeping_messages_for_a_pool() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    Subscription(&server, &["demo/jobs"]).run("create", &["--stream=a", "--pool"]).ok();
    server.create_json("demo/a", "[1,2,3]");
    server.run(&["retention-rule", "demo/a", "max-messages=1"]).ok();
    eventually("the wait", || server.json(&["head", "demo/a"])["retention_waits_for"].is_string());
    let copied = server.json(&["import", &format!("{}/demo/a", server.url), "--as=demo/copy"]);
    assert_eq!(copied["differences"][0], "rule_omitted");
}

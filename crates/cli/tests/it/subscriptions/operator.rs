//! An operator finds a stuck stream of a pool, and skips or replays messages.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::Stdio;

use serde_json::{Value, json};

use super::Subscription;
use crate::fake::{answer, serve};
use crate::support::{DEMO, Directory, Server, eventually, json, run, send};
use crate::terminal::on_terminal;

const POOL: &str = "/-/subscriptions/demo/jobs";

fn create_pool(server: &Server) -> Subscription<'_> {
    let pool = Subscription(server, &["demo/jobs"]);
    pool.run("create", &["--pattern=jobs-*", "--pool"]).ok();
    pool
}

/// Lets the next stream of the pool fail.
fn fail(pool: &Subscription<'_>, error: &str) {
    let wake = json(&pool.run("claim", &["--worker=mailer-7"]).ok());
    post(pool.0, "ack", &json!({ "lease": wake["lease"], "done": true, "error": error }));
}

fn post(server: &Server, verb: &str, body: &Value) {
    let body = body.to_string();
    let length = format!("Content-Length: {}\r\n", body.len());
    let response = send(server, "POST", &format!("{POOL}/{verb}"), &length, &body);
    assert!(response.starts_with("HTTP/1.1 20"), "{response}");
}

/// Runs a command on a terminal, and confirms its question after `meanwhile`. Returns the exit code
/// and all output.
fn confirm_after(
    server: &Server,
    command: &str,
    meanwhile: impl FnOnce(),
) -> (Option<i32>, String) {
    let mut script = on_terminal(server, 120, command);
    let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a process");
    let (mut screen, mut output) =
        (BufReader::new(child.stdout.take().expect("a pipe")), Vec::new());
    screen.read_until(b']', &mut output).expect("a question");
    meanwhile();
    writeln!(child.stdin.as_ref().expect("a pipe"), "y").expect("an open pipe");
    screen.read_to_end(&mut output).expect("the output");
    (child.wait().expect("an exit").code(), String::from_utf8(output).expect("text"))
}

#[test]
fn hints_lead_from_the_listing_to_the_message_that_blocks_a_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    server.create_json("demo/jobs-1", r#"["good","bad","next"]"#);
    pool.run("seek", &["--stream=jobs-1", "--record=1", "--yes"]).ok();
    assert!(pool.run("skip", &["--yes"]).fails_with(4).contains("no stream of"));
    for _ in 0..2 {
        fail(&pool, "Error: \u{1b}[2Jno such\ncustomer");
    }

    assert_eq!(server.json(&["bucket", "ls"])["failing_streams"], 1);
    let listed = server.run(&["subscription", "ls", "demo"]);
    assert!(listed.stderr.contains("`headwater subscription show demo/jobs`"), "{listed:?}");
    let cause = "jobs-1 has failed 2 times at record 1, last on the worker mailer-7; 2 messages";
    let error = r"error: Error: \u{1b}[2Jno such\ncustomer";
    let shown = pool.run("show", &[]).stderr;
    for part in [cause, error, "`headwater subscription skip demo/jobs --stream=jobs-1`"] {
        assert!(shown.contains(part), "{part} in {shown}");
    }
    let unconfirmed = pool.run("skip", &[]).fails_with(2);
    for part in [cause, error, r#"message: "bad""#, "no other stream is failing", "fold", "--yes"] {
        assert!(unconfirmed.contains(part), "{part} in {unconfirmed}");
    }
    assert_eq!(pool.streams("acked_record"), [1]);
    assert_eq!(json(&pool.run("skip", &["--yes", "--json"]).ok())["record"], 1);
    assert_eq!(pool.streams("acked_record"), [2]);
}

#[test]
fn skip_takes_one_message_of_any_content_type_and_counts_the_other_failing_streams() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    for stream in ["demo/jobs-1", "demo/jobs-10"] {
        server.run(&["create", stream, "--data=first"]).ok();
        server.run(&["append", stream, "second"]).ok();
    }
    for _ in 0..4 {
        fail(&pool, "Error: the database is down");
    }
    assert!(pool.run("skip", &["--yes"]).fails_with(2).contains("jobs-10 is failing"));
    let skipped = pool.run("skip", &["--stream=jobs-10", "--yes"]);
    for part in ["message: first\nthis message may be good", "1 other stream is failing"] {
        assert!(skipped.stderr.contains(part), "{part} in {skipped:?}");
    }
    assert_eq!(pool.streams("pending_messages"), [2, 1]);
    assert!(pool.run("skip", &["--stream=jobs-10", "--yes"]).stderr.contains("may be good"));
    assert!(pool.run("skip", &["--stream=jobs-10", "--yes"]).fails_with(4).contains("no pending"));
    assert!(pool.run("skip", &["--stream=jobs", "--yes"]).fails_with(4).contains("has no stream"));
}

#[test]
fn a_stream_that_its_handler_has_delayed_is_no_candidate_for_a_skip() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    server.create_json("demo/jobs-1", r#"["good"]"#);
    fail(&pool, "Error: first");
    let wake = json(&pool.run("claim", &[]).ok());
    post(
        &server,
        "ack",
        &json!({ "lease": wake["lease"], "done": true, "retry_after_ms": 600_000 }),
    );
    let shown = pool.run("show", &[]).stderr;
    assert!(
        shown.contains("1 stream is delayed by its handler") && !shown.contains("skip"),
        "{shown}"
    );
    assert!(pool.run("skip", &["--yes"]).fails_with(4).contains("no stream of"));
    let named = pool.run("skip", &["--stream=jobs-1"]).fails_with(2);
    assert!(
        named.contains("is delayed by its handler") && named.contains("may be good"),
        "{named}"
    );

    server.create_json("demo/jobs-2", r#"["bad"]"#);
    for _ in 0..2 {
        fail(&pool, "Error: no such customer");
    }
    assert!(pool.run("show", &[]).stderr.contains("skip demo/jobs --stream=jobs-2"));
    assert_eq!(json(&pool.run("skip", &["--yes", "--json"]).ok())["stream"], "jobs-2");
}

#[test]
fn alarms_are_shown_and_skip_clears_one_unless_it_has_changed() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    server.create_json("demo/jobs-1", "[1]");
    let set_alarm = |at_ms: u64| {
        let cursor = json!({ "stream": "jobs-1", "offset": "now", "alarm_at_ms": at_ms });
        post(&server, "seek", &json!({ "cursors": [cursor] }));
    };
    set_alarm(1_000);
    for _ in 0..2 {
        fail(&pool, "Error: no such order");
    }
    let shown = json(&pool.run("show", &["--json"]).ok());
    assert!(shown["alarms"] == 1 && shown["alarm_late_ms"].is_u64(), "{shown}");
    assert_eq!(pool.streams("alarm_at_ms"), [1_000]);
    let cause = "jobs-1 has failed 2 times at its alarm of 1970-01-01T00:00:01.000Z";
    assert!(pool.run("show", &[]).stderr.contains(cause));
    let unconfirmed = pool.run("skip", &[]).fails_with(2);
    assert!(unconfirmed.contains(cause) && unconfirmed.contains("no such order"), "{unconfirmed}");

    let (code, output) = confirm_after(&server, "subscription skip demo/jobs", || set_alarm(2_000));
    assert!(code == Some(4) && output.contains("it has changed meanwhile"), "{output}");
    fail(&pool, "Error: no such order");
    let cleared = pool.run("skip", &["--stream=jobs-1", "--yes", "--json"]).ok();
    assert_eq!(json(&cleared)["alarm_at_ms"], 2_000);
    assert_eq!(pool.streams("alarm_at_ms"), [Value::Null]);
}

#[test]
fn a_repeated_skip_keeps_an_alarm_at_which_no_handler_has_failed() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    server.create_json("demo/jobs-1", r#"["bad"]"#);
    let skip = || pool.run("skip", &["--stream=jobs-1", "--yes"]);
    for at_ms in [1_u64 << 45, 1_000] {
        let cursor = json!({ "stream": "jobs-1", "record": 0, "alarm_at_ms": at_ms });
        post(&server, "seek", &json!({ "cursors": [cursor] }));
        for _ in 0..2 {
            fail(&pool, "Error: no such order");
        }
        skip().ok();
        assert!(skip().fails_with(4).contains("no handler has failed at it"));
        assert_eq!(pool.streams("alarm_at_ms"), [at_ms]);
    }
    let wake = json(&pool.run("claim", &[]).ok());
    let delay = json!({ "lease": wake["lease"], "done": true, "retry_after_ms": 600_000 });
    post(&server, "ack", &delay);
    skip().fails_with(4);
    assert_eq!(pool.streams("alarm_at_ms"), [1_000]);
}

#[test]
fn a_message_is_named_only_once_it_has_failed_alone() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    server.create_json("demo/jobs-1", r#"["good","bad"]"#);
    fail(&pool, "Error: no such customer");
    let named = pool.run("skip", &["--stream=jobs-1"]).fails_with(2);
    for part in ["once in a batch from record 0", "may be good: any message of the failed batch"] {
        assert!(named.contains(part), "{part} in {named}");
    }

    pool.run("update", &["--lease=1s"]).ok();
    pool.run("claim", &[]).ok();
    eventually("the lease expires", || pool.streams("attempt") == [3]);
    let shown = pool.run("show", &[]).stderr;
    for part in ["2 times in a batch from record 0", "its next message, which may be good"] {
        assert!(shown.contains(part), "{part} in {shown}");
    }
    assert!(pool.run("skip", &["--yes"]).fails_with(4).contains("a worker that crashes"));
    assert_eq!(pool.streams("acked_record"), [0]);
}

#[test]
fn seek_counts_its_messages_and_a_script_has_to_confirm() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    server.create_json("demo/jobs-1", "[10,20,30]");
    server.run(&["create", "demo/jobs-2", "--data=one"]).ok();
    server.run(&["append", "demo/jobs-2", "two"]).ok();
    let unconfirmed = pool.run("seek", &["--all", "--offset=now"]).fails_with(2);
    assert!(unconfirmed.contains("skips 5 messages in 2 streams"), "{unconfirmed}");
    assert_eq!(pool.streams("acked_offset"), ["-1", "-1"]);
    for (args, effect) in [
        (["--stream=jobs-1", "--record=2"], "skips 2 messages in jobs-1"),
        (["--all", "--offset=3"], "skips 1 message and replays 1 message in 2 streams"),
        (["--all", "--offset=now"], "skips 3 messages in"),
        (["--all", "--offset=oldest"], "replays 5 messages in"),
    ] {
        let moved = pool.run("seek", &[&args[..], &["--yes"]].concat());
        assert!(moved.stderr.contains(effect), "{moved:?}");
        moved.ok();
    }
    let refusal = |position, code| pool.run("seek", &["--all", position, "--yes"]).fails_with(code);
    assert!(refusal("--offset=2", 1).contains("--record takes the number of a message"));
    assert!(refusal("--offset=99", 4).contains("the stream ends at 9"));
    assert!(refusal("--record=1", 1).contains("RECORDS_NEED_JSON"));
    assert_eq!(pool.streams("pending_messages"), [3, 2]);
}

#[test]
#[ignore = "needs script of util-linux"]
fn an_answer_confirms_only_the_messages_that_the_question_has_counted() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let pool = create_pool(&server);
    server.create_json("demo/jobs-1", "[1]");
    let append = || drop(server.run(&["append", "demo/jobs-1", "[2,3,4]"]).ok());
    let (code, output) =
        confirm_after(&server, "subscription seek demo/jobs --all --offset now", append);
    assert!(code == Some(0) && output.contains("skips 1 message in jobs-1"), "{output}");
    assert_eq!(pool.streams("pending_messages"), [3]);

    let skip = || drop(pool.run("skip", &["--stream=jobs-1", "--yes"]).ok());
    for command in ["skip demo/jobs --stream jobs-1", "seek demo/jobs --all --offset oldest"] {
        let (code, output) = confirm_after(&server, &format!("subscription {command}"), skip);
        assert!(code == Some(4) && output.contains("OFFSET_MISMATCH"), "{output}");
    }
    assert_eq!(pool.streams("acked_record"), [3]);
}

#[test]
fn a_pool_can_start_now() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/jobs-1", "[1]");
    let pool = Subscription(&server, &["demo/jobs"]);
    pool.run("create", &["--pattern=jobs-*", "--pool", "--start=now"]).ok();
    assert_eq!(pool.streams("has_pending"), [false]);
}

#[test]
fn an_older_server_gets_neither_a_start_nor_a_skip() {
    let respond =
        |body: &Value| answer("200 OK", "Content-Type: application/json\r\n", &body.to_string());
    let version = json!({ "name": "headwater", "version": "0.13.0", "commit": "" });
    let link = json!({
        "path": "a", "acked_offset": "-1", "tail_offset": "2", "has_pending": true,
        "incarnation": "1-1", "attempt": 3,
    });
    let pool = json!({ "id": "jobs", "subscription_id": "jobs", "streams": [link] });
    for (args, bodies) in [
        (&["create", "--pattern=*", "--pool", "--start=now"][..], vec![&version]),
        (&["skip", "--yes"], vec![&pool, &pool]),
    ] {
        let (url, requests) = serve(bodies.into_iter().map(respond).collect());
        let refusal = run(&[&["subscription"], args, &["demo/jobs", "--url", &url]].concat());
        assert!(refusal.fails_with(1).contains("hint: upgrade the server"));
        assert!(requests.join().unwrap().iter().all(|request| request.starts_with("GET ")));
    }
}

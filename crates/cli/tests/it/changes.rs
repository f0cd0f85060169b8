//! `headwater changes`.

use serde_json::json;

use crate::fake::{answer, cut_off, serve};
use crate::support::{DEMO, Directory, Running, Server, json, lines, run, signal};

#[test]
fn a_token_lists_only_later_changes() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for name in ["demo/a1", "demo/a2", "demo/a3", "demo/b"] {
        server.run(&["create", name]).ok();
    }
    let all = server.run(&["changes", "demo", "--prefix", "a"]);
    assert_eq!(all.stdout.lines().count(), 3, "{all:?}");
    server.run(&["append", "demo/a1", "x"]).ok();
    server.run(&["delete", "demo/a2"]).ok();
    server.run(&["close", "demo/b"]).ok();

    let next = all.stderr.strip_prefix("next: headwater ").expect("a command");
    let changed = server.run(&next.split_whitespace().collect::<Vec<_>>()).ok();
    let mut rows: Vec<Vec<&str>> =
        changed.lines().map(|row| row.split('\t').take(2).collect()).collect();
    rows.sort();
    assert_eq!(rows, [["a1", "Open"], ["a2", "Deleted"]]);

    let named = lines(&server.run(&["changes", "demo", "--stream=b", "--json"]).ok());
    assert_eq!(named[..2], [json!({"complete": true}), server.json(&["ls", "demo", "--prefix=b"])]);
    assert!(named.len() == 3 && named[2]["next"].is_string(), "{named:?}");
    server.run(&["changes", "none", "--follow"]).fails_with(3);
}

#[test]
fn following_survives_a_killed_server_and_ends_with_the_next_command() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let mut follower = Running::start(&server, &["changes", "demo", "--after=now", "-f", "--json"]);
    assert!(json(&follower.line())["next"].is_string());
    server.run(&["create", "demo/before"]).ok();
    assert_eq!(json(&follower.line())["stream_id"], "before");

    let listen = server.url.replace("http://", "--listen=");
    drop(server);
    let server = Server::spawn(&directory, &["serve", &listen]);
    server.run(&["create", "demo/after"]).ok();
    assert!((0..10).any(|_| json(&follower.line())["stream_id"] == "after"));
    signal(&follower.child, "INT");
    let (code, _, output) = follower.end();
    assert_eq!(code, Some(130), "{output}");
    assert!(output.contains("next: headwater changes demo --after "), "{output}");
}

#[test]
fn a_long_response_is_streamed_and_its_token_is_used_only_when_complete() {
    let changes = |next: &str, count: usize| {
        let streams = vec![r#"{"stream_id":"a"}"#; count].join(",");
        answer("200 OK", "", &format!(r#"{{"next":"{next}","streams":[{streams}]}}"#))
    };
    let (url, serving) = serve(vec![
        changes("first", 0),
        cut_off(&changes("broken", 2_500), 9),
        changes("idle", 0),
        answer("404 Not Found", "", ""),
    ]);
    let run = run(&["changes", "demo", "--follow", "--json", "--url", &url]);
    assert_eq!((run.code, run.stdout.lines().count()), (Some(3), 1 + 2_000), "{}", run.stderr);
    let poll = |token| format!("GET /-/changes/demo?after={token}&live=long-poll HTTP/1.1");
    assert_eq!(serving.join().expect("it served")[1..], ["first", "first", "idle"].map(poll));
}

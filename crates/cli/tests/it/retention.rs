//! Retention rules, and the commands that meet a stream without its beginning.

use serde_json::Value;

use crate::support::{DEMO, Directory, Server, eventually, run};

/// Creates `demo/log` with the messages 1 to 5, and waits until a rule has left the last two.
pub(crate) fn trimmed_log(server: &Server) {
    server.create_json("demo/log", "[1,2,3,4,5]");
    server.run(&["retention-rule", "demo/log", "max-messages=2"]).ok();
    eventually("the rule", || server.json(&["head", "demo/log"])["record_first"] == 3);
}

#[test]
fn rules_are_set_inherited_shown_and_removed() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let rule = |args: &[&str]| server.json(args)["retention_rule"].clone();
    assert_eq!(rule(&["bucket", "create", "logs", "--retention", "max-age=7d"]), "max-age=7d");
    server.run(&["create", "logs/a"]).ok();
    assert_eq!(rule(&["retention-rule", "logs", "max-age=24h"]), "max-age=1d");
    assert_eq!([rule(&["bucket", "show", "logs"]), rule(&["ls"])], ["max-age=1d"; 2]);
    assert_eq!([rule(&["head", "logs/a"]), rule(&["ls", "logs"])], ["max-age=7d"; 2]);

    for name in ["logs/b", "/v1/stream/b"] {
        server.run(&["create", name, "--retention", "max-bytes=1GiB"]).ok();
        let output = server.run(&["retention-rule", name, "7d"]).fails_with(1);
        assert!(output.contains("hint: `headwater retention-rule --help`"), "{output}");
        assert_eq!(rule(&["head", name]), "max-bytes=1GiB");
        assert_eq!(rule(&["retention-rule", name, "none"]), Value::Null);
        assert_eq!(rule(&["head", name]), Value::Null);
    }
}

#[test]
fn head_and_ls_show_the_subscription_that_blocks_retention() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["subscription", "create", "demo/mail", "--stream=a", "--wake-stream=w"]).ok();
    server.create_json("demo/a", "[1,2]");
    server.run(&["retention-rule", "demo/a", "max-messages=1, max-unacked-age=1d"]).ok();
    for args in [["head", "demo/a"], ["ls", "demo"]] {
        eventually("waiting", || server.json(&args)["retention_waits_for"] == "subscription=mail");
    }
}

#[test]
fn read_and_tail_begin_at_the_retained_offset_or_the_snapshot() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    trimmed_log(&server);
    server.run(&["close", "demo/log"]).ok();
    let read = server.run(&["read", "demo/log"]);
    assert!(read.stderr.contains("starting at offset 00000000000000000006"), "{}", read.stderr);
    assert_eq!(read.ok(), "[4,5]");
    let tail = |flags: &[&str]| server.run(&[&["tail", "demo/log"], flags].concat());
    assert_eq!(tail(&["--offset=-1"]).ok(), "4\n5\n");
    let refused = tail(&["--offset=2"]).fails_with(3);
    assert!(refused.contains("`headwater tail demo/log --offset oldest`"), "{refused}");
    assert_eq!(server.run(&["read", "demo/log", "--offset=oldest"]).ok(), "[4,5]");
    for command in [
        &["bootstrap"][..],
        &["bootstrap", "--json"],
        &["snapshot", "get"],
        &["tail", "--bootstrap"],
        &["read", "--offset=2"],
    ] {
        let run = server.run(&[command, &["demo/log"]].concat());
        assert!(run.stdout.is_empty(), "{command:?}");
        let output = run.fails_with(3);
        assert!(output.contains("no snapshot covers"), "{command:?}: {output}");
        assert!(output.contains("hint: `headwater read demo/log`"), "{command:?}: {output}");
    }
    assert_eq!(server.json(&["snapshot", "show", "demo/log"])["placeholder"], true);

    let put = ["snapshot", "put", "demo/log", "-", "--record=4", "--content-type=application/json"];
    server.run_with(&put, b"{\n\"sum\":10}\n").ok();
    assert!(tail(&["--offset=2"]).fails_with(3).contains("`headwater tail demo/log --bootstrap`"));
    for start in ["--offset=2", "--record=0", "--json"] {
        assert_eq!(tail(&[start, "--bootstrap"]).ok(), "{ \"sum\":10}\n5\n");
    }
    assert_eq!(tail(&["--offset=oldest", "--bootstrap"]).ok(), "4\n5\n");
    assert_eq!(tail(&["--record=3", "--bootstrap"]).ok(), "4\n5\n");
    server.run_with(&["snapshot", "put", "demo/log", "-", "--record=5"], b"\xff\0").ok();
    assert_eq!(tail(&["--bootstrap"]).ok(), "\"/wA=\"\n");
}

#[test]
fn a_restored_stream_has_its_own_rule_which_keeps_trimming() {
    let (directory, backup) = (Directory::new(), Directory::new());
    let server = Server::start(&directory, DEMO);
    trimmed_log(&server);
    server.create_json("demo/all", "[1,2]");
    run(&["backup", "--data-dir", directory.text(), backup.text()]).ok();
    server.run(&["bucket", "create", "again", "--retention", "max-messages=1"]).ok();

    let restore = || server.run(&["restore-stream", backup.text(), "demo", "--as", "again"]);
    let output = restore().stderr;
    assert!(output.contains("again/log: the source had discarded its first messages"), "{output}");
    assert_eq!(restore().ok(), "", "both exist");
    assert_eq!(server.json(&["head", "again/all"])["retention_rule"], Value::Null);
    assert_eq!(server.run(&["read", "again/log"]).ok(), "[4,5]");
    server.run(&["append", "again/log", "6"]).ok();
    eventually("the rule", || server.run(&["read", "again/log"]).ok() == "[5,6]");
}

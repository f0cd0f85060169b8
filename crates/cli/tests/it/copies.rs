//! Copies by `import` and `restore-stream` behave like their sources, or the command says why not.

use serde_json::{Value, json};

use crate::fake::{answer, no_producers, serve};
use crate::import::{document, settings};
use crate::retention::trimmed_log;
use crate::support::{DEMO, Directory, Run, Server, eventually, json, lines, run};
use crate::wire::Wire;

pub(crate) fn backup(directory: &Directory) -> Directory {
    let out = Directory::new();
    run(&["backup", "--data-dir", directory.text(), out.text()]).ok();
    out
}

/// Calls `check` for each command that copies the bucket `demo`, with a new server and a function
/// that runs the command there.
fn for_each_command(
    source: &Server,
    directory: &Directory,
    check: impl Fn(&Server, &dyn Fn(&[&str]) -> Run),
) {
    let (url, saved) = (format!("{}/demo", source.url), backup(directory));
    for command in [&["import", &url][..], &["restore-stream", saved.text(), "demo"]] {
        let directory = Directory::new();
        let target = Server::start(&directory, &[]);
        check(&target, &|flags| target.run(&[command, &["--json"], flags].concat()));
    }
}

fn publish(server: &Server, stream: &str, offset: &str, body: &str) {
    server
        .run_with(&["snapshot", "put", stream, "-", "--offset", offset, "--yes"], body.as_bytes())
        .ok();
}

fn wait_for_first_record(server: &Server, stream: &str, record: u64) {
    eventually("the rule", || server.json(&["head", stream])["record_first"] == record);
}

/// Imports `demo/log` as `demo/copy`.
fn import(server: &Server) -> Run {
    server.run(&["import", &format!("{}/demo/log", server.url), "--as=demo/copy", "--json"])
}

#[test]
fn copies_keep_offsets_records_marks_and_each_kind_of_snapshot() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    document(&source);
    for (name, offset, body) in
        [("/ds/demo/template", "0", "t"), ("/ds/demo/empty", "4", ""), ("demo/kept", "2", "")]
    {
        source.create_json(name, "[1,2]");
        publish(&source, name, offset, body);
    }
    trimmed_log(&source);
    source.run(&["fork", "demo/log", "demo/a%2Fb"]).ok();
    Wire::open(&source).send("PUT", "/demo/marked", &[("stream-imported", "true")], b"x");
    source.run(&["retention-rule", "demo", "max-messages=1"]).ok();
    for_each_command(&source, &directory, |target, copy| {
        // Publishing on /ds would discard the first message of demo/kept.
        assert_eq!(lines(&copy(&["--as=/ds/demo"]).ok()).len(), 7);
        copy(&[]).ok();
        for name in ["doc", "template", "empty", "kept", "log", "a%2Fb", "marked"] {
            let name = format!("demo/{name}");
            assert_eq!(settings(target, &name), settings(&source, &name));
            assert_eq!(target.run(&["read", &name]).ok(), source.run(&["read", &name]).ok());
            let [copied, original] = [target, &source].map(|it| it.run(&["bootstrap", &name]));
            assert_eq!((copied.code, copied.stdout), (original.code, original.stdout));
        }
        assert_eq!(target.json(&["head", "demo/log"])["snapshot_placeholder"], true);
        assert_eq!(target.json(&["head", "demo/marked"])["imported"], true);
        assert_eq!(Wire::open(target).ask("GET", "/demo/template?offset=-1", b"").0, 410);
        assert_eq!(target.json(&["ls"])["retention_rule"], "max-messages=1");
    });
}

#[test]
fn rule_that_waits_for_subscriptions_is_set_only_with_all_rules() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    let rule = "max-messages=1, max-unacked-age=1d";
    source.run(&["subscription", "create", "demo/mail", "--stream=a", "--wake-stream=w"]).ok();
    source.create_json("demo/a", "[1,2,3]");
    source.run(&["retention-rule", "demo/a", rule]).ok();
    for_each_command(&source, &directory, |target, copy| {
        target.run(&["bucket", "create", "demo", "--retention=max-bytes=1"]).ok();
        let first = copy(&[]);
        for part in ["--all-rules", "not copied: mail", "rule of demo: max-bytes=1", "producers"] {
            assert!(first.stderr.contains(part), "{part}: {first:?}");
        }
        assert_eq!(json(&first.ok())["differences"], json!(["rule_omitted"]));
        assert_eq!(target.json(&["head", "demo/a"])["retention_rule"], Value::Null);
        assert_eq!(target.run(&["read", "demo/a"]).ok(), "[1,2,3]");
        copy(&["--all-rules"]).ok();
        assert_eq!(target.json(&["head", "demo/a"])["retention_rule"], rule);
    });
}

#[test]
fn expired_streams_are_copied_without_expiry_and_counted_by_restore() {
    let (directory, restored) = (Directory::new(), Directory::new());
    let source = Server::start(&directory, &["--bucket=demo", "--paused"]);
    let expired = [("stream-expires-at", "2020-01-01T00:00:00Z")];
    Wire::open(&source).send("PUT", "/demo/a", &expired, b"x");
    source.run(&["create", "demo/b", "--ttl=1d", "--retention=max-age=1d"]).ok();
    for_each_command(&source, &directory, |target, copy| {
        let rows = lines(&copy(&[]).ok());
        assert_eq!(rows[0]["differences"], json!(["expiry_omitted"]));
        assert_eq!(rows[1]["differences"], json!(["ages_restart", "ttl_restarts"]));
        assert_eq!(target.run(&["read", "demo/a"]).ok(), "x");
    });
    let counts =
        json(&run(&["restore", backup(&directory).text(), restored.text(), "--json"]).ok());
    assert_eq!(
        ["retention_rules", "expiries", "expired"].map(|name| counts[name].clone()),
        [1, 2, 1]
    );
}

#[test]
fn restore_names_receivers_and_the_paused_flag() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let restore =
        || run(&["restore", backup(&directory).text(), Directory::new().text(), "--json"]);
    assert_eq!(restore().stderr, "");
    let webhook = format!("--webhook={}/secret", server.url);
    for (name, to) in
        [("demo/a", &*webhook), ("demo/b", &webhook), ("/v1/stream/c", "--wake-stream=w")]
    {
        server.run(&["subscription", "create", name, "--stream=none", to]).ok();
    }
    server.run(&["subscription", "pause", "demo/b"]).ok();
    let done = restore();
    for part in ["webhooks to 127.0.0.1:", "signing key", "headwater serve --paused"] {
        assert!(done.stderr.contains(part) && !done.stderr.contains("secret"), "{part}: {done:?}");
    }
    let counts = json(&done.ok());
    assert!(counts["webhooks"] == 1 && counts["pull_wakes"] == 1, "{counts}");
    assert_eq!(counts["pools"], 0);
}

#[test]
fn restore_stream_reports_an_existing_stream_with_other_content_of_the_same_length() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["bucket", "create", "copy"]).ok();
    for (name, array) in [("demo/a", "1"), ("demo/b", "2"), ("copy/a", "1"), ("copy/b", "3")] {
        server.create_json(name, array);
    }
    let output = server
        .run(&["restore-stream", backup(&directory).text(), "demo", "--as=copy"])
        .fails_with(4);
    assert!(
        output.contains("copy/a already exists") && output.contains("skipped copy/b"),
        "{output}"
    );
}

#[test]
fn repeated_restore_stream_sets_no_removed_rule_and_notes_discarded_messages() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1,2]");
    server.create_json("demo/b", "[1,2]");
    server.run(&["retention-rule", "demo/a", "max-age=1d"]).ok();
    publish(&server, "demo/b", "2", "state");
    let saved = backup(&directory);
    let restore = |name| server.run(&["restore-stream", saved.text(), "demo", "--as", name]);
    restore("copy").ok();
    server.run(&["retention-rule", "copy/a", "none"]).ok();
    assert!(!restore("copy").fails_with(4).contains("has discarded"));
    assert_eq!(server.json(&["head", "copy/a"])["retention_rule"], Value::Null);
    server.run(&["retain", "demo/b", "2"]).ok();
    let output = restore("demo").stderr;
    assert!(output.contains("note: demo/b: the existing stream has discarded"), "{output}");
}

#[test]
fn a_copy_that_would_not_have_the_offsets_of_its_source_is_refused() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1,2]");
    publish(&server, "/ds/demo/a", "2", "state");
    let saved = backup(&directory);
    let (url, serving) = serve(vec![
        answer("201 Created", "Stream-Next-Offset: 0\r\nStream-Incarnation: a-1\r\n", ""),
        answer("204 No Content", "", ""),
    ]);
    let error = run(&["restore-stream", saved.text(), "demo/a", "--url", &url]).fails_with(1);
    assert!(error.contains("begins at offset 0, not at 2"), "{error}");
    assert!(serving.join().expect("it served")[1].starts_with("DELETE"));
}

#[test]
fn import_returns_later_messages_to_a_stream_that_is_itself_a_copy() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let copy = |from, to| server.run(&["import", &format!("{}/{from}", server.url), "--as", to]);
    server.create_json("demo/a", "[1]");
    copy("demo/a", "demo/b").ok();
    copy("demo/b", "demo/c").ok();
    server.run(&["append", "demo/c", "2"]).ok();
    copy("demo/c", "demo/b").ok();
    assert_eq!(server.run(&["read", "demo/b"]).ok(), "[1,2]");
}

#[test]
fn repeated_import_reports_a_trim_that_the_rule_of_the_copy_does_not_repeat() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/log", "[1,2]");
    server.run(&["retention-rule", "demo/log", "max-messages=9"]).ok();
    import(&server).ok();
    publish(&server, "/ds/demo/log", "2", "state");
    assert_eq!(json(&import(&server).ok())["differences"], json!(["own_retention"]));
}

#[test]
fn import_starts_again_if_the_snapshot_is_replaced_meanwhile() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/log", "[1,2]");
    publish(&server, "demo/log", "4", "new");
    let digest = server.json(&["head", "demo/log"])["snapshot_digest"].clone();
    let ok = |kind: &str, snapshot: u64, body| {
        let headers = format!(
            "Content-Type: application/{kind}\r\nStream-Incarnation: a-1\r\n\
             Stream-Next-Offset: 4\r\nStream-Snapshot-Offset: {snapshot}\r\n\
             Stream-Snapshot-Digest: {}\r\n",
            digest.as_str().expect("a text")
        );
        answer("200 OK", &headers, body)
    };
    let page = ok("vnd.headwater.frames", 4, "\0\0\0\x011\0\0\0\x012");
    let (head, missing) = (ok("json", 4, ""), answer("404 Not Found", "", ""));
    let version = answer("200 OK", "", r#"{"name":"headwater"}"#);
    let first =
        [version, ok("json", 2, ""), no_producers(), page.clone(), missing.clone(), head.clone()];
    let second =
        [head, no_producers(), page, ok("octet-stream", 4, ""), ok("octet-stream", 4, "new")];
    let settings = [ok("json", 4, "{}"), missing.clone(), missing];
    let (url, _serving) = serve([&first[..], &second, &settings].concat());
    server.run(&["import", &format!("{url}/demo/copy")]).ok();
    assert_eq!(server.run(&["snapshot", "get", "demo/copy"]).ok(), "new");
    assert_eq!(server.run(&["read", "demo/copy"]).ok(), "[1,2]");
}

#[test]
fn repeated_import_continues_after_trims_and_fails_at_a_gap() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    trimmed_log(&server);
    import(&server).ok();
    let onto_itself = server.run(&["import", &format!("{}/demo/log", server.url)]);
    assert!(onto_itself.fails_with(4).contains("the source itself"));
    // After the second append, the streams have no message in common.
    for (more, first, left) in [("6", 4, "[5,6]"), ("[7,8]", 6, "[7,8]")] {
        server.run(&["append", "demo/log", more]).ok();
        wait_for_first_record(&server, "demo/log", first);
        import(&server).ok();
        wait_for_first_record(&server, "demo/copy", first);
        assert_eq!(server.run(&["read", "demo/copy"]).ok(), left);
    }
    server.run(&["append", "demo/log", "[9,7,8]"]).ok();
    wait_for_first_record(&server, "demo/log", 9);
    let output = import(&server).fails_with(4);
    assert!(output.contains("gap: the source has discarded offsets 16 to 18"), "{output}");
    assert_eq!(server.json(&["head", "demo/copy"])["retention_rule"], "max-messages=2");
}

#[test]
fn repeated_import_continues_a_trimmed_copy_unless_the_source_was_recreated() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/log", "[1,1]");
    import(&server).ok();
    publish(&server, "/ds/demo/copy", "4", "own");
    server.run(&["append", "demo/log", "1"]).ok();
    assert_eq!(
        json(&import(&server).ok())["differences"],
        json!(["own_snapshot", "own_retention"])
    );
    server.run(&["delete", "demo/log"]).ok();
    server.create_json("demo/log", "[2,2,1,2]");
    assert!(import(&server).fails_with(4).contains("re-created"));
    assert_eq!(server.run(&["read", "demo/copy"]).ok(), "[1]");
}

#[test]
fn repeated_import_applies_removed_settings_and_a_replaced_snapshot() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/log", "[1,2]");
    for (rule, attributes, state) in
        [("max-messages=9", r#"{"a":1}"#, "old"), ("none", "{}", "new")]
    {
        server.run(&["retention-rule", "demo/log", rule]).ok();
        server.run(&["attrs", "set", "demo/log", attributes]).ok();
        publish(&server, "/ds/demo/log", "2", state);
        import(&server).ok();
        assert_eq!(settings(&server, "demo/copy"), settings(&server, "demo/log"));
        assert_eq!(json(&server.run(&["attrs", "get", "demo/copy"]).ok()), json(attributes));
    }
}

#[test]
fn import_continues_a_stream_that_names_no_source_only_by_common_messages_at_the_same_offsets() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/log", "[1,2,3,4]");
    publish(&server, "/ds/demo/log", "4", "state");
    for (old, is_continued) in
        [("[1,2,3]", true), ("[3]", false), ("[3,4,5]", false), ("[1,2]", false), ("[]", false)]
    {
        server.create_json("demo/copy", old);
        let (code, content) = if is_continued { (0, "[1,2,3,4]") } else { (4, old) };
        assert_eq!(import(&server).code, Some(code), "{old}");
        assert_eq!(server.run(&["read", "demo/copy"]).ok(), content);
        server.run(&["delete", "demo/copy"]).ok();
    }
}

#[test]
fn array_messages_pass_unchanged_through_read_and_append() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let messages = "[[1,2],[],[[3]],4]";
    server.create_json("demo/a", messages);
    let text = server.run(&["read", "demo/a", "--json"]).ok();
    for (name, mode) in [("demo/lines", "--lines"), ("demo/batch", "--batch")] {
        server.create_json(name, "[]");
        server.run_with(&["append", name, mode, "--keep-arrays"], text.as_bytes()).ok();
        assert_eq!(server.run(&["read", name]).ok(), messages);
    }
    server.run(&["append", "demo/a", "--keep-arrays", "[5],[6]"]).fails_with(1);
    server.run(&["append", "demo/a", "--keep-arrays", " [5,6]"]).ok();
    assert!(server.run(&["append", "demo/a", "--lines", "[7,8]"]).stderr.contains("--keep-arrays"));
    assert_eq!(server.run(&["bootstrap", "demo/a"]).ok(), text + "[5,6]\n7\n8\n");
}

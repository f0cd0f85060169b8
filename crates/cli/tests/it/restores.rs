//! After `restore` and `restore-stream`, bills, limits and saved cursors are right or are refused.

use std::fs;

use serde_json::{Value, json};

use crate::append::forward;
use crate::embedded::JWT_KEYS;
use crate::fake::{answer, listen};
use crate::support::{DEMO, Directory, Server, bearer, finish, json, lines, run};
use crate::wire::Wire;

fn backup(directory: &Directory) -> Directory {
    let out = Directory::new();
    run(&["backup", directory.text(), out.text()]).ok();
    out
}

/// Starts a server on a restore of `saved` into `directory`.
fn restored(saved: &Directory, directory: &Directory) -> Server {
    run(&["restore", saved.text(), directory.text()]).ok();
    run(&["go-live", directory.text()]).ok();
    Server::start(directory, &[])
}

fn get(server: &Server, path: &str) -> (u16, Value) {
    let (status, body) = Wire::open(server).ask("GET", path, b"");
    (status, serde_json::from_slice(&body).expect("JSON"))
}

fn next_cursor(server: &Server, path: &str) -> String {
    get(server, path).1["next_cursor"].as_str().expect("a cursor").to_owned()
}

#[test]
fn restore_stream_brings_back_a_full_bucket_with_its_limits_and_bills_nothing() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1,[2]]");
    server.run_with(&["snapshot", "put", "demo/a", "-", "--offset", "2"], b"state").ok();
    server.run(&["create", "demo/b", "--data=text"]).ok();
    server.run(&["limits", "set", "demo", "--max-bytes=3", "--max-streams=1"]).ok();
    let (saved, limits) = (backup(&directory), get(&server, "/-/limits/demo"));
    let restore = |name| server.run(&["restore-stream", saved.text(), name, "--json"]);
    for (name, stored) in [("demo/b", 4), ("demo", 15)] {
        server.run(&["bucket", "rm", "demo", "--with-streams", "--yes"]).ok();
        assert_eq!(lines(&restore(name).ok())[0]["differences"], json!([]));
        assert_eq!(get(&server, "/-/limits/demo"), limits);
        let usage = server.json(&["usage", "demo"]);
        assert_eq!([&usage["stored_bytes"], &usage["appended_bytes"]], [stored, 0]);
    }
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "[1,[2]]");

    server.run(&["limits", "set", "demo", "--max-streams=7"]).ok();
    let notes = restore("demo").stderr;
    assert!(notes.contains("`headwater limits set demo --max-streams 1`"), "{notes}");
    assert_eq!(get(&server, "/-/limits/demo").1["max_streams"], 7);
}

#[test]
fn restore_stream_skips_scope_streams_unless_one_is_named() {
    let [directory, work] = [(); 2].map(|()| Directory::new());
    let key = ["key", "create", "--scope=*:admin", "--json", "--data-dir", directory.text()];
    let admin = bearer(&json(&run(&key).ok()));
    let keys = format!("{}/keys.json", work.text());
    fs::write(&keys, JWT_KEYS).expect("a file");
    let template = "--jwt-scope-stream=demo/scopes.{sub}";
    let server =
        Server::start(&directory, &["--auth", "--bucket=demo", "--jwt-keys", &keys, template]);
    let with = |args: &[&str]| finish(server.client(args).env("STREAM_AUTH", &admin));
    let names = |bucket| -> Value {
        let streams = lines(&with(&["ls", bucket, "--json"]).ok());
        streams.iter().map(|stream| stream["stream_id"].clone()).collect()
    };
    for (name, data) in [("demo/doc", "1"), ("demo/scopes.bob", r#"{"scopes":["demo/doc:read"]}"#)]
    {
        with(&["create", name, "--content-type=application/json", "--data", data]).ok();
    }
    let saved = backup(&directory);
    let restore = |args: &[&str]| with(&[&["restore-stream", saved.text()], args].concat());
    let address = server.url.replace("http://", "");
    let without_me = listen(move |request| {
        if request.line.contains("/-/me") {
            return answer("404 Not Found", "", "").into();
        }
        forward(&address, request)
    });
    for url in [&server.url, &without_me] {
        with(&["bucket", "rm", "demo", "--with-streams"]).ok();
        let done = restore(&["demo", "--url", url]);
        assert!(done.stderr.contains("note: demo/scopes.bob: skipped"), "{done:?}");
        done.ok();
        assert_eq!(names("demo"), json!(["doc"]));
    }
    restore(&["demo", "--as=copy"]).ok();
    restore(&["demo/scopes.bob"]).ok();
    for bucket in ["copy", "demo"] {
        assert_eq!(names(bucket), json!(["doc", "scopes.bob"]));
    }
}

#[test]
fn restore_stream_brings_back_an_empty_bucket() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["limits", "set", "demo", "--max-streams=1"]).ok();
    server.run(&["restore-stream", backup(&directory).text(), "demo", "--as=copy"]).ok();
    assert_eq!(get(&server, "/-/limits/copy").1["max_streams"], 1);
}

#[test]
fn restore_stream_with_a_customers_key_says_that_it_is_billed() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let with = |key: &str, args: &[&str]| finish(server.client(args).env("STREAM_AUTH", key));
    let key = with(&admin, &["key", "create", "--scope=demo:read,append,create", "--json"]);
    let customer = bearer(&json(&key.ok()));
    with(&customer, &["create", "demo/a", "--data=text"]).ok();
    let saved = backup(&directory);
    let done =
        with(&customer, &["restore-stream", saved.text(), "demo/a", "--as=demo/b", "--json"]);
    assert_eq!(json(&done.ok())["differences"], json!(["counted_as_appended"]));
    assert_eq!(json(&with(&admin, &["usage", "demo", "--json"]).ok())["appended_bytes"], 8);
}

#[test]
fn a_restore_changes_the_incarnation_of_the_usage_and_records_its_totals() {
    let [directory, copy] = [(); 2].map(|()| Directory::new());
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--data=text"]).ok();
    let saved = backup(&directory);
    server.run(&["append", "demo/a", "lost"]).ok();
    let before = server.json(&["usage", "demo"]);
    drop(server);
    assert_eq!(Server::start(&directory, &[]).json(&["usage", "demo"]), before);

    let server = restored(&saved, &copy);
    assert_ne!(server.json(&["usage", "demo"])["incarnation"], before["incarnation"]);
    let record = lines(&server.run(&["audit", "--bucket=demo", "--json"]).ok()).remove(1);
    assert_eq!(record["action"], "restore");
    assert_eq!(record["details"], json!({ "appended_bytes": 4, "read_bytes": 0 }));
}

#[test]
fn after_a_restore_the_audit_cursor_is_refused_and_other_cursors_miss_nothing() {
    let [directory, copy] = [(); 2].map(|()| Directory::new());
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--data=text"]).ok();
    for fork in ["demo/b", "demo/c", "demo/d"] {
        server.run(&["fork", "demo/a", fork]).ok();
    }
    let saved = backup(&directory);
    let pages = ["/demo/a/forks?limit=1", "/demo/streams?limit=1"];
    let pages = pages.map(|first| format!("{first}&after={}", next_cursor(&server, first)));
    let names = |server| {
        let [forks, streams] = pages.each_ref().map(|page| get(server, page).1);
        json!([forks["forks"][0]["path"], streams["streams"][0]["stream_id"]])
    };
    let audit = format!("/-/audit-log?after={}", next_cursor(&server, "/-/audit-log"));
    let token = get(&server, "/-/changes/demo").1["next"].take();

    let later = restored(&saved, &copy);
    assert_eq!(names(&later), names(&server));
    let (status, problem) = get(&later, &audit);
    assert_eq!((status, &problem["code"]), (409, &json!("CURSOR_OUTDATED")));
    let changes = format!("/-/changes/demo?after={}", token.as_str().expect("a token"));
    assert_eq!(get(&later, &changes).1["complete"], true);
}

#[test]
fn a_restore_ends_leases_so_that_no_ack_skips_new_messages() {
    let [directory, copy] = [(); 2].map(|()| Directory::new());
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/w"]).ok();
    let flags = ["--pattern=a", "--wake-stream=w", "--lease=10m"];
    server.run(&[&["subscription", "create", "demo/mail"], &flags[..]].concat()).ok();
    server.run(&["create", "demo/a", "--data=text"]).ok();
    let claim = ["subscription", "claim", "demo/mail", "--worker=one", "--json"];
    let wake = server.run(&claim).ok();
    let server = restored(&backup(&directory), &copy);
    server.run_with(&["subscription", "ack", "demo/mail", "-"], wake.as_bytes()).fails_with(4);
    assert_ne!(json(&server.run(&claim).ok())["wake_id"], json(&wake)["wake_id"]);
}

//! The commands that show details: `info`, `forks`, `producers`, `boundary`, `stats`, `whoami`.

use serde_json::json;

use crate::support::{Directory, Server, eventually, finish, json, lines};

#[test]
fn a_stream_shows_its_forks_producers_boundaries_and_size() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let run = |line: &str| server.run(&line.split(' ').collect::<Vec<_>>()).ok();
    server.create_json("demo/a", "[1,22]");
    run("append demo/a 333 --producer-id p --producer-epoch 4 --producer-seq 0");
    run("fork demo/a /v1/stream/b --offset 2");

    assert!(run("forks demo/a").starts_with("/v1/stream/b\t2\t"));
    assert!(run("producers demo/a").starts_with("p\t4\t0\t"));
    assert_eq!(json(&run("info /v1/stream/b --json"))["source_path"], "/demo/a");
    let boundary = json!({ "offset": format!("{:020}", 5), "record": 2 });
    assert_eq!(json(&run("boundary demo/a 7 --json")), boundary);
    assert_eq!(run("bucket ls --bytes"), "demo\t1\t9\n");
    server.run(&["forks", "demo/none"]).fails_with(3);

    assert_eq!(run("read demo/a --since 1h --json"), "1\n22\n333\n");
    assert_eq!(run("read demo/a --since 2999-01-01T00:00:00Z --json"), "");
    run("close demo/a");
    assert_eq!(run("tail demo/a --since 1h"), "1\n22\n333\n");
    eventually("a sample", || !run("stats").is_empty());
    assert_eq!(lines(&run("stats --limit 1 --json"))[0]["live_readers"], 0);
}

#[test]
fn the_error_for_a_held_name_leads_to_the_forks_that_hold_it() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    server.create_json("demo/a", "[1]");
    server.run(&["fork", "demo/a", "demo/b"]).ok();
    server.run(&["delete", "demo/a"]).ok();
    let error = server.run(&["create", "demo/a"]).fails_with(4);
    assert!(error.contains("`headwater forks demo/a`"), "{error}");
    assert_eq!(server.json(&["forks", "demo/a"])["path"], "/demo/b");
}

#[test]
fn whoami_shows_the_scopes_of_the_credential() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let whoami = |auth: &str| finish(server.client(&["whoami", "--json"]).env("STREAM_AUTH", auth));
    assert_eq!(json(&whoami(&admin).ok())["scopes"], json!(["*:admin"]));
    whoami("Bearer wrong").fails_with(5);
}

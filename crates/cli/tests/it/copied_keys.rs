//! `restore-stream` and `import` copy idempotency keys, or say that they have not.

use std::ops::Range;

use serde_json::{Value, json};

use crate::copies::backup;
use crate::support::{DEMO, Directory, Server, json};
use crate::wire::Wire;

const STREAM: &str = "demo/account";
const JSON: &str = "application/json";

/// Appends `body` with the key `pay-{number}`. The status is 200, or 204 for a duplicate.
fn pay(server: &Server, number: u32, content_type: &str, body: &str) -> u16 {
    let key = format!("pay-{number}");
    let headers = [
        ("content-type", content_type),
        ("producer-id", &key),
        ("producer-epoch", "0"),
        ("producer-seq", "0"),
    ];
    Wire::open(server).send("POST", "/demo/account", &headers, body.as_bytes()).status
}

/// Appends two messages with a key for each of `numbers`, and one without a key after them.
fn pay_all(server: &Server, numbers: Range<u32>) {
    Wire::open(server).send("PUT", "/demo/account", &[("content-type", JSON)], b"");
    let appends = numbers.flat_map(|number| {
        let key = json!({ "id": format!("pay-{number}"), "epoch": 0, "seq": 0 });
        [
            json!({ "stream": "account", "messages": [number, 0], "producer": key }),
            json!({ "stream": "account", "messages": ["no key"] }),
        ]
    });
    for appends in appends.collect::<Vec<_>>().chunks(1000) {
        let body = json!({ "appends": appends }).to_string();
        let headers = [("content-type", JSON)];
        let answer = Wire::open(server).send("POST", "/-/append/demo", &headers, body.as_bytes());
        assert_eq!(answer.status, 200);
    }
}

/// Each key with its first record and the one after its last.
fn keys(server: &Server) -> Vec<Value> {
    let (_, body) = Wire::open(server).ask("GET", "/demo/account/producers?limit=1000", b"");
    let page = json(str::from_utf8(&body).expect("text"));
    let producers = page["producers"].as_array().expect("a list").iter();
    producers.map(|it| json!([it["producer_id"], it["record_start"], it["record_next"]])).collect()
}

/// Calls `check` for each command, with a new server that has `flags` and a copy of the stream,
/// the name of the command, and the differences that it has reported.
fn for_each_copy(
    (source, directory): (&Server, &Directory),
    flags: &[&str],
    check: impl Fn(&Server, &str, &Value),
) {
    let (url, saved) = (format!("{}/{STREAM}", source.url), backup(directory));
    for command in [&["import", &url][..], &["restore-stream", saved.text(), STREAM]] {
        let directory = Directory::new();
        let target = Server::start(&directory, flags);
        let differences = &target.json(command)["differences"];
        assert_eq!(target.run(&["read", STREAM]).ok(), source.run(&["read", STREAM]).ok());
        check(&target, command[0], differences);
    }
}

fn omits_keys(differences: &Value) -> bool {
    differences.as_array().expect("a list").contains(&json!("keys_omitted"))
}

#[test]
fn a_copy_has_each_key_with_its_records() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    // More than one request takes.
    pay_all(&source, 0..700);
    for_each_copy((&source, &directory), &[], |target, command, differences| {
        assert_eq!(*differences, json!([]));
        assert_eq!(keys(target), keys(&source));
        assert_eq!([0, 699, 700].map(|number| pay(target, number, JSON, "1")), [204, 204, 200]);
        if command == "restore-stream" {
            assert_eq!(target.json(&["usage", "demo"])["appended_bytes"], 2);
        }
    });
}

#[test]
fn a_copy_keeps_the_newest_keys_and_leaves_room_for_others() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    pay_all(&source, 0..30);
    for_each_copy((&source, &directory), &["--max-producers=10"], |target, _, differences| {
        assert!(omits_keys(differences));
        assert!((25..30).all(|number| pay(target, number, JSON, "1") == 204));
        assert!((30..35).all(|number| pay(target, number, JSON, "1") == 200));
    });
}

#[test]
fn a_copy_reports_the_keys_of_discarded_messages() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    pay_all(&source, 0..3);
    // The second key keeps one of its two messages.
    source
        .run_with(&["snapshot", "put", "/ds/demo/account", "-", "--record=4", "--yes"], b"s")
        .ok();
    for_each_copy((&source, &directory), &[], |target, _, differences| {
        assert!(omits_keys(differences));
        assert_eq!(keys(target), [json!(["pay-1", 4, 5]), json!(["pay-2", 6, 8])]);
    });
}

#[test]
fn the_keys_of_a_text_stream_are_restored_and_import_reports_them() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    source.run(&["create", STREAM, "--content-type=text/plain"]).ok();
    assert_eq!(pay(&source, 1, "text/plain", "one"), 200);
    for_each_copy((&source, &directory), &[], |target, command, differences| {
        let expected = if command == "import" { (true, 200) } else { (false, 204) };
        assert_eq!((omits_keys(differences), pay(target, 1, "text/plain", "one")), expected);
    });
}

#[test]
fn a_key_with_several_text_messages_is_restored() {
    // More messages than one request of the copy takes, each with a sequence number.
    let frames = b"\0\0\0\x01x".repeat(600);
    let pay_batch = |server: &Server| {
        let headers = [
            ("content-type", "text/plain"),
            ("producer-id", "batch"),
            ("producer-epoch", "0"),
            ("producer-seq", "0"),
        ];
        let answer =
            Wire::open(server).send("POST", "/demo/account/append-batch", &headers, &frames);
        assert_eq!(answer.status, 200);
    };
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    source.run(&["create", STREAM, "--content-type=text/plain"]).ok();
    assert_eq!(pay(&source, 1, "text/plain", "one"), 200);
    pay_batch(&source);
    for_each_copy((&source, &directory), &[], |target, command, differences| {
        pay_batch(target);
        let stored = target.run(&["read", STREAM]).ok().matches('x').count();
        let expected = if command == "import" { (true, 1200) } else { (false, 600) };
        assert_eq!((omits_keys(differences), stored), expected);
    });
}

#[test]
fn a_second_run_adds_the_keys_of_the_later_messages() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    let url = format!("{}/{STREAM}", source.url);
    let directories = [Directory::new(), Directory::new()];
    let [imported, restored] = directories.each_ref().map(|it| Server::start(it, &[]));
    for numbers in [0..3, 3..6] {
        pay_all(&source, numbers);
        let saved = backup(&directory);
        let restore = ["restore-stream", saved.text(), STREAM];
        for (target, command) in [(&imported, &["import", &url][..]), (&restored, &restore)] {
            assert_eq!(target.json(command)["differences"], json!([]));
            assert_eq!(keys(target), keys(&source));
        }
    }
}

//! `headwater export`.

use std::fs;

use serde_json::json;

use crate::append::forward;
use crate::fake::listen;
use crate::import::document;
use crate::support::{DEMO, Directory, Server, lines, numbered, run};

fn text(out: &Directory, name: &str) -> String {
    fs::read_to_string(out.path().join(name)).expect(name)
}

#[test]
fn a_bucket_becomes_lines_and_bytes_with_offsets() {
    let (directory, out) = (Directory::new(), Directory::new());
    let server = Server::start(&directory, &["--bucket=demo", "--read-page-size=1KiB"]);
    document(&server);
    server.create_json("demo/ev", "[[1.0,\n2]]");
    let many = numbered(1_000, |n| n.to_string());
    server.run_with(&["append", "demo/ev", "--batch"], many.as_bytes()).ok();
    let rows = server.run(&["export", "demo", out.text()]).ok();
    assert_eq!(rows, "demo/doc\t2\t6\tstreams/doc.bin\ndemo/ev\t1001\t3899\tstreams/ev.ndjson\n");

    assert_eq!(text(&out, "streams/ev.ndjson"), format!("[1.0, 2]\n{many}"));
    assert_eq!(fs::read(out.path().join("streams/doc.bin")).expect("a file"), b"\xff\0\nccc");
    let offsets = "00000000000000000002\t0\t3\n00000000000000000005\t3\t3\n";
    assert_eq!(text(&out, "streams/doc.offsets"), offsets);
    assert_eq!(text(&out, "streams/doc.snapshot"), "state");
    assert_eq!(lines(&text(&out, "streams/doc.attrs")), [json!({"title": "ü"})]);
    let index = lines(&text(&out, "index.ndjson"));
    assert_eq!(index[0]["snapshot"]["offset"], "00000000000000000005");
    for (at, name) in ["demo/doc", "demo/ev"].into_iter().enumerate() {
        let head = server.json(&["head", name]);
        for member in ["stream", "content_type", "closed", "ttl_seconds", "next_offset"] {
            assert_eq!(index[at][member], head[member], "{member}");
        }
    }
    assert!(server.run(&["export", "demo/ev", out.text()]).fails_with(2).contains("not empty"));
}

#[test]
fn records_have_their_number_and_time_over_several_pages() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket=demo", "--read-page-size=1KiB"]);
    document(&server);
    server.create_json("demo/empty", "[]");
    server.create_json("demo/ev", "[[1,\n2]]");
    let many = numbered(1_000, |n| n.to_string());
    server.run_with(&["append", "demo/ev", "--batch"], many.as_bytes()).ok();
    let plain = Directory::new();
    let out = Directory::new();
    let rows = server.run(&["export", "demo", plain.text()]).ok();
    let exported = server.run(&["export", "demo", out.text(), "--records"]);
    assert!(exported.stderr.contains("producers and Stream-Seq are not copied"), "{exported:?}");
    assert_eq!(exported.ok(), rows);

    let messages = lines(&text(&plain, "streams/ev.ndjson"));
    let records = lines(&text(&out, "streams/ev.ndjson"));
    assert_eq!(records.len(), 1_001);
    for (number, (record, message)) in records.iter().zip(messages).enumerate() {
        let time = record["time_ms"].as_u64().expect("a time");
        assert_eq!(*record, json!({ "record": number, "time_ms": time, "value": message }));
    }
    for name in ["index.ndjson", "streams/doc.offsets", "streams/empty.ndjson"] {
        assert_eq!(text(&out, name), text(&plain, name));
    }
}

#[test]
fn each_name_gets_its_own_plain_file() {
    let (directory, out) = (Directory::new(), Directory::new());
    let server = Server::start(&directory, DEMO);
    let long = "ü".repeat(400);
    let names = ["-rf", "...", "a", "a%2Fb", "a.bin", "a/b", &long, &format!("{long}2")];
    for name in names {
        server.run(&["create", &format!("/v1/stream/{name}"), &format!("--data={name}")]).ok();
    }
    // A failure leaves the directory empty.
    server.run(&["export", "demo/none", out.text()]).fails_with(3);
    let rows = lines(&server.run(&["export", "/v1/stream", out.text(), "--json"]).ok());
    let files: Vec<&str> = rows.iter().filter_map(|row| row["file"].as_str()).collect();
    assert_eq!(files[..2], ["streams/%2Drf.bin", "streams/%2E...bin"]);
    assert_eq!(files.iter().map(|file| text(&out, file)).collect::<Vec<_>>(), names);
}

/// A proxy that discards `demo/doc` up to its snapshot, just before the first read of messages.
fn trimming_proxy(server: &Server) -> String {
    let address = server.url.replace("http://", "");
    let mut trim = Some(server.client(&["retain", "demo/doc", "5"]));
    listen(move |request| {
        if let Some(mut trim) = trim.take_if(|_| request.line.starts_with("GET /demo/doc?")) {
            assert!(trim.output().expect("it runs").status.success());
        }
        forward(&address, request)
    })
}

#[test]
fn a_stream_that_is_trimmed_before_its_first_read_is_exported_from_its_new_start() {
    let directory = Directory::new();
    let out = Directory::new();
    let server = Server::start(&directory, DEMO);
    document(&server);
    run(&["export", "demo", out.text(), "--url", &trimming_proxy(&server)]).ok();
    assert_eq!(text(&out, "streams/doc.offsets"), "00000000000000000005\t0\t3\n");
    assert_eq!(text(&out, "streams/doc.bin"), "ccc");
    assert_eq!(text(&out, "streams/doc.snapshot"), "state");
    assert_eq!(lines(&text(&out, "index.ndjson")).len(), 1);
}

#[test]
fn restore_stream_compares_a_stream_that_is_trimmed_before_its_first_read() {
    let directory = Directory::new();
    let saved = Directory::new();
    let server = Server::start(&directory, DEMO);
    document(&server);
    server.create_json("demo/lost", "[1]");
    run(&["backup", "--data-dir", directory.text(), saved.text()]).ok();
    server.run(&["delete", "demo/lost"]).ok();
    server.run(&["delete", "demo/doc"]).ok();
    document(&server);
    run(&["restore-stream", saved.text(), "demo", "--url", &trimming_proxy(&server)]).ok();
    assert_eq!(server.json(&["head", "demo/doc"])["retained_offset"], "00000000000000000005");
}

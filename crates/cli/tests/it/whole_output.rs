//! A command prints all of a response or fails: with a slow reader of stdout, behind a proxy that
//! shortens responses, and on servers with other offsets.

use std::fs;
use std::io::{BufRead as _, BufReader};

use crate::append::forward;
use crate::fake::{answer, listen};
use crate::support::{DEMO, Directory, Run, Running, Server, run, spawn};

/// More than the buffers of a connection and the memory of a spool.
const LONG_BYTES: usize = 20 << 20;

fn run_at(url: &str, command: &str) -> Run {
    run(&command.split(' ').chain(["--url", url]).collect::<Vec<_>>())
}

/// Returns the output of `command`, which is read only after the mock at `url` has sent all of its
/// response.
fn paused(server: &Server, url: &str, command: &str) -> Vec<u8> {
    let words: Vec<_> = command.split(' ').chain(["--url", url]).collect();
    let mut running = Running::start(server, &words);
    running.stdout.fill_buf().expect("a pipe");
    // The mock serves one request at a time.
    assert_ne!(run_at(url, "check").code, Some(6), "{command} has not received its response");
    let (code, output, errors) = running.end();
    assert_eq!(code, Some(0), "{command}: {errors}");
    output
}

#[test]
fn a_response_is_received_while_stdout_is_blocked() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let line = format!("\"{}\"\n", "x".repeat(LONG_BYTES));
    server.run(&["create", "demo/text", "--content-type=text/plain"]).ok();
    server.create_json("demo/json", "[]");
    for name in ["demo/text", "demo/json"] {
        server.run_with(&["append", name], line.as_bytes()).ok();
    }
    let offset = format!("--offset={}", line.len());
    server.run_with(&["snapshot", "put", "demo/text", "-", &offset], line.as_bytes()).ok();
    let address = server.url.replace("http://", "");
    let url = listen(move |request| forward(&address, request));
    for command in
        ["read demo/text", "read demo/json --json", "snapshot get demo/text", "bootstrap demo/text"]
    {
        assert!(paused(&server, &url, command) == line.as_bytes(), "{command}");
    }

    for command in ["read demo/text", "snapshot get demo/text", "bootstrap demo/text"] {
        let words: Vec<_> = command.split(' ').collect();
        let mut child = spawn(server.client(&words).env("TMPDIR", "/nonexistent"));
        let mut notes = BufReader::new(child.stderr.take().expect("a pipe")).lines();
        let warning = "warning: cannot write to the temporary directory /nonexistent: ";
        assert!(notes.any(|note| note.expect("text").starts_with(warning)), "{command}");
        let output = child.wait_with_output().expect("it ends");
        assert!(output.status.success() && output.stdout == line.as_bytes(), "{command}");
    }

    let stream = format!(r#"{{"stream_id":"a","unknown":"{}"}}"#, "x".repeat(LONG_BYTES / 10_000));
    let feed = format!(r#"{{"next":"1","streams":[{}]}}"#, vec![stream.as_str(); 10_000].join(","));
    let url = listen(move |request| {
        answer("200 OK", "", if request.line.contains("changes") { &feed } else { "{}" }).into()
    });
    let rows = String::from_utf8(paused(&server, &url, "changes demo --json")).expect("text");
    assert_eq!(rows.lines().count(), 10_001);
}

/// A proxy that drops `Content-Length`. The first response that ends with `lost` lacks that end.
fn shortening_proxy(server: &Server, lost: &'static str) -> String {
    let address = server.url.replace("http://", "");
    let mut lost = Some(lost);
    listen(move |request| {
        let response = String::from_utf8(forward(&address, request)).expect("text");
        let lost = lost.take_if(|lost| response.ends_with(*lost)).unwrap_or_default();
        response[..response.len() - lost.len()].replacen("content-length:", "x-length:", 1).into()
    })
}

/// Closed streams with two messages each, in a bucket and under `/v1/stream`.
fn short_streams(server: &Server) {
    for place in ["demo", "/v1/stream"] {
        let text = format!("{place}/text");
        let json = format!("{place}/json");
        server.run(&["create", &text, "--content-type=text/plain", "--data=one"]).ok();
        server.run(&["append", &text, "two", "--close"]).ok();
        server.create_json(&json, "[[1],[2]]");
        server.run(&["close", &json]).ok();
    }
    let put = ["snapshot", "put", "demo/text", "-", "--offset=3", "--content-type=text/plain"];
    server.run_with(&put, b"the state").ok();
    server.run(&["attrs", "set", "demo/text", r#"{"a":{},"b":1}"#]).ok();
}

#[test]
fn a_shortened_response_is_no_success() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    short_streams(&server);
    for (command, lost) in [
        ("read demo/text", "two"),
        ("read demo/text --offset=3", "two"),
        ("read /v1/stream/text", "\0\0\0\x03two"),
        ("read demo/json", ",[2]]"),
        ("read demo/json --json", "[2]\n"),
        ("read demo/json --json --tail-records=2", "[2]\n"),
        ("read /v1/stream/json --record=0", "\0\0\0\x03[2]"),
        ("snapshot get demo/text", "state"),
        ("tail demo/text --bootstrap", "state"),
        ("attrs get demo/text", r#","b":1}"#),
    ] {
        let whole = run_at(&server.url, command).ok();
        let url = shortening_proxy(&server, lost);
        let ran = run_at(&url, command);
        assert!(ran.code == Some(6) && ran.stderr.contains("cut off"), "{command}: {ran:?}");
        assert_eq!(run_at(&url, command).ok(), whole, "{command}");
    }
}

#[test]
fn tail_requests_a_shortened_page_again() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    short_streams(&server);
    for (command, lost, whole) in [
        ("tail demo/text --offset=oldest", "two", "onetwo"),
        ("tail demo/text --bootstrap", "two", "the statetwo"),
        ("tail /v1/stream/text --offset=0", "\0\0\0\x03two", "onetwo"),
        ("tail demo/json", "[2]\n", "[1]\n[2]\n"),
    ] {
        let ran = run_at(&shortening_proxy(&server, lost), command);
        assert!(ran.stderr.contains("reconnecting"), "{command}: {ran:?}");
        assert_eq!(ran.ok(), whole, "{command}");
    }
}

#[test]
fn a_copy_gets_no_shortened_snapshot_or_attributes() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    short_streams(&server);
    for (lost, file) in [("state", "streams/text.snapshot"), (r#","b":1}"#, "streams/text.attrs")] {
        let out = Directory::new();
        let export = format!("export demo/text {}", out.text());
        let ran = run_at(&shortening_proxy(&server, lost), &export);
        assert_ne!(ran.code, Some(0), "{ran:?}");
        assert!(!fs::exists(out.path().join(file)).expect("a folder"), "{file}");
    }
    let source = format!("{}/demo/text", shortening_proxy(&server, "state"));
    let import = || server.run(&["import", &source, "--as=demo/copy"]);
    let ran = import();
    assert!(ran.code != Some(0) && ran.stderr.contains("digest"), "{ran:?}");
    import().ok();
    assert_eq!(server.run(&["snapshot", "get", "demo/copy"]).ok(), "the state");
}

#[test]
fn a_snapshot_matches_its_digest_behind_a_proxy_that_adds_a_charset() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    short_streams(&server);
    let address = server.url.replace("http://", "");
    let url = listen(move |request| {
        let response = String::from_utf8(forward(&address, request)).expect("text");
        response.replace("text/plain", "text/plain; charset=utf-8").into()
    });
    assert_eq!(run_at(&url, "snapshot get demo/text").ok(), "the state");
}

/// A proxy that replaces the content type of the snapshot, and then applies `edits` to each
/// response.
fn retyping_proxy(server: &Server, edits: &[(&'static str, &'static str)]) -> String {
    let address = server.url.replace("http://", "");
    let edits = edits.to_vec();
    listen(move |request| {
        let mut response = String::from_utf8(forward(&address, request)).expect("text");
        if request.line.contains("/snapshot") {
            response = response.replace("text/plain", "application/octet-stream");
        }
        edits.iter().fold(response, |response, (old, new)| response.replace(old, new)).into()
    })
}

#[test]
fn behind_a_proxy_that_replaces_its_type_only_a_whole_snapshot_is_a_success() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    short_streams(&server);
    let no_length = ("content-length:", "x-length:");
    let shortened = ("the state", "the");
    let own_length = ("content-length: 9\r", "content-length: 3\r");
    let replaced_since = (r#""digest":"#, r#""former":"#);
    let same_type = ("application/octet-stream", "text/plain");
    for (edits, is_whole) in [
        (vec![], true),
        (vec![no_length], true),
        (vec![replaced_since], true),
        (vec![shortened, no_length], false),
        (vec![shortened, own_length], false),
        (vec![shortened, no_length, replaced_since], false),
        (vec![("the state", "THE STATE"), same_type], false),
    ] {
        let url = retyping_proxy(&server, &edits);
        let out = Directory::new();
        let export = format!("export demo/text {}", out.text());
        for command in ["snapshot get demo/text", "tail demo/text --bootstrap", &export] {
            let ran = run_at(&url, command);
            assert_eq!(ran.code == Some(0), is_whole, "{command}, {edits:?}: {ran:?}");
            assert_eq!(ran.stderr.contains("its digest"), !is_whole, "{command}: {ran:?}");
        }
        let saved = fs::read_to_string(out.path().join("streams/text.snapshot")).ok();
        assert_eq!(saved.as_deref(), is_whole.then_some("the state"), "{edits:?}");
    }
}

#[test]
fn a_snapshot_that_cannot_be_checked_behind_a_proxy_is_no_success() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    short_streams(&server);
    let retyping = retyping_proxy(&server, &[("content-length:", "x-length:")]);
    let address = retyping.replace("http://", "");
    let url = listen(move |request| {
        if request.line.contains("/info") {
            return answer("403 Forbidden", "", "").into();
        }
        forward(&address, request)
    });
    let out = Directory::new();
    let export = format!("export demo/text {}", out.text());
    for command in ["snapshot get demo/text", "tail demo/text --bootstrap", &export] {
        let ran = run_at(&url, command);
        assert!(ran.code != Some(0) && ran.stderr.contains("/info"), "{command}: {ran:?}");
    }
    assert!(!out.path().join("streams/text.snapshot").exists());
}

#[test]
fn the_offsets_of_another_server_say_nothing_about_a_length() {
    for offset in ["0000000000000000_0000000000000099", "00000000000000000099", "01JZ8Q"] {
        let url = listen(move |_| {
            format!(
                "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nStream-Next-Offset: {offset}\r\n\
                 Stream-Up-To-Date: true\r\nConnection: close\r\n\r\nshort"
            )
            .into()
        });
        assert_eq!(run_at(&url, "read /v1/stream/a").ok(), "short");
    }
}

#[test]
fn frames_are_printed_like_a_plain_read_even_without_the_headers_of_records() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket=demo", "--read-page-size=1KiB"]);
    let array = format!("[{}]", ["{\"a\":\n1.0}"; 300].join(","));
    server.create_json("/v1/stream/long", &array);
    server.create_json("/v1/stream/empty", "[]");
    let address = server.url.replace("http://", "");
    let url = listen(move |request| {
        let response = String::from_utf8(forward(&address, request)).expect("text");
        response.replace("stream-record-", "x-").into()
    });
    assert_eq!(run_at(&url, "read /v1/stream/long").ok(), array);
    assert_eq!(run_at(&url, "read /v1/stream/empty").ok(), "[]");
}

//! Commands get the stored bytes in pages from a server with `--whole-reads` and `--state-offsets`.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::append::forward;
use crate::fake::{answer, listen};
use crate::support::{Directory, Running, Server, numbered, run};
use crate::wire::Wire;

const FLAGS: &[&str] =
    &["--bucket=demo", "--whole-reads", "--state-offsets", "--read-page-size=1KiB"];
/// A page with its head. Each stream is several times as long.
const RESPONSE_BYTES_MAX: usize = 3000;

fn event(number: u32) -> String {
    format!(r#"{{"type":"t","key":"{number}", "headers":{{"operation":"insert"}}}}"#)
}

fn array_of(lines: &str) -> String {
    format!("[{}]", lines.trim_end().replace('\n', ","))
}

/// Creates the closed streams `json` and `text`, and returns the lines that both have.
fn fill(server: &Server) -> String {
    let lines = numbered(200, event);
    server.create_json("/v1/stream/json", "[]");
    server.run(&["create", "/v1/stream/text", "--content-type=text/plain"]).ok();
    for name in ["/v1/stream/json", "/v1/stream/text"] {
        server.run_with(&["append", name, "--lines"], lines.as_bytes()).ok();
        server.run(&["close", name]).ok();
    }
    let plain = String::from_utf8(Wire::open(server).read("/v1/stream/json")).expect("text");
    assert_eq!(plain.matches("\"offset\"").count(), 200, "both settings act");
    lines
}

#[test]
fn commands_get_exact_bytes_in_bounded_pages() {
    let directory = Directory::new();
    let out = Directory::new();
    let server = Server::start(&directory, FLAGS);
    let lines = fill(&server);
    let address = server.url.replace("http://", "");
    let longest = Arc::new(AtomicUsize::new(0));
    let measured = Arc::clone(&longest);
    let url = listen(move |request| {
        let response = forward(&address, request);
        measured.fetch_max(response.len(), Ordering::SeqCst);
        response
    });
    let output = |command: &str| {
        let output = run(&command.split(' ').chain(["--url", &url]).collect::<Vec<_>>()).ok();
        assert!(longest.load(Ordering::SeqCst) < RESPONSE_BYTES_MAX, "{command}");
        output
    };
    assert_eq!(output("read /v1/stream/json"), array_of(&lines));
    assert_eq!(output("read /v1/stream/json --tail-records=200"), array_of(&lines));
    for command in [
        "read /v1/stream/json --json",
        "read /v1/stream/text",
        "tail /v1/stream/json --offset=oldest",
        "tail /v1/stream/text --offset=oldest",
    ] {
        assert_eq!(output(command), lines, "{command}");
    }
    output(&format!("export /v1/stream {}", out.text()));
    for file in ["streams/json.ndjson", "streams/text.bin"] {
        assert_eq!(fs::read_to_string(out.path().join(file)).expect("a file"), lines);
    }
    output(&format!("import {url}/v1/stream/json --as=/v1/stream/copy"));
    assert_eq!(output("read /v1/stream/copy --json"), lines);
    assert_eq!(server.run(&["bootstrap", "/v1/stream/json"]).ok(), lines);
}

#[test]
fn tail_gets_a_live_event_as_it_is_stored() {
    let directory = Directory::new();
    let server = Server::start(&directory, FLAGS);
    server.create_json("/v1/stream/a", &event(0));
    let mut tail = Running::start(&server, &["tail", "/v1/stream/a"]);
    assert_eq!(tail.line(), event(0) + "\n");
    server.run(&["append", "/v1/stream/a", &event(1)]).ok();
    assert_eq!(tail.line(), event(1) + "\n");
}

#[test]
fn import_gets_exact_bytes_behind_a_proxy_that_passes_on_only_streams() {
    let directory = Directory::new();
    let server = Server::start(&directory, FLAGS);
    let lines = fill(&server);
    let address = server.url.replace("http://", "");
    let url = listen(move |request| {
        let is_stream = request.line.contains(" /v1/stream/");
        if is_stream { forward(&address, request) } else { answer("404 Not Found", "", "").into() }
    });
    let sources = ["json", "text"].map(|name| format!("{url}/v1/stream/{name}"));
    server.run(&["import", &sources[0], &sources[1], "--as=demo"]).ok();
    assert_eq!(server.run(&["read", "demo/json"]).ok(), array_of(&lines));
    assert_eq!(server.run(&["read", "demo/text"]).ok(), lines);
}

#[test]
fn a_benchmark_checks_a_whole_read() {
    let directory = Directory::new();
    let server = Server::start(&directory, FLAGS);
    for content_type in ["application/json", "text/plain"] {
        let load = ["--seconds=0.3", "--warm-up=0", "--connections=2", "--streams=1", "--size=900"];
        let bench = ["bench", "append", "--check", "--content-type", content_type];
        assert_eq!(server.json(&[&bench[..], &load].concat())["failed"], 0);
    }
}

//! `headwater import` from servers with JSON lines, snapshots, retention and bootstraps.
//! `tests/import` has the tests with the answers of real servers.

use std::fmt::Write as _;
use std::io::{BufReader, Write as _};
use std::thread;

use headwater_plain_http::Received;
use serde_json::{Value, json};

use super::{AT_END, not_found, page};
use crate::fake::{answer, cut_off, serve};
use crate::support::{DEMO, Directory, Run, Server, json, lines, mock_listener};

const JSON: &str = "application/json";
const NDJSON: &str = "application/x-ndjson";
const BYTES: &str = "application/octet-stream";

/// A mock answers at most this many requests.
const REQUESTS_MAX: usize = 500;

/// The stream `/demo/doc` on another server, whose pages end at any byte.
#[derive(Clone, Copy)]
struct Source {
    content_type: &'static str,
    messages: &'static [&'static str],
    /// The number of messages that the snapshot covers.
    snapshot: Option<usize>,
    /// The number of discarded messages.
    discarded: usize,
    /// Like Ursula: offsets count bytes, and `HEAD` names the retained offset and the first record.
    is_ursula: bool,
    has_bootstrap: bool,
    /// The number of messages after the snapshot that the bootstrap omits.
    omitted: usize,
    /// The status of a request for the snapshot.
    snapshot_status: &'static str,
    /// With 0, the source lacks the route.
    attributes_bytes: usize,
    /// The status of a request for a resource that the stream lacks.
    missing_status: &'static str,
}

const URSULA: Source = Source {
    content_type: JSON,
    messages: &["{\"a\":1}", "[2,3]", "[]", "\"ü\"", "45"],
    snapshot: None,
    discarded: 0,
    is_ursula: true,
    has_bootstrap: true,
    omitted: 0,
    snapshot_status: "200 OK",
    attributes_bytes: 1,
    missing_status: "404 Not Found",
};

const DOCUMENT: Source =
    Source { content_type: BYTES, messages: &["one", "two", "three", "four"], ..URSULA };

impl Source {
    fn import(self, target: &Server, name: &str) -> Run {
        let listener = mock_listener();
        let url = format!("http://{}/demo/doc", listener.local_addr().expect("bound"));
        thread::spawn(move || {
            for mut connection in listener.incoming().take(REQUESTS_MAX).flatten() {
                let request = Received::read(&mut BufReader::new(&connection)).expect("a request");
                connection.write_all(&self.respond(&request.line)).expect("the client listens");
            }
        });
        target.run(&["import", &url, "--as", name, "--json"])
    }

    /// The stored bytes of the first `count` messages.
    fn bytes(self, count: usize) -> Vec<u8> {
        let separator = if self.content_type == JSON { "\n" } else { "" };
        self.messages[..count]
            .iter()
            .flat_map(|text| text.bytes().chain(separator.bytes()))
            .collect()
    }

    fn offset(self, position: usize) -> String {
        if self.is_ursula { format!("{position:020}") } else { format!("at-{position:04}") }
    }

    fn offset_after(self, count: usize) -> String {
        self.offset(self.bytes(count).len())
    }

    fn respond(self, line: &str) -> Vec<u8> {
        let target = line.split(' ').nth(1).expect("a target");
        let tail = self.offset_after(self.messages.len());
        let snapshot = self.snapshot.map(|count| self.offset_after(count));
        let response = match target.strip_prefix("/demo/doc") {
            Some("") => {
                let mut headers = String::new();
                if let Some(offset) = snapshot {
                    write!(headers, "Stream-Snapshot-Offset: {offset}\r\n").expect("a string");
                }
                if self.is_ursula {
                    let retained = self.offset_after(self.discarded);
                    let first = self.discarded;
                    write!(
                        headers,
                        "Stream-Retained-Offset: {retained}\r\nStream-Record-First: {first}\r\n"
                    )
                    .expect("a string");
                }
                page(self.content_type, &tail, &headers, "")
            }
            Some("/attrs") if self.is_ursula && self.attributes_bytes > 0 => {
                let attributes = json!({"title": "T".repeat(self.attributes_bytes)});
                answer("200 OK", "", &attributes.to_string())
            }
            Some("/bootstrap") if self.has_bootstrap => {
                let mut body = "--B\r\n\r\nSTATE\r\n".to_owned();
                for message in &self.messages[self.snapshot.unwrap_or(0) + self.omitted..] {
                    write!(body, "--B\r\n\r\n{message}\r\n").expect("a string");
                }
                let offset = snapshot.as_deref().unwrap_or("-1");
                let headers = format!("Stream-Snapshot-Offset: {offset}\r\n");
                page("multipart/mixed; boundary=B", &tail, &headers, &(body + "--B--\r\n"))
            }
            Some(rest) if rest.starts_with("?offset=") => return self.read(&rest[8..]),
            Some(rest) if snapshot.is_some_and(|offset| rest == format!("/snapshot/{offset}")) => {
                answer(self.snapshot_status, "Content-Type: text/x-state\r\n", "STATE")
            }
            Some(_) => answer(self.missing_status, "", ""),
            None => not_found(),
        };
        response.into_bytes()
    }

    fn read(self, offset: &str) -> Vec<u8> {
        let all = self.bytes(self.messages.len());
        let start = offset.trim_start_matches("at-").parse().unwrap_or(0);
        if start < self.bytes(self.discarded).len() {
            return answer("410 Gone", "", "").into_bytes();
        }
        let end = all.len().min(start + 4);
        let content_type = if self.content_type == JSON { NDJSON } else { self.content_type };
        let at_end = if end == all.len() { AT_END } else { "" };
        // A page can end inside a character.
        let filler = "x".repeat(end - start);
        let mut response = page(content_type, &self.offset(end), at_end, &filler).into_bytes();
        response.splice(response.len() - filler.len().., all[start..end].iter().copied());
        response
    }
}

/// The snapshot and the later messages.
fn bootstrap(server: &Server, name: &str) -> Vec<Value> {
    let parts = lines(&server.run(&["bootstrap", name, "--json"]).ok());
    parts[1..].iter().map(|part| part["text"].clone()).collect()
}

#[test]
fn json_lines_become_one_message_each_and_a_second_run_appends_the_rest() {
    let directory = Directory::new();
    let target = Server::start(&directory, &[]);
    Source { messages: &URSULA.messages[..2], ..URSULA }.import(&target, "demo/a").ok();
    assert_eq!(json(&URSULA.import(&target, "demo/a").ok())["appended_bytes"], 11);
    assert_eq!(bootstrap(&target, "demo/a"), URSULA.messages);
    assert_eq!(json(&target.run(&["attrs", "get", "demo/a"]).ok()), json!({"title": "T"}));
}

#[test]
fn json_lines_survive_a_broken_connection_blank_lines_and_a_missing_last_line_feed() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let (url, serving) = serve(vec![
        not_found(),
        page(JSON, "c", "", ""),
        page(NDJSON, "a", "", "[1]\r\n\n12"),
        cut_off(&page(NDJSON, "c", AT_END, "3\n4\n56"), 1),
        page(NDJSON, "b", "", "3"),
        page(NDJSON, "c", AT_END, "\n4\n56"),
        page(NDJSON, "c", AT_END, "[1]\r\n\n123\n4\n56"),
    ]);
    target.run(&["import", &format!("{url}/a"), "--as=demo/a"]).ok();
    serving.join().expect("it served");
    assert_eq!(target.run(&["read", "demo/a"]).ok(), "[[1],123,4,56]");
}

#[test]
fn a_malformed_line_leaves_no_new_stream_and_keeps_an_existing_one() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    target.create_json("demo/existing", "[]");
    for name in ["demo/new", "demo/existing"] {
        let source = Source { messages: &["1", "2,3"], ..URSULA };
        assert!(source.import(&target, name).fails_with(1).contains("not one JSON value"));
    }
    target.run(&["head", "demo/new"]).fails_with(3);
    target.run(&["head", "demo/existing"]).ok();
}

#[test]
fn a_snapshot_covers_the_same_messages_with_any_offsets_and_any_retention() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let retentions = [(0, 0), (2, 0), (2, 1), (2, 2), (4, 0), (4, 4)];
    for (number, stream) in [URSULA, DOCUMENT].into_iter().enumerate() {
        for is_ursula in [true, false] {
            for (covered, discarded) in retentions {
                // Only Ursula names a retained offset below the snapshot.
                if !is_ursula && discarded == 1 {
                    continue;
                }
                let name = format!("demo/{number}-{is_ursula}-{covered}-{discarded}");
                let source = Source { snapshot: Some(covered), discarded, is_ursula, ..stream };
                source.import(&target, &name).ok();
                let expected = [&["STATE"], &source.messages[covered..]].concat();
                assert_eq!(bootstrap(&target, &name), expected, "{name}");
                assert_eq!(json(&source.import(&target, &name).ok())["appended_bytes"], 0);
            }
        }
    }
    assert_eq!(target.run(&["read", "demo/1-false-2-0"]).ok(), "onetwothreefour");
}

#[test]
fn a_copy_from_ursula_keeps_offsets_and_records_and_follows_a_later_trim() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let early =
        Source { messages: &URSULA.messages[..3], snapshot: Some(1), discarded: 1, ..URSULA };
    early.import(&target, "demo/a").ok();
    Source { snapshot: Some(3), discarded: 3, ..URSULA }.import(&target, "demo/a").ok();
    assert_eq!(bootstrap(&target, "demo/a"), ["STATE", "\"ü\"", "45"]);
    let head = target.json(&["head", "demo/a"]);
    assert_eq!(head["next_offset"], URSULA.offset_after(5));
    assert_eq!([&head["record_first"], &head["record_next"]], [1, 5]);
}

#[test]
fn a_copy_is_not_continued_after_a_trim_that_the_offsets_do_not_measure() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let trimmed =
        |count| Source { snapshot: Some(count), discarded: count, is_ursula: false, ..DOCUMENT };
    trimmed(1).import(&target, "demo/a").ok();
    trimmed(2).import(&target, "demo/a").fails_with(4);
    assert_eq!(bootstrap(&target, "demo/a"), ["STATE", "two", "three", "four"]);
}

#[test]
fn boundaries_come_from_the_bootstrap_or_else_are_reported_as_new() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let row = json(&DOCUMENT.import(&target, "demo/a").ok());
    assert_eq!(row["differences"], json!(["offsets_new"]));
    assert_eq!(bootstrap(&target, "demo/a"), DOCUMENT.messages);

    let source = Source { has_bootstrap: false, content_type: "text/plain", ..DOCUMENT };
    let with_snapshot = Source { snapshot: Some(2), ..source };
    let row = json(&with_snapshot.import(&target, "demo/b").ok());
    assert_eq!(row["differences"], json!(["offsets_new", "boundaries_new"]));
    assert_eq!(bootstrap(&target, "demo/b"), ["STATE", "threefour"]);

    source.import(&target, "demo/c").ok();
    let row = json(&with_snapshot.import(&target, "demo/c").ok());
    assert_eq!(row["differences"][2], "snapshot_omitted");
}

#[test]
fn a_bootstrap_that_omits_messages_loses_no_byte() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    for is_ursula in [true, false] {
        for (snapshot, omitted) in [(None, 1), (None, 4), (Some(1), 2), (Some(1), 3)] {
            let name = format!("demo/{is_ursula}-{}-{omitted}", snapshot.is_some());
            let source = Source { snapshot, is_ursula, omitted, ..DOCUMENT };
            let row = json(&source.import(&target, &name).ok());
            assert_eq!(row["differences"], json!(["offsets_new", "boundaries_new"]), "{name}");
            assert_eq!(target.run(&["read", &name]).ok(), "onetwothreefour", "{name}");
        }
    }
}

#[test]
fn attributes_that_the_source_forbids_or_fails_to_read_are_reported() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    for missing_status in ["403 Forbidden", "500 Internal Server Error"] {
        let source = Source { attributes_bytes: 0, missing_status, ..URSULA };
        let row = json(&source.import(&target, "demo/a").ok());
        assert_eq!(row["differences"], json!(["offsets_new", "attributes_omitted"]));
    }
}

#[test]
fn a_source_that_answers_502_for_unknown_resources_is_copied_with_warnings() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let missing_status = "502 Bad Gateway";
    let source = Source { has_bootstrap: false, attributes_bytes: 0, missing_status, ..DOCUMENT };
    let row = json(&source.import(&target, "demo/a").ok());
    assert_eq!(row["differences"], json!(["offsets_new", "boundaries_new", "attributes_omitted"]));
    assert_eq!(target.run(&["read", "demo/a"]).ok(), "onetwothreefour");
}

#[test]
fn a_bootstrap_that_breaks_off_and_is_then_refused_stores_no_byte_twice() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let parts = "--B\r\n\r\n\r\n--B\r\n\r\none\r\n--B\r\n\r\ntwo, which is cut\r\n--B--\r\n";
    let bootstrap =
        page("multipart/mixed; boundary=B", "c", "Stream-Snapshot-Offset: -1\r\n", parts);
    let plain = page(BYTES, "c", AT_END, "onetwo, which is cut");
    let opening = [not_found(), page(BYTES, "c", "", "")];
    let reads = [cut_off(&bootstrap, 10), not_found(), plain.clone(), plain];
    let (url, serving) = serve([&opening[..], &reads].concat());
    target.run(&["import", &format!("{url}/a"), "--as=demo/a"]).ok();
    serving.join().expect("it served");
    assert_eq!(target.run(&["read", "demo/a"]).ok(), "onetwo, which is cut");
}

#[test]
fn a_refused_snapshot_is_a_warning_unless_it_replaces_discarded_messages() {
    let directory = Directory::new();
    let target = Server::start(&directory, &["--max-snapshot-size=4"]);
    // The target refuses the snapshot that the source sends with 200.
    for (snapshot_status, exit) in [("200 OK", 1), ("403 Forbidden", 5), ("404 Not Found", 3)] {
        let source = Source { snapshot: Some(2), snapshot_status, ..URSULA };
        let name = format!("demo/whole-{exit}");
        let run = source.import(&target, &name);
        assert!(run.stderr.contains("warning: "), "{run:?}");
        assert_eq!(json(&run.ok())["differences"], json!(["offsets_new", "snapshot_omitted"]));
        assert_eq!(bootstrap(&target, &name), URSULA.messages);

        Source { discarded: 2, ..source }.import(&target, "demo/trimmed").fails_with(exit);
    }
}

#[test]
fn refused_attributes_are_a_warning() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let row = json(&Source { attributes_bytes: 100_000, ..URSULA }.import(&target, "demo/a").ok());
    assert_eq!(row["differences"], json!(["offsets_new", "attributes_omitted"]));
    assert_eq!(bootstrap(&target, "demo/a"), URSULA.messages);
}

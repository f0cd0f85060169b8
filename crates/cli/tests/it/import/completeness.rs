//! `headwater import` exits with 0 only if it has copied everything that the source has.

use std::process::Stdio;

use serde_json::json;

use super::{AT_END, not_found, page};
use crate::fake::{answer, no_producers, serve};
use crate::support::{DEMO, Directory, Run, Server, exchange, json, lines};

const TEXT: &str = "text/plain";
const JSON: &str = "application/json";
const RETAINS_ALL: &str = "Stream-Retained-Offset: 0\r\n";

/// Imports `name` from another server, which gives these answers after it was identified.
fn import(target: &Server, name: &str, answers: &[String]) -> Run {
    let (url, _serving) = serve([&[not_found()], answers].concat());
    target.run(&["import", &format!("{url}/{name}"), "--as=demo", "--json"])
}

#[test]
fn a_page_that_is_shorter_than_offsets_of_bytes_say_exits_with_7() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let text = |next, more, body| page(TEXT, next, more, body);
    let official = |bytes: u32| format!("{:016}_{bytes:016}", 0);
    let (middle, tail) = (official(3), official(9));
    let json_head = page(JSON, "6", RETAINS_ALL, "");
    for (name, answers) in [
        ("text", vec![text("9", RETAINS_ALL, ""), not_found(), text("9", AT_END, "abc")]),
        ("empty", vec![text("9", RETAINS_ALL, ""), not_found(), text("3", "", "")]),
        ("lines", vec![json_head.clone(), page("application/x-ndjson", "6", AT_END, "1\n23")]),
        ("array", vec![json_head, page(JSON, "6", AT_END, "[1,3]")]),
        ("early", vec![text("10", "", ""), not_found(), text("3", AT_END, "abc")]),
        // The first page shows that the offsets count bytes.
        (
            "later",
            vec![text(&tail, "", ""), not_found(), text(&middle, "", "abc"), text(&tail, "", "g")],
        ),
    ] {
        let message = import(&target, name, &answers).fails_with(7);
        assert!(message.contains("has not sent the whole stream"), "{name}: {message}");
    }
}

#[test]
fn a_short_page_of_headwater_exits_with_7() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let (url, _serving) = serve(vec![
        answer("200 OK", "", r#"{"name":"headwater"}"#),
        page(TEXT, "6", "", ""),
        no_producers(),
        page("application/vnd.headwater.frames", "6", AT_END, "\0\0\0\x03abc"),
    ]);
    let message = target.run(&["import", &format!("{url}/demo/a")]).fails_with(7);
    assert!(message.contains("3 of the 6 bytes"), "{message}");
}

#[test]
fn a_source_whose_offsets_do_not_count_bytes_is_read_twice() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let head = |tail| page(TEXT, tail, "", "");
    let read = |tail, body| page(TEXT, tail, AT_END, body);
    let after_first_read = |name, later: &[String]| {
        import(&target, name, &[&[head("20"), not_found(), read("20", "abc")], later].concat())
    };
    after_first_read("same", &[read("20", "abc")]).ok();
    after_first_read("grown", &[read("30", "abcd"), head("30"), read("30", "d")]).ok();
    assert_eq!(target.run(&["read", "demo/grown"]).ok(), "abc");

    let cut = after_first_read("cut", &[read("20", "abcd"), head("20")]);
    assert!(cut.fails_with(7).contains("shorter than its source"));
    let both = after_first_read("both", &[read("30", "abcde"), head("30"), read("30", "e")]);
    assert!(both.fails_with(7).contains("shorter than its source"));
    let other = after_first_read("other", &[read("20", "abd")]);
    assert!(other.fails_with(7).contains("differs from a second read"));

    let row = json(&after_first_read("discarded", &[answer("410 Gone", "", "")]).ok());
    assert_eq!(row["differences"], json!(["offsets_new", "boundaries_new", "not_compared"]));
}

#[test]
fn the_growth_of_a_source_is_measured_again_while_it_lags_behind_a_read() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let head = |tail| page(JSON, tail, "", "");
    let read = |tail, body| page(JSON, tail, AT_END, body);
    let lagging = |name, second_read| {
        let reads = [head("20"), read("20", "[1]"), read("40", second_read)];
        let behind = [head("20"), read("20", "[]"), head("30"), read("30", "[3]")];
        import(&target, name, &[&reads[..], &behind, &[head("40"), read("40", "[3,4]")]].concat())
    };
    lagging("whole", "[1,3,4]").ok();
    assert!(lagging("cut", "[1,2,3,4]").fails_with(7).contains("shorter than its source"));
}

#[test]
fn another_server_that_trims_before_the_first_read_is_opened_again() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let answers = [
        page(JSON, "4", RETAINS_ALL, ""),
        answer("410 Gone", "", ""),
        page(JSON, "4", "Stream-Retained-Offset: 2\r\n", ""),
        page(JSON, "4", AT_END, "[2]"),
        not_found(),
    ];
    import(&target, "a", &answers).ok();
    assert_eq!(target.run(&["read", "demo/a"]).ok(), "[2]");
}

#[test]
fn another_server_is_not_sent_its_incarnation_and_must_keep_it() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    let (url, serving) = serve(vec![
        not_found(),
        page(JSON, "2", "Stream-Incarnation: 7\r\n", ""),
        page(JSON, "2", "Stream-Incarnation: 8\r\n", "[1]"),
    ]);
    let message = target.run(&["import", &format!("{url}/a"), "--as=demo"]).fails_with(4);
    assert!(message.contains("was replaced"), "{message}");
    assert_eq!(
        serving.join().expect("it served")[2],
        "GET /a?offset=-1&max_bytes=8388608 HTTP/1.1"
    );
}

#[test]
fn a_listing_that_ends_early_is_a_failure() {
    let directory = Directory::new();
    let target = Server::start(&directory, DEMO);
    for listing in [r#"{"streams":[],"has_more":true}"#, "{}"] {
        let version = answer("200 OK", "", r#"{"name":"headwater"}"#);
        let (url, _serving) = serve(vec![version, answer("200 OK", "", listing)]);
        let message = target.run(&["import", &format!("{url}/v1/stream")]).fails_with(1);
        assert!(message.contains("cannot list the streams"), "{message}");
    }
}

#[test]
fn all_pages_of_a_listing_are_copied_and_compared_although_nobody_reads_the_output() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["bucket", "create", "copy"]).ok();
    let copied = (0..1002).map(|number| format!("demo/{number:04}"));
    let others = ["copy/-", "copy/0500a", "copy/0999a", "copy/z"].map(str::to_owned);
    let names: Vec<String> = copied.chain(others).collect();
    std::thread::scope(|scope| {
        for chunk in names.chunks(64) {
            let server = &server;
            scope.spawn(move || {
                for name in chunk {
                    let headers = "Host: localhost\r\nConnection: close\r\nContent-Length: 0";
                    exchange(server, &format!("PUT /{name} HTTP/1.1\r\n{headers}\r\n\r\n"));
                }
            });
        }
    });
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let mut command = server.client(&["import", &format!("{}/demo", server.url), "--as=copy"]);
    let output = command.stdout(writer).stderr(Stdio::piped()).output().expect("it ran");
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{notes}");
    assert!(notes.contains("note: copy/-, copy/0500a, copy/0999a, copy/z: only on"), "{notes}");
    assert_eq!(server.run(&["ls", "copy"]).ok().lines().count(), names.len());
}

#[test]
fn a_small_server_gets_smaller_batches_and_only_messages_of_other_servers_are_cut() {
    let (from, to) = (Directory::new(), Directory::new());
    let source = Server::start(&from, DEMO);
    let target = Server::start(&to, &["--bucket=demo", "--max-append-size=512KiB"]);
    let line = format!("{}\n", "ü".repeat(150_000));
    source.run(&["create", "demo/many", "--content-type=text/plain"]).ok();
    source.run_with(&["append", "demo/many", "--batch"], line.repeat(3).as_bytes()).ok();
    target.run(&["import", &format!("{}/demo/many", source.url)]).ok();
    let messages = |server: &Server, name| lines(&server.run(&["bootstrap", name, "--json"]).ok());
    assert!(messages(&target, "demo/many")[1..] == messages(&source, "demo/many")[1..]);

    let long = line.repeat(3);
    source.run(&["create", "demo/long", "--content-type=text/plain"]).ok();
    source.run_with(&["append", "demo/long"], long.as_bytes()).ok();
    let refused = target.run(&["import", &format!("{}/demo/long", source.url)]).fails_with(1);
    assert!(refused.contains("BODY_TOO_LARGE"), "{refused}");

    let tail = long.len().to_string();
    let answers = [page(TEXT, &tail, "", ""), not_found(), page(TEXT, &tail, AT_END, &long)];
    import(&target, "cut", &answers).ok();
    let parts = messages(&target, "demo/cut");
    assert!(parts[1..].iter().map(|part| &part["text"]).eq([&json!(line); 3]));
}

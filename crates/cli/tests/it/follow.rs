//! `tail` against a real server.

use std::io::Read as _;

use crate::support::{Directory, Running, Server, numbered, signal};

fn follow(server: &Server, args: &[&str]) -> Running {
    Running::start(server, &[&["tail"], args].concat())
}

#[test]
fn a_json_stream_is_followed_from_its_last_records_until_it_closes() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    let input = numbered(20, |n| n.to_string());
    server.run_with(&["append", "demo/ev", "--batch"], input.as_bytes()).ok();

    let mut tail = follow(&server, &["demo/ev", "-n", "2"]);
    assert_eq!((tail.line(), tail.line()), ("18\n".to_owned(), "19\n".to_owned()));
    server.run(&["append", "demo/ev", "{\"a\": 1.0}"]).ok();
    assert_eq!(tail.line(), "{\"a\": 1.0}\n");
    server.run(&["append", "demo/ev", "\"end\"", "--close"]).ok();
    let (code, rest, output) = tail.end();
    assert_eq!((code, rest.as_slice()), (Some(0), &b"\"end\"\n"[..]), "{output}");
    assert!(output.contains("demo/ev is closed"), "{output}");

    let (_, all, _) = follow(&server, &["demo/ev"]).end();
    assert_eq!(all.split(|&b| b == b'\n').count() - 1, 10, "ten records without a flag");
}

#[test]
fn bytes_that_are_no_text_arrive_unchanged() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    server.run(&["create", "demo/bin"]).ok();
    server.run_with(&["append", "demo/bin", "--close"], &bytes).ok();
    let (code, followed, output) = follow(&server, &["demo/bin", "--offset", "-1"]).end();
    assert_eq!(code, Some(0), "{output}");
    assert!(followed == bytes, "{} bytes differ", followed.len());
}

/// Text as Windows writes it: line ends of two bytes, and characters that are not UTF-8.
const WINDOWS: &[u8] = b"Prix;Montant\r\nCaf\xe9;1,50 \x80\r\n\r";

#[test]
fn text_is_printed_byte_for_byte_as_read_prints_it() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    server.run(&["create", "demo/csv", "--content-type", "text/csv; charset=windows-1252"]).ok();
    let mut live = follow(&server, &["demo/csv", "--offset", "-1"]);
    // The second begins inside a line end and ends inside a character.
    let (first, second) = (WINDOWS, &b"\n\xe2\x82"[..]);
    server.run_with(&["append", "demo/csv"], first).ok();
    let mut seen = vec![0; first.len()];
    live.stdout.read_exact(&mut seen).expect("a pipe");
    assert_eq!(seen, first, "nothing waits for what comes after it");
    server.run_with(&["append", "demo/csv", "--close"], second).ok();
    let (code, rest, printed) = live.end();
    assert_eq!((code, rest.as_slice()), (Some(0), second), "{printed}");

    let all = [first, second].concat();
    let read = server.client(&["read", "demo/csv"]).output().expect("the binary starts");
    assert_eq!(read.stdout, all);
    let (_, late, printed) = follow(&server, &["demo/csv", "--offset", "-1"]).end();
    assert_eq!(late, all, "{printed}");
}

#[test]
fn json_is_printed_byte_for_byte_as_read_prints_it() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    server.run(&["create", "demo/ev", "--content-type", "application/json"]).ok();
    let message = "{\r\n  \"a\":\t1.0,\r\r\"a\": 9007199254740993\n}";
    server.run_with(&["append", "demo/ev", "--close"], message.as_bytes()).ok();
    let read = server.run(&["read", "demo/ev", "--json"]).ok();
    assert_eq!(read, message.replace(['\r', '\n'], " ") + "\n");
    let (_, followed, output) = follow(&server, &["demo/ev", "--json"]).end();
    assert_eq!(String::from_utf8_lossy(&followed), read, "{output}");
}

#[test]
fn ctrl_c_exits_with_130_and_prints_the_resume_command() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let text = "text/plain";
    server.run(&["create", "demo/log", "--content-type", text, "--data", "one\n"]).ok();
    let mut tail = follow(&server, &["demo/log", "--offset", "-1"]);
    assert_eq!(tail.line(), "one\n");
    // The position is kept right after the line was written, so wait for the next event.
    server.run(&["append", "demo/log", "two\n"]).ok();
    assert_eq!(tail.line(), "two\n");
    signal(&tail.child, "INT");
    let (code, rest, output) = tail.end();
    assert_eq!((code, rest.as_slice()), (Some(130), &b""[..]), "{output}");
    assert!(
        output.contains("next: headwater tail demo/log --offset 0000000000000000000"),
        "{output}"
    );
}

#[test]
fn a_restarted_server_is_found_again_and_nothing_is_missed_or_repeated() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let text = "text/plain";
    server.run(&["create", "demo/log", "--content-type", text, "--data", "one\n"]).ok();
    let mut tail = follow(&server, &["demo/log", "--offset", "-1"]);
    assert_eq!(tail.line(), "one\n");

    let address = server.url.strip_prefix("http://").expect("a URL").to_owned();
    server.stop().ok();
    let server = Server::spawn(&directory, &["serve", "--listen", &address]);
    server.run(&["append", "demo/log", "two\n"]).ok();
    server.run(&["append", "demo/log", "three\n", "--close"]).ok();
    let (code, rest, output) = tail.end();
    let rest = String::from_utf8_lossy(&rest);
    assert_eq!((code, rest.as_ref()), (Some(0), "two\nthree\n"), "{output}");
}

#[test]
fn a_stream_that_is_deleted_ends_with_exit_3() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let text = "text/plain";
    server.run(&["create", "demo/log", "--content-type", text, "--data", "one\n"]).ok();
    let mut tail = follow(&server, &["demo/log", "--offset", "-1"]);
    assert_eq!(tail.line(), "one\n");
    server.run(&["delete", "demo/log"]).ok();
    let (code, _, output) = tail.end();
    assert_eq!(code, Some(3), "{output}");
    assert!(output.contains("404 STREAM_NOT_FOUND"), "{output}");
}

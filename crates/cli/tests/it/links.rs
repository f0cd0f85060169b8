//! The commands that read, with a signed link in place of a name or a key.

use crate::fake::{answer, listen};
use crate::support::{DEMO, Directory, Server, finish, headwater, run};

/// Each command, and a part of its output.
const READS: [(&str, &str); 11] = [
    ("read", "one\ntwo\n"),
    ("tail --offset=oldest", "one\ntwo\n"),
    ("tail -n1", "two\n"),
    ("head", "text/plain"),
    ("info", "live_readers"),
    ("boundary {} 1", "00000000000000000000"),
    ("forks", ""),
    ("attrs get", "{}"),
    ("snapshot get", "state"),
    ("snapshot show", "digest"),
    ("bootstrap", "state"),
];

/// Creates the stream, and returns a link to it.
fn linked(server: &Server, admin: &str, name: &str) -> String {
    let manage = |words: &[&str], input: &str| {
        server.run_with(&[words, &["--auth", admin]].concat(), input.as_bytes()).ok()
    };
    manage(&["create", name, "--content-type=text/plain", "--data=one\ntwo\n", "--closed"], "");
    manage(&["snapshot", "put", name, "-", "--offset=00000000000000000000"], "state");
    manage(&["link", name], "").trim_end().to_owned()
}

fn token_of(link: &str) -> &str {
    link.split_once("?token=").expect("a token").1
}

fn words<'a>(command: &'a str, stream: &'a str) -> Vec<&'a str> {
    let mut words: Vec<&str> = command.split(' ').collect();
    match words.iter().position(|word| *word == "{}") {
        Some(index) => words[index] = stream,
        None => words.push(stream),
    }
    words
}

#[test]
fn each_command_that_reads_takes_a_link_or_its_token() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    for name in ["demo/100% of a", "/v1/stream/a/b"] {
        let link = linked(&server, &admin, name);
        let bearer = format!("Bearer {}", token_of(&link));
        for (command, expected) in READS {
            let by_link = run(&words(command, &link)).ok();
            assert!(by_link.contains(expected), "{command} {name}: {by_link}");
            let mut by_token = server.client(&words(command, name));
            assert_eq!(finish(by_token.env("STREAM_AUTH", &bearer)).ok(), by_link, "{command}");
        }
        assert_eq!(server.run(&["read", name, "--auth", token_of(&link)]).ok(), "one\ntwo\n");
    }
}

#[test]
fn the_link_of_a_download_stands_for_the_stream_in_its_token() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let target_directory = Directory::new();
    let target = Server::start(&target_directory, DEMO);
    for (name, suffix) in [
        ("demo/100% of a", "/download?"),
        ("demo/download", "/download?"),
        ("/ds/demo/b", "/download?"),
        ("/v1/stream/a/download", "/~/download?"),
    ] {
        let link = linked(&server, &admin, name);
        let download = link.replace('?', suffix);
        for (command, output) in [("read --offset=00000000000000000008", ""), ("tail -n1", "two\n")]
        {
            assert_eq!(run(&words(command, &link)).ok(), output, "{command} {name}");
            assert_eq!(run(&words(command, &download)).ok(), output, "{command} {name}");
        }
        run(&["export", &download, Directory::new().text()]).ok();
        target.run(&["import", &download]).ok();
        assert_eq!(target.run(&["read", name]).ok(), "one\ntwo\n");
    }
}

#[test]
fn export_and_import_take_links() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let first = linked(&server, &admin, "demo/a");
    let second = linked(&server, &admin, "demo/b");
    let out = Directory::new();
    run(&["export", &first, out.text()]).ok();
    assert_eq!(std::fs::read(out.path().join("streams/a.bin")).expect("a file"), b"one\ntwo\n");

    let target_directory = Directory::new();
    let target = Server::start(&target_directory, DEMO);
    target.run(&["import", &first, &second]).ok();
    assert_eq!(target.run(&["read", "demo/b"]).ok(), "one\ntwo\n");
}

#[test]
fn the_server_of_a_link_gets_no_other_credential_and_no_error_has_the_token() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let link = linked(&server, &admin, "demo/a");
    let token = token_of(&link);
    let echo = listen(|request| {
        let is_authorized = request.headers.iter().any(|(name, _)| name == "authorization");
        let text = format!("cannot {}, authorized: {is_authorized}", request.line);
        answer("400 Bad Request", "Content-Type: text/plain\r\n", &text).into_bytes()
    });
    let echoed = link.replace(&server.url, &echo);
    let with_offset = format!("{link}&offset=-1");
    for (words, expected) in [
        (&["read", &echoed][..], "authorized: false"),
        (&["read", &with_offset], "has to be a signed link"),
        (&["delete", &link], "invalid value"),
        (&["read", "demo/a", &link], "unexpected argument"),
        (&["read", "demo/a", "--url", &link], "invalid value"),
        (&["read", "demo/b", "--url", &server.url, "--auth", token], "FORBIDDEN"),
        (&["append", "demo/a", "x", "--url", &server.url, "--auth", token], "FORBIDDEN"),
    ] {
        let run = finish(headwater().args(words).env("STREAM_AUTH", &admin));
        assert!(run.code != Some(0) && run.stderr.contains(expected), "{run:?}");
        assert!(!run.stderr.contains(&token[token.len() - 20..]), "{run:?}");
    }
}

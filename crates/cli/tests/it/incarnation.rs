//! Commands fail if their stream is deleted and created again.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::Stdio;

use crate::fake::{answer, serve};
use crate::support::{DEMO, Directory, Server, eventually, run};
use crate::terminal::on_terminal;

fn recreate(server: &Server) {
    server.run(&["delete", "demo/a"]).ok();
    server.create_json("demo/a", "[7,8,9]");
}

#[test]
fn saved_incarnation_is_refused_after_recreation() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1,2]");
    let saved = server.json(&["head", "demo/a"])["incarnation"].clone();
    assert_eq!(server.json(&["ls", "demo"])["incarnation"], saved);
    let pin = ["--incarnation", saved.as_str().expect("a text")];
    let pinned = |line: &str| server.run(&line.split(' ').chain(pin).collect::<Vec<_>>());
    let commands = [
        "read demo/a --offset=2",
        "append demo/a 3",
        "close demo/a",
        "tail demo/a",
        "bootstrap demo/a",
        "snapshot put demo/a /dev/null --offset=2",
        "snapshot get demo/a",
        "retain demo/a 2",
        "delete demo/a",
    ];
    for command in commands {
        pinned(command).ok();
    }
    server.create_json("demo/a", "[7,8,9]");
    for command in commands {
        let output = pinned(command).fails_with(4);
        assert!(output.contains("hint: the stream was deleted and created again"), "{output}");
    }
}

#[test]
fn append_by_lines_stops_at_a_recreated_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[]");
    for flags in [&["--lines"][..], &["--batch", "--content-type=application/json"]] {
        let mut append = server.client(&[&["append", "demo/a"], flags].concat());
        let mut child = append.stdin(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        writeln!(child.stdin.as_ref().unwrap(), "1").unwrap();
        eventually("the line", || server.run(&["read", "demo/a"]).ok().ends_with("1]"));
        recreate(&server);
        writeln!(child.stdin.as_ref().unwrap(), "2").unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(4));
        assert_eq!(server.run(&["read", "demo/a"]).ok(), "[7,8,9]");
    }
}

#[test]
#[ignore = "needs script of util-linux"]
fn confirmation_does_not_apply_to_a_stream_recreated_during_the_question() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1]");
    for command in ["delete demo/a", "retain demo/a 2", "retention-rule demo/a max-messages=1"] {
        let mut script = on_terminal(&server, 80, command);
        let mut child = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let (mut screen, mut output) =
            (BufReader::new(child.stdout.take().unwrap()), String::new());
        screen.skip_until(b']').unwrap();
        recreate(&server);
        writeln!(child.stdin.as_ref().unwrap(), "y").unwrap();
        screen.read_to_string(&mut output).unwrap();
        assert!(
            child.wait().unwrap().code() == Some(4) && output.contains("created again"),
            "{output}"
        );
    }
}

fn page(next: u64, headers: &str, body: &str) -> String {
    let kind = "Content-Type: application/vnd.headwater.frames";
    answer("200 OK", &format!("{kind}\r\nStream-Next-Offset: {next:020}\r\n{headers}\r\n"), body)
}

#[test]
fn readers_detect_a_replacement_by_incarnation_or_length() {
    let at_end = "Stream-Up-To-Date: true";
    for (old, new, end) in
        [("Stream-Incarnation: a-1", "Stream-Incarnation: a-2", 9), ("ETag: \"x\"", at_end, 1)]
    {
        let (has_header, out) = (old.starts_with("Stream"), Directory::new());
        let (head, first, second) =
            (page(9, old, ""), page(3, old, "\0\0\0\x03old"), page(end, new, "\0\0\0\x03new"));
        let opening = vec![head.clone(), answer("200 OK", "", "{}"), first.clone()];
        let tail = page(9, &format!("{old}\r\n{at_end}"), "");
        for (command, mut answers) in [
            (&["read", "demo/a"][..], vec![first.clone(), tail]),
            (&["tail", "demo/a", "--offset=0"], vec![head, first]),
            (&["export", "demo/a", out.text()], opening),
        ] {
            answers.push(second.clone());
            let (url, serving) = serve(answers);
            let run = run(&[command, &["--url", &url]].concat());
            assert!(run.code == Some(4) && run.stderr.contains("was replaced"), "{old}: {run:?}");
            assert!(!run.stdout.contains("new") && !out.path().join("index.ndjson").exists());
            let last = serving.join().expect("it served").pop().expect("a request");
            assert_eq!(last.contains("incarnation=a-1"), has_header, "{last}");
        }
    }
}

#[test]
fn import_pins_its_copy() {
    let directory = Directory::new();
    let source = Server::start(&directory, DEMO);
    source.create_json("demo/a", "[1]");
    let (url, serving) = serve(vec![
        answer("404 Not Found", "", ""),
        answer("201 Created", "Stream-Incarnation: a-1\r\n", ""),
        answer("409 Conflict", "", r#"{"code":"STREAM_REPLACED"}"#),
    ]);
    run(&["import", &format!("{}/demo/a", source.url), "--url", &url]).fails_with(4);
    assert_eq!(serving.join().expect("it served")[2], "POST /demo/a?incarnation=a-1 HTTP/1.1");
}

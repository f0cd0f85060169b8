//! A hint names only flags that help with the refused command.

use crate::support::{DEMO, Directory, Server, numbered};

#[test]
fn a_hint_blames_only_given_flags_and_advises_only_flags_that_work() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[DEMO, &["--max-append-size", "4KiB"]].concat());
    server.run(&["create", "demo/log", "--content-type=text/plain", "--data=a\n", "--closed"]).ok();
    server.run(&["create", "demo/ev", "--content-type=application/json"]).ok();
    let lines = numbered(10, |n| format!("\"{n:500}\""));
    let array = format!("[\n{}0]", lines.replace('\n', ",\n"));
    let long_line = format!("1\n\"{:5000}\"\n", "");
    for (args, input, flags) in [
        ("read demo/log -n 2", "", "--offset"),
        ("tail demo/log --since 5m", "", "--offset"),
        ("read demo/log --record 0", "", "--offset"),
        ("tail demo/log --json", "", "--json"),
        ("retain demo/log --record 0", "", ""),
        ("append demo/ev", "hello", ""),
        ("append demo/ev --lines", "{\n}\n", ""),
        ("append demo/ev --content-type text/plain", "1", "--content-type"),
        ("append demo/ev", &lines, "--lines"),
        ("append demo/ev --seq 1", &lines, "--max-append-size --max-snapshot-size"),
        ("append demo/ev", &long_line, "--max-append-size --max-snapshot-size"),
        ("append demo/ev", &array, "--max-append-size --max-snapshot-size"),
    ] {
        let run = server.run_with(&args.split(' ').collect::<Vec<_>>(), input.as_bytes());
        let (_, hint) =
            run.stderr.split_once("hint: ").unwrap_or_else(|| panic!("{args}: {run:?}"));
        let named: Vec<_> = hint.split_whitespace().filter(|word| word.starts_with("--")).collect();
        assert_eq!(named.join(" "), flags, "{args}: {hint}");
    }
    server.run_with(&["append", "demo/ev", "--lines"], lines.as_bytes()).ok();
    assert_eq!(server.run(&["tail", "demo/log", "--offset", "oldest"]).ok(), "a\n");
}

#[test]
fn a_refusal_has_its_reason_even_in_copies_and_benchmarks() {
    let directory = Directory::new();
    let out = Directory::new();
    let server = Server::start(&directory, &["--bucket=demo"]);
    server.create_json("demo/a", "[1]");
    let url = &server.url;
    for (command, reason) in [
        (format!("import {url}/demo/a --as=ab/a"), "INVALID_BUCKET_ID"),
        (format!("import {url}/demo --as=ab"), "INVALID_BUCKET_ID"),
        (format!("import {url}/ab/a --as=demo/b"), "INVALID_BUCKET_ID"),
        (format!("import {url}/none/a"), "BUCKET_NOT_FOUND"),
        (format!("export ab/a {}", out.text()), "INVALID_BUCKET_ID"),
        (format!("export demo/none {}", out.text()), "STREAM_NOT_FOUND"),
        (format!("bench create --streams=1 --url={url}/ab"), "4 to 64"),
    ] {
        let ran = server.run(&command.split(' ').collect::<Vec<_>>());
        assert!(ran.code != Some(0) && ran.stderr.contains(reason), "{command}: {ran:?}");
    }
}

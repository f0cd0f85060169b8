//! `append --lines` and `--batch` with sequence numbers that an earlier run has used.

use crate::append::forward;
use crate::fake::{answer, listen};
use crate::support::{DEMO, Directory, Run, Server, eventually, lines, numbered};

const FLAGS: [&str; 2] = ["--lines", "--batch"];

fn append(server: &Server, words: &str, input: &str) -> Run {
    let seq = if words.contains("--producer-seq") { "" } else { " --producer-seq=0" };
    let line = format!("append {words} --producer-id=import{seq}");
    server.run_with(&line.split(' ').collect::<Vec<_>>(), input.as_bytes())
}

fn day(day: u32, count: u32) -> String {
    numbered(count, |n| format!(r#"{{"day":{day},"n":{n}}}"#))
}

#[track_caller]
fn assert_names_the_way_on(run: Run, used: u32) {
    let error = run.fails_with(4);
    let hint = format!("--producer-seq {used} and omit its first {used} lines");
    assert!(error.contains(&hint), "{error}");
}

#[test]
fn other_input_fails_before_anything_is_stored() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for flag in FLAGS {
        let (name, first) = (format!("demo/a{flag}"), day(1, 40));
        let words = format!("{name} {flag}");
        server.create_json(&name, "[]");
        append(&server, &words, &first).ok();
        let one_changed = day(1, 50).replacen(r#""day":1,"n":7}"#, "\"new\":7}", 1);
        for other in [day(2, 50), day(2, 40), day(2, 30), one_changed] {
            assert_names_the_way_on(append(&server, &words, &other), 40);
            assert_eq!(server.run(&["read", &name, "--json"]).ok(), first);
        }
        append(&server, &format!("{words} --producer-seq=40"), &day(2, 50)).ok();
        append(&server, &format!("{words} --producer-epoch=1"), &day(3, 1)).ok();
        assert_eq!(server.run(&["read", &name, "--json"]).ok(), first + &day(2, 50) + &day(3, 1));
    }
}

#[test]
fn the_same_input_is_continued_between_the_messages_of_other_writers() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket=demo", "--read-page-size=1KiB"]);
    let others = format!("[{}]", "0,".repeat(1500) + "0");
    for flag in FLAGS {
        let name = format!("demo/a{flag}");
        let words = format!("{name} {flag}");
        server.create_json(&name, "[]");
        append(&server, &words, "1\n\n[2, {\"a\": 3}]\n").ok();
        server.run(&["append", &name, &others]).ok();
        let input = "1\r\n\r\n[2, {\"a\": 3}]\r\n4\r\n";
        let summary = append(&server, &words, input).ok();
        assert!(summary.starts_with("appends\t1\nduplicates\t2\n"), "{summary}");
        server.run(&["append", &name, "0"]).ok();
        let rows = lines(&append(&server, &format!("{words} --json"), &format!("{input}5")).ok());
        assert!(rows.iter().map(|row| &row["duplicate"]).eq(&[true, true, true, false]));
        let stored = server.run(&["read", &name]).ok().replace("0,", "");
        assert_eq!(stored, r#"[1,2,{"a": 3},4,5]"#);
    }
}

#[test]
fn the_same_input_is_continued_as_long_as_its_last_stored_line_is_retained() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let discards = |count| server.json(&["head", "demo/a"])["record_first"] == count;
    server.create_json("demo/a", "[]");
    server.run(&["retention-rule", "demo/a", "max-messages=2"]).ok();
    append(&server, "demo/a --batch", &day(1, 5)).ok();
    eventually("the rule", || discards(3));
    append(&server, "demo/a --batch", &day(1, 6)).ok();
    server.run(&["append", "demo/a", "[0,0]"]).ok();
    eventually("the rule", || discards(6));
    assert_names_the_way_on(append(&server, "demo/a --batch", &day(1, 7)), 6);
}

#[test]
fn lines_that_cannot_be_compared_are_not_skipped() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let address = server.url.replace("http://", "");
    let without_producers = listen(move |request| {
        if request.line.contains("/producers") {
            return answer("404 Not Found", "", "").into();
        }
        forward(&address, request)
    });
    for flag in FLAGS {
        for (name, content_type, url) in [
            (format!("demo/text{flag}"), "text/plain", &server.url),
            (format!("demo/json{flag}"), "application/json", &without_producers),
        ] {
            server.run(&["create", &name, "--content-type", content_type]).ok();
            let words = format!("{name} {flag} --url={url}");
            append(&server, &words, "1\n2\n").ok();
            assert_names_the_way_on(append(&server, &words, "7\n8\n9\n"), 2);
            append(&server, &format!("{words} --producer-seq=2"), "3\n").ok();
            let stored = server.run(&["read", &name]).ok();
            assert_eq!(stored.replace(|it: char| !it.is_ascii_digit(), ""), "123");
        }
    }
}

//! The exit code 0 means that nobody can read the secret from the selected streams.

use std::fs;
use std::io::{BufRead as _, BufReader};

use serde_json::json;

use super::Setup;
use crate::support::spawn;

const KEY: &str = "sk-live-api03-Qm7Zt2Lx9Rw4Vb8Np3HcY6sKd1Ue";

fn with_key() -> Setup {
    let setup = Setup::new();
    fs::write(&setup.file, KEY).expect("a file");
    setup
}

/// A chat whose open answer has the secret in its question.
fn with_running_answer() -> Setup {
    let setup = Setup::new();
    setup.server.create_json("demo/chat-7", r#"{"answer":"a"}"#);
    setup.server.create_json("demo/answer-7.a", r#"{"question":"hunter2"}"#);
    setup
}

#[test]
fn binary_content_is_named_and_fails_with_or_without_a_match() {
    let setup = Setup::new();
    setup.ok("create demo/page.doc --content-type application/octet-stream");
    setup.server.run_with(&["append", "demo/page.doc"], b"\x01\x04h\x01\x04unter2").ok();
    setup.server.create_json("demo/page.comments", r#""hunter2""#);
    setup.server.create_json("demo/page.state", "1");
    setup.publish("demo/page.state", "1", "\u{1}");
    for _ in 0..2 {
        let said = setup.redact("demo --prefix page.").fails_with(1);
        for part in [
            "may still be readable in 2 streams",
            "demo/page.doc: not searchable, because of binary content in its messages",
            "demo/page.state: not searchable, because of binary content in its snapshot",
            "documents.md#remove-a-secret",
        ] {
            assert!(said.contains(part), "{part}: {said}");
        }
        assert_eq!(setup.read("demo/page.comments"), r#""xxxxxxx""#);
    }
}

#[test]
fn plain_text_of_any_type_and_an_emptied_snapshot_are_searchable() {
    let setup = Setup::new();
    setup.ok("create demo/s-log --content-type application/octet-stream");
    for piece in [&b"gr\xc3"[..], b"\xbcn\n", b"hunter2\n"] {
        setup.server.run_with(&["append", "demo/s-log"], piece).ok();
    }
    setup.server.create_json("demo/s-state", r#""hunter2""#);
    setup.publish("demo/s-state", "1", "\u{1}");
    setup.redact("demo --prefix s-").ok();
    assert_eq!(setup.read("demo/s-log"), "grün\nxxxxxxx\n");
}

#[test]
fn a_short_part_is_named_and_stays() {
    let setup = with_key();
    setup
        .server
        .create_json("demo/a", &json!([KEY, "Keys begin with sk-live-api03-."]).to_string());
    let note = "demo/a still has 33 % of the text: 1 part of 14 bytes from offset 62";
    for code in [0, 3] {
        let run = setup.redact("demo/a");
        assert!(run.code == Some(code) && run.stderr.contains(note), "{run:?}");
    }
    assert!(setup.read("demo/a").ends_with(r#"x","Keys begin with sk-live-api03-.""#));
}

#[test]
fn parts_that_cover_half_of_the_text_fail_until_they_are_overwritten() {
    let setup = with_key();
    let (first, second) = (&KEY[..14], &KEY[26..]);
    setup.server.create_json("demo/a", &json!(format!("1 {first} 2")).to_string());
    setup.ok(&format!("attrs set demo/a {}", json!({ "title": second })));
    let said = setup.redact("demo/a").fails_with(1);
    let parts =
        "71 % of the text: 1 part of 14 bytes from offset 3, 1 part of 16 bytes in its attr";
    assert!(said.contains(parts) && said.contains("--parts") && !said.contains(first), "{said}");

    let listed = setup.server.run(&["redact", "demo/a", "--parts", "--text-file", &setup.file]);
    assert!(listed.fails_with(2).contains(parts));
    assert!(setup.read("demo/a").contains(first));

    setup.redact("demo/a --parts").ok();
    assert_eq!(setup.read("demo/a"), r#""1 xxxxxxxxxxxxxx 2""#);
    assert!(setup.ok("attrs get demo/a").contains(&"x".repeat(second.len())));
}

#[test]
fn a_part_in_a_snapshot_that_stays_fails() {
    let setup = with_key();
    setup.server.create_json("demo/a", &json!([1, KEY]).to_string());
    setup.publish("demo/a", "2", &json!({ "title": &KEY[..30] }).to_string());
    setup.ok("retain demo/a --record 1");
    for arguments in ["demo/a", "demo/a --parts"] {
        assert!(setup.redact(arguments).fails_with(1).contains("30 bytes in its snapshot"));
    }
}

#[test]
fn a_stream_with_too_many_paths_fails() {
    let setup = Setup::new();
    let members: serde_json::Map<_, _> =
        (0..70_000).map(|id| (id.to_string(), json!("oh"))).collect();
    setup.ok("create demo/a --content-type application/json");
    let messages = json!([members, "hunter2"]).to_string();
    setup.server.run_with(&["append", "demo/a"], messages.as_bytes()).ok();
    assert!(setup.redact("demo/a").fails_with(1).contains("too many JSON paths"));
}

#[test]
fn a_selected_chat_covers_its_answers_and_no_others() {
    let setup = Setup::new();
    let has_text = |id| setup.read(&format!("demo/answer-{id}.a")).contains("hunter2");
    for id in ["7", "70", "71", "8"] {
        setup.server.create_json(&format!("demo/chat-{id}"), r#"{"answer":"a"}"#);
        setup.server.create_json(&format!("demo/answer-{id}.a"), r#""hunter2""#);
        setup.ok(&format!("close demo/answer-{id}.a"));
    }
    setup.ok("delete demo/chat-7");
    setup.redact("demo/chat-7").ok();
    assert_eq!(["7", "70", "71", "8"].map(has_text), [false, true, true, true]);
    setup.redact("demo --prefix chat-7").ok();
    assert_eq!(["70", "71", "8"].map(has_text), [false, false, true]);
}

#[test]
fn the_command_waits_for_a_running_answer_and_redacts_what_it_repeats() {
    let setup = with_running_answer();
    let arguments = ["redact", "demo/chat-7", "--yes", "--text-file", &setup.file];
    let mut command = spawn(&mut setup.server.client(&arguments));
    let mut said = BufReader::new(command.stderr.take().expect("a pipe")).lines();
    assert!(said.any(|line| line.expect("UTF-8").starts_with("waiting up to 30 s")));
    setup.ok(r#"append demo/answer-7.a {"delta":"hunter2"} --close"#);
    assert!(command.wait().expect("it ends").success());
    assert_eq!(setup.read("demo/answer-7.a"), r#"{"question":"xxxxxxx"},{"delta":"xxxxxxx"}"#);
}

#[test]
#[ignore = "takes 30 s"]
fn an_answer_that_does_not_end_is_named() {
    let said = with_running_answer().redact("demo/chat-7").fails_with(1);
    assert!(said.contains("demo/answer-7.a: this answer is still running"), "{said}");
}

#[test]
fn a_repeated_import_says_that_its_source_was_redacted() {
    let setup = Setup::new();
    setup.server.create_json("demo/a", r#""hunter2""#);
    let source = format!("{}/demo/a", setup.server.url);
    let import = || setup.server.run(&["import", &source, "--as", "demo/copy"]);
    import().ok();
    setup.redact("demo/a").ok();
    let said = import().fails_with(4);
    assert!(said.contains("the source was redacted") && said.contains("delete the copy"), "{said}");
    setup.ok("delete demo/copy");
    import().ok();
    assert_eq!(setup.read("demo/copy"), r#""xxxxxxx""#);
}

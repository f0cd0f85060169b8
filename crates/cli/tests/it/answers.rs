//! `read --join` and `tail --join`.

use serde_json::json;

use crate::support::{DEMO, Directory, Running, Server};

#[test]
fn join_prints_the_text_of_an_answer_and_the_current_answer_of_a_chat() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let tokens = r#",{"type":"token","text":"ab"}"#.repeat(20);
    server.create_json("demo/answer", &format!(r#"[{{"type":"start"}}{tokens}]"#));
    let running = server.run(&["read", "demo/answer", "--join"]);
    assert_eq!(running.stderr, "the answer has not ended\n");
    assert_eq!(running.ok(), "ab".repeat(20));
    server.run(&["append", "demo/answer", r#"{"type":"end","reason":"error"}"#, "--close"]).ok();
    let ended = server.run(&["tail", "demo/answer", "--join"]);
    assert_eq!(ended.stderr, "the answer has failed\n");
    assert_eq!(ended.ok(), "ab".repeat(20));

    server.create_json("demo/chat-7", r#"[{"answer":"old"},{"answer":"new","request":"q/"}]"#);
    let events = r#"[{"type":"start","messages":
        [{"role":"user","parts":[{"type":"text","text":"Hi"}]}]},
        {"type":"chunk","chunk":{"type":"text-delta","id":"t","delta":"Hello"}},
        {"type":"end","reason":"complete"}]"#;
    server.create_json("demo/answer-7.new", events);
    assert_eq!(server.run(&["read", "demo/chat-7", "--join"]).ok(), "user: Hi\nassistant: Hello\n");

    server.create_json("demo/orders", r#"[{"order":1}]"#);
    assert!(server.run(&["read", "demo/orders", "--join"]).fails_with(2).contains("omit --join"));
}

/// An answer with one text, after these questions.
fn answer(questions: &[&str], text: &str) -> String {
    let question = |text| json!({ "role": "user", "parts": [{ "type": "text", "text": text }] });
    let messages: Vec<_> = questions.iter().map(question).collect();
    let events = json!([
        { "type": "start", "messages": messages },
        { "type": "chunk", "chunk": { "type": "text-delta", "id": "t", "delta": text } },
        { "type": "end", "reason": "complete" },
    ]);
    events.to_string()
}

#[test]
fn tail_follows_a_chat_from_answer_to_answer_with_the_tool_results_of_pages() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let create = |name, events: &str| {
        let json = "--content-type=application/json";
        server.run(&["create", name, json, "--closed", "--data", events]).ok();
    };
    create("demo/answer-7.a", &answer(&["Hi"], "Hello"));
    create("demo/answer-7.c", &answer(&["Hi", "Where?"], "Here"));
    let records = r#"[{"answer":"a"},
        {"answer":"a","changes":[{"type":"result","result":{"output":"Bern"}}]},
        {"answer":"a","announced":"q/"}]"#;
    server.create_json("demo/chat-7", records);
    let first = "user: Hi\nassistant: Hello\ntool result: Bern\n";
    assert_eq!(server.run(&["read", "demo/chat-7", "--join"]).ok(), first);

    let mut tail = Running::start(&server, &["tail", "demo/chat-7", "--join"]);
    for line in first.lines() {
        assert_eq!(tail.line().trim_end(), line);
    }
    let turns = r#"[{"answer":"deleted"},{"answer":"c"}]"#;
    server.run(&["append", "demo/chat-7", turns, "--close"]).ok();
    let (code, rest, said) = tail.end();
    assert_eq!((code, &rest[..]), (Some(0), &b"user: Where?\nassistant: Here\n"[..]), "{said}");
    assert!(said.contains("skipping demo/answer-7.deleted"), "{said}");

    server.run(&["delete", "demo/answer-7.c"]).ok();
    for verb in ["read", "tail"] {
        let said = server.run(&[verb, "demo/chat-7", "--join"]).fails_with(3);
        assert!(said.contains("`headwater read demo/chat-7` prints its records"), "{said}");
    }
}

#[test]
fn delete_and_export_name_the_streams_with_the_text_of_a_chat() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for id in ["7", "8"] {
        server.create_json(&format!("demo/chat-{id}"), r#"[{"answer":"a"}]"#);
        server.create_json(&format!("demo/answer-{id}.a"), &answer(&["Hi"], "Hello"));
    }
    server.create_json("demo/chat-room", r#"[{"text":"Hi"}]"#);
    let saved = directory.path().join("saved");
    let exported = server.run(&["export", "demo/chat-7", saved.to_str().unwrap()]).stderr;
    assert!(
        exported.contains("`headwater export demo DIRECTORY --prefix answer-7.`"),
        "{exported}"
    );

    let other = server.run(&["delete", "demo/chat-room"]).stderr;
    assert_eq!(other, "deleted demo/chat-room\n");
    let one = server.run(&["delete", "demo/chat-7"]).stderr;
    assert!(one.contains("`headwater delete demo --prefix answer-7.`"), "{one}");
    let all = server.run(&["delete", "demo", "--prefix", "chat-"]).stderr;
    assert!(all.contains("the streams demo/answer-* still have"), "{all}");
    assert!(server.run(&["read", "demo/answer-7.a"]).ok().contains("Hello"));
}

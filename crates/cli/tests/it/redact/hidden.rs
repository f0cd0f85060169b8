//! Hides a secret by random escapes, splits and types, and reads the stream back with `serde_json`.

use std::cell::Cell;
use std::fmt::Write as _;
use std::fs;

use headwater_plain_http::Received;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{RngSeed, TestRunner};
use serde_json::Value;

use super::Setup;
use crate::append::forward;

const JSON: &str = "application/json";

/// How a stream holds tokens.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Form {
    Json,
    /// The tokens of another tool call are between them.
    ToolCalls,
    Lines,
    Events,
    Text,
    /// A control character is before each token, as in a document.
    Document,
}

/// Each form with its content type, and with what is before and after each token.
static FORMS: [(Form, &str, &str, &str); 7] = [
    (Form::Json, JSON, r#"{"token":"#, "}"),
    (
        Form::ToolCalls,
        JSON,
        r#"[{"token":"-","toolCallId":"b"},{"token":"#,
        r#","toolCallId":"a"}]"#,
    ),
    (Form::Lines, "application/x-ndjson", r#"{"token":"#, "}\n"),
    (Form::Events, "text/event-stream", r#"data: {"token":"#, "}\n\n"),
    (Form::Text, "text/plain", "", ""),
    (Form::Text, "application/octet-stream", "", ""),
    (Form::Document, "application/octet-stream", "\u{1}", ""),
];

#[derive(Debug)]
struct Case {
    secret: String,
    /// A tool has shown the secret with this between its halves.
    gap: &'static str,
    /// How often it is put into a JSON string before it is divided into tokens.
    levels: usize,
    form: usize,
    with_parts: bool,
    /// Decides each escape and each length.
    choices: Vec<usize>,
}

fn case() -> impl Strategy<Value = Case> {
    let secret = "[a-w][a-wA-Z0-9/&+=\"\\\\ü🙂]{28,50}[a-w]";
    let gap = select(vec!["", "", "", "\n   2\t"]);
    (secret, gap, 0..=3_usize, 0..FORMS.len(), any::<bool>(), vec(0..1000_usize, 97)).prop_map(
        |(secret, gap, levels, form, with_parts, choices)| Case {
            secret,
            gap,
            levels,
            form,
            with_parts,
            choices,
        },
    )
}

/// `text` as a JSON string, with any of the valid spellings of each character.
fn quote(text: &str, choose: &mut impl FnMut(usize) -> usize) -> String {
    let mut quoted = String::from('"');
    for character in text.chars() {
        let choice = choose(12);
        if choice < 2 {
            for unit in character.encode_utf16(&mut [0; 2]) {
                let digits = format!("{unit:04x}");
                let digits = if choice == 0 { digits.to_uppercase() } else { digits };
                write!(quoted, "\\u{digits}").expect("a string");
            }
        } else if character == '/' && choice < 7 {
            quoted.push_str("\\/");
        } else {
            let usual = serde_json::to_string(&character).expect("JSON");
            quoted.push_str(&usual[1..usual.len() - 1]);
        }
    }
    quoted + "\""
}

fn divide(text: &str, len_max: usize, choose: &mut impl FnMut(usize) -> usize) -> Vec<String> {
    let mut rest = text.chars();
    let pieces = std::iter::repeat_with(|| rest.by_ref().take(1 + choose(len_max)).collect());
    pieces.take_while(|piece: &String| !piece.is_empty()).collect()
}

impl Case {
    /// The bodies of the appends.
    fn bodies(&self) -> Vec<String> {
        let mut choices = self.choices.iter().cycle();
        let choose = &mut |count: usize| choices.next().expect("a cycle") % count;
        let middle = self.secret.floor_char_boundary(self.secret.len() / 2);
        let (first, second) = self.secret.split_at(middle);
        let mut text = format!("Use {first}{}{second} now", self.gap);
        for _ in 0..self.levels {
            text = quote(&text, choose);
        }
        let (form, content_type, before, after) = FORMS[self.form];
        let tokens = divide(&text, text.len() / 6, choose).into_iter().map(|token| {
            let token = if after.is_empty() { token } else { quote(&token, choose) };
            format!("{before}{token}{after}")
        });
        let tokens: Vec<_> = tokens.collect();
        if content_type == JSON || matches!(form, Form::Text | Form::Document) {
            return tokens;
        }
        let lines = tokens.concat();
        divide(&lines, lines.len() / 4, choose)
    }

    /// What a reader gets from the content of the stream. All its JSON must still be valid.
    fn decode(&self, content: &str) -> String {
        let values: Vec<Value> = match FORMS[self.form].0 {
            Form::Json | Form::ToolCalls => serde_json::from_str(content).expect("JSON"),
            Form::Lines | Form::Events => {
                let lines = content.lines().filter(|line| !line.is_empty());
                let parse = |line: &str| serde_json::from_str(line.trim_start_matches("data:"));
                lines.map(|line| parse(line).expect("JSON")).collect()
            }
            Form::Text | Form::Document => {
                vec![serde_json::json!({ "token": content.replace('\u{1}', "") })]
            }
        };
        let own = values.iter().filter(|value| value["toolCallId"] != "b");
        let mut text: String = own.map(|value| value["token"].as_str().expect("a token")).collect();
        for _ in 0..self.levels {
            text = serde_json::from_str(&text).expect("JSON");
        }
        text.replace(self.gap, "")
    }

    fn has_half(&self, content: &str) -> bool {
        let (secret, read) = (self.secret.as_bytes(), self.decode(content));
        let mut halves = secret.windows(secret.len() / 2);
        halves.any(|half| read.as_bytes().windows(half.len()).any(|window| window == half))
    }
}

fn append(setup: &Setup, stream: &str, content_type: &str, body: &str) {
    let len = body.len().to_string();
    let headers = [("host", "localhost"), ("content-type", content_type), ("content-length", &len)];
    let request = Received {
        line: format!("POST /{stream} HTTP/1.1"),
        headers: headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        body: body.into(),
    };
    let address = setup.server.url.replace("http://", "");
    assert!(forward(&address, &request).starts_with(b"HTTP/1.1 20"));
}

#[test]
fn after_the_exit_code_0_a_reader_finds_no_half_of_the_secret() {
    let (setup, count) = (Setup::new(), Cell::new(0));
    let config = ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        cases: 60,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..Default::default()
    };
    let result = TestRunner::new(config).run(&case(), |case| {
        let stream = format!("demo/case-{}", count.replace(count.get() + 1));
        let (form, content_type, ..) = FORMS[case.form];
        setup.ok(&format!("create {stream} --content-type {content_type}"));
        for body in case.bodies() {
            append(&setup, &stream, content_type, &body);
        }
        let read = || setup.ok(&format!("read {stream}"));
        prop_assert!(case.decode(&read()).contains(&case.secret));

        fs::write(&setup.file, &case.secret).unwrap();
        let flags = if case.with_parts { " --parts" } else { "" };
        let run = setup.redact(&format!("{stream}{flags}"));
        let can_succeed = form != Form::Document && (case.gap.is_empty() || case.with_parts);
        prop_assert_eq!(run.code, Some(i32::from(!can_succeed)), "{:?}", run);
        prop_assert!(!can_succeed || !case.has_half(&read()));
        Ok(())
    });
    result.unwrap();
}

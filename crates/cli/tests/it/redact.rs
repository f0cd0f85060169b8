//! `headwater redact`: what it finds, what it changes, and when it reports success.

mod hidden;
mod promise;

use std::fs;
use std::sync::{Arc, Mutex};

use headwater_plain_http::Received;
use serde_json::json;

use crate::append::forward;
use crate::fake::{answer, listen};
use crate::support::{DEMO, Directory, Run, Server, finish, json, send};
use crate::terminal::on_terminal;

const SECRET: &str = "hunter2";

/// A server, and a file with the secret.
struct Setup {
    server: Server,
    file: String,
    _directories: [Directory; 2],
}

impl Setup {
    fn new() -> Self {
        Self::with(DEMO)
    }

    fn with(flags: &[&str]) -> Self {
        let (data, files) = (Directory::new(), Directory::new());
        let file = format!("{}/text", files.text());
        fs::write(&file, format!("{SECRET}\n")).expect("a file");
        Self { server: Server::start(&data, flags), file, _directories: [data, files] }
    }

    /// Runs a command whose arguments have no spaces.
    #[track_caller]
    fn ok(&self, command: &str) -> String {
        self.server.run(&command.split(' ').collect::<Vec<_>>()).ok()
    }

    /// Runs `redact --yes`, which must not print the secret.
    #[track_caller]
    fn redact(&self, arguments: &str) -> Run {
        let mut command = self.server.client(&["redact", "--yes", "--text-file", &self.file]);
        let run = finish(command.args(arguments.split(' ')));
        assert!(run.stdout.is_empty() && !run.stderr.contains(SECRET), "{run:?}");
        run
    }

    /// The messages of a JSON stream with commas between them, or the content of another stream.
    fn read(&self, stream: &str) -> String {
        let printed = self.ok(&format!("read {stream}"));
        let messages = printed.trim_end().strip_prefix('[').and_then(|it| it.strip_suffix(']'));
        messages.unwrap_or(&printed).to_owned()
    }

    fn publish(&self, stream: &str, record: &str, snapshot: &str) {
        let put = ["snapshot", "put", stream, "-", "--record", record];
        self.server.run_with(&put, snapshot.as_bytes()).ok();
    }

    /// A proxy of the server. `intercept` can answer a request itself.
    fn proxy(
        &self,
        mut intercept: impl FnMut(&Received, &str) -> Option<Vec<u8>> + Send + 'static,
    ) -> String {
        let address = self.server.url.replace("http://", "");
        listen(move |it| intercept(it, &address).unwrap_or_else(|| forward(&address, it)))
    }
}

fn is_redaction(request: &Received) -> bool {
    request.line.starts_with("POST") && request.line.contains("/redactions")
}

/// Sends a request of another client to the server at `address`.
fn write(address: &str, method: &str, path: &str, body: &str) {
    let len = body.len().to_string();
    let headers =
        [("host", "localhost"), ("content-type", "application/json"), ("content-length", &len)];
    let request = Received {
        line: format!("{method} {path} HTTP/1.1"),
        headers: headers.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        body: body.into(),
    };
    assert!(forward(address, &request).starts_with(b"HTTP/1.1 20"));
}

#[test]
fn json_loses_the_text_in_strings_tokens_escapes_and_names() {
    let setup = Setup::with(&["--bucket", "demo", "--read-page-size", "4KiB"]);
    let filler = format!(r#"{{"other":"{}"}}"#, "-".repeat(5000));
    let messages = [
        (r#"{"text":"say hunter2, hunter!"}"#, r#"{"text":"say xxxxxxx, hunter!"}"#),
        (r#"{"id":"7","delta":"is hu"}"#, r#"{"id":"7","delta":"is xx"}"#),
        (&filler, &filler),
        (r#"{"id":"7","delta":"\u006et"}"#, r#"{"id":"7","delta":"xxxxxxx"}"#),
        (r#"{"id":"7","delta":"er2\n"}"#, r#"{"id":"7","delta":"xxx\n"}"#),
        (r#"{"hunter2":["hunt","er2"]}"#, r#"{"xxxxxxx":["xxxx","xxx"]}"#),
        (r#"{"a":"hunt","b":"er2"}"#, r#"{"a":"hunt","b":"er2"}"#),
    ];
    setup.server.create_json("demo/a", &format!("[{}]", messages.map(|it| it.0).join(",")));
    setup.ok("close demo/a");
    let said = setup.redact("demo/a");
    assert!(
        said.stderr.starts_with("demo/a has the text in 7 ranges from offset 13\n"),
        "{said:?}"
    );
    assert!(said.stderr.ends_with("`headwater purge` erases them now\n"), "{said:?}");
    said.ok();
    assert_eq!(setup.read("demo/a"), messages.map(|it| it.1).join(","));
    assert!(setup.redact("demo/a").fails_with(3).contains("no match in 1 stream"));
}

#[test]
fn other_streams_are_joined_whole_even_inside_a_character() {
    let setup = Setup::new();
    fs::write(&setup.file, "grün\r\nblau\r\n").expect("a file");
    setup.ok("create /v1/stream/logs/100% --content-type text/plain");
    for piece in [&b"<gr\xc3"[..], b"\xbcn\n", b"blau> <gr\xc3\xbcn\r\nblau>"] {
        setup.server.run_with(&["append", "/v1/stream/logs/100%"], piece).ok();
    }
    setup.ok("fork /v1/stream/logs/100% demo/fork");
    setup.redact(&format!("logs/100% --url {}/v1/stream", setup.server.url)).ok();
    for stream in ["/v1/stream/logs/100%", "demo/fork"] {
        assert_eq!(setup.read(stream), "<xxxxxxxxxx> <xxxxxxxxxxx>");
    }
}

#[test]
fn json_inside_a_string_or_a_text_stream_loses_the_escaped_text() {
    let setup = Setup::new();
    fs::write(&setup.file, r#"a"b\cé"#).expect("a file");
    setup.server.create_json("demo/s-tool", r#"["{\"key\":\"a\\","\"b\\\\cé\"}"]"#);
    setup.ok(r#"create demo/s-lines --content-type text/plain --data {"key":"a\"b\\c\u00e9"}"#);
    let before = setup.server.json(&["head", "demo/s-tool"]);
    setup.redact("demo --prefix s-").ok();
    assert_eq!(setup.read("demo/s-tool"), r#""{\"key\":\"xxx","xxxxxxxxxx\"}""#);
    assert_eq!(setup.read("demo/s-lines"), r#"{"key":"xxxxxxxxxxxxx"}"#);

    let earlier = before["incarnation"].as_str().expect("an incarnation");
    let refused = setup.server.run(&["read", "demo/s-tool", "--incarnation", earlier]);
    assert!(refused.fails_with(4).contains("the stream was redacted; offsets still apply"));
}

#[test]
fn prefixes_select_the_streams() {
    let setup = Setup::new();
    for name in ["notes-7.a", "notes-7.b", "notes-8.a", "run-7.a"] {
        setup.server.create_json(&format!("demo/{name}"), r#""hunter2""#);
    }
    let said = setup.redact("demo --prefix notes-7. --prefix run-7.");
    assert!(said.stderr.contains("a last search of 3 streams"), "{said:?}");
    said.ok();
    for name in ["notes-7.a", "notes-7.b", "run-7.a"] {
        assert_eq!(setup.read(&format!("demo/{name}")), r#""xxxxxxx""#);
    }
    assert_eq!(setup.read("demo/notes-8.a"), r#""hunter2""#);
    assert!(setup.redact("demo --prefix none").fails_with(3).contains("no match in 0 streams"));
}

#[test]
fn the_relatives_of_a_fork_lose_the_text_also_in_their_own_messages() {
    let setup = Setup::new();
    setup.server.create_json("demo/source", r#""hun""#);
    for (source, fork) in [("source", "a"), ("source", "b"), ("b", "middle"), ("middle", "leaf")] {
        setup.ok(&format!("fork demo/{source} demo/{fork}"));
    }
    for stream in ["source", "a", "b"] {
        setup.ok(&format!(r#"append demo/{stream} "ter2""#));
    }
    setup.ok(r#"append demo/leaf "-hunter2""#);
    setup.ok("delete demo/middle");
    setup.redact("demo/a").ok();
    for stream in ["demo/source", "demo/a", "demo/b"] {
        assert_eq!(setup.read(stream), r#""xxx","xxxx""#, "{stream}");
    }
    assert_eq!(setup.read("demo/leaf"), r#""xxx","-xxxxxxx""#);
}

#[test]
fn the_forks_of_a_deleted_stream_are_searched_and_an_unrelated_source_is_not() {
    let setup = Setup::new();
    setup.server.create_json("demo/source", "1");
    setup.ok("fork demo/source demo/deleted");
    setup.ok(r#"append demo/source "hunter2""#);
    setup.ok(r#"append demo/deleted "hunter2""#);
    setup.ok("fork demo/deleted demo/fork");
    setup.ok("delete demo/deleted");
    setup.redact("/ds/demo/deleted").ok();
    assert_eq!(setup.read("demo/fork"), r#"1,"xxxxxxx""#);
    assert_eq!(setup.read("demo/source"), r#"1,"hunter2""#);
}

#[test]
fn attributes_lose_the_text_and_no_request_has_it() {
    let setup = Setup::new();
    for (stream, attributes) in [
        ("demo/a", r#"{"n":12345678901234567890123,"title":{"of":"a\u0020hunter2"}}"#),
        ("demo/b", r#"{"hunter2":1,"n":2}"#),
    ] {
        setup.server.create_json(stream, r#""hunter2""#);
        setup.ok(&format!("attrs set {stream} {attributes}"));
        setup.ok(&format!("close {stream}"));
    }
    let requests = Arc::new(Mutex::new(String::new()));
    let seen = Arc::clone(&requests);
    let url = setup.proxy(move |request, _| {
        let Received { line, headers, body } = request;
        let request = format!("{line} {headers:?} {}\n", String::from_utf8_lossy(body));
        seen.lock().expect("no panic").push_str(&request);
        None
    });
    setup.redact(&format!("demo --prefix a --prefix b --url {url}")).ok();
    let attributes = setup.ok("attrs get demo/a");
    assert!(attributes.contains(":12345678901234567890123"), "{attributes}");
    assert_eq!(json(&attributes)["title"], json!({"of": "a xxxxxxx"}));
    assert_eq!(json(&setup.ok("attrs get demo/b")), json!({"xxxxxxx": 1, "n": 2}));
    let requests = requests.lock().expect("no panic");
    assert!(requests.contains(r#"] {"title":{"of":"a\u0020xxxxxxx"}}"#), "{requests}");
    assert!(!requests.contains(SECRET), "{requests}");
    let audit = setup.ok("audit --json");
    assert!(audit.contains("redact_stream") && !audit.contains(SECRET), "{audit}");
}

#[test]
fn a_name_with_the_text_is_not_printed() {
    let setup = Setup::new();
    setup.server.create_json("demo/user-hunter2", r#""hunter2""#);
    assert!(setup.redact("demo --prefix user").stderr.contains("redacted demo/user-[the text]"));
    assert!(setup.redact("demo/hunter2").fails_with(3).contains("STREAM_NOT_FOUND"));
    let unread = setup.server.run(&["redact", "demo/a", "--text-file", SECRET]).fails_with(2);
    assert!(unread.contains("cannot read --text-file") && !unread.contains(SECRET), "{unread}");
}

#[test]
fn a_snapshot_is_emptied_unless_it_stands_for_discarded_history() {
    let setup = Setup::new();
    setup.server.create_json("demo/whole", r#"[1,"hunter2",3]"#);
    setup.publish("demo/whole", "3", r#"{"count":3}"#);
    for (fork, snapshot) in [("demo/kept", r#"{"count":4}"#), ("demo/also", r#"{"count":5}"#)] {
        setup.ok(&format!("fork demo/whole {fork}"));
        setup.ok(&format!("append {fork} 4"));
        setup.publish(fork, "4", snapshot);
        setup.ok(&format!("retain {fork} --record 1"));
    }
    setup.redact("demo/whole").ok();
    assert_eq!(setup.ok("snapshot get demo/whole"), "");
    assert_eq!(setup.ok("snapshot get demo/kept"), r#"{"count":4}"#);
    assert_eq!(setup.ok("snapshot get demo/also"), r#"{"count":5}"#);
    assert_eq!(setup.read("demo/kept"), r#""xxxxxxx",3,4"#);
}

#[test]
fn a_snapshot_that_may_have_the_text_and_cannot_be_rebuilt_names_the_recipe() {
    let setup = Setup::new();
    for (stream, snapshot, retained, code, why) in [
        ("demo/json", r#"["hunt","\u0065r2"]"#, 1, 4, "history, and has the text"),
        ("demo/binary", "\u{1}", 1, 4, "history, and is not JSON"),
        ("demo/only", "\u{1}hunter2", 2, 1, "the snapshot has it"),
    ] {
        setup.server.create_json(stream, r#"[1,"hunter2",3]"#);
        setup.publish(stream, "3", snapshot);
        setup.ok(&format!("retain {stream} --record {retained}"));
        let before = setup.read(stream);
        let said = setup.redact(stream).fails_with(code);
        assert!(said.contains(why) && said.contains("Discard the history"), "{said}");
        assert_eq!(setup.read(stream), before);
        assert_eq!(setup.ok(&format!("snapshot get {stream}")), snapshot);
    }
}

#[test]
fn what_cannot_be_redacted_is_a_failure_and_does_not_keep_the_text_elsewhere() {
    let setup = Setup::new();
    fs::write(&setup.file, "411141").expect("a file");
    setup.ok("create demo/s-binary --content-type application/octet-stream");
    setup.server.run_with(&["append", "demo/s-binary"], b"\xff411141").ok();
    setup
        .server
        .create_json("demo/s-many", &format!("[{}]", vec![r#""411141.""#; 10_001].join(",")));
    setup.server.create_json("demo/s-number", r#"["411141",{"card":411141}]"#);
    setup.server.create_json("demo/s-plain", r#""411141""#);
    setup.ok(r#"attrs set demo/s-plain {"card":411141}"#);
    let said = setup.redact("demo --prefix s-").fails_with(1);
    for part in [
        "the text is still in 4 streams",
        "demo/s-binary: only text can be redacted",
        "demo/s-many: it is in more than 10000 ranges",
        "demo/s-number: at offset 17, it is not inside one JSON string",
        "demo/s-plain: in the attributes",
    ] {
        assert!(said.contains(part) && !said.contains("411141"), "{part}: {said}");
    }
    assert_eq!(setup.read("demo/s-number"), r#""xxxxxx",{"card":411141}"#);
    assert_eq!(setup.read("demo/s-plain"), r#""xxxxxx""#);
    assert!(!setup.read("demo/s-many").contains('x'));
}

#[test]
fn the_most_ranges_fit_into_one_redaction() {
    let setup = Setup::new();
    setup.server.create_json("demo/a", &format!("[{}]", vec![r#""hunter2""#; 10_000].join(",")));
    setup.redact("demo/a").ok();
    assert_eq!(setup.read("demo/a"), vec![r#""xxxxxxx""#; 10_000].join(","));
}

#[test]
fn a_text_that_is_stored_again_is_redacted_again_but_not_for_ever() {
    let setup = Setup::new();
    for (stream, mut repetitions, code) in [("demo/once", 1, 0), ("demo/always", 99, 1)] {
        setup.server.create_json(stream, r#""hunter2""#);
        let url = setup.proxy(move |request, address| {
            if is_redaction(request) && repetitions > 0 {
                repetitions -= 1;
                write(address, "POST", &format!("/{stream}"), r#""hunter2""#);
            }
            None
        });
        let run = setup.redact(&format!("{stream} --url {url}"));
        assert_eq!(run.code, Some(code), "{run:?}");
        assert_eq!(run.stderr.contains("stop the writer"), code == 1, "{run:?}");
    }
    assert_eq!(setup.read("demo/once"), r#""xxxxxxx","xxxxxxx""#);
}

#[test]
fn ranges_never_apply_to_a_stream_that_has_replaced_the_searched_one() {
    let setup = Setup::new();
    setup.server.create_json("demo/a", r#""hunter2""#);
    let mut is_replaced = false;
    let url = setup.proxy(move |request, address| {
        if is_redaction(request) && !std::mem::replace(&mut is_replaced, true) {
            write(address, "DELETE", "/demo/a", "");
            write(address, "PUT", "/demo/a", r#""innocent hunter2""#);
        }
        None
    });
    setup.redact(&format!("demo/a --url {url}")).ok();
    assert_eq!(setup.read("demo/a"), r#""innocent xxxxxxx""#);
}

#[test]
fn a_search_continues_after_messages_that_are_discarded_meanwhile() {
    let setup = Setup::new();
    setup.server.create_json("demo/a", r#"["hunter2","a hunter2"]"#);
    setup.publish("demo/a", "1", "{}");
    let url = setup.proxy(|request, address| {
        if request.line.contains("offset=00000000000000000000") {
            write(address, "PUT", "/demo/a/retention?record=1", "");
        }
        None
    });
    setup.redact(&format!("demo/a --url {url}")).ok();
    assert_eq!(setup.read("demo/a"), r#""a xxxxxxx""#);
}

#[test]
fn a_shortened_page_or_a_missing_route_is_not_taken_for_no_match() {
    let setup = Setup::new();
    setup.server.create_json("demo/a", r#"[1,"hunter2"]"#);
    let url = setup.proxy(|request, _| {
        let headers = "Content-Type: application/vnd.headwater.frames\r\n\
                       Stream-Next-Offset: 00000000000000000012\r\n";
        request.line.contains("offset=").then(|| answer("200 OK", headers, "\0\0\0\u{1}1").into())
    });
    assert!(setup.redact(&format!("demo/a --url {url}")).fails_with(6).contains("cut off"));
    let url = setup.proxy(|it, _| is_redaction(it).then(|| answer("404 Not Found", "", "").into()));
    let said = setup.redact(&format!("demo/a --url {url}")).fails_with(1);
    assert!(said.contains("the text may still be stored"), "{said}");
}

#[test]
fn without_confirmation_or_with_bad_input_nothing_changes() {
    let setup = Setup::new();
    setup.server.create_json("demo/a", r#""hunter2""#);
    let listed = setup.server.run(&["redact", "demo/a", "--text-file", &setup.file]).fails_with(2);
    assert!(listed.contains("demo/a has the text in 1 range") && listed.contains("--yes"));
    for arguments in ["demo", "demo/a --prefix a", "demo --prefix="] {
        setup.redact(arguments).fails_with(2);
    }
    let from_stdin = ["redact", "demo/a", "--yes", "--text-file", "-"];
    assert!(setup.server.run_with(&from_stdin, b"hunter2 \r\n").fails_with(2).contains("white"));
    assert!(send(&setup.server, "GET", "/demo/a", "", "").contains(SECRET));

    let utf16 = "\u{feff}hunter2\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    setup.server.run_with(&from_stdin, &utf16.collect::<Vec<_>>()).ok();
    assert_eq!(setup.read("demo/a"), r#""xxxxxxx""#);
}

#[test]
#[ignore = "needs script of util-linux"]
fn a_terminal_gets_the_streams_before_the_question() {
    let setup = Setup::new();
    setup.server.create_json("demo/a", r#""hunter2""#);
    let arguments = format!("redact demo/a --text-file {}", setup.file);
    let shown = finish(&mut on_terminal(&setup.server, 200, &arguments)).stdout;
    assert!(shown.contains("at offset 1\r\noverwrite the text there"), "{shown}");
    assert_eq!(setup.read("demo/a"), r#""hunter2""#);
}

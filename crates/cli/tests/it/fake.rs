//! What a well-behaved server rarely does, played by a fake one: answers that break off, refuse, or
//! make no sense.

use std::io::{BufReader, Write as _};
use std::thread::{self, JoinHandle};

use headwater_plain_http::Received;

use crate::support::{Run, finish, headwater, lines, mock_listener};

/// Answers one connection after the other, each with the next of `answers`, and returns the request
/// lines that it got, each followed by its Authorization header if it has one.
pub(crate) fn serve(answers: Vec<String>) -> (String, JoinHandle<Vec<String>>) {
    let listener = mock_listener();
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let serving = thread::spawn(move || {
        let mut requests = Vec::new();
        for answer in answers {
            let (mut connection, _) = listener.accept().expect("a connection");
            let request = Received::read(&mut BufReader::new(&connection)).expect("a request");
            requests.push(request.line);
            let authorization = request.headers.iter().filter(|(name, _)| name == "authorization");
            requests.extend(authorization.map(|(name, value)| format!("{name}: {value}")));
            connection.write_all(answer.as_bytes()).expect("the client listens");
        }
        requests
    });
    (url, serving)
}

/// The response of Headwater to `GET {stream}/producers`, for a stream without any.
pub(crate) fn no_producers() -> String {
    answer("200 OK", "", r#"{"producers":[],"has_more":false}"#)
}

/// Answers each request by `respond`, and returns its URL.
pub(crate) fn listen(mut respond: impl FnMut(&Received) -> Vec<u8> + Send + 'static) -> String {
    const REQUESTS_MAX: usize = 500;
    let listener = mock_listener();
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    thread::spawn(move || {
        for mut client in listener.incoming().take(REQUESTS_MAX).flatten() {
            if let Ok(request) = Received::read(&mut BufReader::new(&client)) {
                drop(client.write_all(&respond(&request)));
            }
        }
    });
    url
}

/// A whole answer with its length, after which the connection closes.
pub(crate) fn answer(status: &str, headers: &str, body: &str) -> String {
    let len = body.len();
    format!(
        "HTTP/1.1 {status}\r\n{headers}Content-Length: {len}\r\nConnection: close\r\n\r\n{body}"
    )
}

/// `answer` without its last `len` bytes.
pub(crate) fn cut_off(answer: &str, len: usize) -> String {
    answer[..answer.len() - len].to_owned()
}

fn run(url: &str, args: &[&str]) -> Run {
    finish(headwater().args(args).env("STREAM_URL", url))
}

const HEAD: &str = "Content-Type: text/plain\r\nStream-Next-Offset: 07\r\n";

#[test]
fn a_page_that_breaks_off_is_printed_once() {
    let next = |offset, more| {
        format!(
            "Content-Type: text/plain\r\nStream-Next-Offset: {offset}\r\n\
             Stream-Up-To-Date: true\r\n{more}"
        )
    };
    let cut = answer("200 OK", &next("13", ""), "two").replace("\r\n\r\ntwo", "\r\n\r\ntw");
    let (url, serving) = serve(vec![
        answer("200 OK", HEAD, ""),
        answer("200 OK", &next("10", "Stream-Cursor: 5\r\n"), "one"),
        cut,
        answer("503 Service Unavailable", "", ""),
        answer("200 OK", &next("13", "Stream-Closed: true\r\n"), "two"),
    ]);
    assert_eq!(run(&url, &["tail", "demo/x"]).ok(), "onetwo");
    assert_eq!(
        serving.join().expect("it served"),
        [
            "HEAD /demo/x HTTP/1.1",
            "GET /demo/x?offset=07&live=long-poll HTTP/1.1",
            "GET /demo/x?offset=10&live=long-poll&cursor=5 HTTP/1.1",
            "GET /demo/x?offset=10&live=long-poll&cursor=5 HTTP/1.1",
            "GET /demo/x?offset=10&live=long-poll&cursor=5 HTTP/1.1",
        ]
    );
}

#[test]
fn an_answer_that_breaks_off_is_unavailable_and_not_the_end() {
    let broken = "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\nStream-Next-Offset: 9\r\n\
        Stream-Up-To-Date: true\r\nContent-Length: 9\r\n\r\nhello";
    let (url, serving) = serve(vec![broken.to_owned()]);
    let run = run(&url, &["read", "demo/x"]);
    assert_eq!(run.code, Some(6), "{}", run.stderr);
    assert!(run.stderr.contains("the response was cut off"), "{}", run.stderr);
    serving.join().expect("it served");

    let multipart = "Content-Type: multipart/mixed; boundary=B\r\n";
    let cut = "--B\r\nContent-Type: text/plain\r\n\r\nhel";
    let (url, serving) = serve(vec![answer("200 OK", multipart, cut)]);
    let run = self::run(&url, &["bootstrap", "demo/x"]);
    assert_eq!(run.code, Some(6), "{}", run.stderr);
    assert!(run.stderr.contains("cut off before its final boundary"), "{}", run.stderr);
    serving.join().expect("it served");
}

#[test]
fn read_exits_with_1_when_the_offset_does_not_advance() {
    let page = answer("200 OK", "Content-Type: text/plain\r\nStream-Next-Offset: 7\r\n", "");
    // The second request asks for the tail.
    let (url, serving) = serve(vec![page; 3]);
    let output = run(&url, &["read", "demo/x"]).fails_with(1);
    assert!(output.contains("no progress at offset 7"), "{output}");
    serving.join().expect("it served");
}

#[test]
fn statuses_have_their_exit_codes_with_and_without_a_problem() {
    let problem = "Content-Type: application/problem+json\r\n";
    let damaged = r#"{"code":"DATA_DAMAGED","title":"Damaged","detail":"A block."}"#;
    for (status, body, code, hint) in [
        ("401 Unauthorized", "", 5, "STREAM_AUTH"),
        ("403 Forbidden", "", 5, "STREAM_AUTH"),
        ("500 Internal Server Error", damaged, 7, ""),
        ("500 Internal Server Error", "oops", 1, ""),
        ("503 Service Unavailable", "", 6, "try again"),
        ("507 Insufficient Storage", "", 6, "disk"),
        ("418 I'm a teapot", "", 1, ""),
    ] {
        let (url, serving) = serve(vec![answer(status, problem, body)]);
        let output = run(&url, &["read", "demo/x"]).fails_with(code);
        assert!(output.contains(&status[..3]), "{status}: {output}");
        assert!(output.contains(hint), "{status}: {output}");
        serving.join().expect("it served");
    }
}

#[test]
fn control_characters_in_a_refusal_do_not_reach_the_terminal() {
    let body = r#"{"code":"X","title":"\u001b[2Jgone","detail":"a\u0007b"}"#;
    let (url, serving) = serve(vec![answer("400 Bad Request", "", body)]);
    let output = run(&url, &["read", "demo/x"]).fails_with(1);
    assert!(!output.contains(['\x1b', '\x07']), "{output:?}");
    serving.join().expect("it served");
}

#[test]
fn a_tail_prints_the_messages_of_an_array_where_a_server_has_no_lines() {
    let json = "Content-Type: application/json\r\nStream-Next-Offset: 7\r\n";
    let last = format!("{json}Stream-Up-To-Date: true\r\nStream-Closed: true\r\n");
    let page = answer("200 OK", &last, "[1.0, {\"a\":1}]");
    let (url, serving) = serve(vec![answer("200 OK", json, ""), page]);
    assert_eq!(run(&url, &["tail", "demo/x"]).ok(), "1.0\n{\"a\":1}\n");
    serving.join().expect("it served");
}

#[test]
fn tail_exits_with_1_on_a_missing_or_unchanged_next_offset() {
    for (headers, expected) in [
        ("Stream-Cursor: 1\r\n", "has no stream-next-offset header"),
        ("Stream-Next-Offset: 7\r\n", "no progress"),
    ] {
        let (url, serving) = serve(vec![answer("200 OK", HEAD, ""), answer("200 OK", headers, "")]);
        let output = run(&url, &["tail", "demo/x"]).fails_with(1);
        assert!(output.contains(expected), "{output}");
        serving.join().expect("it served");
    }
}

#[test]
fn tail_keeps_waiting_behind_a_proxy_that_drops_the_header_for_up_to_date() {
    let last = "Stream-Next-Offset: 13\r\nStream-Up-To-Date: true\r\nStream-Closed: true\r\n";
    let (url, serving) = serve(vec![
        answer("200 OK", HEAD, ""),
        answer("200 OK", "Stream-Next-Offset: 10\r\nStream-Cursor: 5\r\n", "one"),
        answer("200 OK", last, "two"),
    ]);
    assert_eq!(run(&url, &["tail", "demo/x"]).ok(), "onetwo");
    let requests = serving.join().expect("it served");
    assert_eq!(requests[2], "GET /demo/x?offset=10&live=long-poll&cursor=5 HTTP/1.1");
}

#[test]
fn a_tail_that_falls_behind_retention_continues_through_the_snapshot() {
    let gone = answer("410 Gone", "Stream-Retained-Offset: 20\r\n", "");
    let snapshot = "Content-Type: text/plain\r\nStream-Snapshot-Offset: 25\r\n";
    let last = "Stream-Next-Offset: 29\r\nStream-Up-To-Date: true\r\nStream-Closed: true\r\n";
    let (url, serving) = serve(vec![
        answer("200 OK", HEAD, ""),
        answer("200 OK", HEAD, "first "),
        gone.clone(),
        // The snapshot is replaced during this request.
        answer("404 Not Found", "", ""),
        gone,
        answer("200 OK", snapshot, "state "),
        answer("200 OK", last, "last"),
    ]);
    let printed = run(&url, &["tail", "demo/x", "--offset", "1", "--bootstrap"]).ok();
    assert_eq!(printed, "first state last");
    let requests = serving.join().expect("it served");
    assert_eq!(requests[6], "GET /demo/x?offset=25&live=long-poll HTTP/1.1");
}

#[test]
fn read_asks_for_pages() {
    let headers = format!("{HEAD}Stream-Up-To-Date: true\r\n");
    let (url, serving) = serve(vec![answer("200 OK", &headers, "text")]);
    run(&url, &["read", "demo/x"]).ok();
    let requests = serving.join().expect("it served");
    assert_eq!(requests, ["GET /demo/x?offset=-1&max_bytes=8388608 HTTP/1.1"]);
}

#[test]
fn snapshot_get_follows_the_redirect_again_if_its_target_was_replaced() {
    let redirect =
        |offset| answer("307 Temporary Redirect", &format!("Location: snapshot/{offset}\r\n"), "");
    let missing = answer("404 Not Found", "", "");
    let (url, serving) =
        serve(vec![redirect(1), missing.clone(), redirect(2), answer("200 OK", HEAD, "newer")]);
    assert_eq!(run(&url, &["snapshot", "get", "demo/x"]).ok(), "newer");
    assert_eq!(serving.join().expect("it served")[3], "GET /demo/x/snapshot/2 HTTP/1.1");

    // Without a redirect, the stream has no snapshot, and one request shows that.
    let (url, serving) = serve(vec![missing]);
    run(&url, &["snapshot", "get", "demo/x"]).fails_with(3);
    serving.join().expect("it served");
}

const LONG_SNAPSHOT: &str = "a snapshot that is longer than a boundary";

/// A bootstrap with a snapshot at offset 10 and two JSON messages, which is cut before `missing`.
fn cut_bootstrap(digest: &str, missing: &str) -> String {
    let headers = format!(
        "Content-Type: multipart/mixed; boundary=B\r\nStream-Snapshot-Offset: 10\r\n\
         Stream-Snapshot-Digest: {digest}\r\nStream-Next-Offset: 28\r\nStream-Incarnation: i\r\n"
    );
    let json = "\r\n--B\r\nContent-Type: application/json\r\n\r\n";
    let body = format!(
        "--B\r\nContent-Type: text/plain\r\n\r\n{LONG_SNAPSHOT}\
         {json}1{json}123456789012345\r\n--B--\r\n"
    );
    let whole = answer("200 OK", &headers, &body);
    whole[..whole.rfind(missing).expect("part of the body")].to_owned()
}

#[test]
fn a_bootstrap_that_breaks_off_is_printed_once_and_up_to_its_end() {
    let head = answer("200 OK", "Content-Type: application/json\r\nStream-Next-Offset: 34\r\n", "");
    let page =
        |frames| answer("200 OK", "Content-Type: application/vnd.headwater.frames\r\n", frames);
    let last = page("\0\0\0\x0f123456789012345\0\0\0\x05\"new\"");
    let in_message = vec![
        cut_bootstrap("d", "345\r\n"),
        answer("503 Service Unavailable", "", ""),
        head.clone(),
        last.clone(),
    ];
    let in_snapshot = vec![
        cut_bootstrap("d", "boundary"),
        cut_bootstrap("d", "longer"),
        cut_bootstrap("d", "345\r\n"),
        head,
        cut_off(&page("\0\0\0\x011\0\0\0\x0f123456789012345"), 3),
        last,
    ];
    for answers in [in_message, in_snapshot] {
        let (url, serving) = serve(answers.clone());
        let printed = run(&url, &["bootstrap", "demo/x"]).ok();
        assert_eq!(printed, format!("{LONG_SNAPSHOT}1\n123456789012345\n"));
        let last_request = serving.join().expect("it served").pop().expect("a request");
        assert!(last_request.contains("offset=00000000000000000012"), "{last_request}");
        assert!(last_request.contains("incarnation=i"), "{last_request}");

        let (url, serving) = serve(answers);
        let parts = lines(&run(&url, &["bootstrap", "demo/x", "--json"]).ok());
        let texts: Vec<_> = parts.iter().filter_map(|part| part["text"].as_str()).collect();
        assert_eq!(texts, [LONG_SNAPSHOT, "1", "123456789012345"]);
        serving.join().expect("it served");
    }
}

#[test]
fn a_bootstrap_does_not_join_two_snapshots() {
    let (url, serving) = serve(vec![cut_bootstrap("d", "boundary"), cut_bootstrap("e", "345\r\n")]);
    let run = run(&url, &["bootstrap", "demo/x"]);
    assert_eq!(run.code, Some(4), "{}", run.stderr);
    assert!(run.stderr.contains("the snapshot was replaced"), "{}", run.stderr);
    serving.join().expect("it served");
}

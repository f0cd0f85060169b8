//! `headwater append`: mistyped arguments, and lines through an outage of the server.

use std::fs;
use std::io::{BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use headwater_plain_http::Received;

use crate::fake::{answer, listen, serve};
use crate::support::{
    DEMO, Directory, Server, eventually, exchange, finish, headwater, lines, mock_listener,
    numbered, run, spawn,
};

/// The proxy passes on at most this many requests.
const REQUESTS_MAX: usize = 100;

#[test]
fn data_that_looks_like_a_flag_or_a_file_is_not_stored_by_mistake() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let work = Directory::new();
    fs::write(work.path().join("app.log"), "content").expect("a file");
    server.run(&["create", "demo/a", "--content-type=text/plain"]).ok();
    for (words, code, note) in [
        ("append demo/a --line", 2, "not a flag"),
        ("append demo/a --lines app.log", 2, "`- < app.log`"),
        ("append demo/a @app.log", 0, "`- < app.log`"),
        ("append demo/a -- --line", 0, ""),
        ("append demo/a --lines -- app.log", 0, ""),
        ("append demo/a -5", 0, ""),
        ("append demo/a .", 0, ""),
        ("create demo/b --data --closed", 2, "not a flag"),
        ("create demo/c --data app.log", 0, "not as a file"),
        ("create demo/d --data=app.log", 0, ""),
    ] {
        let words: Vec<&str> = words.split(' ').collect();
        let run = finish(server.client(&words).current_dir(work.path()));
        assert!(run.code == Some(code) && run.stderr.contains(note), "{words:?}: {run:?}");
        assert!(!note.is_empty() || !run.stderr.contains("warning"), "{words:?}: {run:?}");
    }
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "@app.log--lineapp.log-5.");
}

#[test]
fn utf16_is_refused_by_a_stream_that_declares_utf8() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let text = "--content-type=text/plain; charset=UTF-8";
    server.run(&["create", "demo/text", text]).ok();
    server.run(&["create", "demo/bytes"]).ok();
    let mut all = Vec::new();
    for input in [&b"\xff\xfeo\0k\0\n\0"[..], b"\xfe\xff\0o\0k\0\n", b"o\0k\0\n\0"] {
        for flag in ["-", "--lines", "--batch", "--chunks"] {
            let error = server.run_with(&["append", "demo/text", flag], input).fails_with(1);
            assert!(error.contains("the input is UTF-16"), "{flag}: {error}");
            server.run_with(&["append", "demo/bytes", flag], input).ok();
            all.extend_from_slice(input);
        }
        let error = server.run_with(&["create", "demo/new", text, "--data=-"], input).fails_with(1);
        assert!(error.contains("the input is UTF-16"), "{error}");
    }
    assert_eq!(server.run(&["read", "demo/text"]).ok(), "");
    assert_eq!(server.client(&["read", "demo/bytes"]).output().expect("it starts").stdout, all);
}

#[test]
fn a_fault_in_json_lines_is_blamed_on_its_own_line() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[]");
    let input = "{}\n".repeat(36) + "{\"n\":\n";
    let create = ["create", "demo/b", "--content-type=application/json", "--data=-"];
    for words in [&["append", "demo/a"][..], &create] {
        let error = server.run_with(words, input.as_bytes()).fails_with(1);
        assert!(error.contains("line 37 ") && error.matches("line").count() == 1, "{error}");
    }
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "[]");
}

#[test]
fn lines_from_a_pipe_outlast_a_crash_of_the_server() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[]");
    let mut append = spawn(server.client(&["append", "demo/a", "--lines"]).stdin(Stdio::piped()));
    let mut pipe = append.stdin.take().expect("a pipe");
    pipe.write_all(b"1\n").expect("it reads");
    eventually("the first line", || server.run(&["read", "demo/a"]).ok() == "[1]");

    let address = server.url.replace("http://", "");
    drop(server);
    pipe.write_all(b"2\n3\n").expect("it reads");
    let mut note = [0; "reconnecting".len()];
    append.stderr.as_mut().expect("a pipe").read_exact(&mut note).expect("a note");
    assert_eq!(&note, b"reconnecting");
    let server = Server::spawn(&directory, &["serve", "--listen", &address]);
    drop(pipe);
    assert!(append.wait_with_output().expect("it ends").status.success());
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "[1,2,3]");
}

/// Sends a request to the server at `address` on a new connection, and returns the response.
pub(crate) fn forward(address: &str, request: &Received) -> Vec<u8> {
    let headers = request.headers.iter().map(|(name, value)| [name, ": ", value].concat());
    let mut head = vec![request.line.clone(), "connection: close".to_owned()];
    head.extend(headers);
    let mut server = TcpStream::connect(address).expect("the server");
    let head = head.join("\r\n") + "\r\n\r\n";
    server.write_all(&[head.as_bytes(), &request.body].concat()).expect("it reads");
    let mut response = Vec::new();
    server.read_to_end(&mut response).expect("a response");
    response
}

/// A proxy that passes on each request, and loses the response to every other `POST`.
fn lossy_proxy(server: &Server) -> String {
    let address = server.url.replace("http://", "");
    let listener = mock_listener();
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    thread::spawn(move || {
        let mut posts = 0;
        for mut client in listener.incoming().take(REQUESTS_MAX).flatten() {
            let request = Received::read(&mut BufReader::new(&client)).expect("a request");
            let response = forward(&address, &request);
            posts += usize::from(request.line.starts_with("POST"));
            if posts % 2 == 0 {
                client.write_all(&response).expect("the client listens");
            }
        }
    });
    url
}

#[test]
fn lines_whose_response_is_lost_are_stored_once() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let own_producer = ["--lines", "--producer-id=p", "--producer-seq=0"];
    for (name, input, flags) in [
        ("demo/one", "1\n", &["--lines"][..]),
        ("demo/lines", "1\n2\n3\n", &["--lines"]),
        ("demo/batch", "1\n2\n3\n", &["--batch"]),
        ("demo/own", "1\n2\n3\n", &own_producer),
    ] {
        server.run(&["create", name, "--content-type=text/plain"]).ok();
        let url = lossy_proxy(&server);
        let words = [&["append", name, input, "--close", "--json", "--url", &url], flags].concat();
        let results = lines(&run(&words).ok());
        assert_eq!(results.len(), input.lines().count() + 1, "{name}");
        assert_eq!(results[0]["duplicate"] == true, flags == own_producer, "{name}");
        assert_eq!(server.run(&["read", name]).ok(), input, "{name}");
        assert_eq!(server.json(&["head", name])["closed"], true, "{name}");
    }
}

/// A proxy that counts each `POST`, and lets `change` replace its response.
fn counting_proxy(
    server: &Server,
    change: fn(usize) -> Option<String>,
) -> (String, Arc<AtomicUsize>) {
    let (address, posts) = (server.url.replace("http://", ""), Arc::new(AtomicUsize::new(0)));
    let counted = Arc::clone(&posts);
    let url = listen(move |request| {
        let response = forward(&address, request);
        let post = request.line.starts_with("POST").then(|| counted.fetch_add(1, Ordering::SeqCst));
        post.and_then(change).map_or(response, String::into_bytes)
    });
    (url, posts)
}

#[test]
fn joined_lines_give_the_messages_and_the_result_of_separate_appends() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let input = " 1 \r\n\r\n[ 2,[3] ]\n\"[,]\"\n{\"a\": [4]}\r\n\t[5, 6]";
    for (index, (content_type, flags)) in [
        ("application/json", "--lines"),
        ("application/json", "--batch --keep-arrays"),
        ("text/plain", "--lines"),
        ("text/plain", "--batch"),
    ]
    .into_iter()
    .enumerate()
    {
        // Each line of the user's producer is an append.
        let [joined, separate] = ["", " --producer-id=p --producer-seq=0"].map(|producer| {
            let name = format!("demo/{index}-{}", producer.len());
            server.run(&["create", &name, "--content-type", content_type]).ok();
            let words = format!("append {name} {flags}{producer}");
            let words: Vec<&str> = words.split(' ').collect();
            let summary = server.run_with(&words, input.as_bytes()).ok();
            let read = format!(
                "GET /{name} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\
                 Accept: application/vnd.headwater.frames\r\n\r\n"
            );
            let frames = exchange(&server, &read).split_once("\r\n\r\n").unwrap().1.to_owned();
            assert!(frames.contains("[5, 6]") || frames.contains("\x016"), "{frames:?}");
            (summary.replace("duplicates\t0\n", ""), frames)
        });
        assert_eq!(joined, separate, "{content_type} {flags}");
    }
}

#[test]
fn lines_are_joined_up_to_the_limit_of_the_server() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket=demo", "--max-append-size=8KiB"]);
    let input = numbered(3_000, |n| format!("{n}"));
    for (name, content_type, read) in
        [("demo/json", "application/json", "--json"), ("demo/text", "text/plain", "--raw")]
    {
        server.run(&["create", name, "--content-type", content_type]).ok();
        let (url, posts) = counting_proxy(&server, |_| None);
        let summary = run(&["append", name, "--lines", &input, "--url", &url]).ok();
        assert!(summary.starts_with("appends\t3000\n"), "{summary}");
        assert!(posts.load(Ordering::SeqCst) < 10);
        assert_eq!(server.run(&["read", name, read]).ok(), input);
    }
}

#[test]
fn lines_are_joined_without_a_request_for_the_content_type() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--content-type=text/plain"]).ok();
    let input = numbered(300, |n| format!("{n}"));
    server.run(&["append", "demo/a", "--lines", &input, "--content-type=text/plain"]).ok();
    assert_eq!(server.run(&["read", "demo/a"]).ok(), input);
    // Each append after the first line takes a number of the command's producer.
    let producer = server.run(&["producers", "demo/a", "--json"]).ok();
    assert!(producer.contains("\"seq\":1,") || producer.contains("\"seq\":1}"), "{producer}");
}

#[test]
fn lines_stop_where_they_have_filled_the_bucket() {
    let input = numbered(20, |n| format!("{n:099}"));
    for flag in ["--lines", "--batch"] {
        let directory = Directory::new();
        let server = Server::start(&directory, &["--bucket=demo", "--max-bucket-size=1KiB"]);
        server.run(&["create", "demo/a", "--content-type=text/plain"]).ok();
        let error = server.run(&["append", "demo/a", flag, &input]).fails_with(6);
        assert!(error.contains("11 appends") && error.contains("BUCKET_BYTES_LIMIT"), "{error}");
        assert_eq!(server.run(&["read", "demo/a"]).ok(), input[..1100]);
    }
}

#[test]
fn joined_lines_that_may_be_stored_are_not_sent_in_another_form() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    for (name, content_type) in [("demo/json", "application/json"), ("demo/text", "text/plain")] {
        server.run(&["create", name, "--content-type", content_type]).ok();
        let (url, _) = counting_proxy(&server, |post| {
            ["502 Bad Gateway", "404 Not Found"].get(post).map(|status| answer(status, "", ""))
        });
        let run = run(&["append", name, "--lines", "1\n2\n3\n", "--url", &url]);
        assert_ne!(run.code, Some(0), "{run:?}");
        let stored = server.run(&["read", name]).ok();
        assert_eq!(stored.replace(|it: char| !it.is_ascii_digit(), ""), "123");
    }
}

#[test]
fn a_batch_still_appends_the_lines_after_a_refused_one() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[]");
    // As one message, this array gets one level more than the server allows.
    let input = format!("1\n{}{}\n3\n", "[".repeat(128), "]".repeat(128));
    let output =
        server.run(&["append", "demo/a", "--batch", "--keep-arrays", &input]).fails_with(1);
    assert!(output.contains("2 appends") && output.contains("JSON_TOO_DEEP"), "{output}");
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "[1,3]");
}

#[test]
fn retries_end_after_the_timeout_and_a_full_table_of_producers_refuses_no_line() {
    let identity = "Stream-Incarnation: a-1\r\n";
    let head = answer("200 OK", &format!("{identity}Content-Type: text/plain\r\n"), "");
    let append = |answers: Vec<String>| {
        let (url, serving) = serve(answers);
        let words = ["append", "demo/a", "--lines", "x", "--timeout=2s", "--url", &url];
        let run = finish(headwater().args(words));
        serving.join().expect("it served");
        run
    };
    assert!(append(vec![head.clone()]).fails_with(6).contains("reconnecting"));

    let full = answer("429 Too Many Requests", "", r#"{"code":"PRODUCER_LIMIT"}"#);
    append(vec![head, full, answer("204 No Content", identity, "")]).ok();
}

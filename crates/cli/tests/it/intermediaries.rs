//! Redirects, and responses that are not the server's. `sdk/scenarios` has the table that the
//! command line shares with the packages.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::thread;

use headwater_plain_http::Received;

use crate::append::forward;
use crate::fake::{answer, listen, serve};
use crate::import::document;
use crate::support::{DEMO, Directory, Run, Server, finish, headwater, mock_listener, run};

const FOREIGN: &str = "something else has answered";
const NO_HEADERS: &str = "the response has no Stream- headers";

/// Commands whose first request is a write.
const WRITES: [&str; 18] = [
    "append demo/a 1 --content-type=text/plain",
    "append demo/a 1 --content-type=text/plain --batch",
    "attrs set demo/a {}",
    "bench append --seconds=0.1",
    "bench create --streams=1",
    "bucket create demo",
    "close demo/a",
    "create demo/a",
    "delete demo/a",
    "fork demo/a demo/b",
    "key create --scope=demo:read",
    "key revoke k",
    "limits set demo --max-streams=1",
    "purge",
    "retain demo/a 1",
    "retention-rule demo max-messages=1",
    "subscription create demo/s --pattern=a --wake-stream=w",
    "subscription pause demo/s",
];

const READS: [&str; 17] = [
    "audit",
    "bootstrap demo/a",
    "changes demo",
    "check",
    "forks demo/a",
    "info demo/a",
    "key ls",
    "ls",
    "ls demo",
    "producers demo/a",
    "read demo/a",
    "stats",
    "subscription ls demo",
    "tail demo/a --bootstrap",
    "top",
    "usage demo",
    "whoami",
];

fn run_at(url: &str, command: &str) -> Run {
    run(&command.split(' ').chain(["--url", url]).collect::<Vec<_>>())
}

/// Redirects each request to the same path at `url`, after it has read the body.
fn redirect(status: u16, url: &str) -> String {
    let url = url.to_owned();
    listen(move |request| {
        let target = request.line.split(' ').nth(1).expect("a target");
        answer(&format!("{status} Redirect"), &format!("Location: {url}{target}\r\n"), "").into()
    })
}

fn catch_all(content_type: &str, body: &str) -> String {
    let response = answer("200 OK", &format!("Content-Type: {content_type}\r\n"), body);
    listen(move |_| response.clone().into())
}

#[test]
fn no_command_takes_a_catch_all_for_the_server() {
    let page = catch_all("text/html", "Sign in");
    let api = catch_all("application/json", r#"{"id":1}"#);
    for url in [page, api] {
        for command in WRITES.iter().chain(&["append demo/a 1"]).chain(&READS) {
            let ran = run_at(&url, command);
            assert!(ran.stderr.contains(FOREIGN), "{command}: {ran:?}");
            ran.fails_with(1);
        }
    }
}

#[test]
fn a_write_names_the_target_of_a_301_and_a_read_follows_it() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--content-type=text/html", "--data=<p>"]).ok();
    let url = redirect(301, &server.url);
    for command in WRITES {
        let message = run_at(&url, command).fails_with(1);
        assert!(message.contains(&format!("redirected to {}/", server.url)), "{message}");
    }
    assert_eq!(run_at(&url, "read demo/a").ok(), "<p>");
}

#[test]
fn copies_name_a_sign_in_page_at_either_end() {
    let directory = Directory::new();
    let out = Directory::new();
    let server = Server::start(&directory, DEMO);
    let page = catch_all("text/html", "Sign in");
    let url = redirect(302, &page);
    for ran in [
        run_at(&url, &format!("export demo {}", out.text())),
        run_at(&url, &format!("import {}/demo", server.url)),
        server.run(&["import", &format!("{url}/demo/a")]),
        server.run(&["import", &format!("{url}/v1/stream")]),
    ] {
        assert!(ran.stderr.contains(FOREIGN) && ran.stderr.contains(&page), "{ran:?}");
        assert_ne!(ran.code, Some(0));
    }
}

#[test]
fn each_kind_of_body_is_sent_again_after_a_308() {
    let directory = Directory::new();
    let files = Directory::new();
    let server = Server::start(&directory, DEMO);
    let url = redirect(308, &server.url);
    document(&server);
    run_at(&url, &format!("import {url}/demo/doc --as=demo/copy")).ok();
    assert_eq!(run_at(&url, "bootstrap demo/copy").ok(), "stateccc");

    let file = format!("{}/snapshot", files.text());
    fs::write(&file, "file").expect("a folder");
    run_at(&url, &format!("snapshot put demo/doc {file} --offset=8")).ok();
    server
        .run_with(&["snapshot", "put", "demo/copy", "-", "--offset=8", "--url", &url], b"pipe")
        .ok();
    assert_eq!(run_at(&url, "snapshot get demo/doc").ok(), "file");
    assert_eq!(run_at(&url, "snapshot get demo/copy").ok(), "pipe");
}

/// Answers the head of one chunked upload, and then its body. The client has to close first.
fn answer_upload(after_head: String, after_body: String) -> String {
    let listener = mock_listener();
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    thread::spawn(move || {
        let (client, _) = listener.accept().expect("a connection");
        let ends = BufReader::new(&client).lines().map_while(Result::ok).filter(String::is_empty);
        for (_, response) in ends.zip([after_head, after_body]) {
            (&client).write_all(response.as_bytes()).expect("the client listens");
        }
    });
    url
}

#[test]
fn an_upload_takes_the_interim_and_early_responses_of_caddy() {
    const BARE: &str = "HTTP/1.1 100 Continue\r\n\r\n";
    const SIGNED: &str = "HTTP/1.1 100 Continue\r\nServer: Caddy\r\n\r\n";
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    document(&server);
    let done = answer("204 No Content", "", "");
    let location = format!("Location: {}/demo/doc/snapshot/8\r\n", server.url);
    for url in [
        answer_upload(SIGNED.into(), done.clone()),
        answer_upload([BARE, SIGNED].concat(), done.clone()),
        answer_upload(BARE.into(), [SIGNED, &done].concat()),
        answer_upload(answer("308 Permanent Redirect", &location, ""), String::new()),
    ] {
        let command = ["snapshot", "put", "demo/doc", "-", "--offset=8", "--url", &url];
        server.run_with(&command, b"new").ok();
    }
    assert_eq!(server.run(&["snapshot", "get", "demo/doc"]).ok(), "new");
}

/// A proxy that passes on the requests whose lines `passes` selects, and answers all others.
fn partial_proxy(server: &Server, passes: fn(&str) -> bool, response: String) -> String {
    let address = server.url.replace("http://", "");
    listen(
        move |request| {
            if passes(&request.line) { forward(&address, request) } else { response.clone().into() }
        },
    )
}

#[test]
fn the_paths_of_streams_are_enough_for_lines_and_copies() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["bucket", "create", "from"]).ok();
    server.create_json("from/a", "[1,2]");
    for response in [answer("200 OK", "", ""), answer("302 Found", "Location: /\r\n", "")] {
        let url = partial_proxy(&server, |line| line.contains(" /demo/"), response);
        run_at(&url, &format!("import {}/from --as=demo", server.url)).ok();
        server.run_with(&["append", "demo/a", "--lines", "--url", &url], b"3\n4\n").ok();
        assert_eq!(server.run(&["read", "demo/a"]).ok(), "[1,2,3,4]");
        server.run(&["delete", "demo/a"]).ok();
    }
}

#[test]
fn copies_are_complete_behind_a_cache_that_passes_on_head_as_get() {
    let directory = Directory::new();
    let out = Directory::new();
    let server = Server::start(&directory, &["--bucket=demo", "--read-page-size=64KiB"]);
    server.create_json("demo/a", "[]");
    let lines = format!("\"{}\"\n", "a".repeat(50_000)).repeat(4);
    server.run_with(&["append", "demo/a", "--lines"], lines.as_bytes()).ok();
    server.run(&["close", "demo/a"]).ok();
    let address = server.url.replace("http://", "");
    let url = listen(move |request| {
        let line = request.line.replace("HEAD ", "GET ");
        forward(&address, &Received { line, headers: request.headers.clone(), body: Vec::new() })
    });
    let ran = run_at(&url, &format!("export demo/a {}", out.text()));
    assert!(ran.stderr.contains("passes on HEAD as GET"), "{ran:?}");
    let file = fs::read(out.path().join("streams/a.ndjson")).expect("exported");
    assert_eq!(file.len(), lines.len());
    let row = server.json(&["import", &format!("{url}/demo/a"), "--as=demo/b"]);
    assert_eq!(row["bytes"], lines.len());
    assert_eq!(row["closed"], true);
}

#[test]
fn the_404_of_a_proxy_deletes_no_stream() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1]");
    let missing = answer("404 Not Found", "", "");
    let url = partial_proxy(&server, |line| !line.starts_with("DELETE"), missing);
    assert!(run_at(&url, "delete demo --prefix=a --yes").fails_with(1).contains(FOREIGN));
}

#[test]
fn a_write_fails_unless_its_response_is_a_receipt() {
    const JSON: &str = "Content-Type: application/json\r\n";
    const INCARNATION: &str = "Stream-Incarnation: a\r\n";
    let read = format!("{INCARNATION}Stream-Up-To-Date: true\r\n");
    for (status, headers, body, is_receipt) in [
        ("201 Created", "", "", true),
        ("204 No Content", "", "", true),
        ("200 OK", INCARNATION, r#"{"ok":true}"#, true),
        ("200 OK", "", "", false),
        ("200 OK", JSON, r#"{"ok":true}"#, false),
        ("200 OK", &read, "", false),
        ("200 OK", INCARNATION, r#"{"type":"urn:headwater:error:STREAM_CLOSED"}"#, false),
    ] {
        let response = answer(status, headers, body);
        let url = listen(move |_| response.clone().into());
        for command in [WRITES[0], "close demo/a", "create demo/a"] {
            let ran = run_at(&url, command);
            assert_eq!(ran.code, Some((!is_receipt).into()), "{command}: {ran:?}");
            assert_eq!(ran.stderr.contains("the write may have been stored"), !is_receipt);
        }
    }
}

#[test]
fn a_200_to_a_producer_needs_its_number() {
    for (header, code) in [("Producer-Seq", 0), ("Stream-Incarnation", 1)] {
        let response = answer("200 OK", &format!("Stream-Next-Offset: 1\r\n{header}: 0\r\n"), "");
        let url = listen(move |_| response.clone().into());
        let ran = run_at(&url, &format!("{} --producer-id=a --producer-seq=0", WRITES[0]));
        assert_eq!(ran.code, Some(code), "{ran:?}");
    }
}

#[test]
fn a_proxy_that_drops_the_stream_headers_causes_a_warning_but_a_page_fails() {
    let proxy = catch_all("application/json", "");
    let page = catch_all("text/html", "Sign in");
    for command in ["head demo/a", "snapshot show demo/a"] {
        let ran = run_at(&proxy, command);
        assert!(ran.code == Some(0) && ran.stderr.contains(NO_HEADERS), "{command}: {ran:?}");
        assert!(run_at(&page, command).fails_with(1).contains(FOREIGN), "{command}");
    }
}

#[test]
fn a_snapshot_without_its_headers_is_printed_with_a_warning_unless_it_is_foreign() {
    let get = |content_type, body| run_at(&catch_all(content_type, body), "snapshot get demo/a");
    let ran = get("application/json", "{}");
    assert!(ran.stderr.contains(NO_HEADERS), "{ran:?}");
    assert_eq!(ran.ok(), "{}");
    let refusal = r#"{"type":"urn:headwater:error:STREAM_NOT_FOUND"}"#;
    for ran in [get("text/html", "Sign in"), get("application/json", refusal)] {
        assert!(ran.fails_with(1).contains(FOREIGN));
    }
}

#[test]
fn a_purge_fails_behind_a_route_that_turns_it_into_a_read() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    let address = server.url.replace("http://", "");
    let url = listen(move |request| {
        let line = request.line.replace("POST ", "GET ");
        forward(&address, &Received { line, headers: request.headers.clone(), body: Vec::new() })
    });
    assert!(run_at(&url, "purge").fails_with(1).contains(FOREIGN));
}

#[test]
fn the_credential_does_not_follow_to_another_host() {
    let directory = Directory::new();
    let (server, admin) = Server::with_auth(&directory);
    let url = redirect(307, &server.url.replace("127.0.0.1", "localhost"));
    let message = run(&["create", "demo/a", "--auth", &admin, "--url", &url]).fails_with(5);
    assert!(message.contains("/demo/a without the credential"), "{message}");
}

#[test]
fn a_loop_of_redirects_ends_without_showing_the_query() {
    let url = listen(|_| answer("307 Redirect", "Location: /a?token=secret\r\n", "").into());
    let message = run_at(&url, "tail demo/a").fails_with(1);
    assert!(message.contains("too many redirects") && !message.contains("secret"), "{message}");
}

#[test]
fn a_proxy_that_refuses_its_credentials_makes_the_server_unavailable() {
    let proxy = listen(|_| answer("407 Proxy Authentication Required", "", "").into());
    run_at(&proxy, "close demo/a").fails_with(6);
}

#[test]
fn the_user_and_the_password_of_a_url_are_percent_decoded_once() {
    let proxy = listen(|request| {
        // a@b:c/d %41+
        let is_right = format!("{:?}", request.headers).contains("Basic YUBiOmMvZCAlNDEr");
        answer(if is_right { "204 No Content" } else { "401 Unauthorized" }, "", "").into()
    });
    run_at(&proxy.replace("://", "://a%40b:c%2Fd%20%2541+@"), "close demo/a").ok();
}

#[test]
fn the_password_of_a_url_is_sent_and_never_printed() {
    let with_password = |url: &str| url.replace("://", "://ada:secret@");
    let proxy = listen(|request| {
        let has_password = format!("{:?}", request.headers).contains("Basic YWRhOnNlY3JldA==");
        answer(if has_password { "204 No Content" } else { "401 Unauthorized" }, "", "").into()
    });
    run_at(&with_password(&proxy), "close demo/a").ok();
    let key = format!("Bearer hw_0123456789abcdef_{}", "A".repeat(43));
    let link = run(&["link", "demo/a", "--auth", &key, "--url", &with_password(&proxy)]).ok();
    assert!(link.starts_with(&format!("{proxy}/demo/a?token=")), "{link}");

    let url = with_password("http://127.0.0.1:1");
    let malformed = format!("{url}?a");
    for (variable, value, command) in [
        ("STREAM_URL", &url, "ls"),
        ("STREAM_URL", &url, "ls --help"),
        ("STREAM_URL", &malformed, "ls"),
        ("STREAM_URL", &url, "bench append"),
        ("STREAM_URL", &url, "bench append --help"),
        ("STREAM_URL", &url, &format!("import {url}/demo/a")),
        ("HEADWATER_PUBLIC_URL", &url, "serve --help"),
        ("HEADWATER_PUBLIC_URL", &url, "config show"),
        ("HEADWATER_REPLICATE", &url, "config show"),
    ] {
        let ran = finish(headwater().env(variable, value).args(command.split(' ')));
        let shown = ran.stdout + &ran.stderr;
        assert!(shown.contains("127.0.0.1:") && !shown.contains(":secret"), "{command}: {shown}");
    }
}

#[test]
fn the_proxy_of_the_environment_gets_all_requests_but_those_to_loopback() {
    let (proxy, serving) = serve(vec![answer("204 No Content", "", ""); 2]);
    let close = |url: &str| {
        finish(headwater().env("HTTP_PROXY", &proxy).args(["close", "demo/a", "--url", url]))
    };
    let direct = listen(|_| answer("204 No Content", "", "").into());
    close(&direct).ok();
    close(&direct.replace("127.0.0.1", "localhost")).ok();
    close("http://ada:secret@headwater.invalid").ok();
    close("http://localhost.invalid").ok();
    assert_eq!(
        serving.join().expect("it served"),
        [
            "POST http://headwater.invalid/demo/a HTTP/1.1",
            "authorization: Basic YWRhOnNlY3JldA==",
            "POST http://localhost.invalid/demo/a HTTP/1.1",
        ]
    );
}

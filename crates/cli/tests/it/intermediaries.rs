//! Redirects, and responses that are not the server's. `sdk/scenarios` has the table that the
//! command line shares with the packages.

use std::fs;
use std::path::Path;

use headwater_client::ResponseForm;
use walkdir::WalkDir;

use crate::fake::{answer, listen};
use crate::import::document;
use crate::support::{DEMO, Directory, Run, Server, run};

const FOREIGN: &str = "something else has answered";

/// Commands whose first request is a write.
const WRITES: [&str; 16] = [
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
];

const READS: [&str; 19] = [
    "audit",
    "bootstrap demo/a",
    "changes demo",
    "check",
    "forks demo/a",
    "head demo/a",
    "info demo/a",
    "key ls",
    "ls",
    "ls demo",
    "producers demo/a",
    "read demo/a",
    "snapshot get demo/a",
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
    for url in [catch_all("text/html", "Sign in"), catch_all("application/json", r#"{"ok":true}"#)]
    {
        for command in WRITES.iter().chain(&READS) {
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

/// Checks a recorded exchange of a released server. `None` if it is not a success.
fn check_record(record: &str) -> Option<()> {
    let (request, response) = record.strip_prefix("> ")?.split_once("\nstatus: 2")?;
    let mut words = request.split(' ');
    let form = ResponseForm::of(&words.next()?.parse().ok()?, words.next()?);
    let mut head = http::Response::builder().status(format!("2{}", &response[..2]).as_str());
    let mut body = "";
    for (name, value) in response.lines().filter_map(|line| line.split_once(": ")) {
        match name {
            "json" => body = value,
            _ if name.contains('-') && !name.contains(' ') => head = head.header(name, value),
            _ => {}
        }
    }
    assert_eq!(form.check(&head.body(()).expect(record), body.as_bytes()), Ok(()), "{record}");
    Some(())
}

#[test]
fn each_recorded_success_of_a_released_server_has_the_form_of_its_route() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/released/records");
    let files = WalkDir::new(folder).into_iter().flatten();
    let texts = files.filter_map(|file| fs::read_to_string(file.path()).ok());
    let checked: usize =
        texts.map(|text| text.split("\n\n").filter_map(check_record).count()).sum();
    assert!(checked > 500, "{checked}");
}

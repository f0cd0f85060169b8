//! What a server does without flags, and the defaults that depend on other settings.

use serde_json::{Value, json};

use crate::config::{inside, with_file};
use crate::support::{Directory, Server, exchange, finish, lines, numbered, run};

const JWTS: &str = "auth = true\njwt-keys = 'keys.json'\njwt-scope = ['demo/{sub}.*:read']\n";

/// The value of each setting.
fn shown(file: &str, flags: &str, variables: &[(&str, &str)]) -> Value {
    let directory = with_file(file);
    let mut command = inside(&directory, &["config", "show", "--json"]);
    command.args(flags.split_whitespace()).envs(variables.iter().copied());
    let shown = lines(&finish(&mut command).ok());
    shown.iter().map(|it| (it["setting"].as_str().expect("a name"), it["value"].clone())).collect()
}

#[test]
fn each_default_applies_to_the_servers_that_it_suits() {
    let shares = "--auth --jwt-keys keys.json --jwt-scope-stream demo/scopes.{sub}";
    for (file, flags, key, expected) in [
        ("", "", "whole-reads", json!(true)),
        ("", "", "container-quota", json!("refuse")),
        (
            "",
            "--public-url https://a.example:8443",
            "allowed-hosts",
            json!(["a.example", "localhost"]),
        ),
        ("", "--auth", "allowed-hosts", json!([])),
        ("", "--listen 0.0.0.0:80 --insecure", "allowed-hosts", json!([])),
        ("", "--memory 1GiB", "strict-memory", json!(true)),
        (JWTS, "", "jwt-scope-claim", json!("none")),
        ("", shares, "jwt-scope-claim", json!("none")),
        ("", "--auth --jwt-keys keys.json", "jwt-scope-claim", Value::Null),
        ("", "--durable-in s3://store", "forward-moved", json!(true)),
    ] {
        assert_eq!(shown(file, flags, &[])[key], expected, "{file}{flags}");
    }
}

#[test]
fn an_explicit_setting_wins_in_each_layer() {
    let file = "allowed-hosts = []\nwhole-reads = false\nmemory = '1GiB'\nstrict-memory = false";
    let flags = "--durable-in s3://store --forward-moved=false --purge-within 1d";
    let shown = shown(file, flags, &[("HEADWATER_STORE_DELETE_AFTER", "21h")]);
    assert_eq!(shown["allowed-hosts"], json!([]));
    assert_eq!(shown["store-delete-after"], "21h");
    for key in ["whole-reads", "strict-memory", "forward-moved"] {
        assert_eq!(shown[key], false, "{key}");
    }
}

#[test]
fn a_shown_file_turns_off_nothing_that_a_later_setting_needs() {
    let file = run(&["config", "show"]).ok();
    let shown = shown(&file, "--memory 1GiB --durable-in s3://store", &[]);
    assert_eq!([&shown["strict-memory"], &shown["forward-moved"]], [true, true]);
    assert_eq!(shown["store-delete-after"], "21h");
}

#[test]
fn the_store_keeps_objects_as_long_as_erasure_and_their_number_allow() {
    for (flags, expected) in [
        ("", "21h"),
        ("--purge-within 30d", "21h"),
        ("--purge-within 1d", "3h"),
        ("--purge-within 1h", "10m"),
        ("--store-window 50ms", "21h"),
        ("--store-window 12ms", "5h"),
        ("--store-window 12ms --purge-within 1d", "3h"),
        ("--store-window 0", "25m"),
    ] {
        let shown = shown("durable-in = 's3://store'", flags, &[]);
        assert_eq!(shown["store-delete-after"], expected, "{flags}");
    }
}

#[test]
fn check_warns_if_the_store_may_keep_millions_of_commits() {
    let check = |settings: &str| {
        let directory = with_file(&format!("durable-in = 's3://store'\n{settings}"));
        finish(&mut inside(&directory, &["config", "check"])).stderr
    };
    assert!(check("store-window = '5ms'\nstore-delete-after = '21h'").contains("15 million"));
    for settings in ["", "store-window = '5ms'"] {
        let said = check(settings);
        assert!(said.contains("no mistakes") && !said.contains("million"), "{said}");
    }
}

#[test]
fn the_removed_setting_defaults_is_unknown() {
    for (file, flags) in [("defaults = '0.11'", &[][..]), ("", &["--defaults", "0.11"])] {
        let directory = with_file(file);
        let refusal = finish(inside(&directory, &["config", "check"]).args(flags)).fails_with(2);
        assert!(refusal.contains("defaults"), "{refusal}");
    }
}

fn create_key(server: &Server, headers: &str) -> String {
    let body = r#"{"scopes":["*:admin"],"label":"planted"}"#;
    let head = "POST /-/keys HTTP/1.1\r\nContent-Type: application/json\r\nConnection: close";
    let request = format!("{head}\r\n{headers}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    exchange(server, &request)[9..12].to_owned()
}

#[test]
fn a_local_server_refuses_other_sites_and_logs_the_first_host() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--log-level=warn"]);
    let page = "Origin: https://app.example\r\nSec-Fetch-Site";
    for (headers, status) in [
        (format!("Host: localhost\r\n{page}: cross-site"), "403"),
        (format!("Host: localhost\r\n{page}: same-site"), "403"),
        (format!("Host: app.example\r\n{page}: same-origin"), "403"),
        ("Host: second.example\r\nX-Forwarded-Host: localhost".to_owned(), "403"),
        // The server's own page, behind a proxy that replaces the host.
        (format!("Host: 127.0.0.1\r\n{page}: same-origin"), "201"),
    ] {
        assert_eq!(create_key(&server, &headers), status, "{headers}");
    }
    let log = server.stop().stderr;
    assert!(log.contains("app.example") && !log.contains("second.example"), "{log}");
}

#[test]
fn the_first_offline_key_names_earlier_ones() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    assert_eq!(create_key(&server, "Host: localhost"), "201");
    server.stop();
    let created = run(&["key", "create", "--data-dir", directory.text(), "--scope", "demo:read"]);
    assert!(created.stderr.contains("*:admin planted"), "{created:?}");
    assert!(!created.stderr.contains("demo:read"), "{created:?}");
    created.ok();
}

pub(crate) fn metrics(server: &Server) -> String {
    exchange(server, "GET /-/metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
}

#[test]
fn a_resumed_append_of_lines_is_not_refused_as_a_partial_repetition() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket=demo"]);
    server.create_json("demo/log", "[]");
    let append = ["append", "demo/log", "--lines", "--producer-id=import", "--producer-seq=0"];
    let input = |count| numbered(count, |number| number.to_string());
    for count in [5, 9] {
        server.run_with(&append, input(count).as_bytes()).ok();
    }
    assert_eq!(server.run(&["read", "demo/log", "--json"]).ok(), input(9));
    // After a refusal, the command would send the lines one by one.
    let metrics = metrics(&server);
    assert!(!metrics.contains("ATOMIC_REPETITION"), "{metrics}");
}

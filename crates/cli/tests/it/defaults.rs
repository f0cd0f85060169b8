//! `--defaults`: what a level sets, and what a server without one says.

use serde_json::{Value, json};

use crate::config::{inside, with_file};
use crate::support::{Directory, Server, exchange, finish, lines, numbered, run};

const LEVEL: &str = "defaults = '0.7'\n";
const JWTS: &str = "auth = true\njwt-keys = 'keys.json'\njwt-scope = ['demo/{sub}.*:read']\n";

/// The settings that come from the level.
fn of_level(file: &str, flags: &str, variables: &[(&str, &str)]) -> Value {
    let directory = with_file(file);
    let mut command = inside(&directory, &["config", "show", "--json"]);
    command.args(flags.split_whitespace()).envs(variables.iter().copied());
    let shown = lines(&finish(&mut command).ok());
    let changed = shown.iter().filter(|it| it["origin"] == "defaults");
    changed.map(|it| (it["setting"].as_str().expect("a name"), it["value"].clone())).collect()
}

#[test]
fn each_row_applies_to_the_servers_that_it_suits() {
    assert_eq!(
        of_level(LEVEL, "--public-url https://streams.example:8443", &[]),
        json!({ "container-quota": "refuse", "allowed-hosts": ["localhost", "streams.example"] })
    );
    assert_eq!(
        of_level(JWTS, "--defaults 0.7 --memory 1GiB", &[]),
        json!({ "strict-memory": true, "jwt-scope-claim": "none" })
    );
    let shares = "--auth --jwt-keys keys.json --jwt-scope-stream demo/scopes.{sub} --memory 1GiB";
    assert_eq!(of_level(LEVEL, shares, &[])["jwt-scope-claim"], "none");
    let cluster = "--auth --jwt-keys keys.json --durable-in s3://store";
    assert_eq!(
        of_level("", cluster, &[("HEADWATER_DEFAULTS", "0.7")]),
        json!({ "container-quota": "refuse", "forward-moved": true, "store-delete-after": "21h" })
    );
    assert_eq!(of_level(JWTS, "--durable-in s3://store", &[]), json!({}));
}

#[test]
fn the_level_0_9_adds_whole_reads_unless_they_are_turned_off() {
    let flags = "--auth --memory 1GiB --defaults 0.9";
    assert_eq!(of_level("", flags, &[]), json!({ "strict-memory": true, "whole-reads": true }));
    assert_eq!(of_level("whole-reads = false", flags, &[]), json!({ "strict-memory": true }));
}

#[test]
fn an_explicit_setting_wins_in_each_layer_even_with_the_former_default() {
    let file = format!("{LEVEL}container-quota = 'warn'\nallowed-hosts = []");
    let flags = "--durable-in s3://store --forward-moved=false";
    assert_eq!(of_level(&file, flags, &[("HEADWATER_STORE_DELETE_AFTER", "10m")]), json!({}));
}

#[test]
fn the_level_does_not_move_the_deadline_of_erasure() {
    for (within, expected) in [("30d", json!("21h")), ("1d", json!("3h")), ("1h", Value::Null)] {
        let flags = format!("--replicate s3://store --purge-within {within}");
        assert_eq!(of_level(LEVEL, &flags, &[])["store-delete-after"], expected);
    }
}

#[test]
fn a_level_needs_no_quotes() {
    assert_eq!(of_level("defaults = 0.7", "", &[]), of_level(LEVEL, "", &[]));
    let directory = with_file("defaults = 0.70");
    assert!(finish(&mut inside(&directory, &["config", "check"])).fails_with(2).contains("one of"));
}

#[test]
fn check_warns_if_the_store_may_keep_millions_of_commits() {
    let check = |settings: &str| {
        let directory = with_file(&format!("{LEVEL}durable-in = 's3://store'\n{settings}"));
        finish(&mut inside(&directory, &["config", "check"])).stderr
    };
    assert!(check("store-window = '5ms'").contains("15 million objects"));
    for settings in ["", "store-window = '5ms'\nstore-delete-after = '2h'"] {
        let said = check(settings);
        assert!(said.contains("no mistakes") && !said.contains("million"), "{said}");
    }
}

#[test]
fn an_unknown_level_names_the_known_ones() {
    assert!(run(&["config", "show", "--defaults", "latest"]).fails_with(2).contains("0.7"));
    let directory = with_file("defaults = '0.6'");
    assert!(finish(&mut inside(&directory, &["config", "check"])).fails_with(2).contains("0.7"));
}

#[test]
fn check_prints_the_warning_of_a_start_and_what_the_level_would_change() {
    let check = |text: &str| {
        let directory = with_file(text);
        std::fs::write(directory.path().join("keys.json"), "").expect("room");
        finish(&mut inside(&directory, &["config", "check"])).stderr
    };
    let said = check(JWTS);
    assert!(said.starts_with("warning: the claims scope and scp"), "{said}");
    assert!(said.contains("defaults = \"0.11\" is recommended"), "{said}");
    assert!(said.contains("would set --container-quota=refuse --jwt-scope-claim=none"), "{said}");
    assert_eq!(check(&format!("{LEVEL}{JWTS}")), "headwater.toml: no mistakes, 4 settings\n");
}

fn create_key_from_a_web_page(server: &Server) -> String {
    let body = r#"{"scopes":["*:admin"],"label":"planted"}"#;
    let head = "POST /-/keys HTTP/1.1\r\nHost: localhost\r\nOrigin: https://other.example\r\n\
                Content-Type: application/json\r\nConnection: close";
    exchange(server, &format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

#[test]
fn a_server_with_the_level_refuses_other_origins_and_has_a_limit_for_the_memory_alert() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--log-level=info", "--defaults=0.7"]);
    assert!(create_key_from_a_web_page(&server).starts_with("HTTP/1.1 403"));
    if cfg!(target_os = "linux") && std::env::var_os("HEADWATER_TEST_PORTABLE").is_none() {
        let scrape = "GET /-/metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
        assert!(exchange(&server, scrape).contains("\nheadwater_stream_memory_limit_bytes "));
    }
    assert!(!server.stop().stderr.contains("is recommended"));
}

#[test]
fn without_the_level_the_log_recommends_it_and_the_first_key_names_earlier_ones() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--log-level=info"]);
    assert!(create_key_from_a_web_page(&server).starts_with("HTTP/1.1 201"));
    assert_eq!(server.stop().stderr.matches("is recommended").count(), 1);
    let created = run(&["key", "create", "--data-dir", directory.text(), "--scope", "demo:read"]);
    assert!(created.stderr.contains("*:admin planted"), "{created:?}");
    assert!(!created.stderr.contains("demo:read"), "{created:?}");
    created.ok();
}

const PARTIAL_REPETITIONS: &str = "\nheadwater_atomic_partial_repetitions_total";

pub(crate) fn metrics(server: &Server) -> String {
    exchange(server, "GET /-/metrics HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n")
}

/// Sends the first batch of one producer to `streams`, in an atomic request.
pub(crate) fn relay(server: &Server, streams: &[&str]) -> String {
    let producer = json!({ "id": "relay", "epoch": 0, "seq": 0 });
    let append =
        |stream| json!({ "stream": stream, "messages": [1], "create": true, "producer": producer });
    let appends: Vec<_> = streams.iter().map(append).collect();
    let body = json!({ "appends": appends, "atomic": true }).to_string();
    let head = "POST /-/append/demo HTTP/1.1\r\nHost: localhost\r\n\
                Content-Type: application/json\r\nConnection: close";
    exchange(server, &format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()))
}

#[test]
fn only_the_level_0_9_refuses_a_partial_repetition_and_others_warn_and_count() {
    for (level, status, stored) in
        [(None, 200, 1), (Some("--defaults=0.7"), 200, 1), (Some("--defaults=0.9"), 409, 0)]
    {
        let directory = Directory::new();
        let flags: Vec<_> =
            ["--bucket=demo", "--log-level=warn"].into_iter().chain(level).collect();
        let server = Server::start(&directory, &flags);
        for _ in 0..2 {
            assert!(relay(&server, &["a"]).starts_with("HTTP/1.1 200"));
        }
        let answer = relay(&server, &["a", "b"]);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{level:?}: {answer}");
        assert_eq!(lines(&server.run(&["ls", "demo", "--json"]).ok()).len(), 1 + stored);
        assert!(metrics(&server).contains(&format!("{PARTIAL_REPETITIONS} {stored}\n")));
        assert_eq!(server.stop().stderr.matches("was stored in part").count(), stored);
    }
}

#[test]
fn a_resumed_append_of_lines_is_neither_refused_nor_counted() {
    for level in ["--defaults=0.7", "--defaults=0.9"] {
        let directory = Directory::new();
        let server = Server::start(&directory, &["--bucket=demo", level]);
        server.create_json("demo/log", "[]");
        let append = ["append", "demo/log", "--lines", "--producer-id=import", "--producer-seq=0"];
        let input = |count| numbered(count, |number| number.to_string());
        for count in [5, 9] {
            server.run_with(&append, input(count).as_bytes()).ok();
        }
        assert_eq!(server.run(&["read", "demo/log", "--json"]).ok(), input(9));
        let metrics = metrics(&server);
        assert!(metrics.contains(&format!("{PARTIAL_REPETITIONS} 0\n")));
        // After a refusal, the command would send the lines one by one.
        assert!(!metrics.contains("ATOMIC_REPETITION"), "{metrics}");
    }
}

#[test]
fn only_the_level_0_11_refuses_a_close_without_create_and_others_name_the_key_once() {
    for (level, is_refused) in [("--defaults=0.11", true), ("--defaults=0.9", false)] {
        let directory = Directory::new();
        let create_key = |scope| {
            let args =
                ["key", "create", "--json", "--data-dir", directory.text(), "--scope", scope];
            lines(&run(&args).ok()).remove(0)
        };
        let [owner, editor] = ["*:create,append", "*:append"].map(create_key);
        let flags = ["--auth", "--bucket=demo", "--log-level=warn", level];
        let server = Server::start(&directory, &flags);
        let send = |key: &Value, method: &str, closes: bool| {
            let token = key["token"].as_str().expect("a token");
            let request = format!(
                "{method} /demo/s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {token}\r\n\
                 Stream-Closed: {closes}\r\nConnection: close\r\n\r\n"
            );
            exchange(&server, &request)[9..12].to_owned()
        };
        assert_eq!(send(&owner, "PUT", false), "201");
        for _ in 0..3 {
            assert_eq!(send(&editor, "POST", true), if is_refused { "403" } else { "204" });
        }
        assert_eq!(send(&owner, "POST", true), "204");

        let log = server.stop().stderr;
        let warnings: Vec<_> = log.lines().filter(|it| it.contains("closes a stream")).collect();
        assert_eq!(warnings.len(), usize::from(!is_refused), "{log}");
        let key_id = editor["key_id"].as_str().expect("an id");
        assert!(warnings.iter().all(|line| line.contains(key_id)), "{log}");
    }
}

#[test]
fn the_level_0_11_sets_no_other_setting_than_0_9() {
    let of = |level| of_level(JWTS, &format!("--durable-in s3://store --defaults {level}"), &[]);
    assert_eq!(of("0.11"), of("0.9"));
    assert_eq!(of_level("defaults = 0.11", "", &[]), of_level("defaults = '0.9'", "", &[]));
}

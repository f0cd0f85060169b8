//! The flags that `dev` shares with `serve`.

use crate::defaults::metrics;
use crate::support::{Directory, Server, exchange, headwater, run};

const DEV: [&str; 3] = ["dev", "--listen", "127.0.0.1:0"];
const CLOSE: &str = "Host: localhost\r\nConnection: close";

/// Which settings a client finds in force.
#[derive(Debug, PartialEq, Eq)]
struct Observed(Vec<&'static str>);

fn observe(server: &Server) -> Observed {
    // Each is longer than half a page.
    let part = vec![b'x'; (2 << 20) + 1];
    server.run(&["create", "/v1/stream/long", "--content-type", "application/octet-stream"]).ok();
    for _ in 0..2 {
        server.run_with(&["append", "/v1/stream/long"], &part).ok();
    }
    let long = exchange(server, &format!("GET /v1/stream/long HTTP/1.1\r\n{CLOSE}\r\n\r\n"));

    let event = r#"[{"type":"user","key":"1","value":{},"headers":{"operation":"insert"}}]"#;
    server.create_json("/v1/stream/state", event);
    let state = exchange(server, &format!("GET /v1/stream/state HTTP/1.1\r\n{CLOSE}\r\n\r\n"));

    let append_as = |producer: &str| {
        let stamp = format!("Producer-Id: {producer}\r\nProducer-Epoch: 0\r\nProducer-Seq: 0");
        let body = "Content-Type: application/json\r\nContent-Length: 1\r\n\r\n1";
        exchange(server, &format!("POST /v1/stream/state HTTP/1.1\r\n{CLOSE}\r\n{stamp}\r\n{body}"))
    };
    assert!(append_as("first").starts_with("HTTP/1.1 200"));
    let second_producer = append_as("second");

    let signs = [
        ("whole reads", long.len() > 2 * part.len()),
        ("state offsets", state.contains(r#""offset":"#)),
        ("one producer", second_producer.starts_with("HTTP/1.1 429")),
    ];
    Observed(signs.into_iter().filter_map(|(name, is_seen)| is_seen.then_some(name)).collect())
}

#[test]
fn each_flag_has_the_effect_that_it_has_on_serve() {
    let cases: [(&[&str], &[&str]); 3] = [
        (&[], &["whole reads"]),
        (&["--max-producers", "1"], &["whole reads", "one producer"]),
        (&["--whole-reads=false", "--state-offsets"], &["state offsets"]),
    ];
    for (flags, expected) in cases {
        for verb in [&DEV[..], &["serve", "--listen", "127.0.0.1:0", "--bucket", "demo"]] {
            let directory = Directory::new();
            let args = [verb, flags].concat();
            let server = Server::spawn(&directory, &args);
            assert_eq!(observe(&server), Observed(expected.to_vec()), "{args:?}");
        }
    }
}

#[test]
fn their_variables_get_a_warning_and_have_no_effect_even_with_a_bad_value() {
    let variables = [
        ("HEADWATER_WHOLE_READS", "--whole-reads"),
        ("HEADWATER_STATE_OFFSETS", "--state-offsets"),
        ("HEADWATER_MAX_PRODUCERS", "--max-producers"),
    ];
    for values in [["false", "true", "1"], ["maybe", "2", "0"]] {
        let mut binary = headwater();
        binary.envs(variables.iter().map(|(variable, _)| variable).zip(values));
        // The other variables of `serve` are ignored without a word.
        binary.env("HEADWATER_AUTH", "true").env("HEADWATER_MAX_STREAMS", "many");
        let directory = Directory::new();
        let server = Server::of(binary, &directory, &DEV);
        assert_eq!(observe(&server), Observed(vec!["whole reads"]));
        let log = server.stop().stderr;
        let warnings: Vec<_> = log.lines().filter(|line| line.contains("dev ignores")).collect();
        assert_eq!(warnings.len(), variables.len(), "{log}");
        for (warning, (variable, flag)) in warnings.into_iter().zip(variables) {
            assert!(warning.contains(variable) && warning.ends_with(flag), "{warning}");
        }
    }
}

#[test]
fn dev_admits_its_public_host_and_the_origins_of_cors() {
    let own = ["--public-url=https://tunnel.example", "--cors=*=https://editor.example"];
    let directory = Directory::new();
    let server = Server::spawn(&directory, &[&DEV[..], &own].concat());
    for (target, host, origin, status) in [
        ("GET /-/console", "localhost", "http://localhost", 200),
        ("GET /demo", "tunnel.example", "https://editor.example", 200),
        ("GET /demo", "other.example", "https://editor.example", 403),
        ("PUT /demo/a", "localhost", "https://editor.example", 201),
        ("PUT /demo/b", "localhost", "https://other.example", 403),
    ] {
        let headers = format!("Host: {host}\r\nOrigin: {origin}\r\nConnection: close");
        let response = exchange(&server, &format!("{target} HTTP/1.1\r\n{headers}\r\n\r\n"));
        let first_line = response.lines().next().expect("a status");
        assert!(first_line.contains(&format!(" {status} ")), "{target} {headers}: {first_line}");
    }
    if cfg!(target_os = "linux") && std::env::var_os("HEADWATER_TEST_PORTABLE").is_none() {
        assert!(metrics(&server).contains("\nheadwater_stream_memory_limit_bytes "));
    }
    assert!(!server.stop().stderr.contains("dev ignores"));
}

#[test]
fn the_help_and_the_errors_are_those_of_serve() {
    let help_of = |verb: &str| {
        let help = run(&[verb, "--help"]).ok();
        help.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let of_dev = help_of("dev");
    let of_serve = help_of("serve");
    for (flag, bad_value) in
        [("--whole-reads", "maybe"), ("--state-offsets", "2"), ("--max-producers", "0")]
    {
        let (before_variable, _) = of_serve
            .split_once(&format!(
                " [env: HEADWATER_{}=",
                flag[2..].to_uppercase().replace('-', "_")
            ))
            .expect("a variable");
        let start = before_variable.rfind(flag).expect("the flag");
        let description = &before_variable[start..];
        let (_, rest) = of_dev.split_once(description).expect(description);
        assert!(!rest.starts_with(" [env:"), "{flag}");

        let bad_flag = format!("{flag}={bad_value}");
        let error = run(&["dev", &bad_flag]).fails_with(2);
        assert_eq!(error, run(&["serve", &bad_flag]).fails_with(2));
    }
}

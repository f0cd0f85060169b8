//! The server as a library.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output};
use std::{env, fs, thread};

use headwater::Server;
use tempfile::TempDir;
use tokio_rustls::rustls;

const NO_FLAGS: [&str; 0] = [];

/// The status and body of a response.
fn call(server: &Server, key: Option<&str>, method: &str, path: &str, body: &str) -> (u16, String) {
    let agent = ureq::Agent::config_builder().http_status_as_error(false).build().new_agent();
    let mut request = http::Request::builder()
        .method(method)
        .uri(format!("{}{path}", server.url()))
        .header("content-type", "application/json");
    if let Some(key) = key {
        request = request.header("authorization", format!("Bearer {key}"));
    }
    let mut response = agent.run(request.body(body).expect("a request")).expect("a response");
    (response.status().as_u16(), response.body_mut().read_to_string().expect("a response"))
}

fn error_of(flags: &[&str]) -> String {
    Server::temporary(flags).expect_err("a refusal").to_string()
}

#[test]
fn data_and_api_keys_outlast_a_stop_and_each_start_has_a_new_first_key() {
    let dir = TempDir::new().unwrap();
    let data = dir.path().to_str().unwrap();
    let flags = ["--data-dir", data, "--listen", "127.0.0.1:0", "--bucket", "shop", "--auth"];
    let server = Server::start(flags).unwrap();
    let first = server.first_key().unwrap().to_owned();
    assert!(!format!("{server:?}").contains(&first));
    assert_eq!(call(&server, None, "PUT", "/shop/cart", "[1]").0, 401);
    assert_eq!(call(&server, Some(&first), "PUT", "/shop/cart", "[1]").0, 201);
    let (_, created) =
        call(&server, Some(&first), "POST", "/-/keys", r#"{"scopes":["shop:read"]}"#);
    let created: serde_json::Value = serde_json::from_str(&created).unwrap();
    let in_use = Server::start(flags).unwrap_err().to_string();
    assert!(in_use.contains(data), "{in_use}");
    server.stop().unwrap();

    let server = Server::start(flags).unwrap();
    assert_eq!(call(&server, Some(&first), "GET", "/shop/cart", "").0, 401);
    for key in [server.first_key(), created["token"].as_str()] {
        assert_eq!(call(&server, key, "GET", "/shop/cart", ""), (200, "[1]".to_owned()));
    }
}

#[test]
fn a_server_with_its_own_root_key_or_without_credentials_has_no_first_key() {
    let root = "r".repeat(32);
    let server = Server::temporary(["--auth", "--root-key", &root]).unwrap();
    assert_eq!(server.first_key(), None);
    assert_eq!(call(&server, Some(&root), "PUT", "/shop", "").0, 201);
    assert_eq!(Server::temporary(NO_FLAGS).unwrap().first_key(), None);
}

#[test]
fn servers_run_side_by_side_with_their_own_data_and_keys() {
    let start = || Server::temporary(["--auth", "--bucket", "shop"]).unwrap();
    let other = thread::spawn(start);
    let first = start();
    let second = other.join().unwrap();
    assert_eq!(call(&first, first.first_key(), "PUT", "/shop/cart", "[1]").0, 201);
    assert_eq!(call(&second, first.first_key(), "GET", "/shop/cart", "").0, 401);
    first.stop().unwrap();
    assert_eq!(call(&second, second.first_key(), "GET", "/shop/cart", "").0, 404);
}

#[tokio::test]
async fn a_drop_inside_tokio_ends_live_reads_and_closes_the_port() {
    let server = Server::temporary(["--bucket", "shop"]).unwrap();
    assert_eq!(call(&server, None, "PUT", "/shop/cart", "[1]").0, 201);
    let url = format!("{}/shop/cart?offset=-1&live=sse", server.url());
    let events = BufReader::new(ureq::get(&url).call().unwrap().into_body().into_reader());
    drop(server);
    let lines: Vec<String> = events.lines().map(Result::unwrap).collect();
    assert!(lines.iter().any(|line| line == "data:[1]"), "{lines:?}");
    // Another test may have got the port meanwhile, but has no such stream.
    assert!(ureq::get(&url).call().is_err());
}

#[test]
fn flags_a_named_file_and_computed_defaults_apply_as_for_the_command() {
    let dir = TempDir::new().unwrap();
    let file = dir.path().join("settings.toml");
    fs::write(&file, "auth = true\nbucket = \"shop\"\nmax-append-size = \"1KiB\"\n").unwrap();
    let file = file.to_str().unwrap();
    let server = Server::temporary(["--config", file, "--anonymous", "shop:create"]).unwrap();
    assert_eq!(call(&server, None, "PUT", "/shop/a", "[1]").0, 201);
    assert_eq!(call(&server, None, "GET", "/shop/a", "").0, 401);
    assert_eq!(call(&server, None, "PUT", "/shop/b", &"1".repeat(1025)).0, 413);

    let status_for_other_host = |flags: &[&str]| {
        let server = Server::temporary(flags).unwrap();
        let request = ureq::put(format!("{}/shop", server.url())).header("host", "other.example");
        request.config().http_status_as_error(false).build().send_empty().unwrap().status()
    };
    assert!(status_for_other_host(&["--allowed-hosts", "other.example"]).is_success());
    assert!(status_for_other_host(&[]).is_client_error());
}

#[test]
fn wrong_flags_are_errors_that_name_them() {
    for (flags, named) in [
        (&["--no-such-flag"][..], "--no-such-flag"),
        (&["--help"], "--help"),
        (&["--max-append-size", "much"], "--max-append-size"),
        (&["--anonymous", "shop:read"], "--auth"),
        (&["--data-dir=data"], "Server::start"),
        (&["--config", "missing.toml"], "missing.toml"),
        (&["--listen", "0.0.0.0:0"], "--insecure"),
    ] {
        let error = error_of(flags);
        assert!(error.contains(named), "{flags:?}: {error}");
    }
    let server = Server::temporary(NO_FLAGS).unwrap();
    let error = error_of(&["--listen", server.url().trim_start_matches("http://")]);
    assert!(error.contains("another process listens"), "{error}");
}

/// Set in a process that runs only one test.
const HOST: &str = "EMBEDDING_HOST";

/// Runs the calling test again in a process of its own, with `dir` for its files.
fn in_own_process(dir: &TempDir, variables: &[(&str, &str)]) -> Output {
    let mut command = Command::new(env::current_exe().expect("the test program"));
    command.args([
        "--exact",
        thread::current().name().expect("the name of the test"),
        "--nocapture",
    ]);
    command.current_dir(dir).env(HOST, "1").env("TMPDIR", dir.path());
    command.envs(variables.iter().copied()).output().expect("a process")
}

/// The signals that this process catches or ignores.
fn handled_signals() -> Vec<String> {
    let status = fs::read_to_string("/proc/self/status").expect("Linux");
    let masks =
        status.lines().filter(|line| line.starts_with("SigCgt") || line.starts_with("SigIgn"));
    masks.map(str::to_owned).collect()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn the_host_keeps_its_environment_signals_logger_and_providers() {
    if env::var_os(HOST).is_none() {
        let dir = TempDir::new().unwrap();
        fs::write(dir.path().join("headwater.toml"), "this is no TOML").unwrap();
        fs::write(dir.path().join("keys.json"), JWT_KEYS).unwrap();
        let variables = [
            ("HEADWATER_BUCKET", "from-environment"),
            ("HEADWATER_CONFIG", "missing.toml"),
            ("HEADWATER_MAX_APPEND_SIZE", "much"),
            ("HEADWATER_TEST_PORTABLE", "1"),
            ("HEADWATER_RESTARTS", "1"),
        ];
        let output = in_own_process(&dir, &variables);
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("1 passed"), "{output:?}");
        assert_eq!(String::from_utf8_lossy(&output.stderr), "");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 2, "the temporary directory is deleted");
        return;
    }
    let signals = handled_signals();
    let server = Server::temporary(["--auth", "--jwt-keys", "keys.json"]).unwrap();
    assert_eq!(call(&server, server.first_key(), "PUT", "/from-environment", "").0, 201);
    assert_eq!(call(&server, Some(FORGED_JWT), "GET", "/from-environment/a", "").0, 401);
    assert!(!headwater_server::is_portable_forced());
    assert!(!headwater_server::is_restarted());
    assert_eq!(handled_signals(), signals);
    assert!(!tracing::dispatcher::has_been_set());
    assert!(rustls::crypto::CryptoProvider::get_default().is_none());
    assert!(jsonwebtoken::crypto::CryptoProvider::try_get_default().is_none());
}

/// The public key of RFC 8037, appendix A.2.
pub(crate) const JWT_KEYS: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

/// `{"alg":"EdDSA"}` and `{}`, with a wrong signature.
const FORGED_JWT: &str = "eyJhbGciOiJFZERTQSJ9.e30.AAAA";

//! Environment variables as editors and shells write them, and the commands that use them.

use std::fs;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;

use crate::support::{Directory, Server, finish, headwater, run, signal};

#[test]
fn environment_values_are_trimmed_unquoted_and_normalized() {
    let mut command = headwater();
    for (name, value) in [
        ("HEADWATER_MAX_CONNECTIONS", "7\r"),
        ("HEADWATER_DATA_DIR", "\"/my data\" "),
        ("HEADWATER_MUST_EXIST", "TRUE"),
        ("HEADWATER_AUTH", "'on'\r"),
        ("HEADWATER_BUCKET", ""),
        ("\u{feff}HEADWATER_MAX_REQUESTS", "9"),
        ("HEADWATER_TRUSTED_PROXIES", "127.0.0.1, 10.0.0.0/8"),
        ("HEADWATER_ALLOWED_HOSTS", "a.example, b.example"),
        ("HEADWATER_LOG", "info, headwater=debug"),
    ] {
        command.env(name, value);
    }
    let shown = finish(command.args(["config", "show", "--json"])).ok();
    for (setting, value, origin) in [
        ("max-connections", "7", "environment"),
        ("data-dir", "\"/my data\"", "environment"),
        ("must-exist", "true", "environment"),
        ("auth", "true", "environment"),
        ("bucket", "null", "default"),
        ("max-requests", "9", "environment"),
    ] {
        let expected = format!(r#"{{"setting":"{setting}","value":{value},"origin":"{origin}""#);
        assert!(shown.contains(&expected), "{expected}\n{shown}");
    }
    // The program that is meant is the same, whatever it is called.
    let mut named = headwater();
    named.env("HEADWATER_LOG", "info\r").arg("--version");
    assert!(finish(&mut named).ok().starts_with("headwater "));
}

#[test]
fn key_create_with_data_dir_ignores_stream_url() {
    let directory = Directory::new();
    let mut create = headwater();
    create.env("STREAM_URL", "http://127.0.0.1:9").env("STREAM_AUTH", "Bearer none");
    create.args(["key", "create", "--scope", "*:admin", "--data-dir"]).arg(directory.path());
    assert!(finish(&mut create).ok().contains("*:admin"));
}

#[test]
fn a_v1_stream_url_resolves_names_on_the_base_surface() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let url = format!("{}/v1/stream", server.url);
    let client = |args: &[&str]| finish(headwater().args(args).args(["--url", &url]));
    client(&["create", "demo/x", "--data", "x"]).ok();
    client(&["create", "other/x", "--data", "x"]).ok();
    for (args, lines) in [(&["ls"][..], 2), (&["ls", "demo"], 1), (&["ls", "none"], 0)] {
        assert_eq!(client(args).ok().lines().count(), lines, "{args:?}");
    }
    assert_eq!(server.run(&["ls", "demo"]).ok(), "");
    let output = client(&["head", "demo/y"]).fails_with(3);
    assert!(
        output.contains("headwater create demo/y") && !output.contains("headwater ls"),
        "{output}"
    );
}

#[test]
fn a_word_that_is_no_level_and_a_file_that_is_no_directory_are_refused_by_name() {
    let output = run(&["serve", "--log-level", "infoo"]).fails_with(2);
    assert!(output.contains("there is no level \"infoo\""), "{output}");
    let directory = Directory::new();
    let file = directory.path().with_extension("file");
    fs::write(&file, "text").unwrap();
    let path = file.to_str().unwrap();
    let output = run(&["serve", "--listen", "127.0.0.1:0", "--data-dir", path]).fails_with(1);
    assert!(output.contains(&format!("{path} is a file, not a directory")), "{output}");
    fs::remove_file(&file).unwrap();
}

#[test]
fn check_reaches_the_local_server_with_and_without_tls() {
    for flags in
        [&["dev", "--listen", "127.0.0.1:0"][..], &["dev", "--tls", "--listen", "127.0.0.1:0"]]
    {
        let directory = Directory::new();
        let server = Server::spawn(&directory, flags);
        let (_, address) = server.url.split_once("://").unwrap();
        let mut check = headwater();
        check.env("HEADWATER_LISTEN", address.replace("127.0.0.1", "0.0.0.0")).arg("check");
        assert_eq!(finish(&mut check).ok(), "ready\n");
        if flags.contains(&"--tls") {
            fs::remove_dir_all(format!("{}-tls", directory.text())).unwrap();
        }
    }
}

#[test]
fn serve_waits_for_the_directory_lock_and_logs_version_and_directory() {
    let directory = Directory::new();
    let first = Server::start(&directory, &[]);
    let mut second = headwater();
    second.args(["serve", "--listen", "127.0.0.1:0", "--data-dir"]).arg(directory.path());
    let mut second = second.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(second.stderr.take().unwrap());
    let mut log = String::new();
    while !log.contains("locked by another process") {
        assert!(lines.read_line(&mut log).unwrap() > 0, "{log}");
    }
    first.stop().ok();
    let mut ready = String::new();
    BufReader::new(second.stdout.take().unwrap()).read_line(&mut ready).unwrap();
    assert!(ready.starts_with("listening on "), "{ready}");
    signal(&second, "TERM");
    assert!(second.wait().unwrap().success());
    lines.read_to_string(&mut log).unwrap();
    let opened = log.lines().next().unwrap_or_default();
    for part in ["starting", env!("CARGO_PKG_VERSION"), directory.path().to_str().unwrap()] {
        assert!(opened.contains(part), "{part}: {log}");
    }
}

#[test]
fn top_lists_the_busiest_streams() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    for (stream, appends) in [("demo/busy", 5), ("demo/idle", 1)] {
        server.run(&["create", stream]).ok();
        for _ in 0..appends {
            server.run(&["append", stream, "0123456789", "--content-type", "text/plain"]);
        }
    }
    let top = server.run(&["top", "--by", "received"]).ok();
    assert!(top.starts_with("demo/busy\t"), "{top}");
    assert_eq!(server.run(&["top", "--buckets", "--limit", "1"]).ok().lines().count(), 1);
    let output = server.run(&["top", "--limit", "0"]).fails_with(1);
    assert!(output.contains("INVALID_QUERY"), "{output}");
}

//! `serve` and `dev`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::process::{Command, Stdio};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::support::{
    Directory, Server, eventually, exchange, finish, headwater, run, send, signal, with_open_files,
};
use crate::wire::Wire;

#[test]
fn stdout_has_the_ready_line_alone_and_sigterm_is_a_clean_end() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    server.run(&["bucket", "create", "demo"]).ok();
    let stopped = server.stop();
    assert_eq!((stopped.code, stopped.stdout.as_str()), (Some(0), ""), "{}", stopped.stderr);
}

#[test]
fn written_data_survives_a_restart() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    server.run(&["create", "demo/hello", "--data", "kept"]).ok();
    server.stop().ok();

    let server = Server::start(&directory, &["--bucket", "demo"]);
    assert_eq!(server.run(&["read", "demo/hello"]).ok(), "kept");
}

#[test]
fn the_version_route_reports_the_commit_of_the_build() {
    let directory = Directory::new();
    let server = Server::start(&directory, &[]);
    let response = send(&server, "GET", "/-/version", "", "");
    let (_head, body) = response.split_once("\r\n\r\n").expect("a response");
    let body: serde_json::Value = serde_json::from_str(body).expect("JSON");
    assert_eq!(body["name"], "headwater");
    assert_eq!(body["version"], env!("CARGO_PKG_VERSION"));
    assert_eq!(body["commit"], env!("BUILD_COMMIT"));
}

#[test]
fn dev_creates_a_bucket_and_prints_example_commands() {
    let directory = Directory::new();
    let server = Server::spawn(&directory, &["dev", "--listen", "127.0.0.1:0"]);
    assert!(server.run(&["bucket", "ls"]).ok().starts_with("demo\t0\t"));

    let url = server.url.clone();
    let welcome = server.stop().stderr;
    for expected in [
        "on disk (fdatasync) before its response".to_owned(),
        directory.path().display().to_string(),
        format!("curl -X PUT  {url}/demo/hello"),
        format!("curl -X POST {url}/demo/hello"),
        format!("curl -N     '{url}/demo/hello?offset=-1&live=sse'"),
        "next: in a second terminal".to_owned(),
    ] {
        assert!(welcome.contains(&expected), "{expected}:\n{welcome}");
    }
}

#[test]
fn only_dev_logs_refusals_without_their_query_and_within_the_limit_on_repeats() {
    const REQUESTS: usize = 30;
    for (verb, expected) in [("dev", 10..REQUESTS), ("serve", 0..1)] {
        let directory = Directory::new();
        let server = Server::spawn(&directory, &[verb, "--listen", "127.0.0.1:0"]);
        let request = "PUT /demo/a%2Fb?key=secret HTTP/1.1\r\nHost: localhost\r\n";
        for _ in 0..REQUESTS {
            exchange(&server, &format!("{request}Connection: close\r\n\r\n"));
        }
        let log = server.stop().stderr;
        let parts = [r#"method="PUT" path="/demo/a%2Fb""#, "INVALID_PATH", "an encoded slash"];
        let lines = log.lines().filter(|line| parts.iter().all(|part| line.contains(part)));
        assert!(expected.contains(&lines.count()) && !log.contains("secret"), "{log}");
    }
}

#[test]
fn dev_warns_when_one_browser_has_six_live_readers() {
    for (readers, warnings) in [(5, 0), (7, 1)] {
        let directory = Directory::new();
        let server = Server::spawn(&directory, &["dev", "--listen", "127.0.0.1:0"]);
        server.run(&["create", "demo/a"]).ok();
        let follow = |agent: &str| {
            let mut socket = TcpStream::connect(&server.url["http://".len()..]).expect("a port");
            let request = "GET /demo/a?offset=-1&live=sse HTTP/1.1\r\nHost: localhost";
            write!(socket, "{request}\r\nUser-Agent: {agent}\r\n\r\n").expect("it reads");
            socket.peek(&mut [0]).expect("a response");
            socket
        };
        let agents = [vec!["Mozilla/5.0 A"; readers], vec!["Mozilla/5.0 B"], vec!["curl"; 6]];
        drop(agents.concat().into_iter().map(follow).collect::<Vec<_>>());
        let log = server.stop().stderr;
        assert_eq!(log.matches("six live readers").count(), warnings, "{log}");
    }
}

#[test]
fn dev_with_tls_shows_a_certificate_that_its_own_client_can_trust() {
    let directory = Directory::new();
    let server = Server::spawn(&directory, &["dev", "--tls", "--listen", "127.0.0.1:0"]);
    assert!(server.url.starts_with("https://"), "{}", server.url);
    let file = format!("{}-tls/cert.pem", directory.path().display());
    assert!(server.run(&["bucket", "ls", "--ca", &file]).ok().starts_with("demo\t0\t"));
    // Nobody else vouches for it.
    server.run(&["bucket", "ls"]).fails_with(6);
    let welcome = server.stop().stderr;
    assert!(welcome.contains(&format!("  certificate {file}\n  sha-256     ")), "{welcome}");
    std::fs::remove_dir_all(format!("{}-tls", directory.path().display())).expect("it is there");
}

#[test]
fn dev_allows_only_local_and_configured_hosts_and_origins() {
    let directory = Directory::new();
    let flags = ["--public-url", "https://tunnel.example", "--cors", "*=https://editor.example"];
    let args = [&["dev", "--listen", "127.0.0.1:0"], &flags[..]].concat();
    let server = Server::spawn(&directory, &args);
    let ask = |method: &str, headers: &str| {
        let request =
            format!("{method} /demo/x HTTP/1.1\r\nConnection: close\r\n{headers}\r\n\r\n");
        exchange(&server, &request)
    };
    for (headers, names) in [
        ("Host: evil.example", "--public-url"),
        ("Host: localhost\r\nOrigin: https://evil.example", "--cors"),
    ] {
        let output = ask("PUT", headers);
        assert!(
            output.starts_with("HTTP/1.1 403 ") && output.contains(names),
            "{headers}: {output}"
        );
        assert!(ask("GET", "Host: localhost").starts_with("HTTP/1.1 404 "), "nothing was made");
    }
    for headers in [
        "Host: localhost\r\nOrigin: http://localhost:5173",
        "Host: tunnel.example\r\nOrigin: https://tunnel.example",
        "Host: 127.0.0.1\r\nOrigin: https://editor.example",
    ] {
        let output = ask("PUT", headers);
        assert!(output.starts_with("HTTP/1.1 20"), "{headers}: {output}");
    }
}

#[test]
fn the_client_presents_its_certificate_for_mutual_tls() {
    let directory = Directory::new();
    let files = Directory::new();
    let file = |name: &str| files.path().join(name).to_str().expect("UTF-8").to_owned();
    let mut authority = CertificateParams::new(Vec::new()).expect("no names");
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let own = KeyPair::generate().expect("a key");
    let authority = CertifiedIssuer::self_signed(authority, own).expect("an authority");
    let ca = file("ca.pem");
    std::fs::write(&ca, authority.pem()).expect("room");
    let [server, client] = ["server", "client"].map(|name| {
        let key = KeyPair::generate().expect("a key");
        let params = CertificateParams::new(vec!["127.0.0.1".to_owned()]).expect("a name");
        let signed = params.signed_by(&key, &authority).expect("it signs").pem();
        let [certificate, private] = ["pem", "key"].map(|kind| file(&format!("{name}.{kind}")));
        std::fs::write(&certificate, &signed).expect("room");
        std::fs::write(&private, key.serialize_pem()).expect("room");
        let both = file(&format!("{name}-both.pem"));
        std::fs::write(&both, key.serialize_pem() + &signed).expect("room");
        (certificate, private, both)
    });
    let flags = ["--tls-cert", &server.0, "--tls-key", &server.1, "--tls-client-ca", &ca];
    let server = Server::start(&directory, &flags);
    let ask = |flags: &[&str]| server.run(&[&["check", "--ca", &ca], flags].concat());

    let (certificate, key, both) = (&client.0[..], &client.1[..], &client.2[..]);
    assert_eq!(ask(&["--cert", certificate, "--cert-key", key]).ok(), "ready\n");
    assert_eq!(ask(&["--cert", both]).ok(), "ready\n");
    ask(&[]).fails_with(6);
    let output = ask(&["--cert", certificate]).fails_with(2);
    assert!(output.contains(&format!("{certificate}: contains no private key")), "{output}");
    let output = ask(&["--cert", key]).fails_with(2);
    assert!(output.contains(&format!("{key}: contains no certificate")), "{output}");
    let other = file("server.key");
    let output = ask(&["--cert", certificate, "--cert-key", &other]).fails_with(2);
    assert!(output.contains("the key does not match the certificate"), "{output}");
    let output = ask(&["--cert", "/nowhere/cert.pem"]).fails_with(2);
    assert!(output.contains("/nowhere/cert.pem: cannot be read"), "{output}");
}

#[test]
fn a_certificate_that_cannot_be_read_is_named() {
    let directory = Directory::new();
    let data_dir = directory.path().to_str().expect("UTF-8");
    let files = ["--tls-cert", "/nowhere/cert.pem", "--tls-key", "/nowhere/key.pem"];
    let output = run(&[&["serve", "--data-dir", data_dir], &files[..]].concat()).fails_with(2);
    assert!(output.contains("/nowhere/cert.pem: cannot be read"), "{output}");
}

#[test]
fn an_address_in_use_exits_with_1_and_a_hint() {
    let (first, second) = (Directory::new(), Directory::new());
    let server = Server::start(&first, &[]);
    let address = server.url.strip_prefix("http://").expect("a URL");
    let data_dir = second.path().to_str().expect("UTF-8");
    let output = run(&["serve", "--listen", address, "--data-dir", data_dir]).fails_with(1);
    assert!(output.contains(&format!("another process listens on {address}")), "{output}");
}

#[test]
fn a_data_directory_has_one_server_at_a_time() {
    let directory = Directory::new();
    let _server = Server::start(&directory, &[]);
    let data_dir = directory.path().to_str().expect("UTF-8");
    let output = run(&["serve", "--listen", "127.0.0.1:0", "--data-dir", data_dir]).fails_with(2);
    assert!(output.contains("error: "), "{output}");
}

#[test]
fn size_limit_flags_apply_and_large_uploads_get_the_413() {
    let directory = Directory::new();
    let flags = ["--bucket", "demo", "--max-append-size", "4", "--max-snapshot-size", "5"];
    let server = Server::start(&directory, &flags);
    server.run(&["create", "demo/x"]).ok();
    server.run(&["append", "demo/x", "1234"]).ok();
    let output = server.run(&["append", "demo/x", "12345"]).fails_with(1);
    assert!(output.contains("(413 "), "{output}");
    assert!(output.contains("--max-append-size"), "{output}");

    let large = vec![b'x'; 16 << 20];
    let output = server.run_with(&["append", "demo/x"], &large).fails_with(1);
    assert!(output.contains("has more than 4 bytes. (413 "), "{output}");
    let file = directory.path().join("large");
    std::fs::write(&file, &large).expect("room");
    let file = file.to_str().expect("UTF-8");
    let output = server.run(&["snapshot", "put", "demo/x", file, "--offset", "4"]).fails_with(1);
    assert!(output.contains("has more than 5 bytes. (413 "), "{output}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /dev/full")]
fn a_ready_line_that_cannot_be_written_does_not_stop_the_server() {
    let directory = Directory::new();
    let full = std::fs::File::options().write(true).open("/dev/full").expect("a full device");
    let mut child = headwater()
        .args(["serve", "--listen", "127.0.0.1:0", "--bucket", "demo", "--data-dir"])
        .arg(directory.path())
        .stdout(full)
        .stderr(Stdio::piped())
        .spawn()
        .expect("the binary starts");
    // The log names the address too.
    let stderr = BufReader::new(child.stderr.take().expect("a pipe"));
    let mut output = stderr.lines().map(|line| line.expect("UTF-8"));
    let line = output.find(|line| line.contains("address=")).expect("it listens");
    let (_, address) = line.split_once("address=").expect("found");
    let complaint = output.next().expect("a complaint");
    assert!(complaint.contains("cannot write to stdout"), "{complaint}");

    let listed = finish(headwater().args(["ls", "--url", &format!("http://{address}")]));
    assert!(listed.ok().starts_with("demo\t"));
    signal(&child, "TERM");
    assert_eq!(child.wait().expect("it ends").code(), Some(0));
}

#[test]
fn sighup_sigusr_and_sigxfsz_do_not_stop_the_server() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    for name in ["HUP", "USR1", "USR2", "XFSZ"] {
        server.signal(name);
        server.run(&["create", &format!("demo/{name}")]).ok();
    }
    let stopped = server.stop();
    assert_eq!(stopped.code, Some(0), "{}", stopped.stderr);
}

#[test]
fn a_usual_limit_of_open_files_is_a_warning_only_below_the_configured_connections() {
    let directory = Directory::new();
    for (verb, warns) in [(&["dev"][..], false), (&["serve", "--max-connections=5000"], true)] {
        let args = [verb, &["--listen", "127.0.0.1:0"]].concat();
        let output = Server::of(with_open_files(4096), &directory, &args).stop().stderr;
        assert_eq!(output.contains("ulimit"), warns, "{output}");
    }
}

#[test]
fn too_low_an_open_files_limit_exits_with_2_and_names_the_minimum() {
    let directory = Directory::new();
    let data_dir = directory.path().to_str().expect("UTF-8");
    let args = ["serve", "--listen", "127.0.0.1:0", "--data-dir", data_dir];
    let output = finish(with_open_files(20).args(args)).fails_with(2);
    let (_, needed) = output.split_once("may open 20 files, but needs ").expect(&output);
    let (needed, _) = needed.split_once(' ').expect("a number");
    let needed: u32 = needed.parse().expect("a number");

    // With that much it works, even when all connections are taken.
    let flags = ["serve", "--listen", "127.0.0.1:0", "--bucket", "demo"];
    let server = Server::of(with_open_files(needed), &directory, &flags);
    server.run(&["create", "demo/a", "--data", "text"]).ok();
    let crowd: Vec<_> = (0..100)
        .map(|_| TcpStream::connect(server.url.strip_prefix("http://").expect("a URL")))
        .collect();
    drop(crowd);
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "text");
    let metrics = send(&server, "GET", "/-/metrics", "", "");
    assert!(metrics.contains("\nprocess_open_fds "), "{metrics}");
    let stopped = server.stop();
    assert_eq!(stopped.code, Some(0), "{}", stopped.stderr);
    assert!(stopped.stderr.contains("few file descriptors: raise ulimit -n"), "{}", stopped.stderr);
}

#[test]
fn concurrent_reads_succeed_with_more_log_files_than_descriptors() {
    const STREAMS: u8 = 4;
    const APPENDS: usize = 50;
    let directory = Directory::new();
    let flags = ["serve", "--listen=127.0.0.1:0", "--bucket=demo", "--log-file-size=64KiB"];
    let message = |no: u8| vec![b'a' + no; 40_000];
    let on_each_stream = |act: &(dyn Fn(&mut Wire, &str, u8) + Sync)| {
        // A new server has nothing in its caches.
        let server = Server::of(with_open_files(200), &directory, &flags);
        std::thread::scope(|scope| {
            for no in 0..STREAMS {
                let mut wire = Wire::open(&server);
                scope.spawn(move || act(&mut wire, &format!("/demo/s{no}"), no));
            }
        });
        assert_eq!(server.stop().code, Some(0));
    };
    on_each_stream(&|wire, path, no| {
        assert_eq!(wire.ask("PUT", path, b"").0, 201);
        for _ in 0..APPENDS {
            // On a busy machine, the next of these small files may not be ready.
            eventually("an append", || match wire.ask("POST", path, &message(no)).0 {
                503 => false,
                status => status == 204 || panic!("{status}"),
            });
        }
    });
    on_each_stream(&|wire, path, no| {
        (0..3).for_each(|_| assert!(wire.read(path) == message(no).repeat(APPENDS)));
    });
}

#[test]
fn a_closed_stdout_pipe_exits_with_0() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let text = "line\n".repeat(100_000);
    server.run_with(&["create", "demo/a", "--content-type", "text/plain"], b"").ok();
    server.run_with(&["append", "demo/a"], text.as_bytes()).ok();
    for args in [&["read", "demo/a"][..], &["--help"], &["ls", "demo"], &["config", "default"]] {
        let (gone, output) = std::io::pipe().expect("a pipe");
        drop(gone);
        let run = finish(server.client(args).stdout(output));
        assert!(!run.stderr.contains("panicked"), "{args:?}: {}", run.stderr);
        assert_eq!(run.code, Some(0), "{args:?}: {}", run.stderr);
    }
}

#[test]
#[ignore = "needs prlimit"]
fn descriptor_exhaustion_is_logged_and_the_server_recovers() {
    let directory = Directory::new();
    let server = Server::start(&directory, &["--bucket", "demo"]);
    let mut wire = Wire::open(&server);
    assert_eq!(wire.ask("PUT", "/demo/a", b"text").0, 201);
    let limit = |open_files: u32| {
        let (id, files) = (server.id().to_string(), format!("--nofile={open_files}:1024"));
        let set = Command::new("prlimit").args(["--pid", &id, &files]).status();
        assert!(set.expect("prlimit is there").success());
    };
    limit(4);
    let refused = wire.send("PUT", "/demo/a/snapshot/4", &[], b"state");
    let output = String::from_utf8_lossy(&refused.body).into_owned();
    assert_eq!(refused.status, 503, "{output}");
    assert!(output.contains("OVERLOADED") && output.contains("too many open files"), "{output}");
    assert_eq!(refused.header("retry-after"), Some("1"));
    let metrics = wire.send("GET", "/-/metrics", &[], b"").body;
    let metrics = String::from_utf8_lossy(&metrics);
    assert!(metrics.contains("\nprocess_open_fds ") && metrics.contains("\nprocess_max_fds 4"));
    assert_eq!(wire.ask("POST", "/demo/a", b".").0, 204);

    limit(1024);
    assert_eq!(wire.ask("PUT", "/demo/a/snapshot/4", b"state").0, 204);
    server.run(&["read", "demo/a"]).ok();
    let stopped = server.stop();
    assert_eq!(stopped.code, Some(0), "{}", stopped.stderr);
    assert!(stopped.stderr.contains("Too many open files (os error 24)"), "{}", stopped.stderr);
}

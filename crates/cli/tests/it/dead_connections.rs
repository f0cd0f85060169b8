//! Connections that die without a reset, while new ones work.

use std::io::{self, BufReader, Read, Write as _};
use std::net::TcpStream;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use headwater_plain_http::Received;

use crate::append::forward;
use crate::support::{DEMO, Directory, Server, finish, headwater, mock_listener, run, spawn};

/// A proxy accepts at most this many connections.
const CONNECTIONS_MAX: usize = 100;

/// What a proxy does with a request and its response.
#[derive(Clone, Copy)]
enum Fate {
    Passed,
    /// The server gets the request, but the connection is silent from then on.
    Silent,
    /// The server does not get the request, and the connection is silent from then on.
    Lost,
    /// The last byte of the response does not arrive.
    Cut,
    /// The response comes after this time.
    Late(Duration),
}

/// A proxy that keeps its connections open. For each request whose line has `marker`, `fate` gets
/// the number of such requests before it. Returns the URL and the count of these requests.
fn proxy(server: &Server, marker: &str, fate: fn(usize) -> Fate) -> (String, Arc<AtomicUsize>) {
    let address = server.url.replace("http://", "");
    let listener = mock_listener();
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    let marked = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&marked);
    let marker = marker.to_owned();
    let serve = move |mut client: TcpStream| {
        let mut reader = BufReader::new(client.try_clone().expect("a socket"));
        while let Ok(request) = Received::read(&mut reader) {
            let number =
                request.line.contains(&marker).then(|| count.fetch_add(1, Ordering::SeqCst));
            let fate = number.map_or(Fate::Passed, fate);
            if matches!(fate, Fate::Lost) {
                continue;
            }
            let mut response = String::from_utf8(forward_whole(&address, request)).expect("text");
            match fate {
                Fate::Passed => {}
                Fate::Silent | Fate::Lost => continue,
                Fate::Cut => response.truncate(response.len() - 1),
                Fate::Late(delay) => thread::sleep(delay),
            }
            // A client that has given up ends the loop.
            drop(client.write_all(response.replacen("connection: close\r\n", "", 1).as_bytes()));
        }
    };
    thread::spawn(move || {
        for client in listener.incoming().take(CONNECTIONS_MAX).flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(client));
        }
    });
    (url, marked)
}

/// Forwards a request whose body has been read and decoded already.
fn forward_whole(address: &str, mut request: Received) -> Vec<u8> {
    let framing = ["expect", "transfer-encoding", "content-length"];
    request.headers.retain(|(name, _)| !framing.contains(&name.as_str()));
    request.headers.push(("content-length".to_owned(), request.body.len().to_string()));
    forward(address, &request)
}

fn first_is_silent(number: usize) -> Fate {
    if number == 0 { Fate::Silent } else { Fate::Passed }
}

fn first_is_lost(number: usize) -> Fate {
    if number == 0 { Fate::Lost } else { Fate::Passed }
}

/// Reads 640 KiB a second.
struct Slow(TcpStream);

impl Read for Slow {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let len = buffer.len().min(32 << 10);
        let read = self.0.read(&mut buffer[..len])?;
        thread::sleep(Duration::from_secs(1) * u32::try_from(read).expect("small") / (640 << 10));
        Ok(read)
    }
}

#[test]
fn an_upload_that_makes_progress_may_take_longer_than_the_timeout() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--content-type=text/plain"]).ok();
    let address = server.url.replace("http://", "");
    let listener = mock_listener();
    let url = format!("http://{}", listener.local_addr().expect("bound"));
    thread::spawn(move || {
        for mut client in listener.incoming().take(CONNECTIONS_MAX).flatten() {
            let mut reader = BufReader::new(Slow(client.try_clone().expect("a socket")));
            let request = Received::read(&mut reader).expect("a request");
            client.write_all(&forward_whole(&address, request)).expect("the client listens");
        }
    });
    // The kernel's buffer could take all of it at once.
    let text = "x".repeat(3 << 20);
    let mut append = headwater();
    let mut append = spawn(
        append.args(["append", "demo/a", "--timeout=3s", "--url", &url]).stdin(Stdio::piped()),
    );
    append.stdin.take().expect("a pipe").write_all(text.as_bytes()).expect("it reads");
    let output = append.wait_with_output().expect("it ends");
    assert!(output.status.success(), "{output:?}");
    assert!(server.run(&["read", "demo/a"]).ok() == text);
}

#[test]
fn a_copy_repeats_each_kind_of_write_and_stores_it_once() {
    let [directory, backup] = [(); 2].map(|()| Directory::new());
    let server = &Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1,2]");
    let offset = format!("{:020}", 2);
    server.run_with(&["snapshot", "put", "demo/a", "-", "--offset", &offset], b"state").ok();
    run(&["backup", directory.text(), backup.text()]).ok();
    let source = format!("{}/demo", server.url);
    let commands = [&["import", &source][..], &["restore-stream", backup.text(), "demo"]];
    let writes = ["PUT /", "PUT /copy/a", "POST /", "/snapshot/"].into_iter();
    let faults = writes.flat_map(|write| [first_is_silent, first_is_lost].map(|it| (write, it)));
    let cases = faults.flat_map(|fault| commands.map(|command| (command, fault)));
    thread::scope(|scope| {
        for (number, (command, (write, fate))) in cases.enumerate() {
            scope.spawn(move || {
                let bucket = format!("copy-{number}");
                let name = format!("{bucket}/a");
                let (url, writes) = proxy(server, &write.replace("copy", &bucket), fate);
                let flags = ["--as", &bucket, "--timeout=3s", "--url", &url];
                finish(headwater().args(command).args(flags)).ok();
                assert!(writes.load(Ordering::SeqCst) > 1, "{name}");
                assert_eq!(server.run(&["read", &name]).ok(), "[1,2]", "{name}");
                assert_eq!(server.run(&["snapshot", "get", &name]).ok(), "state", "{name}");
            });
        }
    });
}

#[test]
fn lines_outlast_a_dead_connection_and_are_stored_once() {
    let directory = Directory::new();
    let server = &Server::start(&directory, DEMO);
    let late = |_| Fate::Late(Duration::from_secs(2));
    let long = "x".repeat(100_000) + "\n";
    let own_producer = ["--lines", "--producer-id=p", "--producer-seq=0"];
    thread::scope(|scope| {
        for (name, input, flags, fate) in [
            ("demo/lines", "1\n2\n", &["--lines"][..], first_is_silent as fn(usize) -> Fate),
            ("demo/batch", "1\n2\n", &["--batch"], first_is_silent),
            ("demo/own", "1\n2\n", &own_producer, first_is_silent),
            ("demo/long", &long, &["--lines"], first_is_silent),
            ("demo/close", "", &["--lines", "--close"], first_is_silent),
            ("demo/slow", "1\n", &["--lines"], late),
        ] {
            scope.spawn(move || {
                server.run(&["create", name, "--content-type=text/plain"]).ok();
                let (url, _) = proxy(server, "POST", fate);
                let mut append = headwater();
                append.args(["append", name, "--timeout=5s", "--url", &url]).args(flags);
                let mut append = spawn(append.stdin(Stdio::piped()));
                append.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("it reads");
                let output = append.wait_with_output().expect("it ends");
                assert!(output.status.success(), "{name}: {output:?}");
                assert!(server.run(&["read", name]).ok() == input, "{name}");
            });
        }
    });
}

#[test]
fn lines_leave_a_silent_node_within_seconds_whatever_the_timeout() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--content-type=text/plain"]).ok();
    let (url, posts) = proxy(&server, "POST", first_is_silent);
    let begun = Instant::now();
    run(&["append", "demo/a", "--lines", "x", "--timeout=3m", "--url", &url]).ok();
    assert!(begun.elapsed() < Duration::from_mins(1));
    assert_eq!(posts.load(Ordering::SeqCst), 2);
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "x");
}

#[test]
fn an_append_ends_if_new_connections_are_silent_too() {
    let directory = Directory::new();
    let server = Server::start(&directory, DEMO);
    server.run(&["create", "demo/a", "--content-type=text/plain"]).ok();
    let (url, posts) = proxy(&server, "POST", |_| Fate::Silent);
    run(&["append", "demo/a", "--lines", "x", "--timeout=3s", "--url", &url]).fails_with(6);
    assert_eq!(posts.load(Ordering::SeqCst), 2);
    assert_eq!(server.run(&["read", "demo/a"]).ok(), "x");
}

#[test]
fn a_copy_repeats_a_read_on_a_new_connection() {
    let (directory, out) = (Directory::new(), Directory::new());
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1]");
    let (url, heads) = proxy(&server, "HEAD", first_is_silent);
    finish(headwater().args(["export", "demo", out.text(), "--timeout=3s", "--url", &url])).ok();
    assert!(heads.load(Ordering::SeqCst) > 1);
    assert!(out.path().join("streams/a.ndjson").exists());
}

#[test]
fn an_export_repeats_a_download_that_stops() {
    let [directory, out] = [(); 2].map(|()| Directory::new());
    let server = Server::start(&directory, DEMO);
    server.create_json("demo/a", "[1]");
    let offset = format!("{:020}", 2);
    server.run_with(&["snapshot", "put", "demo/a", "-", "--offset", &offset], b"state").ok();
    let first_is_cut = |number| if number == 0 { Fate::Cut } else { Fate::Passed };
    let (url, downloads) = proxy(&server, "GET /demo/a/snapshot/", first_is_cut);
    finish(headwater().args(["export", "demo", out.text(), "--timeout=3s", "--url", &url])).ok();
    assert_eq!(downloads.load(Ordering::SeqCst), 2);
    assert_eq!(std::fs::read(out.path().join("streams/a.snapshot")).expect("a file"), b"state");
}

//! Panics of each essential thread, and of a request. The server runs in a child process, which is
//! this test binary.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use headwater_os::abort::provoke;
use headwater_os::log;
use headwater_testkit::server::{READY, ServerProcess};
use headwater_testkit::wait_for;

use crate::common::blocking;
use crate::config::Config;
use crate::{net, run};

/// The environment variable with the data directory of the child process.
const DATA_DIR: &str = "HEADWATER_ABORT_CHILD";

/// How long each step may take before the test fails.
const TIMEOUT: Duration = Duration::from_mins(1);

/// The signal of an aborted process.
const SIGABRT: i32 = 6;

/// A server in a child process.
struct Process {
    child: ServerProcess,
}

impl Process {
    fn start(directory: &Path, stderr: impl Into<Stdio>) -> Self {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command
            .args(["--exact", "run::panic_tests::serve", "--ignored", "--nocapture"])
            .env(DATA_DIR, directory.join("data"))
            .stdin(Stdio::piped());
        Self { child: ServerProcess::with_stderr(&mut command, stderr) }
    }

    /// Asks the server to panic at `place`. It may abort before it can confirm that.
    fn request_panic(&mut self, place: &str) {
        self.child.stdin().write_all(format!("{place}\n").as_bytes()).unwrap();
    }

    /// Makes the server panic when it reaches `place` next, and waits for its confirmation.
    fn provoke(&mut self, place: &str) {
        self.request_panic(place);
        while !self.child.line().contains(place) {}
    }

    /// Status and body of the response. `None` if the connection ends before.
    fn ask(&self, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
        let mut socket = TcpStream::connect(&self.child.address).ok()?;
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        let length = body.len();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: x\r\nContent-Type: text/plain\r\n\
             Content-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        socket.write_all(request.as_bytes()).ok()?;
        let mut answer = String::new();
        socket.read_to_string(&mut answer).ok()?;
        let (head, body) = answer.split_once("\r\n\r\n")?;
        Some((head.split(' ').nth(1)?.parse().unwrap(), body.to_owned()))
    }

    fn done(&self, method: &str, path: &str, body: &str) {
        let answer = self.ask(method, path, body);
        assert!(answer.as_ref().is_some_and(|(status, _)| *status < 300), "{path}: {answer:?}");
    }

    /// Appends one byte at a time until a request gets no response. Returns how many got one.
    fn append_until_aborted(&self, stream: &str, place: &str) -> usize {
        let mut acknowledged = 0;
        wait_for(&format!("the server aborts at {place}"), TIMEOUT, || {
            let Some((status, body)) = self.ask("POST", stream, ".") else { return true };
            assert_eq!(status, 204, "{place}: {body}");
            acknowledged += 1;
            false
        });
        acknowledged
    }

    /// The signal that ended the process.
    fn killed_by(&mut self) -> Option<i32> {
        self.child.ended(TIMEOUT).signal()
    }
}

#[test]
fn a_panic_in_an_essential_thread_aborts_without_losing_acknowledged_data() {
    let directory = tempfile::tempdir().unwrap();
    for (round, (place, lost)) in [
        ("write", "a state change"),
        ("log_writer", "an engine thread"),
        ("maintenance", "an engine thread"),
        ("worker", "a worker thread"),
        ("wake", "the wake dispatcher of a worker thread"),
        ("accept", "the thread that accepts connections"),
    ]
    .into_iter()
    .enumerate()
    {
        let stderr = directory.path().join("stderr");
        let mut server = Process::start(directory.path(), File::create(&stderr).unwrap());
        let stream = format!("/demo/s{round}");
        server.done("PUT", &stream, "");
        server.done("POST", &stream, ".");
        // A worker with more than one connection leaves commits to the log writer.
        let connect = |_| TcpStream::connect(&server.child.address).unwrap();
        let _others: Vec<TcpStream> = (0..2 * net::count()).map(connect).collect();
        server.request_panic(place);
        // Some threads only reach the place after a request. The wake dispatcher needs one whose
        // commit has not finished before the handler waits for it.
        let acknowledged = 1 + server.append_until_aborted(&stream, place);
        assert_eq!(server.killed_by(), Some(SIGABRT), "{place}");
        let stderr = std::fs::read_to_string(&stderr).unwrap();
        assert!(stderr.contains(&format!("provoked: {place}")), "{stderr}");
        assert!(stderr.contains(&format!("{lost} has panicked: the process aborts")), "{stderr}");

        let server = Process::start(directory.path(), Stdio::null());
        let (status, kept) = server.ask("GET", &stream, "").unwrap();
        assert_eq!(status, 200, "{place}");
        // A change whose thread panicked was never logged. In the other cases it may be stored
        // without a response.
        let most = if place == "write" { acknowledged } else { acknowledged + 1 };
        assert!((acknowledged..=most).contains(&kept.len()), "{place}: {acknowledged}, {kept}");
    }
}

#[test]
fn abort_does_not_block_on_a_full_stderr() {
    let directory = tempfile::tempdir().unwrap();
    let (full, _never_read) = std::os::unix::net::UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while (&full).write(&[b'.'; 4096]).is_ok() {}
    full.set_nonblocking(false).unwrap();
    let mut server = Process::start(directory.path(), std::os::fd::OwnedFd::from(full));
    server.done("PUT", "/demo/a", "");
    server.request_panic("log_writer");
    assert_eq!(server.killed_by(), Some(SIGABRT));
}

#[test]
fn a_panic_in_a_handler_is_500_and_the_server_continues() {
    let directory = tempfile::tempdir().unwrap();
    let stderr = directory.path().join("stderr");
    let mut server = Process::start(directory.path(), File::create(&stderr).unwrap());
    server.done("PUT", "/demo/a", "text");
    for place in ["request", "blocking"] {
        server.provoke(place);
        let (status, body) = server.ask("GET", "/demo/a?offset=2", "").unwrap();
        assert!(status == 500 && body.contains("INTERNAL"), "{place}: {status} {body}");
        server.done("POST", "/demo/a", ".");
    }
    let stderr = std::fs::read_to_string(&stderr).unwrap();
    assert!(stderr.contains("provoked: request"), "{stderr}");
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn requests_wait_for_the_disk_on_threads_of_one_pool_and_health_checks_do_not() {
    let directory = tempfile::tempdir().unwrap();
    let mut server = Process::start(directory.path(), Stdio::null());
    server.done("PUT", "/demo/a", "text");
    let threads = |server: &Process| {
        let tasks = format!("/proc/{}/task", server.child.id());
        std::fs::read_dir(tasks).unwrap().count()
    };
    let others = threads(&server);
    server.provoke(provoke::HANG);
    let waiting: Vec<TcpStream> = (0..blocking::THREADS_MAX + 100)
        .map(|_| {
            let mut socket = TcpStream::connect(&server.child.address).unwrap();
            socket.write_all(b"GET /demo/a?offset=2 HTTP/1.1\r\nHost: x\r\n\r\n").unwrap();
            socket
        })
        .collect();
    wait_for("all threads start", TIMEOUT, || threads(&server) >= blocking::THREADS_MAX);
    for path in ["/-/healthz", "/-/readyz", "/-/metrics"] {
        server.done("GET", path, "");
    }
    server.done("POST", "/demo/a", "writes do not wait for those either");
    // One more thread is reserved for metrics, and two for the status of the disk.
    assert!(threads(&server) <= others + blocking::THREADS_MAX + 3, "{}", threads(&server));
    server.provoke("nothing");
    for mut socket in waiting {
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket.read_exact(&mut [0; 12]).unwrap();
    }
}

/// Not a test, but the main function of the child process. It panics at the places named on stdin.
#[test]
#[ignore = "the server of other tests"]
fn serve() {
    let Ok(data_dir) = std::env::var(DATA_DIR) else { return };
    let say = |line: String| {
        let mut stdout = std::io::stdout();
        stdout.write_all(line.as_bytes()).and_then(|()| stdout.flush()).unwrap();
    };
    let _lines = log::start();
    std::thread::spawn(move || {
        for place in std::io::stdin().lines().map_while(Result::ok) {
            provoke::ask(&place);
            say(format!("{place} is next\n"));
        }
    });
    let config = Config {
        listen: "127.0.0.1:0".parse().unwrap(),
        data_dir: data_dir.into(),
        bucket: Some("demo".to_owned()),
        disk_reserve: Some(0),
        ..Config::default()
    };
    run(config, |address| say(format!("{READY}{address}\n"))).unwrap();
}

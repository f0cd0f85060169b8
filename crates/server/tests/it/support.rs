//! A server on loopback with a directory of its own, and a small client that hides nothing of
//! what goes over the wire.

mod client;
mod sse;

use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use headwater_engine::clock::Clock;
use headwater_server::Server;
use headwater_server::config::Config;
use headwater_testkit::panics;
use serde_json::Value;
use walkdir::WalkDir;

pub(crate) use client::{
    Answer, Connection, Request, delete, get, head, patch, post, put, request,
};
pub(crate) use headwater_testkit::eventually;
pub(crate) use headwater_testkit::multipart::Part;
pub(crate) use sse::Sse;

/// The bucket that every test server begins with.
pub(crate) const BUCKET: &str = "demo";

/// How long a long-poll of a test server waits.
pub(crate) const LONG_POLL: Duration = Duration::from_millis(300);

/// The page size of a test server, in bytes.
pub(crate) const PAGE: usize = 64 * 1024;

/// The two surfaces that share buckets and streams, as prefixes of a stream's path.
pub(crate) const BOTH: [&str; 2] = ["/ds/demo", "/demo"];

/// Each way to reach a stream: the prefix of its path, and what leads to its resources.
pub(crate) const SURFACES: [(&str, &str); 3] =
    [("/v1/stream/a/b", "/~"), ("/ds/demo", ""), ("/demo", "")];

/// The two ways in which a server recovers its state: from the log, and from a checkpoint.
pub(crate) const RESTARTS: [fn(&mut Headwater); 2] =
    [Headwater::restart, Headwater::restart_from_checkpoint];

/// A server that ends, with its directory, when it is dropped.
pub(crate) struct Headwater {
    server: Option<Server>,
    config: Config,
    begin: Begin,
}

/// How a server is started and restarted.
type Begin = Box<dyn Fn(Config) -> Server + Send + Sync>;

impl Headwater {
    pub(crate) fn start() -> Self {
        Self::with(|_| {})
    }

    /// Starts with other settings than those of the tests.
    pub(crate) fn with(change: impl FnOnce(&mut Config)) -> Self {
        Self::begin(change, Box::new(|config| Server::start(config).unwrap()))
    }

    /// Starts and restarts with a clock that the test sets.
    pub(crate) fn at<C: Clock + Clone + 'static>(clock: C) -> Self {
        Self::at_with(clock, |_| {})
    }

    /// As [`Self::at`], with other settings.
    pub(crate) fn at_with<C: Clock + Clone + 'static>(
        clock: C,
        change: impl FnOnce(&mut Config),
    ) -> Self {
        let begin = move |config| Server::start_at(config, Box::new(clock.clone())).unwrap();
        Self::begin(change, Box::new(begin))
    }

    fn begin(change: impl FnOnce(&mut Config), begin: Begin) -> Self {
        let mut config = Config {
            listen: "127.0.0.1:0".parse().unwrap(),
            data_dir: directory(),
            bucket: Some(BUCKET.to_owned()),
            long_poll_timeout: LONG_POLL,
            producer_wait: Duration::from_millis(5),
            drain_timeout: Duration::from_millis(500),
            read_page_bytes: PAGE as u64,
            log_file_bytes: 4 * 1024 * 1024,
            disk_reserve: Some(0),
            ..Config::default()
        };
        change(&mut config);
        panics::record();
        let server = begin(config.clone());
        Self { server: Some(server), config, begin }
    }

    /// Ends the server and starts another one on what it stored.
    pub(crate) fn restart(&mut self) {
        self.restart_with(|_| {});
    }

    /// As [`Self::restart`]; `meanwhile` happens while no server runs.
    pub(crate) fn restart_after(&mut self, meanwhile: impl FnOnce()) {
        self.restart_with(|_| meanwhile());
    }

    /// As [`Self::restart`], with other settings.
    pub(crate) fn restart_with(&mut self, change: impl FnOnce(&mut Config)) {
        self.server.take().unwrap().stop().unwrap();
        change(&mut self.config);
        self.server = Some((self.begin)(self.config.clone()));
    }

    /// As [`Self::restart`], but the new server loads a checkpoint and has no log to replay.
    pub(crate) fn restart_from_checkpoint(&mut self) {
        let usual = self.config.replay_bytes_max;
        self.restart_with(|config| config.replay_bytes_max = Some(1));
        eventually("a checkpoint", || {
            self.send(get("/-/metrics")).text().lines().any(|line| {
                line.strip_prefix("headwater_replay_bytes ")
                    .is_some_and(|bytes| bytes.parse() == Ok(0.0))
            })
        });
        self.restart_with(|config| config.replay_bytes_max = usual);
    }

    /// How many files of at least `bytes` the server keeps.
    pub(crate) fn files_of(&self, bytes: u64) -> usize {
        self.file_sizes().into_iter().filter(|len| *len >= bytes).count()
    }

    /// The sizes of all files in the data directory.
    pub(crate) fn file_sizes(&self) -> Vec<u64> {
        // A file may be gone by the time that it is looked at.
        let entries = WalkDir::new(&self.config.data_dir).into_iter().flatten();
        let found = entries.filter_map(|entry| entry.metadata().ok());
        found.filter(|found| !found.is_dir()).map(|file| file.len()).collect()
    }

    pub(crate) fn config(&self) -> Config {
        self.config.clone()
    }

    /// `host:port`.
    pub(crate) fn host(&self) -> String {
        self.server.as_ref().unwrap().address().to_string()
    }

    /// A connection of one's own, for more than one request.
    pub(crate) fn connect(&self) -> Connection {
        Connection::open(self.server.as_ref().unwrap().address())
    }

    /// The same from another address of this machine.
    pub(crate) fn connect_from(&self, from: [u8; 4]) -> Connection {
        Connection::open_from(from, self.server.as_ref().unwrap().address())
    }

    /// Sends a request on a fresh connection and checks what is true of every answer.
    pub(crate) fn send(&self, request: impl Into<Request>) -> Answer {
        let request = request.into();
        let answer = self.connect().round(&request);
        answer.check_common(&request);
        answer
    }

    /// Sends many requests that create something, on several connections so that they share syncs.
    pub(crate) fn create_all(&self, requests: impl Iterator<Item = Request>) {
        let mut connections: Vec<_> = (0..50).map(|_| self.connect()).collect();
        for round in requests.collect::<Vec<_>>().chunks(connections.len()) {
            for (connection, request) in connections.iter_mut().zip(round) {
                connection.send(request);
            }
            for connection in &mut connections[..round.len()] {
                connection.answer("PUT").expect(201);
            }
        }
    }

    /// Appends text to a stream of the bucket, or creates the stream with it.
    pub(crate) fn write(&self, id: &str, text: &str) {
        let path = format!("/{BUCKET}/{id}");
        if self.send(head(&path)).status == 404 {
            self.create(&path, "text/plain", text);
        } else {
            self.append(&path, "text/plain", text);
        }
    }

    /// Creates a stream, with content unless `body` is empty.
    pub(crate) fn create(&self, path: &str, content_type: &str, body: impl AsRef<[u8]>) -> Answer {
        self.send(put(path).typed(content_type, body)).expect(201)
    }

    /// Appends and returns the offset behind it.
    pub(crate) fn append(&self, path: &str, content_type: &str, body: impl AsRef<[u8]>) -> String {
        let answer = self.send(post(path).typed(content_type, body)).expect(204);
        answer.need("stream-next-offset").to_owned()
    }

    /// A stream of text with these messages; returns the offset behind each.
    pub(crate) fn text_stream(&self, path: &str, messages: &[&str]) -> Vec<String> {
        self.create(path, "text/plain", "");
        messages.iter().map(|message| self.append(path, "text/plain", message)).collect()
    }

    /// A JSON stream with these messages, each appended on its own.
    pub(crate) fn json_stream(&self, path: &str, messages: &[&str]) -> Vec<String> {
        self.create(path, "application/json", "");
        messages.iter().map(|message| self.append(path, "application/json", message)).collect()
    }

    /// Publishes a snapshot of text and returns its digest.
    pub(crate) fn publish(&self, path: &str, body: &str) -> String {
        let answer = self.send(put(path).typed("text/plain", body)).expect(204);
        answer.need("stream-snapshot-digest").to_owned()
    }

    /// Opens an SSE read, which must be answered 200.
    pub(crate) fn sse(&self, target: &str) -> Sse {
        Sse::open(self.connect(), target)
    }
}

impl Drop for Headwater {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.stop().unwrap();
        }
        std::fs::remove_dir_all(&self.config.data_dir).unwrap();
        panics::assert_none();
    }
}

/// A directory that no other test has.
pub(crate) fn directory() -> PathBuf {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let name = format!("server-{}-{number}", std::process::id());
    PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name)
}

/// The parts of a bootstrap.
pub(crate) fn parts(answer: &Answer) -> Vec<Part> {
    headwater_testkit::multipart::parse(answer.need("content-type"), &answer.body)
}

/// `n` as an offset.
pub(crate) fn offset(n: u64) -> String {
    format!("{n:020}")
}

/// `text` with every byte escaped, as a path or a query may have it.
pub(crate) fn percent_encode(text: &str) -> String {
    text.bytes().map(|byte| format!("%{byte:02X}")).collect::<Vec<_>>().concat()
}

/// One text member of each object in a JSON array.
pub(crate) fn column<'a>(array: &'a Value, member: &str) -> Vec<&'a str> {
    array.as_array().unwrap().iter().map(|row| row[member].as_str().unwrap()).collect()
}

/// Checks that a JSON object has all members of `expected`, with the same values.
#[track_caller]
pub(crate) fn has_members(object: &Value, expected: &Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(object.get(name), Some(value), "{name} of {object}");
    }
}

/// Checks a table of claims in a module's documentation: a line of nothing but a name in backticks
/// names a test, every one of which exists, and every test of the module is named.
pub(crate) fn check_table(documented: &str, tests: &str) {
    let lines = documented.lines().filter_map(|line| line.strip_prefix("//!   `"));
    let named: Vec<&str> = lines.filter_map(|line| line.strip_suffix('`')).collect();
    for name in &named {
        assert!(tests.contains(&format!("\nfn {name}()")), "there is no test {name}");
    }
    for (attribute, test) in tests.lines().zip(tests.lines().skip(1)) {
        if attribute == "#[test]" {
            let name = test.trim_start_matches("fn ").trim_end_matches("() {");
            let this_check = name == "requirements_and_tests_match";
            assert!(this_check || named.contains(&name), "{name} is listed under no requirement");
        }
    }
}

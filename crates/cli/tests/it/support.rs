//! Running the binary, and a server of it on a directory and a port of its own.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, Once};

pub(crate) use headwater_testkit::eventually;
use headwater_testkit::server::ServerProcess;
pub(crate) use headwater_testkit::server::signal;
use serde_json::Value;
use signal_hook::consts::SIGINT;
use signal_hook::flag::register_conditional_default;
use tempfile::TempDir;

/// Flags for a server with the bucket `demo`.
pub(crate) const DEMO: &[&str] = &["--bucket", "demo"];

/// How a run of the binary ended.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// A server that ends with its test.
pub(crate) struct Server {
    process: ServerProcess,
    pub(crate) url: String,
}

/// A directory that goes with its test.
pub(crate) struct Directory(TempDir);

/// A listener for a mock. The system reuses ports, so a client that retries a closed port of
/// another test could reach it. On Linux, each mock therefore has its own loopback address.
pub(crate) fn mock_listener() -> TcpListener {
    static MOCKS: AtomicU16 = AtomicU16::new(1);
    let [high, low] = MOCKS.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let own = Ipv4Addr::new(127, 1, high, low);
    let address = if cfg!(target_os = "linux") { own } else { Ipv4Addr::LOCALHOST };
    TcpListener::bind((address, 0)).expect("a free port")
}

/// The binary, without anything that the environment may ask of it.
pub(crate) fn headwater() -> Command {
    command_of(env!("CARGO_BIN_EXE_headwater"))
}

/// A program in the environment that [`headwater`] has.
pub(crate) fn command_of(program: &str) -> Command {
    // If the tests run in the background of a script, a child would inherit an ignored SIGINT.
    // With a handler here, it gets the default.
    static SIGINT_HANDLER: Once = Once::new();
    SIGINT_HANDLER.call_once(|| {
        register_conditional_default(SIGINT, Arc::new(true.into())).expect("a handler");
    });
    let mut command = Command::new(program);
    for (name, _) in std::env::vars_os() {
        let name_text = name.to_string_lossy();
        if ["HEADWATER_", "STREAM_", "OTEL_"].iter().any(|asks| name_text.starts_with(asks)) {
            command.env_remove(&name);
        }
    }
    // Nor what a file on this machine may ask.
    command.env("HEADWATER_CONFIG", "/dev/null");
    command.env_remove("NO_COLOR").stdin(Stdio::null());
    command
}

/// The binary with a limit of open files.
pub(crate) fn with_open_files(limit: u32) -> Command {
    let mut command = Command::new("sh");
    let script = format!("ulimit -n {limit}; exec \"$0\" \"$@\"");
    let binary = env!("CARGO_BIN_EXE_headwater");
    command.args(["-c", &script, binary]).env("HEADWATER_CONFIG", "/dev/null");
    command
}

pub(crate) fn json(output: &str) -> Value {
    serde_json::from_str(output).expect(output)
}

pub(crate) fn lines(output: &str) -> Vec<Value> {
    output.lines().map(json).collect()
}

/// The value of `--auth` for the output of `key create --json`.
pub(crate) fn bearer(key: &Value) -> String {
    format!("Bearer {}", key["token"].as_str().expect("a token"))
}

/// One line for each number below `count`.
pub(crate) fn numbered(count: u32, line: impl Fn(u32) -> String) -> String {
    (0..count).fold(String::new(), |text, n| text + &line(n) + "\n")
}

/// Runs the binary to its end.
pub(crate) fn run(args: &[&str]) -> Run {
    finish(headwater().args(args))
}

/// Runs `command` to its end.
pub(crate) fn finish(command: &mut Command) -> Run {
    Run::of(&command.output().expect("the binary starts"))
}

/// Starts `command` with pipes for its output.
pub(crate) fn spawn(command: &mut Command) -> Child {
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the binary starts")
}

/// One request on a connection of its own; the whole answer.
pub(crate) fn send(
    server: &Server,
    method: &str,
    target: &str,
    headers: &str,
    body: &str,
) -> String {
    let common = "Host: localhost\r\nConnection: close\r\n";
    exchange(server, &format!("{method} {target} HTTP/1.1\r\n{common}{headers}\r\n{body}"))
}

/// The whole answer to a request that ends its connection.
pub(crate) fn exchange(server: &Server, request: &str) -> String {
    let address = server.url.strip_prefix("http://").expect("a URL");
    let mut socket = TcpStream::connect(address).expect("a server");
    socket.write_all(request.as_bytes()).expect("a socket");
    let mut answer = String::new();
    socket.read_to_string(&mut answer).expect("UTF-8");
    answer
}

impl Run {
    fn of(output: &Output) -> Self {
        Self {
            code: output.status.code(),
            stdout: String::from_utf8_lossy(&output.stdout).into_owned(),
            stderr: String::from_utf8_lossy(&output.stderr).into_owned(),
        }
    }

    /// The output of a run that has to have succeeded.
    #[track_caller]
    pub(crate) fn ok(self) -> String {
        assert_eq!(self.code, Some(0), "{}", self.stderr);
        self.stdout
    }

    /// The talk of a run that has to have failed with `code`, printing no data.
    #[track_caller]
    pub(crate) fn fails_with(self, code: i32) -> String {
        assert_eq!((self.code, self.stdout.as_str()), (Some(code), ""), "{}", self.stderr);
        self.stderr
    }
}

impl Server {
    /// A server on `directory` with some further flags.
    pub(crate) fn start(directory: &Directory, flags: &[&str]) -> Self {
        Self::spawn(directory, &[&["serve", "--listen", "127.0.0.1:0"], flags].concat())
    }

    /// A server with the bucket `demo` that needs credentials, and those of its administrator.
    pub(crate) fn with_auth(directory: &Directory) -> (Self, String) {
        let key = ["key", "create", "--scope", "*:admin", "--json", "--data-dir", directory.text()];
        let admin = bearer(&json(&run(&key).ok()));
        (Self::start(directory, &["--auth", "--bucket", "demo"]), admin)
    }

    /// `serve` or `dev`, as `args` say.
    pub(crate) fn spawn(directory: &Directory, args: &[&str]) -> Self {
        Self::of(headwater(), directory, args)
    }

    /// A server of any binary.
    pub(crate) fn of(mut binary: Command, directory: &Directory, args: &[&str]) -> Self {
        binary.args(args).arg("--data-dir").arg(directory.path()).env("HEADWATER_LOG", "warn");
        let process = ServerProcess::start(&mut binary);
        assert_eq!(process.preamble, "");
        Self { url: process.address.clone(), process }
    }

    /// The binary as a client of this server.
    pub(crate) fn client(&self, args: &[&str]) -> Command {
        let mut command = headwater();
        command.env("STREAM_URL", &self.url).args(args);
        command
    }

    /// Sends a signal, such as `HUP`.
    pub(crate) fn signal(&self, name: &str) {
        self.process.signal(name);
    }

    /// Its process id.
    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Runs a client verb to its end.
    pub(crate) fn run(&self, args: &[&str]) -> Run {
        finish(&mut self.client(args))
    }

    /// The one object that a client verb prints with `--json`.
    #[track_caller]
    pub(crate) fn json(&self, args: &[&str]) -> Value {
        json(&self.run(&[args, &["--json"]].concat()).ok())
    }

    /// Creates a JSON stream with the elements of `array`.
    pub(crate) fn create_json(&self, name: &str, array: &str) {
        self.run(&["create", name, "--content-type", "application/json", "--data", array]).ok();
    }

    /// Runs a client verb with `input` at its stdin.
    pub(crate) fn run_with(&self, args: &[&str], input: &[u8]) -> Run {
        let mut child = spawn(self.client(args).stdin(Stdio::piped()));
        child.stdin.take().expect("a pipe").write_all(input).expect("all is read");
        Run::of(&child.wait_with_output().expect("it ends"))
    }

    /// Ends the server with SIGTERM; what it printed since it was ready.
    pub(crate) fn stop(self) -> Run {
        let output = self.process.stop();
        assert!([&output.stdout, &output.stderr].iter().all(|text| str::from_utf8(text).is_ok()));
        Run::of(&output)
    }
}

/// A command that runs until it ends, or until its test does.
pub(crate) struct Running {
    pub(crate) child: Child,
    pub(crate) stdout: BufReader<ChildStdout>,
}

impl Running {
    pub(crate) fn start(server: &Server, args: &[&str]) -> Self {
        let mut child = spawn(&mut server.client(args));
        let stdout = BufReader::new(child.stdout.take().expect("a pipe"));
        Self { child, stdout }
    }

    /// Waits for the next line.
    pub(crate) fn line(&mut self) -> String {
        let mut line = String::new();
        self.stdout.read_line(&mut line).expect("UTF-8");
        line
    }

    /// Waits for the end: the exit code, the rest of stdout, and stderr.
    pub(crate) fn end(mut self) -> (Option<i32>, Vec<u8>, String) {
        let (mut stdout, mut stderr) = (Vec::new(), String::new());
        self.stdout.read_to_end(&mut stdout).expect("a pipe");
        self.child.stderr.take().expect("a pipe").read_to_string(&mut stderr).expect("UTF-8");
        let status = self.child.wait().expect("it ends");
        (status.code(), stdout, stderr)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Both fail only if it has ended already.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

impl Directory {
    pub(crate) fn new() -> Self {
        Self(TempDir::with_prefix("headwater-cli-").expect("a fresh directory"))
    }

    /// Its path as an argument.
    pub(crate) fn text(&self) -> &str {
        self.path().to_str().expect("UTF-8")
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

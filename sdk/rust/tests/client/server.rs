//! A server process that tests can kill.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::{env, fs};

use headwater_client::{Batch, Headwater, Result, Stream};
use headwater_testkit::server::ServerProcess;
use socket2::{Domain, Socket, Type};

pub(crate) const ROOT_KEY: &str = "a-root-key-that-only-tests-have-0123456789";

pub(crate) struct Server {
    pub(crate) address: SocketAddr,
    command: Command,
    process: Option<ServerProcess>,
    data: PathBuf,
    /// Keeps other programs from getting the port while the server is down.
    _reserved: Option<Socket>,
}

/// `HEADWATER_BINARY`, or the one that was built together with this test.
fn binary() -> PathBuf {
    let built = || env::current_exe().expect("a path").with_file_name("../headwater");
    // Cargo runs tests in the package's folder; a relative path is meant from the workspace's.
    env::var_os("HEADWATER_BINARY").map_or_else(built, |path| PathBuf::from("../..").join(path))
}

impl Server {
    pub(crate) fn new() -> Self {
        Self::with_flags(&["--auth", "--read-page-size=64KiB", "--long-poll-timeout=300ms"])
    }

    pub(crate) fn with_flags(flags: &[&str]) -> Self {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
        socket.set_reuse_address(true).expect("an option");
        socket.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into()).expect("a port");
        let address = socket.local_addr().expect("bound").as_socket().expect("an IP address");
        let name = format!("client-{}-{}", process::id(), address.port());
        let data = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
        assert!(binary().exists(), "run `cargo build`, or set HEADWATER_BINARY");
        let mut command = Command::new(binary());
        command
            .args(["serve", "--bucket=demo", "--log-level=error", "--data-dir"])
            .arg(&data)
            .arg(format!("--listen={address}"))
            .args(flags)
            .env_clear()
            .envs(flags.contains(&"--auth").then_some(("HEADWATER_ROOT_KEY", ROOT_KEY)));
        // Only Linux lets the server bind an address that another socket is bound to.
        let reserved = cfg!(target_os = "linux").then_some(socket);
        let mut server = Self { address, command, process: None, data, _reserved: reserved };
        server.restart();
        server
    }

    /// A server on an archive of `tests/released/data`, and the archive's index.
    pub(crate) fn on_fixture(archive: &Path) -> (Self, serde_json::Value) {
        let tar = |arguments: &[&str], folder: &Path| {
            let mut command = Command::new("tar");
            command.arg("-xzf").arg(archive).args(arguments).current_dir(folder);
            let output = command.output().expect("tar");
            assert!(output.status.success(), "{output:?}");
            output.stdout
        };
        let mut server = Self::new();
        server.kill();
        fs::remove_dir_all(&server.data).expect("a folder");
        fs::create_dir(&server.data).expect("a folder");
        tar(&["--strip-components=1", "data"], &server.data);
        let index = serde_json::from_slice(&tar(&["-O", "index.json"], &server.data));
        server.restart();
        (server, index.expect("JSON"))
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    pub(crate) fn client(&self) -> Headwater {
        Headwater::new(&self.url(), Some(ROOT_KEY))
    }

    /// `kill -9`.
    pub(crate) fn kill(&mut self) {
        self.process = None;
    }

    pub(crate) fn restart(&mut self) {
        self.kill();
        assert_eq!(self.process.insert(ServerProcess::start(&mut self.command)).preamble, "");
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        drop(fs::remove_dir_all(&self.data));
    }
}

/// Runs a test with a new JSON stream on each surface.
pub(crate) fn on_each_surface(test: impl Fn(&mut Server, &Stream) -> Result<()>) -> Result<()> {
    let mut server = Server::new();
    ["demo/a", "ds/demo/b", "/v1/stream/c/d"].into_iter().try_for_each(|path| {
        let stream = server.client().stream(&format!("{path} ü?#%41;+"))?;
        stream.create()?;
        test(&mut server, &stream)
    })
}

/// The text of each message.
pub(crate) fn texts(batches: impl Iterator<Item = Result<Batch>>) -> Vec<String> {
    let messages = batches.flat_map(|batch| batch.expect("a batch").messages);
    messages.map(|message| String::from_utf8(message.0).expect("text")).collect()
}

/// The error code, or the empty text.
pub(crate) fn code<T>(result: Result<T>) -> String {
    result.err().and_then(|error| error.code().map(str::to_owned)).unwrap_or_default()
}

//! A server in a process of its own, for what can only be seen or done to a process: signals, its
//! memory, its descriptors. The process is this test binary again.

use std::mem::take;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use headwater_server::config::Tls;
use headwater_testkit::server::{READY, ServerProcess};

use crate::support::{Answer, Wire, config};

/// Set for the child: the settings, as `name=value` pairs.
const SETTINGS: &str = "HEADWATER_RAW_CHILD";

/// The process.
pub(crate) struct Process {
    /// Before `data_dir`, so that it ends before its files are removed.
    child: ServerProcess,
    data_dir: DataDir,
    settings: String,
    limits: String,
    /// What it was handed to listen on, two at most.
    sockets: Vec<TcpListener>,
}

/// A data directory, whose parent is removed with it.
#[derive(Default)]
struct DataDir(PathBuf);

impl Process {
    /// Starts a server; `settings` are separated by spaces, `limits` is a shell command before it.
    pub(crate) fn start(settings: &str, limits: &str) -> Self {
        Self::prepare(settings, limits, Vec::new())
    }

    fn prepare(settings: &str, limits: &str, sockets: Vec<TcpListener>) -> Self {
        let data_dir = config().data_dir;
        std::fs::create_dir_all(data_dir.parent().unwrap()).unwrap();
        let settings = format!("data_dir={} {settings}", data_dir.display());
        Self::begin(DataDir(data_dir), settings, limits.to_owned(), sockets)
    }

    /// Starts a server that is handed two sockets, as `sd_listen_fds(3)` says, while this process
    /// keeps them, too.
    pub(crate) fn on(listeners: [&TcpListener; 2], settings: &str) -> Self {
        let pass_on = "exec 3<&0 4<&2 </dev/null 2>/dev/null; export LISTEN_FDS=2 LISTEN_PID=$$";
        let sockets = listeners.map(|listener| listener.try_clone().unwrap());
        Self::prepare(settings, pass_on, sockets.into())
    }

    /// Starts it again, once it has ended, on what it has stored.
    pub(crate) fn restart(&mut self) {
        self.ended(Duration::from_secs(20));
        let (data_dir, sockets) = (take(&mut self.data_dir), take(&mut self.sockets));
        *self = Self::begin(data_dir, self.settings.clone(), self.limits.clone(), sockets);
    }

    fn begin(
        data_dir: DataDir,
        settings: String,
        limits: String,
        sockets: Vec<TcpListener>,
    ) -> Self {
        let mut passed = sockets.iter().map(|socket| OwnedFd::from(socket.try_clone().unwrap()));
        let mut command = Command::new("sh");
        command
            .args(["-c", &format!("{limits}\nexec \"$0\" \"$@\"")])
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", "child::serve", "--ignored", "--nocapture"])
            .env(SETTINGS, &settings)
            .stdin(passed.next().map_or_else(Stdio::inherit, Stdio::from));
        let stderr = passed.next().map_or_else(Stdio::piped, Stdio::from);
        let child = ServerProcess::with_stderr(&mut command, stderr);
        Self { child, data_dir, settings, limits, sockets }
    }

    pub(crate) fn connect(&self) -> Wire {
        Wire::open(self.address())
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.child.address.parse().unwrap()
    }

    pub(crate) fn ask(&self, method: &str, path: &str, headers: &str, body: &[u8]) -> Answer {
        self.connect().ask(method, path, headers, body)
    }

    /// The number of open descriptors, such as sockets and snapshots. The other files of the data
    /// directory do not count: storage opens them in the background, and keeps them open.
    pub(crate) fn descriptors(&self) -> usize {
        let data_dir = self.data_dir.0.canonicalize().unwrap();
        let is_of_storage = |file: &PathBuf| {
            file.starts_with(&data_dir) && !file.starts_with(data_dir.join("blob"))
        };
        let open = std::fs::read_dir(format!("/proc/{}/fd", self.child.id())).unwrap();
        let files = open.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
        files.filter(|file| !is_of_storage(file)).count()
    }

    /// Descriptors that are open once those of connections that have just ended are not any more.
    pub(crate) fn settled_descriptors(&self) -> usize {
        let mut seen = Vec::new();
        while seen.len() < 10 {
            let now = self.descriptors();
            seen.retain(|before| *before == now);
            seen.push(now);
            std::thread::sleep(Duration::from_millis(20));
        }
        seen[0]
    }

    /// Resident memory, in bytes.
    pub(crate) fn memory(&self) -> u64 {
        self.status("VmRSS:") * 1024
    }

    /// Time on the processors, in clock ticks of 10 ms.
    pub(crate) fn ticks(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id())).unwrap();
        let (_, fields) = stat.rsplit_once(')').unwrap();
        fields.split(' ').skip(12).take(2).map(|field| field.parse::<u64>().unwrap()).sum()
    }

    fn status(&self, name: &str) -> u64 {
        let path = format!("/proc/{}/status", self.child.id());
        let status = std::fs::read_to_string(path).unwrap();
        let line = status.lines().find(|line| line.starts_with(name)).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }

    pub(crate) fn terminate(&self) {
        self.child.signal("TERM");
    }

    /// Sends it a signal, by its name for `kill`.
    pub(crate) fn signal(&self, name: &str) {
        self.child.signal(name.trim_start_matches('-'));
    }

    /// Waits for the end, at most `within`.
    pub(crate) fn ended(&mut self, within: Duration) -> ExitStatus {
        self.child.ended(within)
    }
}

impl Drop for DataDir {
    fn drop(&mut self) {
        if let Some(folder) = self.0.parent() {
            std::fs::remove_dir_all(folder).unwrap();
        }
    }
}

/// Not a test: the body of the process.
#[test]
#[ignore = "the server of other tests"]
fn serve() {
    let Ok(settings) = std::env::var(SETTINGS) else { return };
    let mut config = config();
    let mut files = [PathBuf::new(), PathBuf::new()];
    for (name, value) in settings.split(' ').filter_map(|pair| pair.split_once('=')) {
        let millis = || Duration::from_millis(value.parse().unwrap());
        match name {
            "data_dir" => config.data_dir = value.into(),
            "drain" => config.drain_timeout = millis(),
            "delay" => config.shutdown_delay = millis(),
            "slow" => config.slow_reader_timeout = millis(),
            "response" => config.response_max_duration = millis(),
            "sse" => config.sse_max_duration = millis(),
            "body" => config.body_timeout = millis(),
            "cert" => files[0] = value.into(),
            "key" => files[1] = value.into(),
            "answers" => config.answer_bytes_in_flight_max = value.parse().unwrap(),
            "log" => config.log_file_bytes = value.parse().unwrap(),
            _ => panic!("no such setting: {name}"),
        }
    }
    let [certificate, key] = files;
    if certificate.has_root() {
        config.tls = Some(Tls { certificate, key, client_ca: None, client_crl: None, acme: None });
    }
    let ready = |address| {
        let line = format!("{READY}{address}\n");
        std::io::Write::write_all(&mut std::io::stdout(), line.as_bytes()).unwrap();
    };
    headwater_server::run(config, ready).unwrap();
}

//! What differs between operating systems: clocks, socket options, and facts about this process.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;

use std::ffi::OsStr;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, fs, io};

use headwater_format::disk::is_portable_forced;
use rustix::time::{ClockId, clock_gettime};
use socket2::{SockRef, TcpKeepalive};

/// The limit of open files that `setrlimit` accepts on each version of macOS (`OPEN_MAX`).
const OPEN_MAX: u64 = 10_240;

/// The smallest `PIPE_BUF` that POSIX allows, and that of macOS.
const PIPE_BUF_MIN: usize = 512;

static CURRENT: LazyLock<&dyn Platform> = LazyLock::new(|| {
    if is_portable_forced() {
        return &Portable;
    }
    cfg_select! {
        target_os = "linux" => &linux::Linux,
        target_os = "macos" => &macos::MacOs,
        _ => &Portable,
    }
});

/// The implementation that this process uses.
pub(crate) fn current() -> &'static dyn Platform {
    *CURRENT
}

/// The resources that this process uses. A field is `None` if the system does not report it.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub(crate) struct ProcessUsage {
    pub(crate) resident_bytes: Option<u64>,
    pub(crate) virtual_bytes: Option<u64>,
    pub(crate) cpu_seconds: Option<f64>,
    pub(crate) threads: Option<u64>,
}

/// The default methods are the portable implementation.
pub(crate) trait Platform: Sync {
    /// A monotonic clock that also counts the time in which the machine sleeps. On macOS,
    /// `CLOCK_MONOTONIC` does (`clock_gettime(3)`).
    fn boot_clock(&self) -> Duration {
        read_clock(ClockId::Monotonic)
    }

    /// A random number that is new at each boot.
    fn boot_id(&self) -> Option<u128> {
        None
    }

    /// The milliseconds since boot, sleep included.
    fn uptime_ms(&self) -> Option<u64> {
        self.boot_clock().as_millis().try_into().ok()
    }

    /// The path at which this program can be executed again.
    fn program(&self) -> io::Result<PathBuf> {
        env::current_exe()
    }

    /// Sets the name that `ps` shows, if executing [`Platform::program`] has changed it.
    fn set_process_name(&self, _name: &OsStr) {}

    fn usage(&self) -> ProcessUsage {
        let cpu_seconds = Some(read_clock(ClockId::ProcessCPUTime).as_secs_f64());
        ProcessUsage { cpu_seconds, ..ProcessUsage::default() }
    }

    /// The number of open file descriptors.
    fn open_fds(&self) -> Option<u64> {
        // One of them is that of the listing.
        (fs::read_dir("/dev/fd").ok()?.count() as u64).checked_sub(1)
    }

    /// A limit of open files that applies even if the hard limit of the process is higher.
    fn open_fds_max(&self) -> Option<u64> {
        Some(OPEN_MAX)
    }

    /// The memory in bytes that a container or a service manager allows this process.
    fn memory_limit(&self) -> Option<u64> {
        None
    }

    /// The number of bytes that a pipe accepts without blocking after `poll` has reported it ready.
    fn pipe_buf(&self) -> usize {
        PIPE_BUF_MIN
    }

    /// Holds back incomplete packets, or sends them. `TCP_NOPUSH` of macOS is no replacement: its
    /// manual does not promise that clearing it sends them.
    fn set_cork(&self, _socket: SockRef<'_>, _is_corked: bool) {}

    /// Tunes a listening socket whose clients are all on this machine.
    fn tune_for_loopback(&self, _listener: SockRef<'_>) {}

    /// Makes a connection fail if its peer is silent for `timeout`, with keep-alive probes at
    /// `interval`. Probes cover only an idle connection: data that is not acknowledged is repeated
    /// for as long as the system does by default.
    fn limit_silence(
        &self,
        socket: SockRef<'_>,
        interval: Duration,
        timeout: Duration,
    ) -> io::Result<()> {
        // The first interval passes before the first probe.
        let probes = (timeout.as_millis() / interval.as_millis()).saturating_sub(1).max(1);
        let probes = u32::try_from(probes).unwrap_or(u32::MAX);
        socket.set_tcp_keepalive(&keep_alive(interval).with_retries(probes))
    }
}

struct Portable;

impl Platform for Portable {}

fn read_clock(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().expect("the clock is not negative")
}

fn keep_alive(interval: Duration) -> TcpKeepalive {
    TcpKeepalive::new().with_time(interval).with_interval(interval)
}

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn parse_uuid(text: &str) -> Option<u128> {
    u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::thread;

    use socket2::{Domain, Socket, Type};

    use super::*;

    fn implementations() -> [&'static dyn Platform; 2] {
        [current(), &Portable]
    }

    #[test]
    fn the_boot_clock_and_the_uptime_advance_during_a_pause() {
        for platform in implementations() {
            let before = (platform.boot_clock(), platform.uptime_ms().unwrap());
            thread::sleep(Duration::from_millis(30));
            assert!(platform.boot_clock() >= before.0 + Duration::from_millis(20));
            assert!(platform.uptime_ms().unwrap() > before.1);
        }
    }

    #[test]
    fn the_boot_id_is_known_and_constant() {
        assert_eq!(current().boot_id().is_none(), is_portable_forced());
        assert_eq!(current().boot_id(), current().boot_id());
    }

    #[test]
    fn the_path_of_the_program_leads_to_the_running_file() {
        for platform in implementations() {
            let program = platform.program().unwrap().canonicalize().unwrap();
            assert_eq!(program, env::current_exe().unwrap().canonicalize().unwrap());
        }
    }

    #[test]
    fn this_process_has_cpu_time_and_descriptors() {
        for platform in implementations() {
            assert!(platform.usage().cpu_seconds.is_some());
            assert!(platform.open_fds() >= Some(3));
        }
    }

    #[test]
    fn open_descriptors_are_counted_again_each_time() {
        for platform in implementations() {
            let open_fds = || platform.open_fds().unwrap();
            let before = open_fds();
            let more: Vec<File> = (0..100).map(|_| File::open("/dev/null").unwrap()).collect();
            assert!(open_fds() > before + 50, "other tests close only a few");
            drop(more);
            assert!(open_fds() < before + 50);
        }
    }

    #[test]
    fn portable_keep_alive_probes_end_at_the_timeout() {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let [interval, timeout] = [10, 30].map(Duration::from_secs);
        Portable.limit_silence(SockRef::from(&socket), interval, timeout).unwrap();
        let probing =
            socket.tcp_keepalive_interval().unwrap() * socket.tcp_keepalive_retries().unwrap();
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap() + probing, timeout);
    }
}

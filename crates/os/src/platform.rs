//! What differs between operating systems: clocks, limits, and facts about this process.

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
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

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

/// The id of the user whose permissions this process has.
pub fn user_id() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// The implementation that this process uses.
pub fn current() -> &'static dyn Platform {
    *CURRENT
}

/// The resources that this process uses. A field is `None` if the system does not report it.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub struct ProcessUsage {
    /// The memory in use.
    pub resident_bytes: Option<u64>,
    /// The address space.
    pub virtual_bytes: Option<u64>,
    /// The processor time so far.
    pub cpu_seconds: Option<f64>,
    /// The number of threads.
    pub threads: Option<u64>,
}

/// The memory of a machine, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MachineMemory {
    /// All of it.
    pub total: u64,
    /// What processes can still get without swapping.
    pub available: u64,
}

/// The default methods are the portable implementation.
pub trait Platform: Sync {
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

    /// The resources that this process uses.
    fn usage(&self) -> ProcessUsage {
        let cpu_seconds = Some(read_clock(ClockId::ProcessCPUTime).as_secs_f64());
        ProcessUsage { cpu_seconds, ..ProcessUsage::default() }
    }

    /// The resident memory of this process without that of files, which the system can reclaim.
    fn anonymous_bytes(&self) -> Option<u64> {
        None
    }

    /// The memory of the machine.
    fn machine_memory(&self) -> Option<MachineMemory> {
        None
    }

    /// What this process can still get without swapping, on the machine and in its container.
    fn available_memory(&self) -> Option<u64> {
        None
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

    /// [`Platform::memory_limit`] with the swap that this process may use beyond it.
    fn memory_and_swap_limit(&self) -> Option<u64> {
        None
    }

    /// The memory in bytes above which the system throttles this process: `MemoryHigh=` of systemd.
    fn memory_high(&self) -> Option<u64> {
        None
    }

    /// The memory of this process that is in swap.
    fn swapped_bytes(&self) -> Option<u64> {
        None
    }

    /// The path at which systemd takes notifications, if this process runs in the given unit.
    fn notify_socket(&self, _unit: &str) -> Option<&'static str> {
        None
    }

    /// The number of bytes that a pipe accepts without blocking after `poll` has reported it ready.
    fn pipe_buf(&self) -> usize {
        PIPE_BUF_MIN
    }
}

/// Raises the limit of open files as far as the system allows, and returns it.
pub fn raise_open_files_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let highest = limit.maximum.into_iter().chain(current().open_fds_max()).min();
    let raised = Rlimit { current: highest, ..limit };
    let open_max = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => highest,
        Err(_not_allowed) => limit.current,
    };
    open_max.unwrap_or(u64::MAX)
}

struct Portable;

impl Platform for Portable {}

fn read_clock(clock: ClockId) -> Duration {
    clock_gettime(clock).try_into().expect("the clock is not negative")
}

#[cfg(any(target_os = "linux", target_os = "macos"))]
fn parse_uuid(text: &str) -> Option<u128> {
    u128::from_str_radix(&text.trim().replace('-', ""), 16).ok()
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::thread;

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
}

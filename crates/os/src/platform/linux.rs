//! The clocks of Linux, and what it reports in `/proc` and `/sys`.

mod available;
mod swap;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use parking_lot::Mutex;
use rustix::fs::Dir;
use rustix::param::{clock_ticks_per_second, page_size};
use rustix::time::ClockId;

use super::{MachineMemory, Platform, ProcessUsage, parse_uuid, read_clock};

const PIPE_BUF: usize = 4096;

/// The mount point of the control groups.
const GROUPS: &str = "/sys/fs/cgroup";

const NOTIFY_SOCKET: &str = "/run/systemd/notify";

/// Without a limit, cgroups v1 report a very large number.
const UNLIMITED: u64 = 1 << 62;

/// The longest `/proc/self/stat` that is read, in bytes.
const STAT_BYTES_MAX: usize = 4096;

/// `/proc/self/statm` has seven numbers.
const STATM_BYTES_MAX: usize = 160;

/// Open files of `/proc`. They stay open, so that a process without free descriptors can still
/// report that.
struct Sources {
    stat: Option<File>,
    statm: Option<File>,
    fds: Option<Mutex<Dir>>,
}

static SOURCES: LazyLock<Sources> = LazyLock::new(|| Sources {
    stat: File::open("/proc/self/stat").ok(),
    statm: File::open("/proc/self/statm").ok(),
    fds: File::open("/proc/self/fd").ok().and_then(|dir| Dir::new(dir).ok()).map(Mutex::new),
});

pub(super) struct Linux;

impl Platform for Linux {
    fn boot_clock(&self) -> Duration {
        read_clock(ClockId::Boottime)
    }

    fn boot_id(&self) -> Option<u128> {
        parse_uuid(&fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?)
    }

    fn uptime_ms(&self) -> Option<u64> {
        let text = fs::read_to_string("/proc/uptime").ok()?;
        let (seconds, hundredths) = text.split_whitespace().next()?.split_once('.')?;
        let (seconds, hundredths): (u64, u64) = (seconds.parse().ok()?, hundredths.parse().ok()?);
        Some(seconds.checked_mul(1_000)? + hundredths * 10)
    }

    /// The program that runs, even if an upgrade has replaced or removed its file.
    fn program(&self) -> io::Result<PathBuf> {
        Ok("/proc/self/exe".into())
    }

    /// The kernel names a process after the path that was executed.
    fn set_process_name(&self, name: &OsStr) {
        drop(fs::write("/proc/self/comm", name.as_bytes()));
    }

    fn usage(&self) -> ProcessUsage {
        parse_stat(&read_stat(), clock_ticks_per_second(), page_size() as u64)
    }

    fn anonymous_bytes(&self) -> Option<u64> {
        let mut bytes = [0; STATM_BYTES_MAX];
        let length = SOURCES.statm.as_ref()?.read_at(&mut bytes, 0).ok()?;
        Some(anonymous_pages(str::from_utf8(&bytes[..length]).ok()?)? * page_size() as u64)
    }

    fn machine_memory(&self) -> Option<MachineMemory> {
        parse_meminfo(&fs::read_to_string("/proc/meminfo").ok()?)
    }

    fn available_memory(&self) -> Option<u64> {
        available::available_memory(|file| fs::read_to_string(file).ok())
    }

    fn open_fds(&self) -> Option<u64> {
        let mut dir = SOURCES.fds.as_ref()?.lock();
        dir.rewind();
        let mut count = 0;
        while let Some(entry) = dir.read() {
            count += u64::from(!entry.ok()?.file_name().to_bytes().starts_with(b"."));
        }
        Some(count)
    }

    fn open_fds_max(&self) -> Option<u64> {
        None
    }

    /// The lowest limit of the control group of this process and its parents.
    fn memory_limit(&self) -> Option<u64> {
        let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
        let files = limit_files(&groups);
        files.iter().flat_map(|file| [read_limit(file), read_inherited_limit(file)]).flatten().min()
    }

    fn memory_and_swap_limit(&self) -> Option<u64> {
        Some(swap::with_swap(self.memory_limit()?, |file| fs::read_to_string(file).ok()))
    }

    fn memory_high(&self) -> Option<u64> {
        let files = limit_files(&fs::read_to_string("/proc/self/cgroup").ok()?);
        files.iter().filter_map(|file| read_limit(&file.with_file_name("memory.high"))).min()
    }

    fn swapped_bytes(&self) -> Option<u64> {
        parse_kib(&fs::read_to_string("/proc/self/status").ok()?, "VmSwap:")
    }

    fn notify_socket(&self, unit: &str) -> Option<&'static str> {
        let groups = fs::read_to_string("/proc/self/cgroup").ok()?;
        let is_in_unit = groups.lines().any(|group| group.rsplit('/').next() == Some(unit));
        (is_in_unit && fs::exists(NOTIFY_SOCKET).ok()?).then_some(NOTIFY_SOCKET)
    }

    fn pipe_buf(&self) -> usize {
        PIPE_BUF
    }
}

/// The text of `/proc/self/stat`; empty if it does not exist.
fn read_stat() -> String {
    let mut bytes = [0; STAT_BYTES_MAX];
    let read = SOURCES.stat.as_ref().and_then(|stat| stat.read_at(&mut bytes, 0).ok());
    String::from_utf8_lossy(&bytes[..read.unwrap_or(0)]).into_owned()
}

/// Parses `/proc/self/stat` (proc(5)).
fn parse_stat(stat: &str, ticks: u64, page: u64) -> ProcessUsage {
    // The program name is the second field, in parentheses, and may contain any character.
    let Some((_, rest)) = stat.rsplit_once(')') else { return ProcessUsage::default() };
    let fields: Vec<u64> =
        rest.split_whitespace().skip(1).map(|field| field.parse().unwrap_or(0)).collect();
    // Field numbers are those of proc(5). The vector begins with field 4.
    let field = |no: usize| fields.get(no - 4).copied();
    let seconds = |ticked: u64| {
        f64::from(u32::try_from(ticked / ticks).unwrap_or(u32::MAX))
            + f64::from(u32::try_from(ticked % ticks).unwrap_or(0))
                / f64::from(u32::try_from(ticks).unwrap_or(u32::MAX))
    };
    ProcessUsage {
        cpu_seconds: field(14).zip(field(15)).map(|(user, kernel)| seconds(user + kernel)),
        threads: field(20),
        virtual_bytes: field(23),
        resident_bytes: field(24).map(|pages| pages * page),
    }
}

/// Parses `/proc/self/statm`, whose first numbers are all, the resident and the shared pages.
fn anonymous_pages(statm: &str) -> Option<u64> {
    let mut numbers = statm.split(' ').skip(1).map(|number| number.parse::<u64>().ok());
    let resident = numbers.next()??;
    let shared = numbers.next()??;
    resident.checked_sub(shared)
}

/// Parses `/proc/meminfo`, whose numbers are in KiB.
fn parse_meminfo(text: &str) -> Option<MachineMemory> {
    let bytes = |name| parse_kib(text, name);
    Some(MachineMemory { total: bytes("MemTotal:")?, available: bytes("MemAvailable:")? })
}

/// The bytes in the line that begins with `name` and has a number of KiB.
fn parse_kib(text: &str, name: &str) -> Option<u64> {
    parse_line(text, name)?.checked_mul(1 << 10)
}

/// The number in the line that begins with `name`.
fn parse_line(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    value.split_whitespace().next()?.parse().ok()
}

/// The files with the memory limits of a process whose `/proc/self/cgroup` contains `groups`
/// (cgroups(7)): those of its group and of all parent groups.
fn limit_files(groups: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for line in groups.lines() {
        let mut parts = line.splitn(3, ':').skip(1);
        let (Some(controllers), Some(group)) = (parts.next(), parts.next()) else { continue };
        let (root, name) = match controllers {
            "" => (PathBuf::from(GROUPS), "memory.max"),
            named if named.split(',').any(|name| name == "memory") => {
                (Path::new(GROUPS).join("memory"), "memory.limit_in_bytes")
            }
            _ => continue,
        };
        // Inside a container, the own group appears as the root.
        let around = Path::new(group.trim_start_matches('/')).ancestors();
        files.extend(around.map(|group| root.join(group).join(name)));
    }
    files
}

/// The limit in a file. `None` for `max` or a number that means the same.
fn read_limit(file: &Path) -> Option<u64> {
    let limit = fs::read_to_string(file).ok()?.trim().parse().ok();
    limit.filter(|limit| *limit < UNLIMITED)
}

/// The lowest limit of the parents of the group with `limit_file`. Only cgroups v1 report it. A
/// container cannot read their own files, and ECS sets the limit of a task on such a parent.
fn read_inherited_limit(limit_file: &Path) -> Option<u64> {
    parse_inherited_limit(&fs::read_to_string(limit_file.with_file_name("memory.stat")).ok()?)
}

fn parse_inherited_limit(stat: &str) -> Option<u64> {
    parse_line(stat, "hierarchical_memory_limit ").filter(|limit| *limit < UNLIMITED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_memory_limit_of_a_hidden_parent_group_is_read_from_memory_stat() {
        let stat = |limit: u64| {
            format!("rss 7\nhierarchical_memory_limit {limit}\nhierarchical_memsw_limit 9\n")
        };
        assert_eq!(parse_inherited_limit(&stat(512 << 20)), Some(512 << 20));
        assert_eq!(parse_inherited_limit(&stat(9_223_372_036_854_771_712)), None);
        assert_eq!(parse_inherited_limit("anon 7\nfile 9\n"), None);
    }

    #[test]
    fn proc_stat_is_parsed_when_the_command_name_has_parentheses() {
        let stat = "7 (a) b) c) S 1 7 7 0 -1 4 1 0 0 0 250 50 0 0 20 0 9 0 1000 4096 3 99";
        let process = parse_stat(stat, 100, 4096);
        let expected = ProcessUsage {
            cpu_seconds: Some(3.0),
            threads: Some(9),
            virtual_bytes: Some(4096),
            resident_bytes: Some(3 * 4096),
        };
        assert_eq!(process, expected);
        assert_eq!(parse_stat("", 100, 4096), ProcessUsage::default());
    }

    #[test]
    fn the_memory_of_the_machine_is_read_from_meminfo() {
        let text = "MemTotal:        8 kB\nMemFree:         1 kB\nMemAvailable:    3 kB\n";
        assert_eq!(parse_meminfo(text), Some(MachineMemory { total: 8192, available: 3072 }));
        assert_eq!(parse_meminfo("MemTotal: 8 kB\n"), None);
    }

    #[test]
    fn this_process_has_resident_memory() {
        let usage = Linux.usage();
        assert!(usage.resident_bytes > Some(1 << 20), "{usage:?}");
    }

    #[test]
    fn anonymous_memory_is_the_resident_memory_without_files() {
        assert_eq!(anonymous_pages("900 70 20 5 0 300 0\n"), Some(50));
        assert_eq!(anonymous_pages("900 70"), None);
        assert!(Linux.anonymous_bytes() > Some(0));
    }

    #[test]
    fn memory_limit_files_of_all_ancestor_cgroups_are_listed() {
        let found = limit_files("5:cpu:/x\n4:cpuset,memory:/docker/1\n0::/a.slice/b.service\n");
        let found: Vec<&str> = found.iter().map(|file| file.to_str().unwrap()).collect();
        assert_eq!(
            found,
            [
                "/sys/fs/cgroup/memory/docker/1/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/docker/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes",
                "/sys/fs/cgroup/a.slice/b.service/memory.max",
                "/sys/fs/cgroup/a.slice/memory.max",
                "/sys/fs/cgroup/memory.max",
            ]
        );
        assert_eq!(limit_files("0::/\n"), [Path::new("/sys/fs/cgroup/memory.max")]);
        assert!(limit_files("").is_empty());
    }
}

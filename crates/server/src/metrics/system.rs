//! Metrics from the operating system about this process and its files. It lists files of the data
//! directory without the [`Disk`](headwater_storage::Disk) trait, but reads none of them.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::LazyLock;

use parking_lot::Mutex;
use rustix::fs::Dir;

/// The longest `/proc/self/stat` that is read, in bytes.
const STAT_BYTES_MAX: usize = 4096;

/// Open files of `/proc`. They stay open, so that a process without free descriptors can still
/// report that.
struct Sources {
    stat: Option<File>,
    fds: Option<Mutex<Dir>>,
}

static SOURCES: LazyLock<Sources> = LazyLock::new(|| Sources {
    stat: File::open("/proc/self/stat").ok(),
    fds: File::open("/proc/self/fd").ok().and_then(|dir| Dir::new(dir).ok()).map(Mutex::new),
});

/// Process data from `/proc`. All fields are `None` on systems without it.
#[derive(Debug, Default, Clone, Copy, PartialEq)]
pub(crate) struct Process {
    pub(crate) resident_bytes: Option<u64>,
    pub(crate) virtual_bytes: Option<u64>,
    pub(crate) cpu_seconds: Option<f64>,
    pub(crate) threads: Option<u64>,
    pub(crate) open_fds: Option<u64>,
    pub(crate) max_fds: Option<u64>,
}

/// The number of open file descriptors, if it is known.
pub(crate) fn open_fds() -> Option<u64> {
    let mut dir = SOURCES.fds.as_ref()?.lock();
    dir.rewind();
    let mut count = 0;
    while let Some(entry) = dir.read() {
        count += u64::from(!entry.ok()?.file_name().to_bytes().starts_with(b"."));
    }
    Some(count)
}

/// The text of `/proc/self/stat`; empty if it does not exist.
fn stat() -> String {
    let mut bytes = [0; STAT_BYTES_MAX];
    let read = SOURCES.stat.as_ref().and_then(|stat| stat.read_at(&mut bytes, 0).ok());
    String::from_utf8_lossy(&bytes[..read.unwrap_or(0)]).into_owned()
}

/// Reads the data of this process.
pub(crate) fn process() -> Process {
    let ticks = rustix::param::clock_ticks_per_second();
    let page = rustix::param::page_size() as u64;
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile);
    Process { open_fds: open_fds(), max_fds: limit.current, ..parse(&stat(), ticks, page) }
}

/// Parses `/proc/self/stat` (proc(5)).
fn parse(stat: &str, ticks: u64, page: u64) -> Process {
    // The program name is the second field, in parentheses, and may contain any character.
    let Some((_, rest)) = stat.rsplit_once(')') else { return Process::default() };
    let fields: Vec<u64> =
        rest.split_whitespace().skip(1).map(|field| field.parse().unwrap_or(0)).collect();
    // Field numbers are those of proc(5). The vector begins with field 4.
    let field = |no: usize| fields.get(no - 4).copied();
    let seconds = |ticked: u64| {
        f64::from(u32::try_from(ticked / ticks).unwrap_or(u32::MAX))
            + f64::from(u32::try_from(ticked % ticks).unwrap_or(0))
                / f64::from(u32::try_from(ticks).unwrap_or(u32::MAX))
    };
    Process {
        cpu_seconds: field(14).zip(field(15)).map(|(user, kernel)| seconds(user + kernel)),
        threads: field(20),
        virtual_bytes: field(23),
        resident_bytes: field(24).map(|pages| pages * page),
        ..Process::default()
    }
}

/// The number of files in a directory, and their size on disk in bytes. `None` if they cannot be
/// read.
pub(crate) fn files(dir: &Path) -> Option<(u64, u64)> {
    let lens = fs::read_dir(dir).ok()?.flatten().filter_map(|entry| entry.metadata().ok());
    let found = lens
        .filter(fs::Metadata::is_file)
        .fold((0, 0), |(files, bytes), found| (files + 1, bytes + found.len()));
    Some(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_stat_is_parsed_when_the_command_name_has_parentheses() {
        let stat = "7 (a) b) c) S 1 7 7 0 -1 4 1 0 0 0 250 50 0 0 20 0 9 0 1000 4096 3 99";
        let process = parse(stat, 100, 4096);
        let expected = Process {
            cpu_seconds: Some(3.0),
            threads: Some(9),
            virtual_bytes: Some(4096),
            resident_bytes: Some(3 * 4096),
            ..Process::default()
        };
        assert_eq!(process, expected);
        assert_eq!(parse("", 100, 4096), Process::default());
    }

    #[test]
    fn this_process_has_memory_and_descriptors() {
        let process = process();
        assert!(process.resident_bytes > Some(1 << 20), "{process:?}");
        assert!(process.open_fds >= Some(3), "{process:?}");
    }

    #[test]
    fn open_descriptors_are_counted_again_each_time() {
        let before = open_fds().unwrap();
        let more: Vec<File> = (0..100).map(|_| File::open("/dev/null").unwrap()).collect();
        assert!(open_fds().unwrap() > before + 50, "other tests close only a few");
        drop(more);
        assert!(open_fds().unwrap() < before + 50);
    }
}

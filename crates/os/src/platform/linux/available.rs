//! The memory that the machine and the control groups of this process have left.

use std::path::Path;

use super::{UNLIMITED, limit_files, parse_line, parse_meminfo};

/// The lines of `memory.stat` with what the kernel cannot drop, for a group with its children.
const USED_IN_VERSION_1: [&str; 2] = ["total_rss ", "total_shmem "];
const USED_IN_VERSION_2: [&str; 3] = ["anon ", "shmem ", "sock "];

/// `read` gives the text of a file.
pub(super) fn available_memory(read: impl Fn(&Path) -> Option<String>) -> Option<u64> {
    let machine = parse_meminfo(&read(Path::new("/proc/meminfo"))?)?;
    let files = limit_files(&read(Path::new("/proc/self/cgroup")).unwrap_or_default());
    let of_groups = files.iter().filter_map(|file| {
        let texts = [read(file), read(&file.with_file_name("memory.high"))];
        let limits = texts.iter().flatten().filter_map(|text| parse_line(text, ""));
        let limit = limits.min().filter(|limit| *limit < UNLIMITED)?;
        let stat = read(&file.with_file_name("memory.stat"))?;
        let lines: &[&str] =
            if file.ends_with("memory.max") { &USED_IN_VERSION_2 } else { &USED_IN_VERSION_1 };
        let used = lines.iter().filter_map(|line| parse_line(&stat, line)).sum();
        Some(limit.saturating_sub(used))
    });
    Some(of_groups.fold(machine.available, u64::min))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// On a machine that has 4,096 bytes left.
    fn available(groups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let usual = [("self/cgroup", groups), ("meminfo", "MemTotal: 9 kB\nMemAvailable: 4 kB\n")];
        available_memory(|file| {
            let found = files.iter().chain(&usual).find(|(name, _)| file.ends_with(name));
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn version_1_counts_all_processes_of_the_group_but_no_files() {
        let stat = ("1/memory.stat", "shmem 5\ntotal_cache 600\ntotal_rss 300\ntotal_shmem 20\n");
        let with = |limit| available("4:memory:/1\n", &[("1/memory.limit_in_bytes", limit), stat]);
        assert_eq!(with("1000\n"), Some(680));
        assert_eq!(with("100\n"), Some(0));
        assert_eq!(with("9000\n"), Some(4096));
    }

    #[test]
    fn version_2_counts_the_fullest_parent() {
        let files = [
            ("cgroup/memory.max", "max\n"),
            ("a.slice/memory.max", "3000\n"),
            ("a.slice/memory.stat", "anon 2500\nfile 400\nsock 30\nshmem 20\nanon_thp 7\n"),
            ("b.service/memory.max", "1000\n"),
            ("b.service/memory.stat", "anon 100\n"),
        ];
        assert_eq!(available("0::/a.slice/b.service\n", &files), Some(450));
        assert_eq!(available("0::/\n", &files), Some(4096));
    }

    #[test]
    fn memory_high_counts_like_a_limit() {
        let files =
            [("memory.max", "max\n"), ("memory.high", "900\n"), ("memory.stat", "anon 100\n")];
        assert_eq!(available("0::/\n", &files), Some(800));
    }
}

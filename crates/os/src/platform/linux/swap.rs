//! The swap that a control group may use beyond its memory limit.

use std::path::Path;

use super::{limit_files, parse_kib, parse_line};

/// Adds the usable swap to the `memory_limit` of this process. `read` gives the text of a file.
pub(super) fn with_swap(memory_limit: u64, read: impl Fn(&Path) -> Option<String>) -> u64 {
    let text = |file: &str| read(Path::new(file)).unwrap_or_default();
    let Some(of_machine @ 1..) = parse_kib(&text("/proc/meminfo"), "SwapTotal:") else {
        return memory_limit;
    };
    let files = limit_files(&text("/proc/self/cgroup"));
    let of_groups = |name: &str, line: &str| -> Vec<u64> {
        let texts = files.iter().filter_map(|file| read(&file.with_file_name(name)));
        texts.filter_map(|text| parse_line(&text, line)).collect()
    };
    let own_swappiness = of_groups("memory.swappiness", "").first().copied();
    if own_swappiness.or_else(|| parse_line(&text("/proc/sys/vm/swappiness"), "")) == Some(0) {
        // The kernel then kills at the limit of a group, although swap is free.
        return memory_limit;
    }
    // Version 2 limits the swap, and version 1 the sum.
    let swap = of_groups("memory.swap.max", "").into_iter().fold(of_machine, u64::min);
    let sums = of_groups("memory.stat", "hierarchical_memsw_limit ");
    sums.into_iter().fold(memory_limit.saturating_add(swap), u64::min)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With 1,000 bytes of memory, on a machine with 4,096 of swap unless `files` differ.
    fn limit(groups: &str, files: &[(&str, &str)]) -> u64 {
        let usual = [("self/cgroup", groups), ("meminfo", "SwapTotal:    4 kB\n")];
        with_swap(1000, |file| {
            let found = files.iter().chain(&usual).find(|(name, _)| file.ends_with(name));
            found.map(|(_, text)| (*text).to_owned())
        })
    }

    #[test]
    fn version_1_limits_the_sum_of_memory_and_swap() {
        let groups = "4:memory:/docker/1\n0::/\n";
        let twice = ("memory/memory.stat", "rss 7\nhierarchical_memsw_limit 2000\n");
        assert_eq!(limit(groups, &[]), 5096);
        assert_eq!(limit(groups, &[twice]), 2000);
        assert_eq!(limit(groups, &[twice, ("meminfo", "SwapTotal:    0 kB\n")]), 1000);
        assert_eq!(limit(groups, &[twice, ("1/memory.swappiness", "0\n")]), 1000);
        let only_own = [("1/memory.swappiness", "60\n"), ("vm/swappiness", "0\n")];
        assert_eq!(limit(groups, &only_own), 5096);
    }

    #[test]
    fn version_2_limits_the_swap_in_each_parent() {
        let groups = "0::/a.slice/b.service\n";
        let own = ("b.service/memory.swap.max", "max\n");
        assert_eq!(limit(groups, &[own]), 5096);
        assert_eq!(limit(groups, &[own, ("a.slice/memory.swap.max", "500\n")]), 1500);
        assert_eq!(limit(groups, &[own, ("vm/swappiness", "0\n")]), 1000);
        assert_eq!(limit("0::/\n", &[("cgroup/memory.swap.max", "0\n")]), 1000);
    }
}

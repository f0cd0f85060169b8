//! The memory limit of the process's control group, as set by containers or by `MemoryMax=` of
//! systemd.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use crate::config::Config;

/// The mount point of the control groups.
const GROUPS: &str = "/sys/fs/cgroup";

/// No memory budget may exceed the limit divided by this number. There are three budgets, their
/// memory may briefly be in use twice, and the rest is for the state of the streams.
const BUDGET_SHARE: u64 = 8;

/// Without a limit, cgroups v1 report a very large number.
const UNLIMITED: u64 = 1 << 62;

static LIMIT: LazyLock<Option<u64>> = LazyLock::new(|| {
    let groups = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    files(&groups).iter().filter_map(|file| read(file)).min()
});

/// `budget`, reduced if it does not fit into the limit.
pub(crate) fn fitting(budget: u64) -> u64 {
    LIMIT.map_or(budget, |limit| budget.min(limit / BUDGET_SHARE))
}

/// Reduces the default budgets of `config` to fit into the limit, and logs that. The longest append
/// always fits into its budget.
pub(crate) fn fit(mut config: Config) -> Config {
    let given = config.clone();
    let default = Config::default();
    let (bodies, answers) = (default.body_bytes_in_flight_max, default.answer_bytes_in_flight_max);
    if config.body_bytes_in_flight_max == bodies {
        config.body_bytes_in_flight_max = fitting(bodies).max(config.append_bytes_max.min(bodies));
    }
    if config.answer_bytes_in_flight_max == answers {
        config.answer_bytes_in_flight_max = fitting(answers);
    }
    if config != given {
        tracing::info!(
            limit = *LIMIT,
            max_body_memory = config.body_bytes_in_flight_max,
            max_answer_memory = config.answer_bytes_in_flight_max,
            "memory budgets"
        );
    }
    config
}

/// The files with the memory limits of a process whose `/proc/self/cgroup` contains `groups`
/// (cgroups(7)): those of its group and of all parent groups.
fn files(groups: &str) -> Vec<PathBuf> {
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
fn read(file: &Path) -> Option<u64> {
    let limit = fs::read_to_string(file).ok()?.trim().parse().ok();
    limit.filter(|limit| *limit < UNLIMITED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_limit_files_of_all_ancestor_cgroups_are_listed() {
        let found = files("5:cpu:/x\n4:cpuset,memory:/docker/1\n0::/a.slice/b.service\n");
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
        assert_eq!(files("0::/\n"), [Path::new("/sys/fs/cgroup/memory.max")]);
        assert!(files("").is_empty());
    }
}

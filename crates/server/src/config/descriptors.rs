//! Divides the file descriptors of the process between connections, storage, snapshots and
//! webhooks.

use headwater_os::platform;
use rustix::process::{Resource, getrlimit};

use crate::config::Config;
use crate::config::memory::MemoryPlan;

/// Descriptors outside the shares: the lock and the newest files of the log, the listening socket,
/// and files that are open briefly, such as certificates.
const OWN: u64 = 16;

/// The descriptors for connections to an object store, and for the files that are uploaded.
const OBJECT_STORE: u64 = 160;

/// The descriptors of each async runtime, for its event loop.
const RUNTIME: u64 = 4;

/// There is at most one worker thread for this many descriptors. Otherwise a machine with many
/// cores would use all of them for its threads.
const A_WORKER: u64 = 32;

/// The smallest usable share of each kind.
const STORAGE_MIN: u64 = 8;
const FILES_MIN: u64 = 4;
const WEBHOOKS_MIN: u64 = 1;
const CONNECTIONS_MIN: u64 = 4;

/// Storage gains nothing from more open files than this.
const STORAGE_MAX: u64 = 256;

/// With the default of `--max-connections`, this many connections are no reason for a warning.
const CONNECTIONS_ENOUGH: usize = 2000;

/// The number of descriptors for each purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DescriptorLimits {
    /// Connections at a time.
    pub(crate) connections: usize,
    /// Further connections, which wait.
    pub(crate) waiting: usize,
    /// Concurrent requests that read or write the body of a snapshot, each with an open file.
    pub(crate) files: usize,
    /// Files that storage keeps open.
    pub(crate) storage: usize,
    /// Webhook requests at a time.
    pub(crate) webhooks: usize,
    /// Connections of a standby to the owner. They use the descriptors of snapshots and webhooks,
    /// which a standby does not have, and those that no share needs.
    pub(crate) to_owner: usize,
    /// Connections to other clusters, with `--forward-moved`.
    pub(crate) to_other_clusters: usize,
    /// Worker threads.
    pub(crate) workers: usize,
}

impl DescriptorLimits {
    /// Raises the limit of open files as far as the system allows, and divides the free
    /// descriptors. Must be called before the server opens any file.
    ///
    /// # Errors
    ///
    /// If there are too few descriptors. The message says how to raise the limit.
    pub(crate) fn of_this_process(config: &Config, workers: usize) -> Result<Self, String> {
        let (limit, connections_max) = (platform::raise_open_files_limit(), config.connections_max);
        let store = if config.store.url().is_some() { OBJECT_STORE } else { 0 };
        let workers = (workers as u64).min(limit / A_WORKER).max(1);
        let uplinks = if config.store.forwards() { workers } else { 0 };
        // The thread that accepts connections and the notifier have runtimes too.
        let threads = (workers + 2) * RUNTIME + uplinks;
        let taken = platform::current().open_fds().unwrap_or(3) + threads + OWN + store;
        let free = limit.saturating_sub(taken);
        let waiting_max = MemoryPlan::of_this_process(config).waiting_connections;
        let Some(shares) = divide(free, workers, connections_max, waiting_max) else {
            let needed = taken + STORAGE_MIN + FILES_MIN + WEBHOOKS_MIN + CONNECTIONS_MIN;
            return Err(format!(
                "this process may open {limit} files, but needs {needed} or more: raise the limit \
                 with ulimit -n, or with LimitNOFILE= in a systemd unit"
            ));
        };
        let shares = if config.store.forward_moved { shares.with_forwarding() } else { shares };
        if shares.are_few(connections_max) {
            let Self { connections, files, storage, webhooks, workers, .. } = shares;
            tracing::warn!(
                open_files_max = limit,
                connections,
                connections_max,
                snapshots = files,
                storage_files = storage,
                webhooks,
                workers,
                "few file descriptors: raise ulimit -n"
            );
        }
        Ok(shares.with_idle_storage())
    }

    /// A standby keeps no data files open. Their descriptors make up for those that waiting
    /// connections have taken from its connections to the owner.
    fn with_idle_storage(self) -> Self {
        let idle = usize::try_from(self.storage as u64 - STORAGE_MIN).unwrap_or(0);
        Self { to_owner: self.to_owner + self.waiting.min(idle), ..self }
    }

    /// Gives connections to other clusters a third of what clients have and no share needs.
    fn with_forwarding(self) -> Self {
        let of_owner = self.files + self.webhooks;
        let available = self.connections + self.to_owner - of_owner;
        let to_other_clusters = self.connections.min(available / 3);
        let connections = self.connections.min(available - to_other_clusters);
        let to_owner = of_owner + available - to_other_clusters - connections;
        Self { connections, to_owner, to_other_clusters, ..self }
    }

    /// Whether the limit of open files is low, or too low for what the operator has configured.
    fn are_few(&self, connections_max: usize) -> bool {
        let is_default = connections_max == Config::default().connections_max;
        let wanted = if is_default { CONNECTIONS_ENOUGH } else { connections_max };
        self.connections < wanted || (self.storage as u64) < STORAGE_MAX
    }
}

/// The current limit of open files, if there is one.
pub(crate) fn limit() -> Option<u64> {
    getrlimit(Resource::Nofile).current
}

/// Divides the free descriptors: up to a quarter for storage, an eighth each for snapshots and
/// webhooks, the rest for connections. `None` if a share would be too small.
///
/// Waiting connections get those that nothing else needs, and at least an eighth of the share of
/// webhooks.
fn divide(
    free: u64,
    workers: u64,
    connections_max: usize,
    waiting_max: usize,
) -> Option<DescriptorLimits> {
    let rest = free.checked_sub(STORAGE_MIN + FILES_MIN + WEBHOOKS_MIN + CONNECTIONS_MIN)?;
    let storage = (STORAGE_MIN + rest / 4).min(STORAGE_MAX);
    let files = FILES_MIN + rest / 8;
    let webhooks = WEBHOOKS_MIN + rest / 8;
    let count = |n| usize::try_from(n).unwrap_or(usize::MAX);
    let connections = connections_max.min(count(free - storage - files - webhooks));
    let others = count(free - storage) - connections;
    // Each client may need a connection to the owner, and one to another cluster.
    let unused = others.saturating_sub(count(files + webhooks) + 2 * connections);
    let waiting = unused.max(count(webhooks / 8)).min(waiting_max);
    Some(DescriptorLimits {
        connections,
        waiting,
        to_owner: others - waiting,
        to_other_clusters: 0,
        files: count(files),
        storage: count(storage),
        webhooks: count(webhooks).min(others - waiting - count(files)),
        workers: count(workers),
    })
}

/// Whether an error was caused by a lack of file descriptors, in the process or the system. It is
/// temporary.
pub(crate) fn ran_out(error: &headwater_storage::Error) -> bool {
    let code = error.source.as_ref().and_then(std::io::Error::raw_os_error);
    let errors = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE];
    code.is_some_and(|code| errors.iter().any(|error| error.raw_os_error() == code))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarding_takes_descriptors_of_clients_only_if_there_are_no_others() {
        let sockets = |of: DescriptorLimits| of.connections + of.to_owner + of.to_other_clusters;
        for free in [17, 1000, 1 << 20] {
            let before = divide(free, 1, 16_384, 4096).unwrap();
            let after = before.with_forwarding();
            assert_eq!(sockets(after), sockets(before));
            assert!(after.to_other_clusters > 0 && after.to_owner >= after.files + after.webhooks);
            assert_eq!(after.connections == before.connections, free == 1 << 20);
        }
    }

    #[test]
    fn descriptor_shares_meet_their_minimums_and_sum_to_the_free_count() {
        assert_eq!(divide(16, 1, usize::MAX, 4096), None);
        for free in [17, 40, 200, 1000, 20_000, 1 << 20] {
            let shares = divide(free, 1, usize::MAX, 4096).unwrap();
            let DescriptorLimits { connections, files, storage, webhooks, .. } = shares;
            let sum = connections + shares.waiting + files + storage + webhooks;
            assert_eq!(sum, usize::try_from(free).unwrap());
            assert_eq!(shares.to_owner, files + webhooks);
            assert!(connections as u64 >= CONNECTIONS_MIN + (free - 17) / 2, "{free}");
            assert!(files as u64 >= FILES_MIN && storage as u64 >= STORAGE_MIN, "{free}");
        }
        let many = divide(1 << 20, 1, 16_384, 4096).unwrap();
        assert_eq!((many.connections, many.waiting, many.storage), (16_384, 4096, 256));
    }
}

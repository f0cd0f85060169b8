//! Blocking work. It runs on thread pools that all workers share, or on the worker itself if that
//! has only one connection. Work that waits for an object store has pools of its own.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use crate::common::limits::{Budget, Order, Permit, Tenant};

/// The size of the pool for disk work, and of that for lookups.
/// Further work waits for a free thread.
pub(crate) const THREADS_MAX: usize = 512;

/// The size of the pool for reads that need a download, and of the one for uploads of snapshots.
pub(crate) const STORE_THREADS_MAX: usize = 128;

/// The size of the pool for metrics. It is separate, so that scrapes are answered when all other
/// threads wait.
const WATCH_THREADS_MAX: usize = 1;

/// The size of the pool that reads the status of the disk: one thread for its space, and one for
/// its files.
const DISK_STATUS_THREADS_MAX: usize = 2;

/// Reads of the disk, and other blocking work of requests.
pub(crate) static DISK: LazyLock<ThreadPool> =
    LazyLock::new(|| ThreadPool::new("disk", THREADS_MAX));
pub(crate) static DOWNLOAD: LazyLock<ThreadPool> =
    LazyLock::new(|| ThreadPool::new("download", STORE_THREADS_MAX));
pub(crate) static UPLOAD: LazyLock<ThreadPool> =
    LazyLock::new(|| ThreadPool::new("upload", STORE_THREADS_MAX));
/// The compression of cached snapshots. It keeps cores busy, so it has one thread for each.
pub(crate) static COMPRESS: LazyLock<ThreadPool> = LazyLock::new(|| {
    ThreadPool::new("compress", std::thread::available_parallelism().map_or(1, usize::from))
});
/// Lookups of the hosts of webhooks.
pub(crate) static LOOKUP: LazyLock<ThreadPool> =
    LazyLock::new(|| ThreadPool::new("lookup", THREADS_MAX));
static WATCH: LazyLock<Runtime> = LazyLock::new(|| pool("watch", WATCH_THREADS_MAX));
static DISK_STATUS: LazyLock<Runtime> =
    LazyLock::new(|| pool("disk_status", DISK_STATUS_THREADS_MAX));

/// A thread pool for blocking work. It is a runtime that nobody drives. Idle threads end after a
/// while.
fn pool(name: &str, threads_max: usize) -> Runtime {
    let mut builder = Builder::new_current_thread();
    let pool = builder.max_blocking_threads(threads_max).thread_name(name).build();
    pool.expect("a runtime without sockets and timers needs nothing of the system")
}

/// Runs blocking work of a request.
pub(crate) fn spawn<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    DISK.runtime.spawn_blocking(work)
}

/// Runs blocking work that may upload to the object store.
pub(crate) fn upload<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    UPLOAD.runtime.spawn_blocking(work)
}

/// Threads that buckets share.
pub(crate) struct ThreadPool {
    runtime: Runtime,
    threads: Arc<Budget>,
}

/// A thread of a pool, for the work of a bucket.
pub(crate) struct Thread<'a> {
    runtime: &'a Runtime,
    permit: Permit,
}

impl ThreadPool {
    fn new(name: &str, threads_max: usize) -> Self {
        Self { runtime: pool(name, threads_max), threads: Budget::new(threads_max) }
    }

    /// Waits for a thread within the share of `tenant`. Work waits here in its task, where it can
    /// time out or be dropped, and does not delay the work of other buckets.
    pub(crate) async fn thread(&self, tenant: Tenant) -> Thread<'_> {
        let permit = self.threads.acquire(tenant, 1, Order::OldestFirst).await;
        Thread { runtime: &self.runtime, permit }
    }
}

impl Thread<'_> {
    pub(crate) fn run<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let Self { runtime, permit } = self;
        runtime.spawn_blocking(move || {
            let _until_done = permit;
            work()
        })
    }
}

/// Runs blocking work of a scrape.
pub(crate) fn watch<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    WATCH.spawn_blocking(work)
}

/// Reads the status of the disk, which may hang.
pub(crate) fn disk_status(work: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    DISK_STATUS.spawn_blocking(work)
}

/// The number of a worker's connections. New connections go to the worker with the smallest load.
#[derive(Debug)]
pub(crate) struct WorkerLoad(AtomicUsize);

/// Added to the load of a worker while it blocks on the disk. The only worker of a server always
/// has it, and so never blocks.
const BUSY: usize = 1 << 32;

/// Added to the load of a worker for each uplink.
const UPLINK: usize = 256;

impl WorkerLoad {
    /// The initial load of one of `workers` workers.
    pub(crate) fn new(workers: usize) -> Self {
        Self(AtomicUsize::new(if workers > 1 { 0 } else { BUSY }))
    }

    pub(crate) fn get(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    /// Counts a connection.
    pub(crate) fn add(&self) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts the end of a connection.
    pub(crate) fn remove(&self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts an uplink as many connections, so that uplinks spread over the workers.
    pub(crate) fn add_uplink(&self) -> ExtraLoad<'_> {
        self.0.fetch_add(UPLINK, Ordering::Relaxed);
        ExtraLoad(self, UPLINK)
    }

    /// Lets the worker block on the disk if it has exactly one connection. Until the guard is
    /// dropped, new connections go to other workers.
    pub(crate) fn block_if_alone(&self) -> Option<ExtraLoad<'_>> {
        let blocked = self.0.compare_exchange(1, 1 + BUSY, Ordering::Relaxed, Ordering::Relaxed);
        blocked.is_ok().then(|| ExtraLoad(self, BUSY))
    }
}

/// Load of a worker besides its connections. It ends when this is dropped.
pub(crate) struct ExtraLoad<'a>(&'a WorkerLoad, usize);

impl Drop for ExtraLoad<'_> {
    fn drop(&mut self) {
        self.0.0.fetch_sub(self.1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::common::limits::budget::tests::tenants;

    #[test]
    fn blocked_work_of_a_bucket_leaves_threads_to_another() {
        let (pool, [busy, quiet]) = (ThreadPool::new("test", 8), tenants());
        let disk = Arc::new(parking_lot::Mutex::new(()));
        let stalled = disk.lock();
        let threads = std::iter::from_fn(|| pool.thread(busy).now_or_never());
        let block = |thread: Thread<'_>| {
            let disk = Arc::clone(&disk);
            thread.run(move || drop(disk.lock()))
        };
        assert_eq!(threads.map(block).count(), 6);
        let work = pool.thread(quiet).now_or_never().unwrap().run(|| 7);
        assert_eq!(pool.runtime.block_on(work).unwrap(), 7);
        drop(stalled);
    }

    #[test]
    fn a_worker_waits_for_the_disk_only_with_one_connection_and_beside_another_worker() {
        let load = WorkerLoad::new(2);
        assert!(load.block_if_alone().is_none(), "there is no connection");
        load.add();
        let blocked = load.block_if_alone().unwrap();
        assert!(load.get() > 1_000_000, "it gets no new connection");
        assert!(load.block_if_alone().is_none());
        load.add();
        drop(blocked);
        assert_eq!(load.get(), 2);
        assert!(load.block_if_alone().is_none(), "another connection would wait");
        load.remove();
        assert!(load.block_if_alone().is_some());

        let only = WorkerLoad::new(1);
        only.add();
        assert!(only.block_if_alone().is_none());
    }
}

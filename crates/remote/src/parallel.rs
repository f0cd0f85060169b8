//! Runs blocking requests side by side.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use headwater_format::error::Result;
use parking_lot::{Condvar, Mutex};

/// Calls `work` for each item, on at most `threads` threads including the caller's. Returns the
/// results in the order of the items. No further item is started after an error.
pub(crate) fn map<I: Sync, O: Send>(
    items: &[I],
    threads: usize,
    work: impl Fn(&I) -> Result<O> + Sync,
) -> Result<Vec<O>> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(Vec::with_capacity(items.len()));
    run_on(threads.min(items.len()), &|| {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(at) else { return };
            let result = work(item).inspect_err(|_| next.store(items.len(), Ordering::Relaxed));
            results.lock().push((at, result));
        }
    });
    let mut results = results.into_inner();
    results.sort_unstable_by_key(|(at, _)| *at);
    results.into_iter().map(|(_, result)| result).collect()
}

fn run_on(threads: usize, work: &(dyn Fn() + Sync)) {
    thread::scope(|scope| {
        for _ in 1..threads {
            // If the system refuses a thread, the others do its share.
            drop(thread::Builder::new().name("store_request".to_owned()).spawn_scoped(scope, work));
        }
        work();
    });
}

/// The first number from `low` on that does not exist. The numbers that exist must have no gaps.
/// The search tries increasing distances, and then narrows the range, several numbers at a time.
pub(crate) fn first_missing(
    mut low: u64,
    threads: usize,
    exists: impl Fn(u64) -> Result<bool> + Sync,
) -> Result<u64> {
    const TRIES: u64 = 8;
    let (mut missing, mut step, mut tries) = (None, 1, 1);
    while missing != Some(low) {
        if let Some(missing) = missing {
            tries = TRIES.min(missing - low);
            step = (missing - low) / tries;
        }
        let numbers: Vec<_> = (1..=tries).map(|at| low + at * step - 1).collect();
        let found = map(&numbers, threads, |number| exists(*number))?;
        let existing = found.iter().take_while(|exists| **exists).count();
        low += existing as u64 * step;
        missing = numbers.get(existing).copied().or(missing);
        (step, tries) = (step * tries, TRIES.min(tries * 2));
    }
    Ok(low)
}

/// Limits how many threads do something at a time.
pub(crate) struct Semaphore {
    free: Mutex<usize>,
    released: Condvar,
}

impl Semaphore {
    pub(crate) fn new(permits: usize) -> Self {
        Self { free: Mutex::new(permits), released: Condvar::new() }
    }

    /// Runs `work` with a permit. `None` if none becomes free within `timeout`.
    pub(crate) fn run<T>(&self, timeout: Duration, work: impl FnOnce() -> T) -> Option<T> {
        let mut free = self.free.lock();
        self.released.wait_while_for(&mut free, |free| *free == 0, timeout);
        *free = free.checked_sub(1)?;
        drop(free);
        let result = work();
        *self.free.lock() += 1;
        self.released.notify_one();
        Some(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_missing_number_is_found_with_few_requests() {
        for end in (5..700).chain([1_000_000, 1 << 40]) {
            let requests = AtomicUsize::new(0);
            let found = first_missing(5, 1, |number| {
                requests.fetch_add(1, Ordering::Relaxed);
                Ok(number < end)
            });
            assert_eq!(found.unwrap(), end);
            assert!(requests.into_inner() <= 1 + 8 * (end - 4).ilog2() as usize, "{end}");
        }
    }
}

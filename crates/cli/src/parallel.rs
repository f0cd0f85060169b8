//! Works on many streams at a time, so that their writes share the server's commits.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::thread;

use crate::failure::Outcome;

/// Runs `work` for `items` on up to `threads` threads, and calls `finish` with the results in the
/// order of `items`. After its first failure no more work begins, and work that has begun is still
/// finished.
pub(crate) fn in_order<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> R + Sync,
    mut finish: impl FnMut(&T, R) -> Outcome,
) -> Outcome {
    let (next, (sender, results)) = (AtomicUsize::new(0), mpsc::channel());
    thread::scope(|scope| {
        for sender in std::iter::repeat_n(sender, threads.min(items.len())) {
            let (next, work) = (&next, &work);
            scope.spawn(move || {
                let taken = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
                let mut taken = taken.take_while(|index| *index < items.len());
                taken.all(|index| sender.send((index, work(&items[index]))).is_ok());
            });
        }
        let (mut early, mut finished, mut outcome) = (BTreeMap::new(), 0, Ok(()));
        for (index, result) in results {
            early.insert(index, result);
            while let Some(result) = early.remove(&finished) {
                outcome = outcome.and(finish(&items[finished], result));
                finished += 1;
            }
            if outcome.is_err() {
                next.store(items.len(), Ordering::Relaxed);
            }
        }
        outcome
    })
}

/// Limits how many threads do something at a time.
pub(crate) struct Semaphore {
    free: Mutex<usize>,
    released: Condvar,
}

/// A permit of a [`Semaphore`], which is returned when it is dropped.
pub(crate) struct Permit<'a>(&'a Semaphore);

impl Semaphore {
    pub(crate) fn new(permits: usize) -> Self {
        Self { free: Mutex::new(permits), released: Condvar::new() }
    }

    pub(crate) fn acquire(&self) -> Permit<'_> {
        let free = self.free.lock().unwrap_or_else(PoisonError::into_inner);
        *self
            .released
            .wait_while(free, |free| *free == 0)
            .unwrap_or_else(PoisonError::into_inner) -= 1;
        Permit(self)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        *self.0.free.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        self.0.released.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;
    use crate::failure::Failure;

    #[test]
    fn all_threads_work_at_once_and_results_keep_their_order() {
        let (items, all_at_once) = ((0..64).collect::<Vec<_>>(), Barrier::new(16));
        let work = |item: &u32| (all_at_once.wait(), item * 2).1;
        let mut results = Vec::new();
        let finish = |item: &u32, result| {
            results.push((*item, result));
            if *item == 63 { Err(Failure::BrokenPipe) } else { Ok(()) }
        };
        assert!(in_order(&items, 16, work, finish).is_err());
        assert_eq!(results, (0..64).map(|item| (item, item * 2)).collect::<Vec<_>>());
    }
}

//! Overlaps work: that on many streams, so that their writes share the server's commits, and the
//! reading and the writing of one.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Condvar, Mutex, PoisonError, mpsc};
use std::thread;

use crate::failure::{Failure, Outcome};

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

/// Runs `consume` on another thread for each item that `produce` passes on. Passing an item waits
/// until the previous one is consumed. A failure of `consume` ends both, and takes precedence.
pub(crate) fn pipeline<T: Send, R>(
    produce: impl FnOnce(&dyn Fn(T) -> Outcome) -> Result<R, Failure>,
    consume: impl FnMut(T) -> Outcome + Send,
) -> Result<R, Failure> {
    thread::scope(|scope| {
        let (sender, items) = mpsc::sync_channel(0);
        let consumer = scope.spawn(|| items.into_iter().try_for_each(consume));
        let produced = produce(&move |item| sender.send(item).or(Err(Failure::BrokenPipe)));
        consumer.join().unwrap_or_else(|panic| resume_unwind(panic)).and(produced)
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

    #[test]
    fn a_pipeline_ends_with_the_failure_of_either_side() {
        let mut consumed = Vec::new();
        let produce = |pass: &dyn Fn(u8) -> Outcome| (0..=u8::MAX).try_for_each(pass);
        let outcome = pipeline(produce, |item| {
            consumed.push(item);
            if item == 2 { Err(Failure::Interrupted(1)) } else { Ok(()) }
        });
        assert!(matches!(outcome, Err(Failure::Interrupted(1))));
        assert_eq!(consumed, [0, 1, 2]);

        let produce = |pass: &dyn Fn(u8) -> Outcome| pass(3).and(Err(Failure::Interrupted(2)));
        let outcome: Outcome = pipeline(produce, |item| {
            consumed.push(item);
            Ok(())
        });
        assert!(matches!(outcome, Err(Failure::Interrupted(2))));
        assert_eq!(consumed, [0, 1, 2, 3]);
    }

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

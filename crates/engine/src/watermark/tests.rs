use std::sync::atomic::AtomicUsize;
use std::task::Wake;

use super::*;

/// Counts how often it was woken.
#[derive(Default)]
struct Counter(AtomicUsize);

impl Counter {
    fn count(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

impl Wake for Counter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn counter() -> (Arc<Counter>, Waker) {
    let counter = Arc::new(Counter::default());
    (Arc::clone(&counter), Waker::from(counter))
}

fn poll<F: Future + Unpin>(future: &mut F, waker: &Waker) -> Poll<F::Output> {
    Pin::new(future).poll(&mut Context::from_waker(waker))
}

#[test]
fn an_advance_wakes_each_thread_once_and_then_only_due_waiters() {
    let watermark = DurableWatermark::new(Lsn(0));
    let mut dispatcher = watermark.register_thread().unwrap();
    let (woken, pump_waker) = counter();
    assert!(poll(&mut dispatcher, &pump_waker).is_pending());
    // Not in the order of their positions.
    let mut tasks: Vec<_> = [3, 1, 2, 1]
        .map(|lsn| (lsn, CommitWaiter::new(&watermark, Lsn(lsn)), counter()))
        .into_iter()
        .collect();
    for (_, waiter, (_, waker)) in &mut tasks {
        assert!(poll(waiter, waker).is_pending());
    }
    watermark.advance(Lsn(1));
    watermark.advance(Lsn(2));
    assert_eq!(woken.count(), 1, "the dispatcher has not looked in between");
    assert!(tasks.iter().all(|(_, _, (woken, _))| woken.count() == 0));
    assert!(poll(&mut dispatcher, &pump_waker).is_pending());
    for (lsn, waiter, (woken, waker)) in &mut tasks {
        assert_eq!(woken.count(), usize::from(*lsn <= 2), "{lsn}");
        assert_eq!(poll(waiter, waker).is_ready(), *lsn <= 2, "{lsn}");
    }
    watermark.advance(Lsn(3));
    assert_eq!(woken.count(), 2);
}

#[test]
fn an_advance_below_all_waiters_wakes_no_thread() {
    let watermark = DurableWatermark::new(Lsn(0));
    let mut dispatcher = watermark.register_thread().unwrap();
    let (woken, waker) = counter();
    assert!(poll(&mut dispatcher, &waker).is_pending());
    let mut waiter = CommitWaiter::new(&watermark, Lsn(5));
    assert!(poll(&mut waiter, &counter().1).is_pending());
    watermark.advance(Lsn(4));
    assert_eq!(woken.count(), 0);
}

#[test]
fn a_waiter_polled_repeatedly_is_queued_once() {
    let watermark = DurableWatermark::new(Lsn(0));
    let (woken, waker) = counter();
    let mut waiter = CommitWaiter::new(&watermark, Lsn(1));
    for _ in 0..100 {
        assert!(poll(&mut waiter, &waker).is_pending());
    }
    assert_eq!(watermark.queues[WAKE_QUEUES_MAX].inner.lock().waiting.len(), 1);
    watermark.advance(Lsn(1));
    assert_eq!(woken.count(), 1);
}

#[test]
fn a_dropped_waiter_is_removed_by_the_next_advance() {
    let watermark = DurableWatermark::new(Lsn(0));
    for lsn in 1..=100 {
        let mut waiter = CommitWaiter::new(&watermark, Lsn(lsn));
        assert!(poll(&mut waiter, &counter().1).is_pending());
        drop(waiter);
        watermark.advance(Lsn(lsn));
        assert!(watermark.queues[WAKE_QUEUES_MAX].inner.lock().waiting.is_empty());
    }
}

#[test]
fn a_task_that_moved_to_another_waker_is_woken_by_that_one() {
    let watermark = DurableWatermark::new(Lsn(0));
    let (first, second) = (counter(), counter());
    let mut waiter = CommitWaiter::new(&watermark, Lsn(1));
    assert!(poll(&mut waiter, &first.1).is_pending());
    assert!(poll(&mut waiter, &second.1).is_pending());
    watermark.advance(Lsn(1));
    assert_eq!(second.0.count(), 1);
}

#[test]
fn stopping_the_log_fails_only_waiters_above_the_watermark() {
    let watermark = DurableWatermark::new(Lsn(1));
    let (woken, waker) = counter();
    let mut late = CommitWaiter::new(&watermark, Lsn(2));
    assert!(poll(&mut late, &waker).is_pending());
    watermark.stop();
    assert_eq!(woken.count(), 1);
    assert!(matches!(poll(&mut late, &waker), Poll::Ready(Err(_))));
    assert!(late.check().is_err());
    assert!(matches!(
        poll(&mut CommitWaiter::new(&watermark, Lsn(1)), &waker),
        Poll::Ready(Ok(()))
    ));
}

#[test]
fn a_waiter_on_an_unregistered_thread_is_woken_directly_by_advance() {
    let watermark = DurableWatermark::new(Lsn(0));
    let dispatcher = watermark.register_thread().unwrap();
    let (woken, waker) = counter();
    let other = thread::scope(|scope| {
        scope
            .spawn(|| {
                let mut waiter = CommitWaiter::new(&watermark, Lsn(1));
                assert!(poll(&mut waiter, &waker).is_pending());
                watermark.queue_no()
            })
            .join()
            .unwrap()
    });
    assert_eq!((watermark.queue_no(), other), (dispatcher.no, QueueNo(WAKE_QUEUES_MAX)));
    watermark.advance(Lsn(1));
    assert_eq!(woken.count(), 1);
}

#[test]
fn each_thread_has_one_wake_queue_up_to_the_maximum() {
    let watermark = DurableWatermark::new(Lsn(0));
    assert_eq!(watermark.register_thread().unwrap().no, watermark.register_thread().unwrap().no);
    thread::scope(|scope| {
        for _ in 1..WAKE_QUEUES_MAX {
            scope.spawn(|| assert!(watermark.register_thread().is_some())).join().unwrap();
        }
        scope.spawn(|| assert!(watermark.register_thread().is_none())).join().unwrap();
    });
}

#[test]
#[should_panic = "the watermark never goes back, but would go from 5 to 4"]
fn the_watermark_does_not_go_back() {
    DurableWatermark::new(Lsn(5)).advance(Lsn(4));
}

#[test]
#[should_panic = "a commit publishes each LSN after the watermark once"]
fn a_commit_that_lacks_a_group_is_not_published() {
    DurableWatermark::new(Lsn(5)).assert_next([Lsn(6), Lsn(8)].into_iter(), Lsn(8));
}

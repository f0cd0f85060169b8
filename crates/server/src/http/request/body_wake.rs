//! Saves an HTTP/1.1 connection one poll for each request with a body.
//!
//! When a handler takes a piece of a body, hyper wakes the task of the connection, so that it reads
//! the next piece. After the last piece there is nothing to read. So hyper gets a waker whose call
//! the handler can hold back until it knows whether the body goes on.

use std::cell::Cell;
use std::sync::Arc;
use std::task::{Wake, Waker};

thread_local! {
    /// Whether this thread holds back the next wake of a connection.
    static HOLDS: Cell<bool> = const { Cell::new(false) };
    static HELD: Cell<Option<Waker>> = const { Cell::new(None) };
}

struct ConnectionWaker(Waker);

/// The waker with which hyper is polled in `task`.
pub(crate) fn connection_waker(task: &Waker) -> Waker {
    Waker::from(Arc::new(ConnectionWaker(task.clone())))
}

/// Runs `take`. If that wakes a connection, the wake is left to the caller, who gets its waker.
pub(super) fn hold_wake<T>(take: impl FnOnce() -> T) -> (T, Option<Waker>) {
    /// Also ends the holding after a panic.
    struct Holding;

    impl Drop for Holding {
        fn drop(&mut self) {
            HOLDS.set(false);
        }
    }

    let _holding = Holding;
    HOLDS.set(true);
    (take(), HELD.take())
}

impl Wake for ConnectionWaker {
    fn wake(self: Arc<Self>) {
        if HOLDS.replace(false) { HELD.set(Some(self.into())) } else { self.0.wake_by_ref() }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[derive(Default)]
    struct Task(AtomicUsize);

    impl Wake for Task {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn only_the_first_wake_on_the_same_thread_is_held_back() {
        let task = Arc::<Task>::default();
        let wakes = || task.0.load(Ordering::Relaxed);
        let waker = connection_waker(&Arc::clone(&task).into());
        let ((), held) = hold_wake(|| {
            std::thread::scope(|scope| drop(scope.spawn(|| waker.wake_by_ref())));
            assert_eq!(wakes(), 1);
            waker.wake_by_ref();
            assert_eq!(wakes(), 1);
            waker.wake_by_ref();
            assert_eq!(wakes(), 2);
        });
        held.unwrap().wake();
        assert_eq!(wakes(), 3);

        assert!(hold_wake(|| ()).1.is_none());
        waker.wake();
        assert_eq!(wakes(), 4);
    }
}

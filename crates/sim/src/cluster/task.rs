//! Coroutines with stacks. They let blocking code wait for simulated time, all on one thread.

use std::cell::{Cell, RefCell};
use std::ptr::NonNull;

use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, Yielder};

/// Simulated time.
pub(super) type Micros = u64;
pub(super) const MS: Micros = 1_000;
pub(super) const SECOND: Micros = 1_000 * MS;

thread_local! {
    /// The yielder of the running task.
    static RUNNING: Cell<Option<NonNull<Yielder<(), Micros>>>> = const { Cell::new(None) };
    /// The stacks of ended tasks. A new one would cost system calls and page faults.
    static STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
}

/// A simulated thread. Dropping it unwinds its stack.
pub(super) struct Task(Option<Coroutine<(), Micros, ()>>);

/// Clears [`RUNNING`] when a task returns or panics.
struct Running;

impl Task {
    pub(super) fn new(work: impl FnOnce() + 'static) -> Self {
        let stack = STACKS.with_borrow_mut(Vec::pop).unwrap_or_default();
        Self(Some(Coroutine::with_stack(stack, |yielder, ()| {
            let _running = Running;
            RUNNING.set(Some(NonNull::from(yielder)));
            work();
        })))
    }

    /// Runs the task until it sleeps, and returns for how long. `None` if it has ended.
    pub(super) fn resume(&mut self) -> Option<Micros> {
        self.0.as_mut()?.resume(()).as_yield()
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        if let Some(mut coroutine) = self.0.take() {
            coroutine.force_unwind();
            STACKS.with_borrow_mut(|stacks| stacks.push(coroutine.into_stack()));
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        RUNNING.set(None);
    }
}

/// Whether the caller is a task. The threads of recovery are none.
pub(super) fn can_sleep() -> bool {
    RUNNING.get().is_some()
}

/// Suspends the calling task.
#[expect(unsafe_code, reason = "the code under test cannot pass the yielder on")]
pub(super) fn sleep(duration: Micros) {
    let yielder = RUNNING.take().expect("only tasks sleep");
    // SAFETY: The pointer is set only while its task runs, and a yielder lives as long as its task.
    unsafe { yielder.as_ref() }.suspend(duration);
    RUNNING.set(Some(yielder));
}

/// Suspends the calling task until `is_done`.
pub(super) fn wait_until(is_done: impl Fn() -> bool) {
    while !is_done() {
        sleep(10 * MS);
    }
}

//! The notifier thread: distributes changes, so that followers are woken soon after a commit.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::oneshot;

use crate::abort::AbortOnPanic;
use crate::engine::Engine;

/// The pause after a batch of changes. While clients write, their changes are collected this long.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// The running thread. Dropping this stops it, and waits for its end.
pub(crate) struct Notifier(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Notifier {
    pub(crate) fn start(engine: Arc<Engine>) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("notifier".to_owned()).spawn(move || {
            let _needed = AbortOnPanic::new("the notifier thread");
            runtime.block_on(async {
                tokio::select! {
                    () = run(&engine) => {}
                    _ = stopped => {}
                }
            });
        })?;
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for Notifier {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _aborts_after_a_panic = thread.join().is_err();
        }
    }
}

async fn run(engine: &Engine) {
    loop {
        engine.distribute_changes();
        tokio::time::sleep(BATCH_INTERVAL).await;
        engine.notifier_work().await;
    }
}

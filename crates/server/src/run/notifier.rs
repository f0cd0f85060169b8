//! The notifier thread: distributes the changes of commits, drives subscriptions, and sends their
//! webhooks. No request waits for it.

use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use headwater_engine::Engine;
use headwater_os::abort::AbortOnPanic;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::node::wake::webhook::WebhookSender;

/// The pause after a batch of changes. While clients write, their changes are collected this long.
const BATCH_INTERVAL: Duration = Duration::from_millis(10);

/// The same while a claim waits for a stream of a pool.
const CLAIM_BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// The shortest time between two rounds of webhooks. A busy stream thus causes a few wakes with
/// many messages each, however fast its receiver is.
const WEBHOOK_INTERVAL: Duration = Duration::from_millis(50);

/// How often timers are checked while nothing changes.
const TIMER_INTERVAL: Duration = Duration::from_millis(40);

/// The running thread. Dropping this stops it, and waits for its end.
pub(crate) struct Notifier(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Notifier {
    pub(crate) fn start(engine: Arc<Engine>, sender: WebhookSender) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let thread = thread::Builder::new().name("notifier".to_owned()).spawn(move || {
            let _needed = AbortOnPanic::new("the notifier thread");
            runtime.block_on(async {
                tokio::select! {
                    () = run(Arc::clone(&engine), Arc::new(sender)) => {}
                    _ = stopped => {}
                }
            });
            // Webhooks in flight are cut off, and sent again after the next start. A lookup of a
            // host cannot be cancelled, so this does not wait for it.
            runtime.shutdown_background();
            engine.subscriptions.stop();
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

async fn run(engine: Arc<Engine>, sender: Arc<WebhookSender>) {
    let mut next_round = Instant::now();
    loop {
        let has_claims = engine.subscriptions.has_waiting_claims();
        let batch_ends =
            Instant::now() + if has_claims { CLAIM_BATCH_INTERVAL } else { BATCH_INTERVAL };
        sender.close_idle_connections();
        engine.distribute_changes();
        while engine.subscriptions.drive() && Instant::now() < batch_ends {
            tokio::task::yield_now().await;
        }
        if Instant::now() >= next_round {
            while let Some(delivery) = engine.subscriptions.next_delivery() {
                next_round = Instant::now() + WEBHOOK_INTERVAL;
                let (engine, sender) = (Arc::clone(&engine), Arc::clone(&sender));
                tokio::spawn(async move {
                    // After a panic, the delivery would keep its slot for ever.
                    let _needed = AbortOnPanic::new("the delivery of a webhook");
                    sender.deliver(&engine, delivery).await;
                });
            }
        }
        if Instant::now() < batch_ends {
            tokio::time::sleep_until(batch_ends).await;
            let _idle =
                tokio::time::timeout(idle_wait(&engine), engine.notifier_work()).await.is_err();
        } else {
            tokio::task::yield_now().await;
        }
    }
}

/// While a claim waits, the wait ends at the next timer, so that an alarm rings on time. Otherwise,
/// timers that are close together share a step, and so a commit.
fn idle_wait(Engine { subscriptions, .. }: &Engine) -> Duration {
    let exact = subscriptions.has_waiting_claims().then(|| subscriptions.until_next_timer());
    exact.flatten().map_or(TIMER_INTERVAL, |wait| wait.min(TIMER_INTERVAL))
}

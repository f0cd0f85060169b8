//! The answers that this process is writing, for a graceful stop.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::timeout;

use super::progress::Progress;
use super::{AsyncAnswer, EndReason, STOP_WAIT, wish_for};
use crate::bucket::AsyncBucket;
use crate::stream::AsyncStream;

static RUNNING: Mutex<BTreeMap<u64, Running>> = Mutex::new(BTreeMap::new());

#[derive(Clone)]
struct Running {
    bucket_url: String,
    wish: watch::Sender<Option<EndReason>>,
    progress: watch::Receiver<Progress>,
}

/// Keeps an answer among the running ones.
pub(super) struct Registration(u64);

impl Registration {
    pub(super) fn new(stream: &AsyncStream, answer: &AsyncAnswer) -> Self {
        let bucket_url = format!("{}{}", stream.session.settings.url, stream.path.scope);
        let (wish, progress) = (answer.wish.clone(), answer.progress.clone());
        let mut running = RUNNING.lock();
        let number = running.last_key_value().map_or(0, |(last, _)| last + 1);
        running.insert(number, Running { bucket_url, wish, progress });
        Self(number)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        RUNNING.lock().remove(&self.0);
    }
}

impl AsyncBucket {
    /// Waits for the answers that this process writes to the bucket. After `limit`, it ends the
    /// rest with [`EndReason::Interrupted`], and waits at most 2 seconds for that.
    pub async fn drain_answers(&self, limit: Duration) {
        if timeout(limit, self.until_no_answer_runs()).await.is_err() {
            for answer in self.running_answers() {
                wish_for(&answer.wish, EndReason::Interrupted);
            }
            drop(timeout(STOP_WAIT, self.until_no_answer_runs()).await);
        }
    }

    /// A request that was accepted before the stop can start another answer.
    async fn until_no_answer_runs(&self) {
        while let Some(answers) = Some(self.running_answers()).filter(|all| !all.is_empty()) {
            for Running { mut progress, .. } in answers {
                drop(progress.wait_for(Progress::has_ended).await);
            }
        }
    }

    fn running_answers(&self) -> Vec<Running> {
        let url = format!("{}{}", self.session.settings.url, self.path);
        let runs = |it: &&Running| it.bucket_url == url && !it.progress.borrow().has_ended();
        RUNNING.lock().values().filter(runs).cloned().collect()
    }
}

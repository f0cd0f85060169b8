//! Reports the bytes that a standby has sent to readers, for the usage of their buckets.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::Standby;
use super::link::Link;

/// The time between two reports of a node.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// How long the last report may delay a stop.
const LAST_REPORT_TIMEOUT: Duration = Duration::from_secs(1);

/// The attempts of the last report. The owner refuses one if keys or buckets have just changed.
const LAST_REPORT_ATTEMPTS: usize = 3;

impl Standby {
    /// Reports periodically until this node is the owner. The workers take turns.
    pub(super) async fn keep_reporting_reads(self: Arc<Self>) {
        while self.cluster.engine().is_none() {
            let _turn = self.cluster.reporting.lock().await;
            sleep(REPORT_INTERVAL).await;
            self.report_reads().await;
        }
        self.report_reads().await;
    }

    /// Reports when a worker has drained.
    pub(crate) async fn report_last_reads(&self) {
        let reporting = async {
            for _ in 0..LAST_REPORT_ATTEMPTS {
                if self.report_reads().await {
                    break;
                }
            }
        };
        let _lost = timeout(LAST_REPORT_TIMEOUT, reporting).await.is_err();
    }

    /// Returns false if counts may be left.
    async fn report_reads(&self) -> bool {
        let (access, link) = (&self.cluster.access, self.link.borrow().clone());
        match (self.cluster.engine(), link) {
            (Some(engine), _) => {
                self.cluster.reads.hand_over(engine, access);
                true
            }
            (None, Link::Up(client)) if client.is_usable() => {
                self.cluster.reads.report(&client, access).await
            }
            (None, _) => false,
        }
    }
}

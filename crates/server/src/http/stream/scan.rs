//! Runs the engine's scans of all streams, a few at a time.

use std::sync::Arc;
use std::time::Duration;

use headwater_engine::Engine;

use crate::http::App;
use crate::http::response::blocking::blocking;
use crate::http::response::respond::Failure;

/// The most concurrent scans. Each one keeps a core busy.
pub(crate) const SCANS_MAX: usize = 1;

/// How long a request waits for earlier scans.
const WAIT_MAX: Duration = Duration::from_secs(10);

impl App {
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        scan: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let turn = tokio::time::timeout(WAIT_MAX, Arc::clone(&self.scans).acquire_owned()).await;
        let Ok(Ok(permit)) = turn else {
            let detail = "Too many requests wait for a scan of all streams.";
            return Err(Failure::busy(detail, SCANS_MAX as u64));
        };
        let engine = Arc::clone(&self.engine);
        blocking(move || {
            let _until_done = permit;
            Ok(scan(&engine))
        })
        .await
    }
}

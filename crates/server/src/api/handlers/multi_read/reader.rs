//! What a multi-stream read keeps from one page to the next.

use std::sync::Arc;

use headwater_core::ids::BucketId;
use headwater_uplink::wire::Tokens;

use super::source::Source;
use super::sources::Sources;
use crate::api::App;
use crate::common::metrics::busiest::Traffic;
use crate::http::Head;
use crate::node::EngineHandle;
use crate::node::permissions::CheckedRead;

/// The streams of a response, and what reads them.
pub(super) struct Reader {
    pub(super) engine: EngineHandle,
    pub(super) app: Arc<App>,
    pub(super) bucket: BucketId,
    pub(super) sources: Sources,
    /// Whether JSON entries have the time of each message.
    pub(super) with_times: bool,
}

impl Reader {
    /// A reader whose entries have no times.
    pub(super) fn new(
        engine: &EngineHandle,
        app: &Arc<App>,
        bucket: &BucketId,
        reads: impl Iterator<Item = CheckedRead>,
    ) -> Self {
        Self {
            engine: engine.clone(),
            app: Arc::clone(app),
            bucket: bucket.clone(),
            sources: Sources::new(reads.map(|read| Source::new(&app.telemetry, read)).collect()),
            with_times: false,
        }
    }

    /// The number of streams that were not denied. Only valid before the first page.
    pub(super) fn permitted(&self) -> usize {
        self.sources.iter().filter(|source| source.is_new()).count()
    }

    /// Counts each stream among the busiest ones, and the `streams` with messages in the rate
    /// limit. Later requests wait for missing tokens.
    pub(super) async fn count_streams(&self, head: &Head, streams: usize) {
        for source in self.sources.iter() {
            self.app
                .telemetry
                .count_part(source.name(), Traffic { requests: 1, ..Traffic::default() });
        }
        if streams > 1 {
            let (access, tokens) = (&self.app.access, Tokens::Reads(streams));
            // A standby that has lost its owner still sends the page.
            drop(self.engine.take_tokens(access, head, Some(&self.bucket), tokens).await);
        }
    }
}

//! Logs that streams refuse new producers. Some clients drop such an append without an error, so
//! the operator may have no other sign of it.

use headwater_core::ids::StreamName;
use headwater_core::refusal::Refusal;

use super::Writer;

impl Writer {
    /// Logs `refusal` if it is for the limit of producers. No shard may be locked.
    #[cold]
    pub(super) fn report_if_key_refused(&self, name: &StreamName, refusal: &Refusal) {
        let Refusal::ProducerLimit { limit, lowered_at } = *refusal else { return };
        if !self.refused_keys.lock().is_due(name.key(), self.clock.now().node) {
            return;
        }
        let remedy = if lowered_at.is_some() {
            "the streams take 80 % of their memory, or keys take half of it; raise --memory, or \
             set --max-producers"
        } else {
            "set a higher --max-producers, or let the writers reuse their Producer-Id"
        };
        tracing::warn!(
            code = "PRODUCER_LIMIT",
            stream = name.key(),
            limit,
            "a stream refuses appends with a new producer or idempotency key: {remedy}"
        );
    }
}

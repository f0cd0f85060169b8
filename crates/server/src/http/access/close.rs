//! Warns of a close that the level 0.11 of `--defaults` would refuse.

use headwater_core::ids::StreamName;

use super::Access;
use crate::auth::Principal;

impl Access {
    /// Logs that `sender` closes the stream `name` without the action `create`, unless it has done
    /// so recently.
    pub(crate) fn warn_of_close(&self, sender: &Principal, name: &StreamName) {
        let credential = (sender.key_id(), sender.user());
        if self.close_warnings.lock().is_due(credential, self.source.now().node) {
            tracing::warn!(
                stream = name.key(),
                credential = sender.kind_name(),
                key_id = sender.key_id().map(tracing::field::display),
                subject = sender.subject(),
                "a credential without the action create closes a stream; defaults = \"0.11\" \
                 would refuse that"
            );
        }
    }
}

//! Recognises a copy that an earlier run has begun and not finished.
//!
//! A copy gets its messages, its snapshot and its rule, and is closed, in this order. Its
//! `Stream-Copy-Of` names the original.

use headwater_offline_commands::StreamMetadata;

use crate::copy::original::Original;
use crate::copy::stream_reader::StreamReader;
use crate::copy::stream_writer::PENDING_RULE;

/// Whether `copy` is in a state that a restore of `stream` passes through. Its messages are not
/// compared. `rule` is that of the finished copy.
pub(super) fn is_unfinished(
    copy: &StreamReader<'_>,
    stream: &StreamMetadata,
    original: &Original,
    rule: Option<&str>,
) -> bool {
    let is_own = copy.source_incarnation() == original.incarnation.as_deref();
    let Some(tail) = copy.tail().filter(|tail| *tail <= stream.tail.0) else { return false };
    if !is_own || copy.is_closed() {
        return false;
    }
    let snapshot = stream.application_snapshot().map(|snapshot| snapshot.offset.0);
    let is_rule_pending = copy.retention_rule() == Some(PENDING_RULE);
    let lacks_content = tail < stream.tail.0 || copy.snapshot_offset() != snapshot;
    if lacks_content {
        return copy.snapshot_offset().is_none()
            && copy.retained() == original.retained()
            && (is_rule_pending || copy.retention_rule().is_none());
    }
    // Without the pending rule, a missing one is taken as removed by the user.
    if copy.retention_rule() == rule { stream.closed } else { is_rule_pending }
}

//! Measures how much the server writes, and in which form.

use headwater_core::ids::NodeTime;

use crate::Log;

/// The server is idle if its log has grown by at most this many bytes in [`PERIOD_MS`].
pub(super) const IDLE_BYTES_MAX: u64 = 1 << 20;
pub(super) const PERIOD_MS: u64 = 10_000;

/// Appends are short if the log has one in this many bytes.
const SHORT_APPEND_BYTES: u64 = 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    Idle,
    /// Such as the deltas of chats.
    ShortAppends,
    LongAppends,
}

/// How much the log has got.
#[derive(Clone, Copy, Default)]
pub(super) struct Written {
    pub(super) bytes: u64,
    appends: u64,
}

impl Written {
    pub(super) fn so_far(log: &Log) -> Self {
        Self { bytes: log.store.log_bytes_written(), appends: log.store.appends_written() }
    }

    pub(super) fn since(self, earlier: Self) -> Self {
        Self { bytes: self.bytes - earlier.bytes, appends: self.appends - earlier.appends }
    }

    /// The load of a busy server that has written this. Bytes beyond `interval` do not count, so
    /// that long appends only delay the short ones.
    pub(super) fn load(self, interval: u64) -> Load {
        let are_short = self.appends >= self.bytes.min(interval) / SHORT_APPEND_BYTES;
        if are_short { Load::ShortAppends } else { Load::LongAppends }
    }
}

/// Tells an idle server from a busy one.
#[derive(Default)]
pub(super) struct Activity(Option<Period>);

struct Period {
    end: NodeTime,
    /// The bytes of the log at its start.
    written: u64,
    /// Whether the server was idle in the period before, if there was one.
    is_idle: Option<bool>,
}

impl Activity {
    /// `None` until the first period has ended.
    pub(super) fn is_idle(&mut self, now: NodeTime, written: u64) -> Option<bool> {
        let next = |is_idle| Period { end: now.plus(PERIOD_MS), written, is_idle };
        let period = self.0.get_or_insert(next(None));
        if written - period.written > IDLE_BYTES_MAX {
            *period = next(Some(false));
        } else if period.end <= now {
            *period = next(Some(true));
        }
        period.is_idle
    }
}

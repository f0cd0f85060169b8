//! The lifetime of a stream in its state, with renewals (`protocol.md` §14).

use serde::{Deserialize, Serialize};

use super::{Now, Volatile};
use crate::ids::{NodeTime, WallTime};
use crate::lifetime::{ExpiresAt, Ttl};

/// When a stream expires.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub enum Life {
    /// Never.
    #[default]
    Endless,
    /// After a sliding window without reads and writes.
    Ttl {
        /// The window as configured.
        window: Ttl,
        /// The newest recorded renewal.
        renewed_at: NodeTime,
        /// Whether a fork inherited the window from its source.
        inherited: bool,
        /// Volatile: renewals that extend the window without a log entry.
        #[serde(skip)]
        grace: Volatile<Grace>,
    },
    /// At a fixed time.
    Until {
        /// The configured time of the wall clock.
        at: ExpiresAt,
        /// Whether a fork inherited the time from its source.
        inherited: bool,
    },
}

/// Renewals of a TTL window that are not recorded.
#[derive(Debug, Clone, Copy, Default)]
pub struct Grace {
    /// The newest renewal by a read or by recovery.
    pub renewed_at: NodeTime,
    /// The number of connected live readers. While there are any, the window does not run.
    pub readers: u32,
}

/// A time on one of the two clocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deadline {
    /// In node time.
    Node(NodeTime),
    /// In wall clock time.
    Wall(WallTime),
}

impl Life {
    /// A sliding window that begins at `from`.
    pub(crate) fn ttl(window: Ttl, from: NodeTime, inherited: bool) -> Self {
        Self::Ttl { window, renewed_at: from, inherited, grace: Volatile::default() }
    }

    /// The lifetime of a fork that requests none: the same window, restarted, or the same time.
    pub(crate) fn inherited(&self, now: NodeTime) -> Self {
        match self {
            Self::Endless => Self::Endless,
            Self::Ttl { window, .. } => Self::ttl(*window, now, true),
            Self::Until { at, .. } => Self::Until { at: at.clone(), inherited: true },
        }
    }

    /// The sliding window, if there is one.
    pub fn window(&self) -> Option<Ttl> {
        match self {
            Self::Ttl { window, .. } => Some(*window),
            Self::Endless | Self::Until { .. } => None,
        }
    }

    /// The sliding window in milliseconds, if there is one.
    pub fn window_ms(&self) -> Option<u64> {
        self.window().map(Ttl::millis)
    }

    /// The fixed time, if there is one.
    pub fn ends_at(&self) -> Option<&ExpiresAt> {
        match self {
            Self::Until { at, .. } => Some(at),
            Self::Endless | Self::Ttl { .. } => None,
        }
    }

    /// Applies a recorded renewal.
    pub(crate) fn renew(&mut self, at: NodeTime) {
        if let Self::Ttl { renewed_at, .. } = self {
            *renewed_at = (*renewed_at).max(at);
        }
    }

    /// The time at which the stream expires. `None` while it cannot expire.
    pub(crate) fn deadline(&self) -> Option<Deadline> {
        match self {
            Self::Endless => None,
            Self::Ttl { grace, .. } if grace.0.readers > 0 => None,
            Self::Ttl { window, renewed_at, grace, .. } => {
                let from = (*renewed_at).max(grace.0.renewed_at).0;
                // Both ends of the window are rounded down to milliseconds. One more millisecond
                // makes sure that it is not too short.
                let whole = window.millis().saturating_add(1);
                Some(Deadline::Node(NodeTime(from.saturating_add(whole))))
            }
            Self::Until { at, .. } => Some(Deadline::Wall(at.at())),
        }
    }
}

impl Deadline {
    /// Milliseconds until this time. 0 if it has passed.
    pub fn in_ms(self, now: Now) -> u64 {
        match self {
            Self::Node(at) => at.0.saturating_sub(now.node.0),
            Self::Wall(at) => at.0.saturating_sub(now.wall.0),
        }
    }
}

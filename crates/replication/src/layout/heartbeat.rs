//! The heartbeat of an owner: the only object that is overwritten. It holds no acknowledged data.

use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::{Lsn, NodeTime, WallTime};
use headwater_format::error::Result;

use super::record::{self, Writer};

const MAGIC: [u8; 8] = *b"HWATRHBT";

/// The interval of heartbeats in format 1, with default settings.
const FORMAT_1_INTERVAL_MS: u64 = 2_000;

/// What an owner writes regularly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Heartbeat {
    /// The number of earlier heartbeats of this epoch.
    pub count: u64,
    /// The node time of the owner. A successor continues from it.
    pub time: NodeTime,
    /// The wall clock of the owner, for operators.
    pub wall: WallTime,
    /// What the store lacks.
    pub lag: Lag,
    /// Whether the owner has stopped cleanly.
    pub has_stopped: bool,
    /// The time until the next heartbeat, in milliseconds.
    pub interval_ms: u64,
    /// For how long the owner has been serving, in milliseconds. 0 during its failover.
    pub serving_ms: u64,
    /// The number of objects that the store has lost, and that were not uploaded again.
    pub missing_objects: u64,
}

/// How far the store is behind the disk of its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Lag {
    /// The last group that a restore gets, or 0 if that is not known yet.
    pub stored: Lsn,
    /// The age of the oldest acknowledged write that the store lacks, in milliseconds.
    pub ms: u64,
    /// The bytes of frames and files that are still to be uploaded.
    pub bytes: u64,
}

impl Heartbeat {
    /// The prefix of all heartbeats.
    pub const PREFIX: &str = "node/";

    /// The key of the heartbeat in `epoch`.
    pub fn key(epoch: u64) -> String {
        format!("{}{epoch:010}", Self::PREFIX)
    }

    /// The time until the next heartbeat.
    pub fn interval(&self) -> Duration {
        Duration::from_millis(self.interval_ms)
    }

    /// Encodes the heartbeat.
    pub fn encode(&self) -> Bytes {
        let Self { count, time, wall, lag, has_stopped, .. } = *self;
        let mut out = Writer::new(MAGIC);
        for field in [count, time.0, wall.0, lag.stored.0, lag.ms, lag.bytes, has_stopped.into()] {
            out.number(field);
        }
        out.number(self.interval_ms).number(self.serving_ms).number(self.missing_objects);
        out.finish()
    }

    /// Decodes the heartbeat at `key`.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` if a newer program wrote it.
    pub fn decode(key: &str, bytes: &[u8]) -> Result<Self> {
        record::decode(key, bytes, MAGIC, |fields| {
            let is_old = fields.format == 1;
            Some(Self {
                count: fields.number()?,
                time: NodeTime(fields.number()?),
                wall: WallTime(fields.number()?),
                lag: Lag {
                    stored: Lsn(fields.number()?),
                    ms: fields.number()?,
                    bytes: fields.number()?,
                },
                has_stopped: fields.flag()?,
                interval_ms: if is_old { FORMAT_1_INTERVAL_MS } else { fields.number()? },
                serving_ms: if is_old { record::NUMBER_MAX } else { fields.number()? },
                missing_objects: if is_old { 0 } else { fields.number()? },
            })
        })
    }
}

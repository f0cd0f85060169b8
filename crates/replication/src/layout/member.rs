//! The nodes of a cluster have no configured list of each other, yet they and their operators need
//! to know which nodes are running. So each node with `--durable-in` describes itself in a *member*
//! object in the store, and rewrites it every 15 seconds. This module is the format of that object.
//!
//! The object has the node's URL, release, role and load, which operators see. It also has the hash
//! of a secret of the node, by which the owner admits a standby's uplink (its connection to the
//! owner). An owner that nobody reaches any more reads the members to learn whether a standby is
//! running that could replace it.
//!
//! Members do not decide who owns the store, and no stream data depends on them.

use std::time::Duration;

use bytes::Bytes;
use headwater_core::ids::WallTime;
use headwater_format::error::Result;

use super::record::{self, Writer};

const MAGIC: [u8; 8] = *b"HWATRMBR";

/// A node of a cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// The URL at which the other nodes reach it.
    pub url: String,
    /// The hash of a secret of its process.
    pub token_hash: [u8; 32],
    /// The version of its program.
    pub version: String,
    /// The commit that the program was built from.
    pub commit: String,
    /// Its wall clock when it wrote this.
    pub wall: WallTime,
    /// The epoch that it owns, or 0 for a standby.
    pub epoch: u64,
    /// Its open uplinks, to the owner or from standbys. 0 for a standby that is cut off.
    pub uplinks: u64,
    /// What its own clients cause.
    pub load: Load,
}

/// The load of a node. Rates are those since its last report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Load {
    /// Open connections.
    pub connections: u64,
    /// Waiting long-polls and open SSE responses.
    pub live_readers: u64,
    /// Responses a second.
    pub requests_per_second: u64,
    /// Processor time, in percent of one core.
    pub cpu_percent: u64,
}

impl Member {
    /// The prefix of all members.
    pub const PREFIX: &str = "member/";

    /// How often a node writes its object.
    pub const INTERVAL: Duration = Duration::from_secs(15);

    /// The version of this program.
    pub const OWN_VERSION: &str = env!("CARGO_PKG_VERSION");

    /// The key of the member with this id.
    pub fn key(id: u128) -> String {
        format!("{}{id:032x}", Self::PREFIX)
    }

    /// The time since it has written this, by two wall clocks.
    pub fn age(&self, now: WallTime) -> Duration {
        Duration::from_millis(now.0.saturating_sub(self.wall.0))
    }

    /// Whether it has written one of its last three reports.
    pub fn is_responsive(&self, now: WallTime) -> bool {
        self.age(now) <= 3 * Self::INTERVAL
    }

    /// Encodes the member.
    pub fn encode(&self) -> Bytes {
        let Load { connections, live_readers, requests_per_second, cpu_percent } = self.load;
        let mut out = Writer::new(MAGIC);
        out.bytes(self.url.as_bytes()).bytes(&self.token_hash);
        out.bytes(self.version.as_bytes()).bytes(self.commit.as_bytes());
        out.number(self.wall.0).number(self.epoch).number(self.uplinks);
        out.number(connections).number(live_readers);
        out.number(requests_per_second).number(cpu_percent);
        out.finish()
    }

    /// Decodes the member at `key`.
    ///
    /// # Errors
    /// `Corrupt` if it is damaged, `Format` if a newer program wrote it.
    pub fn decode(key: &str, bytes: &[u8]) -> Result<Self> {
        record::decode(key, bytes, MAGIC, |fields| {
            Some(Self {
                url: fields.text()?,
                token_hash: fields.bytes()?.try_into().ok()?,
                version: fields.text()?,
                commit: fields.text()?,
                wall: WallTime(fields.number()?),
                epoch: fields.number()?,
                uplinks: fields.number()?,
                load: Load {
                    connections: fields.number()?,
                    live_readers: fields.number()?,
                    requests_per_second: fields.number()?,
                    cpu_percent: fields.number()?,
                },
            })
        })
    }
}

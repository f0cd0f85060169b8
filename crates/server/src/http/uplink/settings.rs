//! The settings that decide responses. The owner accepts an uplink only if the standby has the same
//! ones, so that clients see one server. Limits for connections and memory are each node's own.

use headwater_uplink::Protocol;

use crate::compared_settings::{self, ComparedBy, ROOT_KEY};
use crate::config::Config;

/// The BLAKE3 context of the hashes.
const CONTEXT: &str = "headwater 2026 shared setting";

/// Their names and hashes.
pub(in crate::http) fn shared_settings(
    config: &Config,
    protocol: Protocol,
) -> Vec<(String, [u8; 32])> {
    compared_settings::texts(config, ComparedBy::Uplink)
        .into_iter()
        .filter(|(name, _)| protocol == Protocol::V1 || *name != ROOT_KEY)
        .map(|(name, text)| (name.to_owned(), blake3::derive_key(CONTEXT, text.as_bytes())))
        .collect()
}

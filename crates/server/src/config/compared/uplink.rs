//! The settings that decide responses. The owner accepts an uplink only if the standby has the same
//! ones, so that clients see one server. Limits for connections and memory are each node's own.

use headwater_uplink::Protocol;

use crate::config::Config;
use crate::config::compared::table::{self, ComparedBy, ROOT_KEY};

/// The BLAKE3 context of the hashes.
const CONTEXT: &str = "headwater 2026 shared setting";

/// The names of the owner's settings that a standby does not share.
pub(crate) fn differing<'a>(
    own: &'a [(String, [u8; 32])],
    of_standby: &'a [(String, [u8; 32])],
) -> Vec<&'a str> {
    let unshared = own.iter().filter(|setting| !of_standby.contains(setting));
    let names = unshared.map(|(name, _)| {
        // A node with a newer setting adds its name to that of an older one.
        let start = format!("{name} or ");
        let mut others = of_standby.iter().map(|(other, _)| other);
        others.find(|other| other.starts_with(&start)).unwrap_or(name).as_str()
    });
    names.collect()
}

/// Their names and hashes.
pub(crate) fn shared_settings(config: &Config, protocol: Protocol) -> Vec<(String, [u8; 32])> {
    table::texts(config, ComparedBy::Uplink)
        .into_iter()
        .filter(|(name, _)| protocol == Protocol::V1 || *name != ROOT_KEY)
        .map(|(name, text)| (name.to_owned(), blake3::derive_key(CONTEXT, text.as_bytes())))
        .collect()
}

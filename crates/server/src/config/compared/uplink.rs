//! The settings that decide responses. The owner accepts an uplink only if the standby has the same
//! ones, so that clients see one server. Limits for connections and memory are each node's own.

#[cfg(test)]
mod tests;

use super::table::ROWS;
use super::values::Values;
use crate::config::Config;

/// The BLAKE3 context of the hashes.
const CONTEXT: &str = "headwater 2026 shared setting";

/// The name of a setting, and the hash of its values.
type Shared = (String, [u8; 32]);

/// What a standby sends to its owner.
pub(crate) fn shared_settings(config: &Config) -> Vec<Shared> {
    values(config).map(|(name, values)| (name.to_owned(), hash(&values))).collect()
}

/// The names of the owner's settings that a standby does not share.
pub(crate) fn differing(config: &Config, of_standby: &[Shared]) -> Vec<String> {
    let own = shared_settings(config).into_iter();
    own.filter(|setting| !of_standby.contains(setting)).map(|(name, _)| name).collect()
}

fn values(config: &Config) -> impl Iterator<Item = (&'static str, Values)> {
    let rows = ROWS.iter().filter(|row| row.is_for_uplink);
    rows.map(|row| (row.name, (row.values)(config).unwrap_or_default()))
}

fn hash(values: &Values) -> [u8; 32] {
    let mut hasher = blake3::Hasher::new_derive_key(CONTEXT);
    for value in values {
        hasher.update(&(value.len() as u64).to_le_bytes()).update(value.as_bytes());
    }
    hasher.finalize().into()
}

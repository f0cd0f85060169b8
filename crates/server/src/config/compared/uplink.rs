//! The settings that decide responses. The owner accepts an uplink only if the standby has the same
//! ones, so that clients see one server. Limits for connections and memory are each node's own.

use headwater_uplink::Protocol;

use super::released;
use super::table::ROWS;
use crate::config::Config;

/// The name of a setting, and the hash of its text.
type Shared = (String, [u8; 32]);

/// What a standby sends to its owner.
pub(crate) fn shared_settings(config: &Config, protocol: Protocol) -> Vec<Shared> {
    let hash = |text: String| blake3::derive_key(released::UPLINK_CONTEXT, text.as_bytes());
    texts(config, protocol).map(|(name, text)| (name.to_owned(), hash(text))).collect()
}

/// The names of the owner's settings that a standby does not share. A standby that is too old to
/// know a setting has its default.
pub(crate) fn differing(config: &Config, protocol: Protocol, of_standby: &[Shared]) -> Vec<String> {
    let defaults = shared_settings(&Config::default(), protocol);
    let differs = |own: Shared| {
        let is_the_same = |other: &str| other == own.0 || released::replaces(other, &own.0);
        match of_standby.iter().find(|(other, _)| is_the_same(other)) {
            Some(other) => (*other != own).then(|| other.0.clone()),
            None => (!defaults.contains(&own)).then_some(own.0),
        }
    };
    shared_settings(config, protocol).into_iter().filter_map(differs).collect()
}

pub(super) fn texts(
    config: &Config,
    protocol: Protocol,
) -> impl Iterator<Item = (&'static str, String)> {
    let rows = ROWS.iter().filter_map(|row| Some((row.name, row.uplink_text(config)?)));
    rows.filter_map(move |row| released::for_uplink(row, config, protocol))
}

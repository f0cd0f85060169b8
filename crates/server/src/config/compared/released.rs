//! What nodes of released versions expect when they compare settings. Nothing here may change, or a
//! rolling upgrade or a split with such a node breaks. A new setting needs nothing here, except for
//! the [`ComparedText`] of a new type.

mod text;
mod types;

use std::collections::BTreeSet;

use headwater_core::values::PRODUCER_LIMIT_LOW;
use headwater_uplink::Protocol;

pub(super) use self::text::ComparedText;
use crate::auth::JwtRules;
use crate::config::Config;

/// The BLAKE3 contexts of the hashes. The hash of a root key signs links, so it is a secret too.
pub(super) const UPLINK_CONTEXT: &str = "headwater 2026 shared setting";
pub(super) const SPLIT_CONTEXT: &str = "headwater 2027 published setting";

/// Only version 1 of the uplink compares it. Later, standbys use the root keys of the owner.
pub(super) const ROOT_KEY: &str = "the root key";

/// The name `defaults` tells only the level 0.9 from earlier ones, so later levels have their own.
pub(super) const LEVEL_0_11: &str = "defaults of 0.11";

/// Tells a `--max-producers` of 10,000 from none, which has the same text: see [`producers_max`].
pub(super) const PRODUCERS_MAX_IS_LOW: &str = "max-producers of 10000";

/// A further value of `jwt-scope-claim` on a node with scope streams. A source of 0.10.0 does not
/// know their setting, and finds by this value that tokens can get more scopes at the target.
const HAS_SCOPE_STREAMS: &str = "the scope streams";

/// Without the setting, this is the default of 0.9.0.
pub(super) fn producers_max(config: &Config) -> String {
    u64::from(config.limits.quotas.producers_max.unwrap_or(PRODUCER_LIMIT_LOW)).text()
}

pub(super) fn producers_max_is_low(config: &Config) -> String {
    (config.limits.quotas.producers_max == Some(PRODUCER_LIMIT_LOW)).text()
}

/// Adds [`HAS_SCOPE_STREAMS`] to the values of `jwt-scope-claim`, if it applies.
pub(super) fn with_marker(mut claims: BTreeSet<String>, rules: &JwtRules) -> BTreeSet<String> {
    if !rules.scope_streams.is_empty() {
        claims.insert(HAS_SCOPE_STREAMS.to_owned());
    }
    claims
}

/// Whether a published value is only there for older releases.
pub(super) fn is_marker(value: &str) -> bool {
    value == HAS_SCOPE_STREAMS
}

/// The name and the text that an uplink carries for a row, if it carries any.
///
/// An owner compares only the names that it knows. So three releases made a new setting replace an
/// older name while it is in use. An older owner then misses that name, and refuses the uplink.
pub(super) fn for_uplink(
    (name, text): (&'static str, String),
    config: &Config,
    protocol: Protocol,
) -> Option<(&'static str, String)> {
    let Config { whole_reads, state_offsets, limits, .. } = config;
    Some(match name {
        ROOT_KEY if protocol != Protocol::V1 => return None,
        "max-user-rate" | "whole-reads" | "state-offsets" | LEVEL_0_11 => return None,
        // For an owner of 0.3.0, which could not decode the calls of this standby.
        "max-request-rate" if limits.user_rate.is_some() => {
            ("max-request-rate or max-user-rate", format!("({text}, {})", limits.user_rate.text()))
        }
        // For an owner of 0.8.0.
        "read-page-size" if *whole_reads || *state_offsets => (
            "read-page-size or whole-reads or state-offsets",
            format!("({text}, {whole_reads}, {state_offsets})"),
        ),
        // For an owner of 0.10.0.
        "jwt-*" if config.close_needs_create => ("jwt-* or defaults", format!("({text}, 0.11)")),
        _ => (name, text),
    })
}

/// Whether [`for_uplink`] has put the name `other` in the place of `name`.
pub(super) fn replaces(other: &str, name: &str) -> bool {
    other.strip_prefix(name).is_some_and(|rest| rest.starts_with(" or "))
}

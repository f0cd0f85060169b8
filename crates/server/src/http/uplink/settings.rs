//! The settings that decide responses. The owner accepts an uplink only if the standby has the same
//! ones, so that clients see one server. Limits for connections and memory are each node's own.

use std::fmt::Debug;

use headwater_uplink::Protocol;

use crate::config::Config;

/// The BLAKE3 context of the hashes.
const CONTEXT: &str = "headwater 2026 shared setting";

/// Only version 1 compares it. From version 2 on, standbys use the root keys of the owner.
const ROOT_KEY: &str = "the root key";

/// Their names and hashes.
pub(in crate::http) fn shared_settings(
    config: &Config,
    protocol: Protocol,
) -> Vec<(String, [u8; 32])> {
    let auth = config.auth.as_ref();
    let root_key = auth.and_then(|rules| rules.root).map(|root| root.0.0);
    let limits = &config.limits;
    // An owner compares only the names that it knows. The rate of users replaces one of them, so
    // that an owner of 0.3.0 refuses the uplink, whose calls it could not decode.
    let rates: (&str, &dyn Debug) = match limits.user_rate {
        None => ("max-request-rate", &limits.rate),
        Some(_) => ("max-request-rate or max-user-rate", &(limits.rate, limits.user_rate)),
    };
    let settings: [(&str, &dyn Debug); 14] = [
        ("auth", &auth.is_some()),
        (ROOT_KEY, &root_key),
        ("anonymous", &auth.map(|rules| rules.anonymous.to_string())),
        ("jwt-*", &auth.map(|rules| &rules.jwt)),
        ("conceal", &auth.map(|rules| rules.conceal)),
        ("cors", &config.cors),
        ("allowed-hosts", &config.allowed_hosts),
        ("public-url", &config.public_url),
        ("long-poll-timeout", &config.long_poll_timeout),
        ("sse-max-duration", &config.sse_max_duration),
        ("sse-keep-alive", &config.sse_keep_alive),
        ("max-append-size", &config.append_bytes_max),
        ("read-page-size", &config.read_page_bytes),
        rates,
    ];
    let hash = |value| blake3::derive_key(CONTEXT, format!("{value:?}").as_bytes());
    let shared =
        settings.into_iter().filter(|(name, _)| protocol == Protocol::V1 || *name != ROOT_KEY);
    shared.map(|(name, value)| (name.to_owned(), hash(value))).collect()
}

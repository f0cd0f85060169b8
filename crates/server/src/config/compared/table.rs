//! The settings that nodes compare by the hash of a text: a standby with its owner
//! (`http/uplink/settings.rs`), and both sides of a split (`split_settings/published.rs`).
//!
//! Nodes of different releases compare them too, so no name and no text may change. A setting that
//! they do not compare is listed in `compared_settings/choice_tests.rs`, with the reason.

#[cfg(test)]
mod choice_tests;
#[cfg(test)]
mod tests;

use headwater_core::values::PRODUCER_LIMIT_LOW;

use crate::config::Config;
use crate::config::compared::released::text::ComparedText;

/// Only version 1 of the uplink compares it. Later, standbys use the root keys of the owner.
pub(crate) const ROOT_KEY: &str = "the root key";

/// Who compares a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ComparedBy {
    /// The setting decides responses, so the nodes of a cluster must agree on it.
    Uplink,
    /// The clients of a moved bucket, or its operator, would notice a difference.
    Split,
}

/// The name and the text of each setting.
pub(crate) fn texts(config: &Config, by: ComparedBy) -> Vec<(&'static str, String)> {
    const UPLINK: &[ComparedBy] = &[ComparedBy::Uplink];
    const SPLIT: &[ComparedBy] = &[ComparedBy::Split];
    const BOTH: &[ComparedBy] = &[ComparedBy::Uplink, ComparedBy::Split];

    let auth = config.auth.as_ref();
    let limits = &config.limits;
    // An owner compares only the names that it knows. The rate of users replaces one of them, so
    // that an owner of 0.3.0 refuses the uplink, whose calls it could not decode.
    let rates = if limits.user_rate.is_none() {
        ("max-request-rate", UPLINK, limits.rate.text())
    } else {
        let both = format!("({}, {})", limits.rate.text(), limits.user_rate.text());
        ("max-request-rate or max-user-rate", UPLINK, both)
    };
    // Likewise, an owner of 0.8.0 refuses a standby that would respond to reads differently.
    let page_size = config.read_page_bytes.text();
    let reads = if config.whole_reads || config.state_offsets {
        let all = format!("({page_size}, {}, {})", config.whole_reads, config.state_offsets);
        ("read-page-size or whole-reads or state-offsets", UPLINK, all)
    } else {
        ("read-page-size", UPLINK, page_size.clone())
    };
    // Likewise, an owner of 0.10.0 refuses a standby with the level 0.11.
    let jwts = auth.map(|rules| &rules.jwt).text();
    let jwts = if config.close_needs_create {
        ("jwt-* or defaults", UPLINK, format!("({jwts}, 0.11)"))
    } else {
        ("jwt-*", UPLINK, jwts)
    };
    // No `max-producers` has the text of the default of 0.9.0. A further name, which that version
    // ignores, tells it from a setting of that value.
    let producers_max = limits.quotas.producers_max;
    let all = [
        // A split publishes the settings for access in another form, to tell which are weaker.
        ("auth", UPLINK, auth.is_some().text()),
        (ROOT_KEY, UPLINK, auth.and_then(|rules| rules.root).map(|root| root.0.0).text()),
        ("anonymous", UPLINK, auth.map(|rules| rules.anonymous.to_string()).text()),
        jwts,
        ("conceal", UPLINK, auth.map(|rules| rules.conceal).text()),
        ("cors", UPLINK, config.cors.text()),
        ("allowed-hosts", UPLINK, config.allowed_hosts.text()),
        ("public-url", BOTH, config.public_url.text()),
        ("long-poll-timeout", BOTH, config.long_poll_timeout.text()),
        ("sse-max-duration", BOTH, config.sse_max_duration.text()),
        ("sse-keep-alive", BOTH, config.sse_keep_alive.text()),
        ("max-append-size", BOTH, config.append_bytes_max.text()),
        reads,
        ("read-page-size", SPLIT, page_size),
        rates,
        ("defaults", SPLIT, config.refuses_partial_repetitions.text()),
        ("insecure-peers", SPLIT, config.store.insecure_peers.text()),
        ("max-producers", SPLIT, u64::from(producers_max.unwrap_or(PRODUCER_LIMIT_LOW)).text()),
        ("max-producers of 10000", SPLIT, (producers_max == Some(PRODUCER_LIMIT_LOW)).text()),
        ("max-request-rate", SPLIT, limits.rate.text()),
        ("max-snapshot-size", SPLIT, config.snapshot_bytes_max.text()),
        ("max-user-rate", SPLIT, limits.user_rate.text()),
        ("paused", SPLIT, config.paused.text()),
        ("public-metrics", SPLIT, config.public_metrics.text()),
        ("purge-within", SPLIT, config.purge_within.text()),
        ("store-delete-after", SPLIT, config.store.delete_after.text()),
        ("tls-cert", SPLIT, config.tls.is_some().text()),
        ("trusted-proxies", SPLIT, config.trusted_proxies.text()),
        ("webhook-allow", SPLIT, config.webhooks.allowed.text()),
        ("webhook-loopback", SPLIT, config.webhooks.loopback.text()),
        ("webhook-proxy", SPLIT, config.webhooks.proxy.is_some().text()),
    ];
    let compared = all.into_iter().filter(|(_, users, _)| users.contains(&by));
    compared.map(|(name, _, text)| (name, text)).collect()
}

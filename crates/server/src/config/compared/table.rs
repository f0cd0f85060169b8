//! The settings that nodes compare. Each other setting is listed in `table/choice_tests.rs`, with
//! the reason. Nodes of different releases compare them too, so no name and no text may change.
//!
//! A new setting is one row here, and one line in `table/tests.rs` that freezes its text. An owner
//! takes a standby that does not know the setting to have its default, so a rolling upgrade works
//! while the setting is not in use. But an older owner ignores the setting of a newer standby. If
//! that can do harm, the newer node has to refuse a peer whose version is too old for a setting in
//! use. No setting needs that check yet. Do not hide a new setting in the name or text of another
//! one, as `released.rs` has to.

#[cfg(test)]
mod choice_tests;
#[cfg(test)]
mod tests;

use super::released::{self, ComparedText as _};
use super::row::{Row, split_values, switch, text};
use super::values::{Values, digests, texts};
use super::weaker;
use crate::auth::{JwtRules, Rules, ScopeClaim};
use crate::config::Config;
use crate::config::hosts::Hosts;

/// An owner that refuses an uplink names the differences in this order.
#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    // Access, as an uplink compares it.
    switch("auth", |c| c.auth.is_some()).uplink().split().weaker(weaker::auth),
    text(released::ROOT_KEY, |c| auth(c).and_then(|it| it.root).map(|it| it.0.0).text()).uplink(),
    text("anonymous", |c| auth(c).map(|it| it.anonymous.to_string()).text()).uplink(),
    text("jwt-*", |c| auth(c).map(|it| &it.jwt).text()).uplink(),
    text("conceal", |c| auth(c).map(|it| it.conceal).text()).uplink(),
    text("cors", |c| c.cors.text()).uplink(),
    text("allowed-hosts", |c| c.allowed_hosts.text()).uplink(),

    // Access, as a split compares it. A URL of keys or the value of a claim can be a secret.
    split_values("root-key", |c| Some(digests(auth(c)?.root_keys().map(|hash| hash.0)))),
    split_values("anonymous", |c| Some(texts(auth(c)?.anonymous.iter()))).weaker(weaker::anonymous),
    split_values("conceal", |c| Some(digests([auth(c)?.conceal]))),
    split_values("cors", |c| Some(c.cors.rules().collect())).weaker(weaker::origins),
    split_values("allowed-hosts", |c| Some(texts(c.allowed_hosts.iter().flat_map(Hosts::names))))
        .weaker(weaker::hosts),
    split_values("jwt-keys", |c| Some(digests(auth(c)?.jwt.iter().map(|it| &it.keys))))
        .weaker(weaker::jwt_keys),
    split_values("jwt-audience", |c| Some(texts(&jwt(c)?.audiences))).weaker(weaker::jwt_values),
    split_values("jwt-issuer", |c| Some(texts(&jwt(c)?.issuers))).weaker(weaker::jwt_issuers),
    split_values("jwt-require", |c| Some(digests(texts(&jwt(c)?.conditions))))
        .weaker(weaker::jwt_conditions),
    split_values("jwt-scope", |c| Some(texts(&jwt(c)?.templates))).weaker(weaker::jwt_templates),
    split_values("jwt-scope-claim", |c| jwt(c).map(scope_claims)).weaker(weaker::jwt_values),
    split_values("jwt-scope-stream", |c| Some(texts(&jwt(c)?.scope_streams)))
        .weaker(weaker::scope_streams),
    split_values("jwt-iat-offset", |c| Some(digests([jwt(c)?.iat_offset]))),

    // Other settings that decide responses.
    text("public-url", |c| c.public_url.text()).uplink().split(),
    text("long-poll-timeout", |c| c.long_poll_timeout.text()).uplink().split(),
    text("sse-max-duration", |c| c.sse_max_duration.text()).uplink().split(),
    text("sse-keep-alive", |c| c.sse_keep_alive.text()).uplink().split(),
    text("max-append-size", |c| c.append_bytes_max.text()).uplink().split(),
    text("read-page-size", |c| c.read_page_bytes.text()).uplink().split(),
    switch("whole-reads", |c| c.whole_reads).uplink().split(),
    switch("state-offsets", |c| c.state_offsets).uplink().split(),
    text("max-request-rate", |c| c.limits.rate.text()).uplink().split(),
    text("max-user-rate", |c| c.limits.user_rate.text()).uplink().split(),

    // What a level of `--defaults` changes without a flag.
    text("defaults", |c| c.refuses_partial_repetitions.text()).split(),
    switch(released::LEVEL_0_11, |c| c.close_needs_create).shown_as("defaults").uplink().split()
        .weaker(weaker::closing),

    // Settings on which the nodes of one cluster need not agree.
    switch(FORWARD_MOVED, |c| c.store.forward_moved).split(),
    text("insecure-peers", |c| c.store.insecure_peers.text()).split(),
    text("max-producers", released::producers_max).split(),
    text(released::PRODUCERS_MAX_IS_LOW, released::producers_max_is_low).split(),
    text("max-snapshot-size", |c| c.snapshot_bytes_max.text()).split(),
    text("paused", |c| c.paused.text()).split(),
    text("public-metrics", |c| c.public_metrics.text()).split(),
    text("purge-within", |c| c.purge_within.text()).split(),
    text("store-delete-after", |c| c.store.delete_after.text()).split(),
    text("tls-cert", |c| c.tls.is_some().text()).split(),
    text("trusted-proxies", |c| c.trusted_proxies.text()).split(),
    text("webhook-allow", |c| c.webhooks.allowed.text()).split(),
    text("webhook-loopback", |c| c.webhooks.loopback.text()).split(),
    text("webhook-proxy", |c| c.webhooks.proxy.is_some().text()).split(),
];

/// A split reads this setting of each node, and does not report it as a difference.
pub(super) const FORWARD_MOVED: &str = "forward-moved";

fn auth(config: &Config) -> Option<&Rules> {
    config.auth.as_ref()
}

fn jwt(config: &Config) -> Option<&JwtRules> {
    auth(config)?.jwt.as_ref()
}

fn scope_claims(rules: &JwtRules) -> Values {
    let claims = match &rules.scope_claim {
        ScopeClaim::Standard => texts(["scope", "scp"]),
        ScopeClaim::Named(name) => texts([name]),
        ScopeClaim::None => Values::new(),
    };
    released::with_marker(claims, rules)
}

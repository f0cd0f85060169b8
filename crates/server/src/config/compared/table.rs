//! The settings that nodes compare. Each other setting is listed in `table/choice_tests.rs`, with
//! the reason.
//!
//! A split compares all rows, and only among nodes of one version. Uplinks also connect different
//! versions, so a change in a row with `uplink` needs a new [`headwater_uplink::PROTOCOL`].

#[cfg(test)]
mod choice_tests;

use super::row::{Row, row};
use super::values::{Values, debug, digests, switch, texts};
use super::weaker;
use crate::auth::{JwtRules, Rules, ScopeClaim};
use crate::config::Config;
use crate::config::hosts::Hosts;

/// An owner that refuses an uplink names the differences in this order.
#[rustfmt::skip]
pub(super) const ROWS: &[Row] = &[
    // Access. A URL of keys or the value of a claim can be a secret. A standby with an uplink uses
    // the root keys of the owner.
    row("auth", |c| Some(switch(c.auth.is_some()))).uplink().weaker(weaker::auth),
    row("root-key", |c| Some(digests(auth(c)?.root_keys().map(|hash| hash.0)))),
    row("anonymous", |c| Some(texts(auth(c)?.anonymous.iter()))).uplink().weaker(weaker::anonymous),
    row("conceal", |c| Some(switch(auth(c)?.conceal))).uplink(),
    row("cors", |c| Some(c.cors.rules().collect())).uplink().weaker(weaker::origins),
    row("allowed-hosts", |c| Some(texts(c.allowed_hosts.iter().flat_map(Hosts::names))))
        .uplink().weaker(weaker::hosts),
    row("jwt-keys", |c| Some(digests(auth(c)?.jwt.iter().map(|it| it.keys.to_string()))))
        .uplink().weaker(weaker::jwt_keys),
    row("jwt-audience", |c| Some(texts(&jwt(c)?.audiences))).uplink().weaker(weaker::jwt_values),
    row("jwt-issuer", |c| Some(texts(&jwt(c)?.issuers))).uplink().weaker(weaker::jwt_issuers),
    row("jwt-require", |c| Some(digests(texts(&jwt(c)?.conditions))))
        .uplink().weaker(weaker::jwt_conditions),
    row("jwt-scope", |c| Some(texts(&jwt(c)?.templates))).uplink().weaker(weaker::jwt_templates),
    row("jwt-scope-claim", |c| jwt(c).map(scope_claims)).uplink().weaker(weaker::jwt_values),
    row("jwt-scope-stream", |c| Some(texts(&jwt(c)?.scope_streams)))
        .uplink().weaker(weaker::scope_streams),
    row("jwt-iat-offset", |c| Some(debug(jwt(c)?.iat_offset))).uplink(),

    // Other settings that decide responses.
    row("public-url", |c| Some(texts(&c.public_url))).uplink(),
    row("long-poll-timeout", |c| Some(debug(c.long_poll_timeout))).uplink(),
    row("sse-max-duration", |c| Some(debug(c.sse_max_duration))).uplink(),
    row("sse-keep-alive", |c| Some(debug(c.sse_keep_alive))).uplink(),
    row("max-append-size", |c| Some(debug(c.append_bytes_max))).uplink(),
    row("read-page-size", |c| Some(debug(c.read_page_bytes))).uplink(),
    row("whole-reads", |c| Some(switch(c.whole_reads))).uplink(),
    row("state-offsets", |c| Some(switch(c.state_offsets))).uplink(),
    row("max-request-rate", |c| Some(debug(c.limits.rate))).uplink(),
    row("max-user-rate", |c| Some(debug(c.limits.user_rate))).uplink(),

    // Settings on which the nodes of one cluster need not agree.
    row(FORWARD_MOVED, |c| Some(switch(c.store.forward_moved))),
    row("insecure-peers", |c| Some(switch(c.store.insecure_peers))),
    row("max-producers", |c| Some(debug(c.limits.quotas.producers_max))),
    row("max-snapshot-size", |c| Some(debug(c.snapshot_bytes_max))),
    row("paused", |c| Some(switch(c.paused))),
    row("public-metrics", |c| Some(switch(c.public_metrics))),
    row("purge-within", |c| Some(debug(c.purge_within))),
    row("store-delete-after", |c| Some(debug(c.store.delete_after))),
    row("tls-cert", |c| Some(switch(c.tls.is_some()))),
    row("trusted-proxies", |c| Some(debug(&c.trusted_proxies))),
    row("webhook-allow", |c| Some(debug(&c.webhooks.allowed))),
    row("webhook-loopback", |c| Some(debug(c.webhooks.loopback))),
    row("webhook-proxy", |c| Some(switch(c.webhooks.proxy.is_some()))),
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
    match &rules.scope_claim {
        ScopeClaim::Standard => texts(["scope", "scp"]),
        ScopeClaim::Named(name) => texts([name]),
        ScopeClaim::None => Values::new(),
    }
}

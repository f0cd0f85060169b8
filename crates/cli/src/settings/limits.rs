//! Settings for limits on requests, readers, streams and bytes.

use std::num::NonZeroU32;

use headwater_engine::{Quotas, SubscriptionLimits};
use headwater_server::limits::{Limits, PRODUCER_LIMIT_MAX, Rate};

use super::DEFAULTS;
use crate::units::SizeArg;

pub(crate) const LIMITS: &str = "Limits";

/// Limits on requests, readers, streams and bytes.
#[derive(Debug, clap::Args)]
pub(crate) struct LimitArgs {
    /// Maximum concurrent requests (else 503). A quarter is reserved for reads.
    #[arg(
        long, env = "HEADWATER_MAX_REQUESTS", value_name = "COUNT",
        default_value_t = DEFAULTS.limits.requests_max, help_heading = LIMITS
    )]
    max_requests: usize,

    /// Maximum live readers (else 503) [default: three quarters of the connections].
    #[arg(
        long, env = "HEADWATER_MAX_LIVE_READERS", value_name = "COUNT", help_heading = LIMITS
    )]
    max_live_readers: Option<usize>,

    /// Maximum live readers per stream (else 429) [default: no limit].
    #[arg(
        long, env = "HEADWATER_MAX_STREAM_READERS", value_name = "COUNT", help_heading = LIMITS
    )]
    max_stream_readers: Option<usize>,

    /// Maximum total number of streams that live reads of /-/read follow (else 503).
    #[arg(
        long, env = "HEADWATER_MAX_FOLLOWED_STREAMS", value_name = "COUNT",
        default_value_t = DEFAULTS.limits.followed_streams_max, help_heading = LIMITS
    )]
    max_followed_streams: usize,

    /// Maximum streams that standbys watch at the owner, counted once per worker thread (else 503).
    #[arg(
        long, env = "HEADWATER_MAX_WATCHES", value_name = "COUNT",
        default_value_t = DEFAULTS.limits.watches_max, help_heading = LIMITS
    )]
    max_watches: usize,

    /// Requests per second per API key or JWT subject, or per address for requests with neither
    /// (else 429) [default: no limit].
    #[arg(
        long, env = "HEADWATER_MAX_REQUEST_RATE", value_name = "COUNT", help_heading = LIMITS
    )]
    max_request_rate: Option<NonZeroU32>,

    /// Burst size [default: one second's worth of requests].
    #[arg(
        long, env = "HEADWATER_MAX_REQUEST_BURST", value_name = "COUNT",
        requires = "max_request_rate", help_heading = LIMITS
    )]
    max_request_burst: Option<NonZeroU32>,

    /// Requests per second per JWT subject, checked before the bucket's rate limit (else 429)
    /// [default: no limit].
    #[arg(long, env = "HEADWATER_MAX_USER_RATE", value_name = "COUNT", help_heading = LIMITS)]
    max_user_rate: Option<NonZeroU32>,

    /// Maximum live readers per JWT subject on each node (else 429) [default: no limit].
    #[arg(long, env = "HEADWATER_MAX_USER_READERS", value_name = "COUNT", help_heading = LIMITS)]
    max_user_readers: Option<NonZeroU32>,

    /// Maximum API keys that have not expired (else 409).
    #[arg(
        long, env = "HEADWATER_MAX_KEYS", value_name = "COUNT",
        default_value_t = DEFAULTS.limits.keys_max, help_heading = LIMITS
    )]
    max_keys: usize,

    /// Maximum streams on the server (else 409) [default: no limit].
    #[arg(long, env = "HEADWATER_MAX_STREAMS", value_name = "COUNT", help_heading = LIMITS)]
    max_streams: Option<u64>,

    /// Maximum streams per bucket (else 409) [default: no limit].
    #[arg(
        long, env = "HEADWATER_MAX_BUCKET_STREAMS", value_name = "COUNT", help_heading = LIMITS
    )]
    max_bucket_streams: Option<u64>,

    /// Maximum retained bytes per bucket (else 507) [default: no limit].
    #[arg(long, env = "HEADWATER_MAX_BUCKET_SIZE", value_name = "SIZE", help_heading = LIMITS)]
    max_bucket_size: Option<SizeArg>,

    /// Maximum producers or idempotency keys per stream within the last 7 days, up to 1000000 (else
    /// 429) [default: scales with memory].
    #[arg(
        long, env = "HEADWATER_MAX_PRODUCERS", value_name = "COUNT", help_heading = LIMITS,
        value_parser = clap::value_parser!(u32).range(1..=i64::from(PRODUCER_LIMIT_MAX))
    )]
    max_producers: Option<u32>,

    /// Maximum subscriptions per bucket (else 409).
    #[arg(
        long, env = "HEADWATER_MAX_SUBSCRIPTIONS", value_name = "COUNT",
        default_value_t = DEFAULTS.limits.subscriptions.subscriptions_max, help_heading = LIMITS
    )]
    max_subscriptions: usize,

    /// Maximum links between a bucket's subscriptions and streams (else 409, and new streams cause
    /// no wake). A stream counts once for each subscription that links it.
    #[arg(
        long, env = "HEADWATER_MAX_SUBSCRIPTION_LINKS", value_name = "COUNT",
        default_value_t = DEFAULTS.limits.subscriptions.links_max, help_heading = LIMITS
    )]
    max_subscription_links: usize,

    /// Maximum concurrent webhook requests; others wait. One receiver gets at most half.
    #[arg(
        long, env = "HEADWATER_MAX_WEBHOOK_DELIVERIES", value_name = "COUNT",
        default_value_t = DEFAULTS.limits.subscriptions.deliveries_max, help_heading = LIMITS
    )]
    max_webhook_deliveries: usize,

    /// Let one of several buckets use all connections, requests and memory, instead of three
    /// quarters. One bucket can then lock out the others.
    #[arg(long, env = "HEADWATER_NO_BUCKET_SHARES", help_heading = LIMITS)]
    no_bucket_shares: bool,
}

impl LimitArgs {
    pub(crate) fn into_limits(self) -> Limits {
        Limits {
            requests_max: self.max_requests,
            live_readers_max: self.max_live_readers,
            stream_readers_max: self.max_stream_readers,
            followed_streams_max: self.max_followed_streams,
            watches_max: self.max_watches,
            rate: self.max_request_rate.map(|per_second| Rate {
                per_second,
                burst: self.max_request_burst.unwrap_or(per_second),
            }),
            user_rate: self.max_user_rate.map(|per_second| Rate { per_second, burst: per_second }),
            user_readers_max: self.max_user_readers,
            keys_max: self.max_keys,
            quotas: Quotas {
                streams_max: self.max_streams,
                bucket_streams_max: self.max_bucket_streams,
                bucket_bytes_max: self.max_bucket_size.map(|size| size.0),
                producers_max: self.max_producers,
                no_bucket_shares: self.no_bucket_shares,
                ..Quotas::default()
            },
            subscriptions: SubscriptionLimits {
                subscriptions_max: self.max_subscriptions,
                links_max: self.max_subscription_links,
                deliveries_max: self.max_webhook_deliveries,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Flags {
        #[command(flatten)]
        limits: LimitArgs,
    }

    fn limits(flags: &str) -> Limits {
        let flags = Flags::try_parse_from(format!("x {flags}").split_whitespace());
        flags.expect("valid flags").limits.into_limits()
    }

    #[test]
    fn without_flags_every_limit_is_its_default() {
        assert_eq!(limits(""), Limits::default());
    }

    #[test]
    fn a_stream_may_have_one_to_a_million_producers() {
        for (count, is_valid) in [("0", false), ("1", true), ("1000000", true), ("1000001", false)]
        {
            assert_eq!(Flags::try_parse_from(["x", "--max-producers", count]).is_ok(), is_valid);
        }
    }

    #[test]
    fn every_flag_reaches_its_own_limit() {
        let number = |n| NonZeroU32::new(n).unwrap();
        let mut expected = Limits {
            requests_max: 1,
            live_readers_max: Some(2),
            stream_readers_max: Some(3),
            followed_streams_max: 12,
            watches_max: 13,
            rate: Some(Rate { per_second: number(4), burst: number(5) }),
            user_rate: Some(Rate { per_second: number(14), burst: number(14) }),
            user_readers_max: Some(number(15)),
            keys_max: 16,
            quotas: Quotas {
                streams_max: Some(6),
                bucket_streams_max: Some(7),
                bucket_bytes_max: Some(8),
                producers_max: Some(17),
                memory: None,
                no_bucket_shares: true,
            },
            subscriptions: SubscriptionLimits {
                subscriptions_max: 9,
                links_max: 10,
                deliveries_max: 11,
            },
        };
        let flags = "--max-requests 1 --max-live-readers 2 --max-stream-readers 3 \
            --max-request-rate 4 --max-streams 6 --max-bucket-streams 7 --max-bucket-size 8 \
            --max-subscriptions 9 --max-subscription-links 10 --max-webhook-deliveries 11 \
            --max-user-rate 14 --max-user-readers 15 --max-keys 16 --max-producers 17 \
            --max-followed-streams 12 --max-watches 13 --no-bucket-shares";
        assert_eq!(limits(&format!("{flags} --max-request-burst 5")), expected);
        expected.rate = Some(Rate { per_second: number(4), burst: number(4) });
        assert_eq!(limits(flags), expected);
    }
}

//! Lowers the default limits on connections, requests and readers to what `--memory` can hold.

use crate::config::Config;

const KIB: u64 = 1 << 10;

/// Lowers each limit that the operator has not set, to one for each so many bytes of `limit`. That
/// is two to five times the memory of one, since the others and the streams need memory too.
pub(super) fn fit(config: &mut Config, limit: u64) {
    let default = Config::default();
    // Live readers get three quarters of the connections, and each needs an HTTP/2 stream.
    let for_readers = config.limits.live_readers_max.map_or(0, |max| max.saturating_add(max / 3));
    let given = &config.limits.given;
    let lower = |name: &str, count: &mut usize, default: usize, bytes_each: u64, least: usize| {
        let fitting = usize::try_from(limit / bytes_each).unwrap_or(usize::MAX).max(least);
        if *count == default && !given.contains(name) && fitting < default {
            *count = fitting;
            tracing::info!(setting = name, value = fitting, "lowered a default to fit --memory");
        }
    };
    let connections = &mut config.connections_max;
    lower("max-connections", connections, default.connections_max, 48 * KIB, for_readers);
    let http2_streams = &mut config.http2_streams_max;
    lower("http2-max-streams", http2_streams, default.http2_streams_max, 16 * KIB, for_readers);
    let requests = &mut config.limits.requests_max;
    lower("max-requests", requests, default.limits.requests_max, 32 * KIB, 0);
    let followed = &mut config.limits.followed_streams_max;
    lower("max-followed-streams", followed, default.limits.followed_streams_max, 2 * KIB, 0);
    lower("max-watches", &mut config.limits.watches_max, default.limits.watches_max, KIB, 0);
    lower("max-encoders", &mut config.encoders_max, default.encoders_max, 4096 * KIB, 0);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fitted(mut config: Config, mib: u64) -> Config {
        fit(&mut config, mib << 20);
        config
    }

    #[test]
    fn the_defaults_follow_a_small_limit_and_stay_from_one_gibibyte_on() {
        let small = fitted(Config::default(), 64);
        assert_eq!((small.connections_max, small.limits.followed_streams_max), (1_365, 32_768));
        assert_eq!(fitted(Config::default(), 1024), Config::default());
    }

    #[test]
    fn a_limit_that_the_operator_has_set_stays_and_can_be_reached() {
        let mut config = Config::default();
        config.limits.given.insert("max-watches".to_owned());
        config.limits.followed_streams_max = 100_000;
        config.limits.live_readers_max = Some(6_000);
        let fitted = fitted(config.clone(), 64);
        assert_eq!(fitted.limits.watches_max, config.limits.watches_max);
        assert_eq!(fitted.limits.followed_streams_max, 100_000);
        assert_eq!((fitted.connections_max, fitted.http2_streams_max), (8_000, 8_000));
    }
}

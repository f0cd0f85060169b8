//! Lowers the default limits on readers to what `--memory` can hold.
//!
//! The limits on connections and requests stay. A connection takes from 5 to 40 KiB, so any lower
//! count would lock out clients that fit, and that earlier versions have served.

use crate::config::Config;
use crate::limits::WAITING_REQUEST_BYTES;

const KIB: u64 = 1 << 10;

/// The memory of a server without clients and streams.
const IDLE_BYTES: u64 = 8 << 20;

/// Lowers each limit that the operator has not set, to one for each so many bytes of `limit`. For
/// readers and followed streams, that is little more than the memory of one. A wider margin would
/// refuse clients that fit.
pub(super) fn fit(config: &mut Config, limit: u64) {
    let default = Config::default();
    // Each live reader needs an HTTP/2 stream, and other requests get a quarter of those.
    let for_readers = config.limits.live_readers_max.map_or(0, |max| max.saturating_add(max / 3));
    let given = &config.limits.given;
    let room = limit.saturating_sub(IDLE_BYTES).max(limit / 2);
    let lower = |name: &str, count: &mut usize, default: usize, bytes_each: u64, least: usize| {
        let fitting = usize::try_from(room / bytes_each).unwrap_or(usize::MAX).max(least);
        if *count == default && !given.contains(name) && fitting < default {
            *count = fitting;
            tracing::info!(setting = name, value = fitting, "lowered a default to fit --memory");
        }
    };
    // The streams of long-polls and other requests take more memory, and have their own limits.
    let http2_streams = &mut config.http2_streams_max;
    lower("http2-max-streams", http2_streams, default.http2_streams_max, 6 * KIB, for_readers);
    let followed = &mut config.limits.followed_streams_max;
    lower("max-followed-streams", followed, default.limits.followed_streams_max, KIB / 2, 0);
    lower("max-watches", &mut config.limits.watches_max, default.limits.watches_max, KIB / 2, 0);
    lower("max-encoders", &mut config.encoders_max, default.encoders_max, 3584 * KIB, 0);
    let has_default_readers = config.limits.live_readers_max.is_none()
        && config.connections_max == default.connections_max
        && !given.contains("max-connections");
    if has_default_readers && room / WAITING_REQUEST_BYTES < default.connections_max as u64 {
        config.limits.live_reader_bytes_max = Some(room);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fitted(mut config: Config, mib: u64) -> Config {
        fit(&mut config, mib << 20);
        config
    }

    #[test]
    fn the_defaults_follow_a_small_limit_and_stay_from_512_mebibytes_on() {
        let small = fitted(Config::default(), 64);
        assert_eq!(small.limits.followed_streams_max, 114_688);
        assert_eq!(small.limits.live_reader_bytes_max, Some(56 << 20));
        assert_eq!(small.connections_max, Config::default().connections_max);
        assert_eq!(fitted(Config::default(), 512), Config::default());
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
        assert_eq!(fitted.limits.live_reader_bytes_max, None);
        assert_eq!(fitted.http2_streams_max, 9_557);
    }
}

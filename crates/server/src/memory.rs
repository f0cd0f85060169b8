//! Fits the memory budgets into the limit that `--memory`, a container or `MemoryMax=` of systemd
//! sets.

use headwater_engine::MemoryQuota;
use headwater_os::platform;

use crate::config::Config;

/// No memory budget may exceed the limit divided by this number: bodies, responses, and the log
/// files of one compaction, whose indexes it holds. The streams get more than half of the limit.
pub(crate) const BUDGET_SHARE: u64 = 8;

/// The same for the cache of the newest messages.
pub(crate) const TAIL_CACHE_SHARE: u64 = 16;

/// The same for the caches of footers and of downloads, and for a log file. With short messages,
/// the index of a cached log file is larger than the file.
pub(crate) const CACHE_SHARE: u64 = 32;

/// The memory that an idle server uses.
const IDLE_BYTES: u64 = 8 << 20;

/// The limit allows one concurrent transfer for each this many bytes. A transfer has 4 MiB in
/// memory twice, and several tasks transfer at a time.
const LIMIT_BYTES_A_TRANSFER: u64 = 32 << 20;

/// The same for an encoder, which takes up to 3.5 MiB. A response without one is not compressed.
const LIMIT_BYTES_AN_ENCODER: u64 = 4 << 20;

/// The memory that does not shrink with the limit, such as stacks and the buffers of threads.
const FIXED_BYTES: u64 = 16 << 20;
const FIXED_BYTES_WITH_STORE: u64 = 56 << 20;

/// `bytes`, reduced to `limit / share`.
pub(crate) fn fitting(bytes: u64, limit: Option<u64>, share: u64) -> u64 {
    limit.map_or(bytes, |limit| bytes.min(limit / share))
}

/// The most concurrent requests of one task to an object store: `wanted`, reduced to fit `limit`.
pub(crate) fn transfers(wanted: usize, limit: Option<u64>) -> usize {
    let fitting = limit.and_then(|limit| usize::try_from(limit / LIMIT_BYTES_A_TRANSFER).ok());
    fitting.map_or(wanted, |fitting| fitting.max(2).min(wanted))
}

/// The longest append that fits into `limit`. An append is in memory twice.
fn longest_append(limit: u64) -> u64 {
    limit.saturating_sub(IDLE_BYTES) / 2
}

/// Subtracts the fixed memory from `limit`. Creates are refused when the streams take 9/16 of the
/// rest, and the growth of existing streams at 10/16.
fn quota(limit: u64, has_store: bool) -> MemoryQuota {
    let fixed = if has_store { FIXED_BYTES_WITH_STORE } else { FIXED_BYTES };
    let sixteenth = limit.saturating_sub(fixed).max(limit / 8) / 16;
    MemoryQuota { limit, create_max: 9 * sixteenth, enlarge_max: 10 * sixteenth }
}

/// Sets the limit of `config`, and reduces its default budgets to fit into that.
pub(crate) fn fit(config: Config) -> Config {
    fit_into(config, platform::current().memory_limit())
}

fn fit_into(mut config: Config, container_limit: Option<u64>) -> Config {
    let limit = config.memory_limit.into_iter().chain(container_limit).min();
    // Only with `--memory`: a server in a container may have more streams already.
    let quota =
        config.memory_limit.and(limit).map(|limit| quota(limit, config.store.url().is_some()));
    config.limits.quotas.memory = quota;
    config.memory_limit = limit;
    if let Some(MemoryQuota { limit, .. }) = quota
        && !config.is_encoders_max_given
    {
        let fitting = usize::try_from(limit / LIMIT_BYTES_AN_ENCODER).unwrap_or(usize::MAX);
        config.encoders_max = config.encoders_max.min(fitting);
    }
    let given = config.clone();
    let default = Config::default();
    let (bodies, answers) = (default.body_bytes_in_flight_max, default.answer_bytes_in_flight_max);
    if config.body_bytes_in_flight_max == bodies {
        let mut append = config.append_bytes_max.min(bodies);
        if append == default.append_bytes_max {
            append = match quota {
                // With `--memory`, the streams can fill their share.
                Some(_) => fitting(append, limit, BUDGET_SHARE),
                None => append.min(limit.map_or(u64::MAX, longest_append)),
            };
        }
        config.body_bytes_in_flight_max = fitting(bodies, limit, BUDGET_SHARE).max(append);
    }
    if config.answer_bytes_in_flight_max == answers {
        config.answer_bytes_in_flight_max = fitting(answers, limit, BUDGET_SHARE);
    }
    if config.log_file_bytes == default.log_file_bytes {
        config.log_file_bytes = fitting(default.log_file_bytes, limit, CACHE_SHARE);
    }
    if config != given {
        tracing::info!(
            limit,
            max_body_memory = config.body_bytes_in_flight_max,
            max_answer_memory = config.answer_bytes_in_flight_max,
            log_file_size = config.log_file_bytes,
            "memory budgets"
        );
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_the_setting_a_container_refuses_only_an_append_that_cannot_fit() {
        let body_mib = |container_mib: u64| {
            fit_into(Config::default(), Some(container_mib << 20)).body_bytes_in_flight_max >> 20
        };
        assert_eq!([32, 64, 72, 100, 1024].map(body_mib), [12, 28, 32, 32, 128]);
    }

    #[test]
    fn the_setting_lowers_the_number_of_encoders_unless_that_is_given() {
        let mut config = Config { memory_limit: Some(64 << 20), ..Config::default() };
        assert_eq!(fit_into(config.clone(), None).encoders_max, 16);
        config.is_encoders_max_given = true;
        assert_eq!(fit_into(config, None).encoders_max, Config::default().encoders_max);
    }
}

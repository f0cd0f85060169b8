//! Divides the memory limit that `--memory`, a container or `MemoryMax=` of systemd sets.
//!
//! [`MemoryPlan::new`] computes every size that follows the limit. The server, its log and
//! `config show` all use that plan.
//!
//! The parts are maxima, not reservations, and their fractions add up to more than the whole. That
//! is intended: streams, bodies, unread responses, a compaction and every cache are seldom all
//! full at once, and parts that always fitted would refuse loads that leave most of the memory
//! free. The server warns if the process does exceed the limit.

pub(crate) mod cache_growth;
pub(crate) mod container;
mod system_limits;

use headwater_engine::MemoryQuota;
use headwater_os::platform;

use self::system_limits::SystemLimits;
use crate::config::{BufferSizes, Config};

/// Request bodies, unread responses and the log files of one compaction each get at most the limit
/// divided by this number.
const BUDGET_DIVISOR: u64 = 8;

/// The cache of the newest messages gets at most the limit divided by this number.
const TAIL_CACHE_DIVISOR: u64 = 16;

/// Each other cache gets at most the limit divided by this number. So does a log file, because with
/// short messages, its index in memory is larger than the file.
const CACHE_DIVISOR: u64 = 32;

/// The state that a standby prepares leaves it the limit divided by this number, for new clients.
const STANDBY_SPARE_DIVISOR: u64 = 4;

/// The same after its claim. A load that needs more gives way to a cold recovery, whose downloads
/// are on the disk.
const SUCCESSOR_SPARE_DIVISOR: u64 = 8;

/// The entries of an object store's segments get the limit divided by this number.
const SEGMENTS_DIVISOR: u64 = 4;

/// The memory for one segment of the full length: in the manifest, the index, the inventory and a
/// segment list, and in their copies during a change.
pub(crate) const BYTES_A_SEGMENT: u64 = 800;

/// The memory that an idle server uses.
const IDLE_BYTES: u64 = 8 << 20;

/// The limit allows one concurrent transfer for each this many bytes. A transfer has 4 MiB in
/// memory twice, and several tasks transfer at a time.
const LIMIT_BYTES_A_TRANSFER: u64 = 32 << 20;

/// The limit allows one encoder for each this many bytes. An encoder takes up to 3.5 MiB. There is
/// at most one spare encoder for two of these, which takes less than 1 MiB.
const LIMIT_BYTES_AN_ENCODER: u64 = 4 << 20;

/// The memory that does not shrink with the limit, such as stacks and the buffers of threads.
const FIXED_BYTES: u64 = 16 << 20;
const FIXED_BYTES_WITH_STORE: u64 = 56 << 20;

/// The most connections that wait beyond `--max-connections`: as many as its default serves.
const WAITING_MAX: usize = 16_384;

/// The limit allows one waiting connection for each this many bytes. One takes about 7 KB, or up to
/// 40 KB with TLS.
const LIMIT_BYTES_A_WAITING: u64 = 64 << 10;
const LIMIT_BYTES_A_WAITING_WITH_TLS: u64 = 512 << 10;

/// All sizes that follow the memory limit.
///
/// The plan lowers a size that has its default value, even if the operator has given that value: a
/// file from `config show` names every default. Any other value is used as it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryPlan {
    /// The smallest of the limits of the container, and `--memory` or else the machine's memory.
    pub limit: Option<u64>,
    /// The memory for streams. Without `--memory`, it is larger, and changes while the server runs.
    pub stream_quota: Option<MemoryQuota>,
    /// The `--max-body-memory` in force.
    pub body_bytes: u64,
    /// The `--max-answer-memory` in force.
    pub response_bytes: u64,
    /// The `--log-file-size` in force.
    pub log_file_bytes: u64,
    /// The `--max-encoders` in force.
    pub encoders: usize,
    /// A standby keeps the state only while its process takes at most this much memory.
    pub standby_bytes_max: Option<u64>,
    /// The same after its claim.
    pub successor_bytes_max: Option<u64>,
    /// How many connections may wait beyond `--max-connections`.
    pub waiting_connections: usize,
    /// How many segments of an object store fit. The server warns of more.
    pub segments_max: Option<usize>,
    /// The sizes that have no setting.
    pub buffers: BufferSizes,
}

impl MemoryPlan {
    /// The plan for a server with these settings in the container of this process.
    pub fn of_this_process(config: &Config) -> Self {
        Self::within(config, SystemLimits::read(platform::current().memory_limit()))
    }

    fn within(config: &Config, limits: SystemLimits) -> Self {
        let machine = limits.machine.filter(|_| config.memory_limit.is_none());
        Self::new(config, SystemLimits { machine, ..limits }.lowest())
    }

    fn new(config: &Config, container_limit: Option<u64>) -> Self {
        let limit = config.memory_limit.into_iter().chain(container_limit).min();
        let mut plan = Self {
            limit,
            stream_quota: None,
            body_bytes: config.body_bytes_in_flight_max,
            response_bytes: config.answer_bytes_in_flight_max,
            log_file_bytes: config.log_file_bytes,
            encoders: config.encoders_max,
            standby_bytes_max: limit.map(|limit| limit - limit / STANDBY_SPARE_DIVISOR),
            successor_bytes_max: limit.map(|limit| limit - limit / SUCCESSOR_SPARE_DIVISOR),
            waiting_connections: WAITING_MAX,
            segments_max: limit.map(|limit| count(limit / SEGMENTS_DIVISOR, BYTES_A_SEGMENT)),
            buffers: config.buffers,
        };
        let Some(limit) = limit else { return plan };

        let default = Config::default();
        if plan.body_bytes == default.body_bytes_in_flight_max {
            let fitting = plan.body_bytes.min(limit / BUDGET_DIVISOR);
            plan.body_bytes = fitting.max(longest_append(config, limit));
        }
        if plan.response_bytes == default.answer_bytes_in_flight_max {
            plan.response_bytes = plan.response_bytes.min(limit / BUDGET_DIVISOR);
        }
        if plan.log_file_bytes == default.log_file_bytes {
            plan.log_file_bytes = plan.log_file_bytes.min(limit / CACHE_DIVISOR);
        }
        if config.memory_limit.is_some() {
            plan.stream_quota = Some(stream_quota(limit, config.store.url().is_some()));
            if !config.is_encoders_max_given {
                plan.encoders = plan.encoders.min(count(limit, LIMIT_BYTES_AN_ENCODER));
            }
        } else {
            plan.stream_quota = Some(container::quota(limit, config.store.url().is_some(), 0));
        }
        let a_waiting = if config.tls.is_some() {
            LIMIT_BYTES_A_WAITING_WITH_TLS
        } else {
            LIMIT_BYTES_A_WAITING
        };
        plan.waiting_connections = WAITING_MAX.min(count(limit, a_waiting));
        plan.buffers = plan.buffers.within(limit);
        plan
    }

    /// Puts the sizes of this plan into `config`, and logs them if there is a limit.
    pub(crate) fn apply(self, mut config: Config) -> Config {
        let Self { limit, stream_quota, body_bytes, response_bytes, log_file_bytes, .. } = self;
        let has_lowered = body_bytes < config.body_bytes_in_flight_max
            || response_bytes < config.answer_bytes_in_flight_max
            || log_file_bytes < config.log_file_bytes;
        if has_lowered {
            tracing::info!(
                limit,
                max_body_memory = body_bytes,
                max_answer_memory = response_bytes,
                log_file_size = log_file_bytes,
                max_encoders = self.encoders,
                "memory budgets"
            );
        }
        config.memory_limit = limit;
        config.limits.quotas.memory = stream_quota;
        config.body_bytes_in_flight_max = body_bytes;
        config.answer_bytes_in_flight_max = response_bytes;
        config.log_file_bytes = log_file_bytes;
        config.encoders_max = self.encoders;
        config.buffers = self.buffers;
        config
    }
}

impl BufferSizes {
    fn within(self, limit: u64) -> Self {
        let cache_bytes_max = limit / CACHE_DIVISOR;
        Self {
            compaction_bytes: self.compaction_bytes.min(limit / BUDGET_DIVISOR),
            tail_cache_bytes: self.tail_cache_bytes.min(limit / TAIL_CACHE_DIVISOR),
            footer_cache_bytes: self.footer_cache_bytes.min(cache_bytes_max),
            download_cache_bytes: self.download_cache_bytes.min(cache_bytes_max),
            read_cache_bytes: self.read_cache_bytes.min(cache_bytes_max),
            token_cache_bytes: self.token_cache_bytes.min(cache_bytes_max),
            scope_list_cache_bytes: self.scope_list_cache_bytes.min(cache_bytes_max),
            transfers: self.transfers.min(count(limit, LIMIT_BYTES_A_TRANSFER).max(2)),
        }
    }
}

/// How many parts of `part_bytes` fit into `limit`.
fn count(limit: u64, part_bytes: u64) -> usize {
    usize::try_from(limit / part_bytes).unwrap_or(usize::MAX)
}

/// The longest append for which the memory for bodies must have room.
fn longest_append(config: &Config, limit: u64) -> u64 {
    let wanted = config.append_bytes_max.min(config.body_bytes_in_flight_max);
    if wanted != Config::default().append_bytes_max {
        wanted
    } else if config.memory_limit.is_some() {
        // The streams can fill their part.
        wanted.min(limit / BUDGET_DIVISOR)
    } else {
        // An append is in memory twice.
        wanted.min(limit.saturating_sub(IDLE_BYTES) / 2)
    }
}

/// Subtracts the fixed memory from `limit`. Creates are refused when the streams take 9/16 of the
/// rest, and the growth of existing streams at 10/16.
fn stream_quota(limit: u64, has_store: bool) -> MemoryQuota {
    let fixed = if has_store { FIXED_BYTES_WITH_STORE } else { FIXED_BYTES };
    let sixteenth = limit.saturating_sub(fixed).max(limit / 8) / 16;
    MemoryQuota {
        limit,
        create_max: 9 * sixteenth,
        enlarge_max: 10 * sixteenth,
        covers_all_state: false,
        is_enforced: true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn with_memory(mib: u64) -> Config {
        Config { memory_limit: Some(mib * MIB), ..Config::default() }
    }

    #[test]
    fn without_a_limit_the_plan_changes_nothing() {
        let config = Config::default();
        assert_eq!(MemoryPlan::new(&config, None).apply(config.clone()), config);
    }

    #[test]
    fn the_setting_lowers_every_default() {
        let limit = 128 * MIB;
        let expected = MemoryPlan {
            limit: Some(limit),
            stream_quota: Some(MemoryQuota {
                limit,
                create_max: 63 * MIB,
                enlarge_max: 70 * MIB,
                covers_all_state: false,
                is_enforced: true,
            }),
            body_bytes: 16 * MIB,
            response_bytes: 16 * MIB,
            log_file_bytes: 4 * MIB,
            encoders: 32,
            standby_bytes_max: Some(96 * MIB),
            successor_bytes_max: Some(112 * MIB),
            waiting_connections: 2048,
            segments_max: Some(41_943),
            buffers: BufferSizes {
                compaction_bytes: 16 * MIB,
                tail_cache_bytes: 8 * MIB,
                footer_cache_bytes: 4 * MIB,
                download_cache_bytes: 4 * MIB,
                read_cache_bytes: 4 * MIB,
                token_cache_bytes: 4 * MIB,
                scope_list_cache_bytes: 4 * MIB,
                transfers: 4,
            },
        };
        assert_eq!(MemoryPlan::new(&with_memory(128), None), expected);
        assert_eq!(MemoryPlan::new(&with_memory(4096), Some(limit)), expected);
    }

    #[test]
    fn a_container_leaves_the_streams_more_than_the_setting() {
        let create_mib = |container_mib: u64| {
            let plan = MemoryPlan::new(&Config::default(), Some(container_mib * MIB));
            plan.stream_quota.unwrap().create_max / MIB
        };
        assert_eq!([16, 64, 128, 2048].map(create_mib), [3, 38, 89, 1625]);
    }

    #[test]
    fn a_size_other_than_its_default_is_used_as_it_is() {
        let body_mib = |config: Config| MemoryPlan::new(&config, None).body_bytes / MIB;
        assert_eq!(
            body_mib(Config { body_bytes_in_flight_max: 255 * MIB, ..with_memory(128) }),
            255
        );
        assert_eq!(body_mib(Config { append_bytes_max: 20 * MIB, ..with_memory(128) }), 20);
    }

    #[test]
    fn without_the_setting_a_container_refuses_only_an_append_that_cannot_fit() {
        let body_mib = |container_mib: u64| {
            MemoryPlan::new(&Config::default(), Some(container_mib * MIB)).body_bytes / MIB
        };
        assert_eq!([32, 64, 72, 100, 1024].map(body_mib), [12, 28, 32, 32, 128]);
    }

    #[test]
    fn the_setting_lowers_the_number_of_encoders_unless_that_is_given() {
        let mut config = with_memory(64);
        assert_eq!(MemoryPlan::new(&config, None).encoders, 16);
        config.is_encoders_max_given = true;
        assert_eq!(MemoryPlan::new(&config, None).encoders, Config::default().encoders_max);
    }

    #[test]
    fn the_lowest_limit_is_like_that_of_a_container() {
        let config = Config::default();
        let machine = Some(512 * MIB);
        for high in [None, Some(48 * MIB)] {
            let plan = MemoryPlan::within(&config, SystemLimits { container: None, high, machine });
            assert_eq!(plan, MemoryPlan::new(&config, high.or(machine)));
        }
    }
}

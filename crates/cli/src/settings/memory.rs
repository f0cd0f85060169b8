//! Settings for the memory of the process, of request bodies and of responses.

use super::DEFAULTS;
use super::limits::LIMITS;
use crate::units::SizeArg;

#[derive(Debug, clap::Args)]
pub(super) struct MemoryArgs {
    /// Memory limit. Caches, default budgets and streams each get a share (else 507) [default: the
    /// limit of the container, systemd unit or machine, with a larger share for streams].
    #[arg(
        long = "memory", env = "HEADWATER_MEMORY", value_name = "SIZE", id = "memory",
        value_parser = memory_limit, help_heading = LIMITS
    )]
    pub(super) limit: Option<SizeArg>,

    /// Refuse live readers that would take the process above --memory (503). Needs --memory
    /// [default: true with --memory].
    #[arg(
        long = "strict-memory", env = "HEADWATER_STRICT_MEMORY", id = "strict_memory",
        action = clap::ArgAction::SetTrue, requires_if("true", "memory"), help_heading = LIMITS
    )]
    pub(super) is_strict: Option<bool>,

    /// Keep the cache of the newest messages from growing into spare memory.
    #[arg(long, env = "HEADWATER_FIXED_CACHE", help_heading = LIMITS)]
    pub(super) fixed_cache: bool,

    /// Without --memory: refuse new streams near the memory limit of the container, systemd unit
    /// or machine (507), or only warn. The kernel kills a server that reaches that limit.
    #[arg(
        long, env = "HEADWATER_CONTAINER_QUOTA", value_name = "ACTION", default_value = "refuse",
        help_heading = LIMITS
    )]
    pub(super) container_quota: ContainerQuota,

    /// Memory for request bodies, not counting the first 4KiB of each (else 503, or 413 for a
    /// single larger body).
    #[arg(
        long, env = "HEADWATER_MAX_BODY_MEMORY", value_name = "SIZE",
        default_value_t = SizeArg(DEFAULTS.body_bytes_in_flight_max), help_heading = LIMITS
    )]
    pub(super) max_body_memory: SizeArg,

    /// Memory for responses that clients have not read yet, not counting pieces of up to 16KiB.
    /// Above this limit, new reads get 503, and slow clients are disconnected sooner.
    #[arg(
        long, env = "HEADWATER_MAX_ANSWER_MEMORY", value_name = "SIZE",
        default_value_t = SizeArg(DEFAULTS.answer_bytes_in_flight_max), help_heading = LIMITS
    )]
    pub(super) max_answer_memory: SizeArg,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum ContainerQuota {
    Warn,
    Refuse,
}

fn memory_limit(text: &str) -> Result<SizeArg, &'static str> {
    match text.parse()? {
        SizeArg(bytes) if bytes < 32 << 20 => Err("a server needs at least 32MiB"),
        size => Ok(size),
    }
}

//! Each setting of the server, declared as a flag and an environment variable.

mod access;
mod audit_log;
pub(crate) mod browsers;
pub(crate) mod computed;
mod limits;
pub(crate) mod logging;
mod memory;
mod object_store;
mod tls;
mod webhooks;

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::LazyLock;

use headwater_server::config::Config;
use headwater_server::forwarded::{Network, Proxies};

use self::access::Access;
use self::audit_log::AuditLogArgs;
use self::browsers::{CorsArgs, HostArgs};
use self::limits::{LIMITS, LimitArgs};
use self::logging::LogArgs;
use self::memory::{ContainerQuota, MemoryArgs};
use self::object_store::ObjectStoreArgs;
use self::tls::TlsArgs;
use self::webhooks::WebhookArgs;
use crate::address;
use crate::units::{DurationArg, SizeArg};

/// Default values of the flags.
static DEFAULTS: LazyLock<Config> = LazyLock::new(Config::default);

/// Settings of `serve`: flags, environment variables and keys of the configuration file. Each flag
/// with a variable is also a key of the file. Flags with `hide_env_values` are secrets, which are
/// never shown.
#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub(crate) struct ServeArgs {
    /// TOML file with settings. The environment and flags override it [default: headwater.toml,
    /// else /etc/headwater/config.toml, if present].
    #[arg(long, env = "HEADWATER_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,

    #[command(flatten)]
    place: LocationArgs,
    #[command(flatten)]
    pub(crate) log: LogArgs,
    /// Base of absolute URLs in responses [default: the Host of the request].
    #[arg(long, env = "HEADWATER_PUBLIC_URL", value_name = "URL")]
    public_url: Option<String>,

    /// Reverse proxies: addresses or networks, comma-separated. Their Forwarded or X-Forwarded-*
    /// headers set the client's address, scheme and host. Forwarded headers from other addresses
    /// are ignored.
    #[arg(
        long, env = "HEADWATER_TRUSTED_PROXIES", value_name = "CIDR,…", value_delimiter = ',',
        value_parser = Network::parse
    )]
    trusted_proxies: Vec<Network>,

    /// Bucket to create at startup if missing.
    #[arg(long, env = "HEADWATER_BUCKET", value_name = "BUCKET")]
    bucket: Option<String>,

    /// Pause all webhooks, wakes, retention rules and expiry, for example to inspect a restored
    /// copy.
    #[arg(long, env = "HEADWATER_PAUSED")]
    paused: bool,

    /// A plain read returns everything up to the tail instead of a page, as on the official Durable
    /// Streams servers.
    #[arg(long, env = "HEADWATER_WHOLE_READS", default_value_t = DEFAULTS.whole_reads)]
    whole_reads: bool,

    /// Under /v1/stream, reads add `headers.offset` to each event of the State Protocol, as on the
    /// official Node server. These reads are slower.
    #[arg(long, env = "HEADWATER_STATE_OFFSETS")]
    state_offsets: bool,

    #[command(flatten)]
    access: Access,

    #[command(flatten)]
    tls: TlsArgs,

    /// Allow scraping /-/metrics without a credential.
    #[arg(long, env = "HEADWATER_PUBLIC_METRICS", help_heading = WATCHING)]
    public_metrics: bool,

    /// Do not serve the console at /-/console.
    #[arg(long, env = "HEADWATER_NO_CONSOLE", help_heading = WATCHING)]
    no_console: bool,

    /// Number of buckets, oldest first, that get their own metrics. The others share one set. 0
    /// disables per-bucket metrics.
    #[arg(
        long, env = "HEADWATER_METRICS_BUCKETS", value_name = "COUNT",
        default_value_t = DEFAULTS.metrics_buckets_max, help_heading = WATCHING
    )]
    metrics_buckets: usize,

    /// Log each request, without the tokens of signed links.
    #[arg(long, env = "HEADWATER_ACCESS_LOG", help_heading = WATCHING)]
    access_log: bool,

    #[command(flatten)]
    cors: CorsArgs,
    #[command(flatten)]
    hosts: HostArgs,

    /// Maximum time that a long-poll waits (then 204).
    #[arg(
        long, env = "HEADWATER_LONG_POLL_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.long_poll_timeout), help_heading = TIMES
    )]
    long_poll_timeout: DurationArg,

    /// Maximum duration of an SSE response. Up to a tenth is subtracted at random.
    #[arg(
        long, env = "HEADWATER_SSE_MAX_DURATION", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.sse_max_duration), help_heading = TIMES
    )]
    sse_max_duration: DurationArg,

    /// Interval of control events on an idle SSE response.
    #[arg(
        long, env = "HEADWATER_SSE_KEEP_ALIVE", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.sse_keep_alive), help_heading = TIMES
    )]
    sse_keep_alive: DurationArg,

    /// Maximum time that a producer's out-of-order append waits for the next missing one (then
    /// 409). 0s disables waiting.
    #[arg(
        long, env = "HEADWATER_PRODUCER_WAIT", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.producer_wait), help_heading = TIMES
    )]
    producer_wait: DurationArg,

    /// Disconnect clients that read nothing for this long.
    #[arg(
        long, env = "HEADWATER_SLOW_READER_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.slow_reader_timeout), help_heading = TIMES
    )]
    slow_reader_timeout: DurationArg,

    /// Maximum duration of a bootstrap, a snapshot response or a whole read.
    #[arg(
        long, env = "HEADWATER_RESPONSE_MAX_DURATION", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.response_max_duration), help_heading = TIMES
    )]
    response_max_duration: DurationArg,

    /// Time limit for request headers, from their first byte.
    #[arg(
        long, env = "HEADWATER_HEADER_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.header_timeout), help_heading = TIMES
    )]
    header_timeout: DurationArg,

    /// Keep-alive timeout. Must exceed the reverse proxy's.
    #[arg(
        long, env = "HEADWATER_IDLE_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.idle_timeout), help_heading = TIMES
    )]
    idle_timeout: DurationArg,

    /// Maximum time that a request body may stall (then 408).
    #[arg(
        long, env = "HEADWATER_BODY_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.body_timeout), help_heading = TIMES
    )]
    body_timeout: DurationArg,

    /// How long requests are still accepted after SIGTERM, while /-/readyz reports "not ready" to
    /// load balancers.
    #[arg(
        long, env = "HEADWATER_SHUTDOWN_DELAY", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.shutdown_delay), help_heading = TIMES
    )]
    shutdown_delay: DurationArg,

    /// Maximum wait for requests in flight at shutdown.
    #[arg(
        long, env = "HEADWATER_DRAIN_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.drain_timeout), help_heading = TIMES
    )]
    drain_timeout: DurationArg,

    /// Interval of HTTP/2 PINGs, which detect dead clients.
    #[arg(
        long, env = "HEADWATER_HTTP2_PING_INTERVAL", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.http2_ping_interval), help_heading = TIMES
    )]
    http2_ping_interval: DurationArg,

    /// Maximum body size of a create, append or batch (else 413).
    #[arg(
        long, env = "HEADWATER_MAX_APPEND_SIZE", value_name = "SIZE",
        default_value_t = SizeArg(DEFAULTS.append_bytes_max), help_heading = LIMITS
    )]
    max_append_size: SizeArg,

    /// Maximum snapshot size (else 413).
    #[arg(
        long, env = "HEADWATER_MAX_SNAPSHOT_SIZE", value_name = "SIZE",
        default_value_t = SizeArg(DEFAULTS.snapshot_bytes_max), help_heading = LIMITS
    )]
    max_snapshot_size: SizeArg,

    /// Maximum size of request headers (else 431).
    #[arg(
        long, env = "HEADWATER_MAX_HEADER_SIZE", value_name = "SIZE",
        default_value_t = size(DEFAULTS.header_bytes_max), help_heading = LIMITS
    )]
    max_header_size: SizeArg,

    /// Maximum page size of a read. A page contains whole messages, at least one.
    #[arg(
        long, env = "HEADWATER_READ_PAGE_SIZE", value_name = "SIZE",
        default_value_t = SizeArg(DEFAULTS.read_page_bytes), help_heading = LIMITS
    )]
    read_page_size: SizeArg,

    #[command(flatten)]
    memory: MemoryArgs,

    /// Maximum connections. Further ones wait.
    #[arg(
        long, env = "HEADWATER_MAX_CONNECTIONS", value_name = "COUNT",
        default_value_t = DEFAULTS.connections_max, help_heading = LIMITS
    )]
    max_connections: usize,

    /// Maximum concurrent requests per HTTP/2 connection. Further ones wait.
    #[arg(
        long, env = "HEADWATER_HTTP2_MAX_CONNECTION_STREAMS", value_name = "COUNT",
        default_value_t = DEFAULTS.http2_connection_streams_max, help_heading = LIMITS
    )]
    http2_max_connection_streams: u32,

    /// Maximum concurrent HTTP/2 requests, including live reads (else 503).
    #[arg(
        long, env = "HEADWATER_HTTP2_MAX_STREAMS", value_name = "COUNT",
        default_value_t = DEFAULTS.http2_streams_max, help_heading = LIMITS
    )]
    http2_max_streams: usize,

    /// HTTP/2 flow-control window for requests, per connection.
    #[arg(
        long, env = "HEADWATER_HTTP2_WINDOW_SIZE", value_name = "SIZE",
        default_value_t = size(DEFAULTS.http2_window_bytes as usize), help_heading = LIMITS
    )]
    http2_window_size: SizeArg,

    /// HTTP/2 send buffer per response.
    #[arg(
        long, env = "HEADWATER_HTTP2_SEND_BUFFER", value_name = "SIZE",
        default_value_t = size(DEFAULTS.http2_send_bytes_max), help_heading = LIMITS
    )]
    http2_send_buffer: SizeArg,

    /// Maximum responses compressed at once. Others are sent uncompressed. 0 disables compression.
    #[arg(
        long, env = "HEADWATER_MAX_ENCODERS", value_name = "COUNT",
        default_value_t = DEFAULTS.encoders_max, help_heading = LIMITS
    )]
    max_encoders: usize,

    /// Compress responses even for loopback and private addresses, for example behind a proxy that
    /// adds no header. Addresses in --trusted-proxies always get compression.
    #[arg(long, env = "HEADWATER_COMPRESS_NEARBY", help_heading = LIMITS)]
    compress_nearby: bool,

    #[command(flatten)]
    limits: LimitArgs,

    /// Space preallocated for each log file.
    #[arg(
        long, env = "HEADWATER_LOG_FILE_SIZE", value_name = "SIZE",
        default_value_t = SizeArg(DEFAULTS.log_file_bytes), help_heading = STORAGE
    )]
    log_file_size: SizeArg,

    /// Free disk space below which new data is refused (507) [default: the smaller of 256MiB and 5
    /// % of the disk].
    #[arg(long, env = "HEADWATER_DISK_RESERVE", value_name = "SIZE", help_heading = STORAGE)]
    disk_reserve: Option<SizeArg>,

    /// Time allowed for verifying a new snapshot before a retention rule discards the messages that
    /// it covers.
    #[arg(
        long, env = "HEADWATER_SNAPSHOT_GRACE", value_name = "DURATION",
        default_value_t = DurationArg(DEFAULTS.snapshot_grace), help_heading = STORAGE
    )]
    snapshot_grace: DurationArg,

    /// Refuse to start without existing data, for example if the disk is not mounted.
    #[arg(long, env = "HEADWATER_MUST_EXIST", help_heading = STORAGE)]
    must_exist: bool,

    /// Write a checkpoint when a restart would replay this much log [default: 256MiB, or more
    /// with millions of streams].
    #[arg(long, env = "HEADWATER_REPLAY_MAX", value_name = "SIZE", help_heading = STORAGE)]
    replay_max: Option<SizeArg>,

    /// Deadline for erasing deleted data from all files and objects.
    #[arg(
        long, env = "HEADWATER_PURGE_WITHIN", value_name = "DURATION", value_parser = purge_time,
        default_value_t = DurationArg(DEFAULTS.purge_within), help_heading = STORAGE
    )]
    purge_within: DurationArg,

    /// Maximum bytes per second that are rewritten to erase deleted data.
    #[arg(
        long, env = "HEADWATER_PURGE_RATE", value_name = "SIZE", value_parser = purge_rate,
        default_value_t = SizeArg(DEFAULTS.purge_rate), help_heading = STORAGE
    )]
    purge_rate: SizeArg,

    #[command(flatten)]
    store: ObjectStoreArgs,

    #[command(flatten)]
    webhooks: WebhookArgs,

    #[command(flatten)]
    audit_log: AuditLogArgs,
}

/// Address and data directory of the server.
#[derive(Debug, clap::Args)]
pub(crate) struct LocationArgs {
    /// Listen address. Port 0 picks a free port.
    #[arg(
        long,
        env = "HEADWATER_LISTEN",
        value_name = "ADDRESS",
        default_value_t = DEFAULTS.listen,
        value_parser = address::listen
    )]
    pub(crate) listen: SocketAddr,

    /// Data directory. Created if missing.
    #[arg(
        long,
        env = "HEADWATER_DATA_DIR",
        value_name = "DIR",
        default_value = DEFAULTS.data_dir.as_os_str()
    )]
    pub(crate) data_dir: PathBuf,
}

const WATCHING: &str = "Monitoring";
const TIMES: &str = "Timeouts";
const STORAGE: &str = "Storage";

impl ServeArgs {
    /// The server's configuration. All fields are named, so that the compiler reports a missing
    /// one.
    pub(crate) fn into_config(self) -> Config {
        let bytes = |size: SizeArg| usize::try_from(size.0).unwrap_or(usize::MAX);
        Config {
            listen: self.place.listen,
            tls: self.tls.files(&self.place.data_dir),
            data_dir: self.place.data_dir,
            public_url: self.public_url,
            trusted_proxies: Proxies::new(self.trusted_proxies),
            bucket: self.bucket,
            insecure: self.access.insecure,
            auth: self.access.rules(),
            public_metrics: self.public_metrics,
            console: !self.no_console,
            metrics_buckets_max: self.metrics_buckets,
            access_log: self.access_log,
            audit_log: self.audit_log.into_settings(),
            cors: self.cors.rules(),
            allowed_hosts: self.hosts.hosts(),
            // Not a setting: `Layers::complete` fills it in.
            has_default_hosts: false,
            long_poll_timeout: self.long_poll_timeout.0,
            sse_max_duration: self.sse_max_duration.0,
            sse_keep_alive: self.sse_keep_alive.0,
            producer_wait: self.producer_wait.0,
            slow_reader_timeout: self.slow_reader_timeout.0,
            response_max_duration: self.response_max_duration.0,
            header_timeout: self.header_timeout.0,
            idle_timeout: self.idle_timeout.0,
            body_timeout: self.body_timeout.0,
            shutdown_delay: self.shutdown_delay.0,
            drain_timeout: self.drain_timeout.0,
            append_bytes_max: self.max_append_size.0,
            snapshot_bytes_max: self.max_snapshot_size.0,
            header_bytes_max: bytes(self.max_header_size),
            read_page_bytes: self.read_page_size.0,
            whole_reads: self.whole_reads,
            state_offsets: self.state_offsets,
            body_bytes_in_flight_max: self.memory.max_body_memory.0,
            answer_bytes_in_flight_max: self.memory.max_answer_memory.0,
            memory_limit: self.memory.limit.map(|size| size.0),
            buffers: DEFAULTS.buffers,
            strict_memory: self.memory.is_strict.unwrap_or_default(),
            fixed_cache: self.memory.fixed_cache,
            enforces_container_quota: self.memory.container_quota == ContainerQuota::Refuse,
            connections_max: self.max_connections,
            http2_connection_streams_max: self.http2_max_connection_streams,
            http2_streams_max: self.http2_max_streams,
            http2_window_bytes: u32::try_from(self.http2_window_size.0).unwrap_or(u32::MAX),
            http2_send_bytes_max: bytes(self.http2_send_buffer),
            http2_ping_interval: self.http2_ping_interval.0,
            encoders_max: self.max_encoders,
            // Not a setting: `Layers::complete` fills it in.
            is_encoders_max_given: false,
            compress_nearby: self.compress_nearby,
            limits: self.limits.into_limits(),
            webhooks: self.webhooks.into_settings(),
            paused: self.paused,
            dev: None,
            // Not a setting: `serve::serve` fills it in.
            commit: Config::default().commit,
            log_file_bytes: self.log_file_size.0,
            disk_reserve: self.disk_reserve.map(|size| size.0),
            snapshot_grace: self.snapshot_grace.0,
            must_exist: self.must_exist,
            replay_bytes_max: self.replay_max.map(|size| size.0),
            purge_within: self.purge_within.0,
            purge_rate: self.purge_rate.0,
            store: self.store.into_settings(),
        }
    }
}

fn purge_time(text: &str) -> Result<DurationArg, &'static str> {
    let time = text.parse::<DurationArg>()?;
    (time.0.as_secs() > 0).then_some(time).ok_or("expected at least 1s")
}

fn purge_rate(text: &str) -> Result<SizeArg, &'static str> {
    let rate = text.parse::<SizeArg>()?;
    (rate.0 > 0).then_some(rate).ok_or("expected more than 0")
}

fn size(bytes: usize) -> SizeArg {
    SizeArg(u64::try_from(bytes).expect("a size in memory fits into 64 bits"))
}

#[cfg(test)]
mod tests;

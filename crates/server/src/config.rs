//! All settings of the server: units, defaults, and the status of a refusal at each limit.

pub(crate) mod compared;
pub(crate) mod cors;
mod data_dir;
pub(crate) mod descriptors;
pub(crate) mod hosts;
pub(crate) mod memory;
pub(crate) mod node_url;
pub(crate) mod trusted_proxies;
pub(crate) mod webhook_proxy;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use crate::auth::Rules;
pub use headwater_core::webhook_policy::Allowed;
use headwater_core::webhook_policy::WebhookPolicy;
pub use headwater_store_client::StoreUrl;
use headwater_uplink::trust::Policy;

use self::cors::Cors;
pub use self::data_dir::check_new_data_dir;
use self::hosts::{Host, Hosts};
use self::node_url::NodeUrl;
use self::trusted_proxies::Proxies;
pub use self::webhook_proxy::WebhookProxy;
pub use crate::common::certificates::Tls;
use crate::common::limits::Limits;

const MIB: u64 = 1024 * 1024;

/// The settings of one server. `Default` has the values that `headwater serve` uses without flags,
/// except for those that it computes from other settings.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting of its own")]
pub struct Config {
    /// The address to listen on. Port 0 picks a free port.
    pub listen: SocketAddr,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The TLS certificate and key. `None` serves plain HTTP.
    pub tls: Option<Tls>,
    /// The base of absolute URLs in responses. `None` uses the `Host` of the request.
    pub public_url: Option<String>,
    /// Trusted proxies: their `Forwarded` or `X-Forwarded-*` fields name the client and its scheme.
    pub trusted_proxies: Proxies,
    /// A bucket to create at the start if it does not exist.
    pub bucket: Option<String>,
    /// Authentication and permissions. `None` permits everything to everybody, and requires a
    /// loopback address or `insecure`.
    pub auth: Option<Rules>,
    /// Allows listening beyond loopback without `auth`.
    pub insecure: bool,
    /// Serves the metrics without credentials, even if `auth` is set.
    pub public_metrics: bool,
    /// Serves the console at `/-/console`.
    pub console: bool,
    /// The number of buckets with metric series of their own; the oldest buckets get them. All
    /// others share one series. 0 turns off metrics by bucket.
    pub metrics_buckets_max: usize,
    /// Logs a line for each request.
    pub access_log: bool,
    /// Retention of the audit log, and its copy in a file.
    pub audit_log: AuditLogSettings,
    /// CORS: which origins may use which buckets. Without rules, all origins are allowed.
    pub cors: Cors,
    /// Allowed hosts in `Host` and `Origin`; others get 403. `None` allows all.
    pub allowed_hosts: Option<Hosts>,
    /// Whether `allowed_hosts` comes from [`Self::default_hosts`], and not from the operator.
    pub has_default_hosts: bool,

    /// How long a long-poll waits for data before it answers 204.
    pub long_poll_timeout: Duration,
    /// The longest duration of an SSE response. Each one ends up to 10 % earlier, at random.
    pub sse_max_duration: Duration,
    /// How often an idle SSE response repeats its control event.
    pub sse_keep_alive: Duration,
    /// How long a batch of a producer waits for the next missing one before it: 409.
    pub producer_wait: Duration,
    /// A client that reads no byte of a response for this long is disconnected.
    pub slow_reader_timeout: Duration,
    /// The longest duration of any response. At least `sse_max_duration` applies to SSE responses.
    pub response_max_duration: Duration,
    /// How long a request head may take to arrive, from its first byte.
    pub header_timeout: Duration,
    /// How long a connection may be idle between requests. It should exceed the idle timeout of
    /// load balancers.
    pub idle_timeout: Duration,
    /// How long each 64 KiB of a request body, or its rest, may take to arrive: 408.
    pub body_timeout: Duration,
    /// How long requests are still served after SIGTERM while `/-/readyz` reports not ready. Load
    /// balancers redirect their traffic in this time.
    pub shutdown_delay: Duration,
    /// How long a drain waits for requests in flight.
    pub drain_timeout: Duration,

    /// The largest request body of a create, an append or a batch, in bytes: 413.
    pub append_bytes_max: u64,
    /// The largest snapshot body, in bytes: 413.
    pub snapshot_bytes_max: u64,
    /// The largest request head, in bytes: 431.
    pub header_bytes_max: usize,
    /// The size of a page of a read, in bytes. A page has whole messages, and at least one.
    pub read_page_bytes: u64,
    /// Whether a plain read goes up to the tail, whatever the size of a page.
    pub whole_reads: bool,
    /// Whether reads under `/v1/stream` give each event of the State Protocol its offset.
    pub state_offsets: bool,
    /// The memory for request bodies over all connections, in bytes: 503. Small bodies are not
    /// counted.
    pub body_bytes_in_flight_max: u64,
    /// The memory for responses that clients have not read yet, over all connections, in bytes.
    /// Small responses are not counted. At the limit, responses wait and slow clients are
    /// disconnected sooner. New reads get 503 after 10 seconds.
    pub answer_bytes_in_flight_max: u64,
    /// The memory into which caches and default budgets fit, if less than the control group allows.
    pub memory_limit: Option<u64>,
    /// The caches and buffers that have no setting. [`crate::MemoryPlan`] lowers them at the start.
    pub buffers: BufferSizes,
    /// Whether live readers are refused at `memory_limit`: 503. Otherwise they may exceed it.
    pub strict_memory: bool,
    /// Whether the tail cache borrows no spare memory.
    pub fixed_cache: bool,
    /// Whether creates are refused near the limit of a container. Otherwise the log warns.
    pub enforces_container_quota: bool,
    /// The most connections at a time. Further ones wait. The limit is lower
    /// if the process may not open that many files.
    pub connections_max: usize,
    /// The most responses compressed at a time. Further ones are sent uncompressed. 0 turns
    /// compression off.
    pub encoders_max: usize,
    /// Whether the operator has set `encoders_max`. The memory limit does not lower it then.
    pub is_encoders_max_given: bool,
    /// Whether clients on this machine or in a private network get compressed responses too.
    pub compress_nearby: bool,

    /// The most concurrent streams of one HTTP/2 connection (`SETTINGS_MAX_CONCURRENT_STREAMS`).
    pub http2_connection_streams_max: u32,
    /// The most concurrent requests over all HTTP/2 connections, live reads included: 503.
    pub http2_streams_max: usize,
    /// The flow-control window of an HTTP/2 connection: bytes that a client may send before a
    /// handler reads them.
    pub http2_window_bytes: u32,
    /// The send buffer of an HTTP/2 response, in bytes. If the client does not read 16 KiB within
    /// `slow_reader_timeout`, the stream is reset.
    pub http2_send_bytes_max: usize,
    /// The interval of PING frames, which detect dead HTTP/2 connections.
    pub http2_ping_interval: Duration,
    /// Rate limits, request limits and quotas.
    pub limits: Limits,
    /// How webhooks are sent.
    pub webhooks: Webhooks,
    /// Runs no webhook, wake event, retention rule or expiry.
    pub paused: bool,
    /// What only `headwater dev` does.
    pub dev: Option<Dev>,
    /// The commit that the program was built from, for `/-/version`.
    pub commit: &'static str,

    /// The size that is allocated for a log file, in bytes.
    pub log_file_bytes: u64,
    /// Free disk space that creates, appends, snapshots and attributes may not use, in bytes: 507.
    /// `None` is the smaller of 256 MiB and 5 % of the disk.
    pub disk_reserve: Option<u64>,
    /// How long retention rules keep the messages that a new snapshot covers.
    pub snapshot_grace: Duration,
    /// Refuses to start if the data directory is new.
    pub must_exist: bool,
    /// A checkpoint is due when a restart would replay this many bytes of log. `None` is the
    /// larger of 256 MiB and the size of a checkpoint.
    pub replay_bytes_max: Option<u64>,
    /// The time in which deleted data is erased from all files and objects.
    pub purge_within: Duration,
    /// The most bytes that a purge rewrites in a second.
    pub purge_rate: u64,
    /// The object store, if there is one.
    pub store: ObjectStore,
}

/// The sizes of the caches and buffers that have no setting. `Default` has those without a limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BufferSizes {
    /// The log files of one compaction, whose indexes it holds.
    pub(crate) compaction_bytes: u64,
    /// The newest messages.
    pub(crate) tail_cache_bytes: u64,
    /// The footers of files.
    pub(crate) footer_cache_bytes: u64,
    /// Pages from an object store.
    pub(crate) download_cache_bytes: u64,
    /// Snapshots and replays, with those that have left the cache but are still being sent.
    pub(crate) read_cache_bytes: u64,
    /// Verified JWTs. 64 MiB hold about 150,000 with one scope each.
    pub(crate) token_cache_bytes: u64,
    /// The parsed messages of scope streams. A scope takes 8 bytes besides the name of its stream.
    pub(crate) scope_list_cache_bytes: u64,
    /// The most concurrent requests of one task to an object store.
    pub(crate) transfers: usize,
}

impl Default for BufferSizes {
    fn default() -> Self {
        let storage = headwater_storage::Options::default();
        let store = headwater_replication::Settings::default();
        Self {
            compaction_bytes: storage.compact_bytes,
            tail_cache_bytes: storage.tail_cache_bytes,
            footer_cache_bytes: storage.footer_cache_bytes,
            download_cache_bytes: store.memory_cache_bytes,
            read_cache_bytes: 64 << 20,
            token_cache_bytes: 64 << 20,
            scope_list_cache_bytes: 64 << 20,
            transfers: store.concurrency,
        }
    }
}

/// The settings for an object store.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a setting of its own")]
pub struct ObjectStore {
    /// The store for a replica. Commits wait only for the disk.
    pub replicate: Option<StoreUrl>,
    /// The store that commits wait for. The data directory is a cache then.
    pub durable_in: Option<StoreUrl>,
    /// The store of the cluster that this node proxies to, until a split fills `durable_in`.
    pub split_from: Option<StoreUrl>,
    /// The shortest time between two uploads of the log. `None` is 50 ms, or 500 ms for a replica.
    pub window: Option<Duration>,
    /// How long a request waits for the store, or at a standby for an owner: 503.
    pub timeout: Duration,
    /// The most bytes of the store's files that are cached in the data directory.
    pub cache_bytes: u64,
    /// How long unused objects are kept for a backup or a restore that reads them.
    pub delete_after: Duration,
    /// Whether the operator has set `delete_after`.
    pub is_delete_after_given: bool,
    /// A standby takes over when the owner's heartbeat has not changed for this long.
    pub takeover_after: Duration,
    /// The URL at which other nodes reach this one. `None` derives it from the listen address.
    pub advertise_url: Option<String>,
    /// A standby answers 307 instead of passing requests on to the owner.
    pub redirect: bool,
    /// Links to other nodes have no TLS, unless their URL is `https`.
    pub insecure_peers: bool,
    /// A standby loads the state only when it takes over.
    pub cold_standby: bool,
    /// Requests for the buckets of another cluster are passed on to it, instead of getting 421.
    pub forward_moved: bool,
}

impl ObjectStore {
    /// The store, for either use.
    pub fn url(&self) -> Option<&StoreUrl> {
        self.durable_in.as_ref().or(self.replicate.as_ref())
    }

    /// The name by which other clusters know this one. It is empty without a store.
    pub(crate) fn cluster_name(&self) -> String {
        self.url().map(ToString::to_string).unwrap_or_default()
    }

    /// Refuses settings that cannot work.
    pub fn check(&self) -> Result<(), String> {
        if let Some((source, target)) = self.split_from.as_ref().zip(self.durable_in.as_ref()) {
            source.check_sibling(target).map_err(|why| format!("--split-from: {why}"))?;
        }
        let broken_rule = if self.replicate.is_some() && self.durable_in.is_some() {
            "--replicate and --durable-in exclude each other"
        } else if self.redirect && self.durable_in.is_none() {
            "--redirect needs --durable-in"
        } else if self.split_from.is_some() && self.durable_in.is_none() {
            "--split-from needs --durable-in"
        } else if self.forward_moved && self.durable_in.is_none() {
            "--forward-moved needs --durable-in"
        } else if self.insecure_peers && self.durable_in.is_none() {
            "--insecure-peers needs --durable-in"
        } else if self.takeover_after < Duration::from_secs(1) {
            "--takeover-after must be at least 1s"
        } else if self.durable_in.is_some() && self.timeout <= self.window() {
            "--store-timeout must be longer than --store-window"
        } else if self.advertise_url.as_ref().is_some_and(|url| NodeUrl::parse(url).is_none()) {
            "--advertise-url must be http://HOST[:PORT] or https://HOST[:PORT]"
        } else {
            return Ok(());
        };
        Err(broken_rule.to_owned())
    }

    /// The largest log file, in bytes. It is small in a cluster, because a hand-over waits for the
    /// last one.
    pub fn log_file_bytes_max(&self) -> u64 {
        if self.durable_in.is_some() { 16 * MIB } else { u64::MAX }
    }

    /// Whether the node passes requests on to the owner while it is a standby.
    pub(crate) fn forwards(&self) -> bool {
        self.durable_in.is_some() && !self.redirect
    }

    pub(crate) fn peer_policy(&self) -> Policy {
        if self.insecure_peers { Policy::Insecure } else { Policy::Private }
    }

    /// See [`Self::window`].
    pub fn window(&self) -> Duration {
        let default_ms = if self.replicate.is_some() { 500 } else { 50 };
        self.window.unwrap_or(Duration::from_millis(default_ms))
    }
}

impl Default for ObjectStore {
    fn default() -> Self {
        let defaults = headwater_replication::Settings::default();
        Self {
            replicate: None,
            durable_in: None,
            split_from: None,
            window: None,
            timeout: defaults.timeout,
            cache_bytes: defaults.cache_bytes,
            delete_after: headwater_replication::Settings::DEFAULT_DELETE_AFTER_MAX,
            is_delete_after_given: false,
            takeover_after: defaults.takeover_after,
            advertise_url: None,
            redirect: false,
            insecure_peers: false,
            cold_standby: false,
            forward_moved: false,
        }
    }
}

/// The settings of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditLogSettings {
    /// A file that gets the records too, with the names of streams. `-` is stderr.
    pub file: Option<PathBuf>,
    /// Older records are discarded.
    pub retention: Duration,
    /// The size of the records of changes above which the oldest are discarded, in bytes.
    pub bytes_max: u64,
}

impl Default for AuditLogSettings {
    fn default() -> Self {
        Self { file: None, retention: Duration::from_hours(90 * 24), bytes_max: 1024 * MIB }
    }
}

/// Help for developers: hints in the log, and their pages.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Dev {
    /// A folder whose files are served under `/-/app/`, without credentials.
    pub static_dir: Option<PathBuf>,
}

/// The settings for webhook requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Webhooks {
    /// Whether receivers may be on the server's own machine. `None` allows it for a server that is
    /// set up for development: on loopback, without credentials, public URL or proxies.
    pub loopback: Option<bool>,
    /// Networks and hosts that may be private, and may use `http`.
    pub allowed: Vec<Allowed>,
    /// How long a request may take, from the lookup of the host to the end of the response.
    pub timeout: Duration,
    /// A PEM file with further certificates to trust: of CAs, or of the receivers themselves.
    pub ca: Option<PathBuf>,
    /// The proxy for all webhooks.
    pub proxy: Option<WebhookProxy>,
}

impl Default for Webhooks {
    fn default() -> Self {
        Self {
            loopback: None,
            allowed: Vec::new(),
            timeout: Duration::from_secs(30),
            ca: None,
            proxy: None,
        }
    }
}

impl Config {
    /// The memory of the process at which live readers are refused.
    pub fn reader_memory_limit(&self) -> Option<u64> {
        self.memory_limit.filter(|_| self.strict_memory)
    }

    /// The allowed hosts if the operator names none. Without credentials, only this list keeps the
    /// pages in a local browser away from a server on loopback.
    pub fn default_hosts(&self) -> Option<Hosts> {
        let public = self.public_url.as_deref().and_then(Host::of_url);
        let is_local = self.auth.is_none() && self.listen.ip().is_loopback();
        is_local.then(|| Hosts::of_this_machine(public))
    }

    /// These settings for a server that has got a socket with another address than `listen`.
    pub(crate) fn listening_on(mut self, address: SocketAddr) -> Self {
        self.listen = address;
        if self.has_default_hosts {
            self.allowed_hosts = self.default_hosts();
        }
        self
    }

    /// Refuses a proxy whose clients would all get 403. Forwarded headers cannot name the host
    /// instead, because a page can send them from loopback.
    pub(crate) fn check_proxied_hosts(&self) -> Result<(), &'static str> {
        let allows_only_localhost =
            self.has_default_hosts && self.allowed_hosts.is_some() && self.public_url.is_none();
        if allows_only_localhost && !self.trusted_proxies.is_empty() {
            return Err("without --auth, the server answers only requests for localhost, so it \
                        would refuse the clients of --trusted-proxies: set --public-url to the \
                        address that they use, or list their host names in --allowed-hosts");
        }
        Ok(())
    }

    /// The URL scheme that the server speaks.
    pub fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Where webhooks may be sent.
    pub(crate) fn webhook_policy(&self) -> WebhookPolicy {
        let loopback = self.webhooks.loopback.unwrap_or(
            self.listen.ip().is_loopback()
                && self.auth.is_none()
                && self.public_url.is_none()
                && self.trusted_proxies.is_empty(),
        );
        WebhookPolicy { loopback, allowed: self.webhooks.allowed.clone() }
    }

    /// The longest duration of a response, also of one with events.
    pub(crate) fn longest_response(&self) -> Duration {
        self.response_max_duration.max(self.sse_max_duration)
    }

    /// The longest allowed request body, in bytes.
    pub(crate) fn longest_body(&self) -> u64 {
        self.append_bytes_max.max(self.snapshot_bytes_max)
    }
}

impl Default for Config {
    fn default() -> Self {
        Self {
            listen: SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 4437),
            data_dir: PathBuf::from("headwater-data"),
            tls: None,
            public_url: None,
            trusted_proxies: Proxies::default(),
            bucket: None,
            auth: None,
            insecure: false,
            public_metrics: false,
            console: true,
            metrics_buckets_max: 0,
            access_log: false,
            audit_log: AuditLogSettings::default(),
            cors: Cors::default(),
            allowed_hosts: None,
            has_default_hosts: false,
            long_poll_timeout: Duration::from_secs(30),
            sse_max_duration: Duration::from_mins(1),
            sse_keep_alive: Duration::from_secs(15),
            producer_wait: Duration::from_millis(500),
            slow_reader_timeout: Duration::from_secs(30),
            response_max_duration: Duration::from_hours(1),
            header_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(75),
            body_timeout: Duration::from_secs(30),
            shutdown_delay: Duration::from_secs(1),
            drain_timeout: Duration::from_secs(4),
            append_bytes_max: 32 * MIB,
            snapshot_bytes_max: 128 * MIB,
            header_bytes_max: 64 * 1024,
            read_page_bytes: 4 * MIB,
            whole_reads: true,
            state_offsets: false,
            body_bytes_in_flight_max: 256 * MIB,
            answer_bytes_in_flight_max: 256 * MIB,
            memory_limit: None,
            buffers: BufferSizes::default(),
            strict_memory: false,
            fixed_cache: false,
            enforces_container_quota: true,
            connections_max: 16_384,
            http2_connection_streams_max: 1024,
            http2_streams_max: 16_384,
            http2_window_bytes: 64 * 1024 * 1024,
            http2_send_bytes_max: 32 * 1024,
            http2_ping_interval: Duration::from_secs(30),
            encoders_max: 128,
            is_encoders_max_given: false,
            compress_nearby: false,
            limits: Limits::default(),
            webhooks: Webhooks::default(),
            paused: false,
            dev: None,
            commit: "unknown",
            log_file_bytes: 64 * MIB,
            disk_reserve: None,
            snapshot_grace: Duration::from_mins(10),
            must_exist: false,
            replay_bytes_max: None,
            purge_within: headwater_storage::Options::default().purge_within,
            purge_rate: headwater_storage::Options::default().purge_rate,
            store: ObjectStore::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_hosts_follow_the_address_of_a_passed_socket() {
        let (local, public) = (Config::default().listen, SocketAddr::from(([0, 0, 0, 0], 80)));
        let localhost = Some(Hosts::of_this_machine(None));
        let given = Config { allowed_hosts: localhost.clone(), ..Config::default() };
        assert_eq!(given.clone().listening_on(public).allowed_hosts, localhost);

        let open = Config { has_default_hosts: true, ..given }.listening_on(public);
        assert_eq!(open.allowed_hosts, None);
        assert_eq!(open.listening_on(local).allowed_hosts, localhost);
    }
}

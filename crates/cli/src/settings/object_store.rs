//! Settings for an object store.

use std::time::Duration;

use headwater_server::config::{ObjectStore, StoreUrl};

use crate::units::{DurationArg, SizeArg};

const STORE: &str = "Object store";

/// How the server uses an object store.
#[derive(Debug, clap::Args)]
pub(super) struct ObjectStoreArgs {
    /// Keep a replica in `s3://NAME/PREFIX`, `gs://NAME/PREFIX` or `az://NAME/PREFIX`.
    /// Writes wait only for the disk.
    #[arg(long, env = "HEADWATER_REPLICATE", value_name = "URL", help_heading = STORE)]
    replicate: Option<StoreUrl>,

    /// Acknowledge writes when this store has them. The data directory is a cache. Additional
    /// servers with the same URL become standbys.
    #[arg(
        long, env = "HEADWATER_DURABLE_IN", value_name = "URL", conflicts_with = "replicate",
        help_heading = STORE
    )]
    durable_in: Option<StoreUrl>,

    /// Wait for `headwater cluster split` on the cluster that uses this store, and forward requests
    /// to that cluster until then. Ignored once --durable-in has data.
    #[arg(long, env = "HEADWATER_SPLIT_FROM", value_name = "URL", help_heading = STORE)]
    split_from: Option<StoreUrl>,

    /// Minimum time between two uploads of the log [default: 50ms, with --replicate 500ms].
    #[arg(
        long, env = "HEADWATER_STORE_WINDOW", value_name = "DURATION", value_parser = window,
        help_heading = STORE
    )]
    store_window: Option<DurationArg>,

    /// Maximum time that a request waits for the store, or on a standby for an owner (then 503).
    #[arg(
        long, env = "HEADWATER_STORE_TIMEOUT", value_name = "DURATION",
        default_value_t = DurationArg(ObjectStore::default().timeout), help_heading = STORE
    )]
    store_timeout: DurationArg,

    /// Disk space for caching the store's data, with --durable-in.
    #[arg(
        long, env = "HEADWATER_STORE_CACHE_SIZE", value_name = "SIZE",
        default_value_t = SizeArg(ObjectStore::default().cache_bytes), help_heading = STORE
    )]
    store_cache_size: SizeArg,

    /// How long replaced objects are kept. This limits how far `restore --at` can go back, and how
    /// long a backup, restore or verify may take. The default is lower with a short --purge-within
    /// or --store-window.
    #[arg(
        long, env = "HEADWATER_STORE_DELETE_AFTER", value_name = "DURATION",
        default_value_t = DurationArg(ObjectStore::default().delete_after), help_heading = STORE
    )]
    store_delete_after: DurationArg,

    /// How long the owner's heartbeat may be missing before a standby takes over. Up to 8s, a
    /// standby takes over after about 3 s if the owner misses its pings too. Use the same value on
    /// all nodes.
    #[arg(
        long, env = "HEADWATER_TAKEOVER_AFTER", value_name = "DURATION",
        default_value_t = DurationArg(ObjectStore::default().takeover_after), help_heading = STORE
    )]
    takeover_after: DurationArg,

    /// URL at which the other nodes reach this one [default: the listen address, or the host name
    /// if that is 0.0.0.0].
    #[arg(long, env = "HEADWATER_ADVERTISE_URL", value_name = "URL", help_heading = STORE)]
    advertise_url: Option<String>,

    /// As a standby, respond with 307 instead of forwarding requests to the owner.
    #[arg(long, env = "HEADWATER_REDIRECT", help_heading = STORE)]
    redirect: bool,

    /// Do not use TLS with other nodes at `http` URLs, for a proxy that does not support `Upgrade`.
    /// Keys and messages are then readable on the network.
    #[arg(long, env = "HEADWATER_INSECURE_PEERS", help_heading = STORE)]
    insecure_peers: bool,

    /// As a standby, do not keep stream metadata in memory. Failover time then grows with the
    /// number of streams.
    #[arg(long, env = "HEADWATER_COLD_STANDBY", help_heading = STORE)]
    cold_standby: bool,

    /// After a split, forward requests for another cluster's buckets to that cluster, instead of
    /// responding with 421 [default: true with --durable-in].
    #[arg(
        long, env = "HEADWATER_FORWARD_MOVED", action = clap::ArgAction::SetTrue,
        help_heading = STORE
    )]
    forward_moved: Option<bool>,
}

/// Parses a duration, or 0 without a unit.
fn window(text: &str) -> Result<DurationArg, &'static str> {
    if text == "0" { Ok(DurationArg(Duration::ZERO)) } else { text.parse() }
}

impl ObjectStoreArgs {
    pub(super) fn into_settings(self) -> ObjectStore {
        ObjectStore {
            replicate: self.replicate,
            durable_in: self.durable_in,
            split_from: self.split_from,
            window: self.store_window.map(|window| window.0),
            timeout: self.store_timeout.0,
            cache_bytes: self.store_cache_size.0,
            delete_after: self.store_delete_after.0,
            // Not a setting: `Layers::complete` fills it in.
            is_delete_after_given: false,
            takeover_after: self.takeover_after.0,
            advertise_url: self.advertise_url,
            redirect: self.redirect,
            insecure_peers: self.insecure_peers,
            cold_standby: self.cold_standby,
            forward_moved: self.forward_moved.unwrap_or_default(),
        }
    }
}

//! Keeps the uplink of a worker open, and moves messages between its socket and its [`Client`].
//!
//! ```text
//! Down ─► Up ─► Down …        requests are held while it is down
//!   └───► Refused             requests are proxied
//! ```

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::StreamExt as _;
use headwater_core::access::KeyHash;
use headwater_os::abort::AbortOnPanic;
use headwater_replication::failover::{FrameReports, Ticks};
use headwater_uplink::trust::Transport;
use headwater_uplink::wire::{Accepted, AccessUpdate, Hello, ToStandby, Welcome};
use headwater_uplink::{
    Client, KeyChanges, PAUSE_AFTER_REFUSAL, PING_INTERVAL, RETRY_PAUSE, codec,
};
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncWriteExt as _, ReadHalf, WriteHalf};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

use super::Standby;
use super::welcome::WelcomeTimeout;
use crate::config::compared::uplink::shared_settings;
use crate::config::node_url::NodeUrl;
use crate::dispatch::proxy::client_address::REGISTRATION_WAIT;
use crate::dispatch::proxy::identity;
use crate::dispatch::uplink::ClearTextLink;
use crate::node::cluster::{Claim, Role};

pub(super) const STARTING: &str = "this node is starting or taking over";

/// How long a worker waits while other ones open their uplinks.
const TURN_WAIT: Duration = Duration::from_secs(1);

/// How long the owner may take to upgrade the connection, and to accept the hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(8);

/// A busy worker writes once in this time, so that the owner gets batches. A quiet one may write
/// this many times without a pause.
const WRITE_INTERVAL: Duration = Duration::from_millis(1);
const WRITE_BURST: u32 = 8;

/// A write has messages up to about this many bytes.
const WRITE_BYTES: usize = 256 << 10;

/// The state of an uplink.
#[derive(Clone)]
pub(super) enum Link {
    /// There is none at the moment, for this reason.
    Down(Arc<str>),
    Up(Arc<Client>),
    /// There will be none with this owner for a while, or this node needs none.
    Refused,
}

type Socket = TokioIo<Upgraded>;

/// An uplink that the owner has accepted. Dropping it fails its calls.
struct Open {
    client: Arc<Client>,
    frames: FramedRead<ReadHalf<Socket>, LengthDelimitedCodec>,
    writer: WriteHalf<Socket>,
    epoch: u64,
    root_keys: Vec<KeyHash>,
    opened_at: Instant,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.client.close();
    }
}

impl Standby {
    /// Keeps the uplink of this worker open until this node is the owner.
    pub(super) async fn keep_uplink(self: Arc<Self>) {
        let _needed = AbortOnPanic::new("the uplink of a worker thread");
        let (cluster, mut last_refusal) = (&self.cluster, None);
        let (mut clear_text, wanted) = (None, &self.app.telemetry.worker().wanted_uplinks);
        let mut welcome_timeout = WelcomeTimeout::new();
        wanted.rise();
        loop {
            let role = cluster.role();
            clear_text = self.uses_clear_text(&role).then(|| {
                clear_text.take().unwrap_or_else(|| ClearTextLink::new(self.app.telemetry.worker()))
            });
            let changed = || cluster.wait_for(|now| *now != role);
            let (link, pause) = match &role {
                Role::Owner => break,
                _ if self.app.config.store.redirect => break,
                Role::Standby { claim, .. } if claim.is_of_source => (Link::Refused, Duration::MAX),
                Role::Standby { claim, owner: Some(url) } if *url != cluster.url => {
                    let opened = tokio::select! {
                        opened = self.open(url, *claim, &mut welcome_timeout) => opened,
                        () = changed() => continue,
                    };
                    match opened {
                        Ok(Ok(open)) => {
                            last_refusal = None;
                            let error = self.run_uplink(open).await;
                            let reason = format!("the uplink to {url} has ended: {error}");
                            (Link::Down(reason.into()), RETRY_PAUSE)
                        }
                        Ok(Err(reason)) => {
                            if last_refusal.replace(reason.clone()).as_ref() != Some(&reason) {
                                let owner = tracing::field::display(url);
                                tracing::warn!(
                                    owner,
                                    reason,
                                    "no uplink: all requests are proxied"
                                );
                            }
                            (Link::Refused, PAUSE_AFTER_REFUSAL)
                        }
                        Err(error) => {
                            let reason = format!("cannot connect to {url}: {error}");
                            if error.kind() == io::ErrorKind::Unsupported
                                && last_refusal.replace(reason.clone()).as_ref() != Some(&reason)
                            {
                                tracing::warn!(reason, "no uplink, and no proxied requests");
                            }
                            (Link::Down(reason.into()), RETRY_PAUSE)
                        }
                    }
                }
                Role::Standby { .. } => (Link::Refused, Duration::MAX),
                Role::Starting | Role::TakingOver { .. } => {
                    (Link::Down(STARTING.into()), Duration::MAX)
                }
            };
            self.link.send_replace(link);
            if role != Role::Starting {
                cluster.note_uplink_settled();
            }
            if timeout(pause, changed()).await.is_ok() {
                self.link.send_replace(Link::Down("the owner has changed".into()));
            }
        }
        wanted.fall();
        cluster.note_uplink_settled();
        self.link.send_replace(Link::Refused);
    }

    /// Whether the uplink and the proxied requests of a node in `role` have no TLS.
    fn uses_clear_text(&self, role: &Role) -> bool {
        let Role::Standby { claim, owner: Some(url) } = role else { return false };
        let transport = self.cluster.identity.transport_to(claim.owner, url.is_https);
        transport == Transport::ClearText
            && *url != self.cluster.url
            && self.app.config.store.forwards()
    }

    /// Opens an uplink. The inner error is the owner's reason for a refusal.
    async fn open(
        &self,
        url: &NodeUrl,
        claim: Claim,
        welcome_timeout: &mut WelcomeTimeout,
    ) -> io::Result<Result<Open, String>> {
        let cluster = &self.cluster;
        if timeout(REGISTRATION_WAIT, cluster.registered.wait()).await.is_err() {
            return Ok(Err("this node cannot write to the store".into()));
        }
        let _in_turn = timeout(TURN_WAIT, cluster.joining.lock()).await;
        let mut connection = self.check_owner(url, claim).await?;
        let _only_welcome = timeout(welcome_timeout.duration(), cluster.welcoming.lock()).await;
        let upgrade = timeout(HELLO_TIMEOUT, identity::uplink(&mut connection, url));
        let Some(socket) = upgrade.await?? else {
            return Ok(Err("the owner has another version, or a proxy is in between".into()));
        };
        let (reader, mut writer) = tokio::io::split(TokioIo::new(socket));
        let hello = Hello {
            member: cluster.member_id(),
            proof: cluster.identity.proof_for(claim.owner),
            settings: shared_settings(&self.app.config),
            access: cluster.access.version(),
            uptime: cluster.uptime(),
        };
        let mut bytes = Vec::new();
        codec::encode(&hello, &mut bytes)?;
        timeout(HELLO_TIMEOUT, writer.write_all(&bytes)).await??;
        timeout(HELLO_TIMEOUT, writer.flush()).await??;
        let mut frames = FramedRead::new(reader, codec::frames(codec::TO_STANDBY_BYTES_MAX));
        let frame = welcome_timeout.receive(&mut frames).await?;
        let Accepted { access: update, root_keys } = match codec::decode::<Welcome>(&frame)? {
            Ok(accepted) => accepted,
            Err(reason) => return Ok(Err(format!("the owner has refused it: {reason}"))),
        };
        let (client, epoch) =
            (Client::new(update.version.salt, Duration::ZERO), update.version.epoch);
        self.apply_access(update, &root_keys);
        Ok(Ok(Open { client, frames, writer, epoch, root_keys, opened_at: Instant::now() }))
    }

    /// Runs an uplink until it fails, or another node has claimed the store.
    async fn run_uplink(&self, mut open: Open) -> io::Error {
        let Open { client, frames, writer, epoch, root_keys, opened_at } = &mut open;
        let has_received = AtomicBool::new(false);
        // The welcome was the first frame.
        self.cluster.note_frame(*epoch);
        let receiving = async {
            let mut reports = FrameReports::default();
            loop {
                let frame = frames.next().await.ok_or(io::ErrorKind::UnexpectedEof)??;
                let message = codec::decode(&frame)?;
                let now = opened_at.elapsed();
                has_received.store(true, Ordering::Relaxed);
                if reports.is_due(now) {
                    self.cluster.note_frame(*epoch);
                }
                if let ToStandby::Bye(_, successor) = message {
                    self.cluster.note_bye(*epoch, successor);
                }
                if let Some(update) = client.receive(message, now) {
                    self.apply_access(update, root_keys);
                }
            }
        };
        let ticking = async {
            let mut ticks = Ticks::default();
            while client.tick(opened_at.elapsed()) {
                self.cluster.note(|contact, _| contact.note_tick(*epoch, &mut ticks));
                if has_received.swap(false, Ordering::Relaxed) && client.is_usable() {
                    self.cluster.note_owner_reached();
                }
                sleep(PING_INTERVAL).await;
            }
        };
        let announcing = async {
            self.app.shutdown.stop_signal().await;
            client.announce_stop();
            std::future::pending().await
        };
        let reporting = async {
            let mut preparedness = self.cluster.preparedness.subscribe();
            loop {
                client.announce_preparedness(*preparedness.borrow_and_update());
                let _the_cluster_has_the_sender = preparedness.changed().await.is_ok();
            }
        };
        let is_replaced = |role: &Role| role.epoch().is_none_or(|newest| newest > *epoch);
        self.link.send_replace(Link::Up(Arc::clone(client)));
        self.app.telemetry.worker().uplinks.rise();
        self.cluster.note_uplink_settled();
        let ended: io::Result<()> = tokio::select! {
            // Replies that have arrived come first. They are also read after a write has failed.
            biased;
            ended = receiving => ended,
            Ok(error) = send(client, writer) => Err(error),
            never = announcing => never,
            never = reporting => never,
            () = ticking => Err(io::ErrorKind::TimedOut.into()),
            () = self.cluster.wait_for(is_replaced) => {
                self.cluster.note_drain(*epoch);
                Ok(())
            }
        };
        self.app.telemetry.worker().uplinks.fall();
        self.cluster.note(|contact, now| contact.note_uplink_end(now, *epoch));
        ended.err().unwrap_or_else(|| io::Error::other("the owner has changed"))
    }

    fn apply_access(&self, update: AccessUpdate, root_keys: &[KeyHash]) {
        let (access, has_buckets) = (&self.cluster.access, !update.buckets.is_empty());
        let is_applied = access.apply(update, |changes| match (self.app.access.auth(), changes) {
            (None, _) => {}
            (Some(auth), KeyChanges::All(keys)) => {
                auth.use_root_keys(root_keys.iter().copied());
                auth.reload(|| keys);
            }
            (Some(auth), KeyChanges::Some(keys)) => {
                for (id, key) in keys {
                    auth.reload_one(id, || key);
                }
            }
        });
        if let Some(series) =
            self.app.telemetry.metrics().buckets.as_ref().filter(|_| is_applied && has_buckets)
        {
            series.replace(&access.buckets());
        }
    }
}

/// Sends the messages of `client` until a write fails. `Ok` has the error of a message that cannot
/// be encoded.
async fn send(client: &Client, writer: &mut WriteHalf<Socket>) -> io::Result<io::Error> {
    let (mut bytes, mut free_at) = (Vec::new(), Instant::now());
    loop {
        while bytes.len() < WRITE_BYTES
            && let Some(message) = client.next_message()
        {
            if let Err(error) = codec::encode(&message, &mut bytes) {
                return Ok(error);
            }
        }
        if bytes.is_empty() {
            client.has_messages().await;
            continue;
        }
        writer.write_all(&bytes).await?;
        writer.flush().await?;
        let (now, has_more) = (Instant::now(), bytes.len() >= WRITE_BYTES);
        bytes.clear();
        bytes.shrink_to(2 * WRITE_BYTES);
        if !has_more {
            free_at = free_at.max(now) + WRITE_INTERVAL;
            if free_at > now + WRITE_BURST * WRITE_INTERVAL {
                sleep_until(free_at - WRITE_BURST * WRITE_INTERVAL).await;
            }
        }
    }
}

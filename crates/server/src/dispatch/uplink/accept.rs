//! The owner's side of the connection of an uplink: it admits the standby, and then moves messages
//! between the socket and a [`Session`].

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::{FutureExt as _, StreamExt as _};
use headwater_engine::{Preparedness, Remote};
use headwater_uplink::trust::Proof;
use headwater_uplink::wire::{Accepted, Hello, Welcome};
use headwater_uplink::{SILENCE_MAX, Session, codec};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::codec::{FramedRead, LengthDelimitedCodec};

use super::clear_text::ClearTextLink;
use super::host::OwnerHost;
use crate::api::App;
use crate::auth::Rules;
use crate::common::blocking;
use crate::config::Config;
use crate::config::compared::uplink::differing;
use crate::node::OwnerHandle;
use crate::node::cluster::{Cluster, Successor};

/// How long the owner waits for the hello, and until it has sent a refusal.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// The session is polled for more messages while fewer bytes than this wait to be sent.
const OUTPUT_BYTES: usize = 256 << 10;

type Frames<'a, T> = FramedRead<&'a mut T, LengthDelimitedCodec>;

/// A standby whose hello the owner has accepted.
struct Admitted {
    session: Session<OwnerHost>,
    /// The welcome, which is still to be sent.
    output: Vec<u8>,
    proof: Proof,
    successor: Arc<Successor>,
}

/// Serves an uplink until the standby is gone, or this node has drained.
pub(crate) async fn serve(
    app: &Arc<App>,
    owner: &OwnerHandle,
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    cluster: &Cluster,
) {
    let (_load, metrics) = (app.load.add_uplink(), app.telemetry.worker());
    let mut frames = FramedRead::new(io, codec::frames(codec::HELLO_BYTES_MAX));
    let host = OwnerHost { app: Arc::clone(app), owner: owner.clone() };
    let ended = match admit_standby(host, cluster, &mut frames).await {
        Ok(Admitted { session, output, proof, successor }) => {
            frames.decoder_mut().set_max_frame_length(codec::TO_OWNER_BYTES_MAX);
            let _counted = (proof == Proof::Token && !cluster.url.is_https)
                .then(|| ClearTextLink::new(metrics));
            metrics.uplinks.rise();
            let pump = Pump { session, frames, welcome_left: output.len(), output, written: 0 };
            let ended = run(app, cluster, successor, pump).await;
            metrics.uplinks.fall();
            ended
        }
        Err(error) => Err(error),
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "an uplink has ended");
    }
}

/// Reads the hello, and answers it if the standby is refused.
async fn admit_standby<T: AsyncRead + AsyncWrite + Unpin>(
    host: OwnerHost,
    cluster: &Cluster,
    frames: &mut Frames<'_, T>,
) -> io::Result<Admitted> {
    let frame = timeout(HELLO_TIMEOUT, frames.next()).await?;
    let frame = frame.ok_or(io::ErrorKind::UnexpectedEof)??;
    let hello: Hello = codec::decode(&frame)?;
    match check_hello(&host.app.config, &host.owner, &hello).await {
        Ok((epoch, proof)) => {
            let root_keys = host.app.config.auth.iter().flat_map(Rules::root_keys).collect();
            // The welcome may have all keys and buckets, and this worker has other connections.
            let welcome = blocking::spawn(move || {
                let (session, access) = Session::new(Arc::new(host), epoch, hello.access);
                let mut output = Vec::new();
                let welcome = Welcome::Ok(Accepted { access, root_keys });
                codec::encode(&welcome, &mut output).map(|()| (session, output))
            });
            let (session, output) = welcome.await??;
            let successor = cluster.successors.add(hello.member, hello.uptime);
            // Until its first report, so that a stop signal before that waits for it too.
            successor.set_preparedness(Preparedness::Preparing);
            Ok(Admitted { session, output, proof, successor })
        }
        Err(reason) => {
            let mut output = Vec::new();
            codec::encode(&Welcome::Err(reason.clone()), &mut output)?;
            timeout(HELLO_TIMEOUT, frames.get_mut().write_all(&output)).await??;
            Err(io::Error::other(reason))
        }
    }
}

/// The epoch of this owner and the kind of the standby's proof, or why the standby is refused.
async fn check_hello(
    config: &Config,
    node: &OwnerHandle,
    hello: &Hello,
) -> Result<(u64, Proof), String> {
    let Some(Remote::Owner(owner)) = node.engine.remote() else {
        return Err("it is not the owner".into());
    };
    let admit = node.members().admit(owner, config.store.peer_policy(), hello.member, hello.proof);
    let proof = admit.await.ok_or("it has not found this node in the store")?;
    match differing(config, &hello.settings).join(", ") {
        names if names.is_empty() => Ok((owner.epoch(), proof)),
        names => Err(format!("its settings differ: {names}")),
    }
}

async fn run<T: AsyncRead + AsyncWrite + Unpin>(
    app: &App,
    cluster: &Cluster,
    successor: Arc<Successor>,
    mut pump: Pump<'_, T>,
) -> io::Result<()> {
    let mut drain = pin!(app.shutdown.drain().fuse());
    let mut successor = Some(successor);
    let mut silence = pin!(sleep(SILENCE_MAX));
    poll_fn(|cx| {
        if drain.as_mut().poll(cx).is_ready() {
            pump.session.close(cluster.successors.name());
        }
        if pump.receive(cx)? {
            silence.as_mut().reset(Instant::now() + SILENCE_MAX);
            app.telemetry.worker().from_standbys.add(1);
            if let Some(successor) = &successor {
                successor.set_preparedness(pump.session.standby_preparedness());
            }
            if let Some(stopping) = successor.take_if(|_| pump.session.is_standby_stopping()) {
                cluster.successors.remove(&stopping);
            }
        }
        let was_full = !pump.session.has_room();
        let welcome_left = pump.welcome_left;
        let sent = pump.poll_send(cx);
        // A standby sends nothing until it has the whole welcome.
        if pump.welcome_left < welcome_left {
            silence.as_mut().reset(Instant::now() + SILENCE_MAX);
        }
        if silence.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
        }
        if was_full && pump.session.has_room() {
            cx.waker().wake_by_ref();
        }
        sent
    })
    .await
}

/// Moves messages in batches: all that have arrived, then all that are ready with one write.
struct Pump<'a, T> {
    session: Session<OwnerHost>,
    frames: Frames<'a, T>,
    output: Vec<u8>,
    /// The bytes of `output` that are sent.
    written: usize,
    /// The bytes of the welcome that are not sent.
    welcome_left: usize,
}

impl<T: AsyncRead + AsyncWrite + Unpin> Pump<'_, T> {
    /// Returns whether any message has arrived.
    fn receive(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        let mut has_received = false;
        while self.session.has_room()
            && let Poll::Ready(frame) = self.frames.poll_next_unpin(cx)
        {
            let frame = frame.ok_or(io::ErrorKind::UnexpectedEof)??;
            self.session.receive(codec::decode(&frame)?, frame.len());
            has_received = true;
        }
        Ok(has_received)
    }

    /// Resolves when the session has ended and everything is sent.
    fn poll_send(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        loop {
            let mut has_ended = false;
            while self.output.len() < OUTPUT_BYTES
                && !has_ended
                && let Poll::Ready(message) = self.session.poll_message(cx)
            {
                match message {
                    Some(message) => codec::encode(&message, &mut self.output)?,
                    None => has_ended = true,
                }
            }
            let mut socket = Pin::new(self.frames.get_mut());
            if self.output.is_empty() {
                ready!(socket.poll_flush(cx))?;
                return if has_ended { Poll::Ready(Ok(())) } else { Poll::Pending };
            }
            match ready!(socket.as_mut().poll_write(cx, &self.output[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                len => {
                    self.written += len;
                    self.welcome_left = self.welcome_left.saturating_sub(len);
                }
            }
            if self.written == self.output.len() {
                self.written = 0;
                self.output.clear();
                self.output.shrink_to(2 * OUTPUT_BYTES);
            }
        }
    }
}

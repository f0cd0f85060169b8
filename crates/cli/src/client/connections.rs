//! Handles connections that die without a reset, as when a balancer's machine is lost or a laptop
//! changes its network. Only a timeout shows that, and other idle connections are then dead too.

use std::error::Error as StdError;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use std::{fmt, io};

use ureq::config::Config;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, NextTimeout, RustlsConnector,
    Transport,
};
use ureq::{Agent, Error, Timeout};

use super::interim;
use super::socket::SocketConnector;

/// A first attempt waits for the timeout divided by this.
const FIRST_ATTEMPT_DIVISOR: u32 = 3;
/// A first attempt waits at least this many times as long as the previous response took.
const SLOWDOWN_MAX: u32 = 2;
/// A longer request may still be on its way when the kernel has accepted its last byte.
const SHORT_REQUEST_BYTES: usize = 16 << 10;
/// The most bytes of an upload that kernels and proxies are expected to hold.
const BUFFERED_BYTES_MAX: usize = 8 << 20;

/// What the connections of one client share.
#[derive(Debug, Clone, Default)]
pub(crate) struct Connections(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// The number of timeouts. A connection from before the last one is not used again.
    timeouts: AtomicU64,
    is_first_attempt: AtomicBool,
    has_answered: AtomicBool,
}

/// A connection with what is known of its health.
#[derive(Debug)]
pub(crate) struct Connection<T> {
    transport: T,
    shared: Arc<Shared>,
    /// The number of timeouts when it was opened.
    timeouts: u64,
    /// The bytes that were sent since the last ones were received.
    unanswered: usize,
    /// How long the kernel took to accept these bytes.
    upload_time: Duration,
    /// How long the previous response took to begin. `None` on a new connection.
    latency: Option<Duration>,
    /// From a wait for `100 Continue` until the final response.
    expects_interim: bool,
}

/// A timeout of a server that has answered before.
#[derive(Debug)]
struct Dead(Error);

impl Connections {
    pub(super) fn agent(&self, config: Config) -> Agent {
        let connector = Connector::<()>::chain(ConnectProxyConnector::default(), SocketConnector)
            .chain(RustlsConnector::default())
            .chain(self.clone());
        Agent::with_parts(config, connector, DefaultResolver::default())
    }

    /// Runs the only request of this client, which the caller repeats with the whole timeout if it
    /// fails. A short request on an old connection waits only for a part of the timeout.
    pub(crate) fn first_attempt<T>(&self, request: impl FnOnce() -> T) -> T {
        self.0.is_first_attempt.store(true, Ordering::Relaxed);
        let result = request();
        self.0.is_first_attempt.store(false, Ordering::Relaxed);
        result
    }
}

/// Whether a server that has answered before is silent, so that a new connection may work.
pub(crate) fn is_dead(error: &io::Error) -> bool {
    error.get_ref().is_some_and(<dyn StdError + Send + Sync>::is::<Dead>)
}

impl<T: Transport> Connector<T> for Connections {
    type Out = Connection<T>;

    fn connect(
        &self,
        _: &ConnectionDetails<'_>,
        transport: Option<T>,
    ) -> Result<Option<Self::Out>, Error> {
        Ok(transport.map(|transport| Connection {
            transport,
            shared: Arc::clone(&self.0),
            timeouts: self.0.timeouts.load(Ordering::Relaxed),
            unanswered: 0,
            upload_time: Duration::ZERO,
            latency: None,
            expects_interim: false,
        }))
    }
}

impl<T> Connection<T> {
    /// The time for the next read, if it is the first one of a first attempt.
    fn shortened(&self, timeout: Duration) -> Option<Duration> {
        let is_short = (1..=SHORT_REQUEST_BYTES).contains(&self.unanswered);
        let applies = is_short && self.shared.is_first_attempt.load(Ordering::Relaxed);
        let usual = self.latency.filter(|_| applies)? * SLOWDOWN_MAX;
        Some(usual.clamp(timeout / FIRST_ATTEMPT_DIVISOR, timeout))
    }

    /// The time that the buffered end of an upload may need, at the speed of its other bytes.
    fn drain_time(&self) -> Duration {
        let buffers = self.unanswered / BUFFERED_BYTES_MAX;
        self.upload_time / u32::try_from(buffers).unwrap_or(u32::MAX).max(1)
    }

    fn note_failure(&self, error: Error) -> Error {
        if !matches!(error, Error::Timeout(reason) if reason != Timeout::Await100) {
            return error;
        }
        self.shared.timeouts.fetch_add(1, Ordering::Relaxed);
        if !self.shared.has_answered.load(Ordering::Relaxed) {
            return error;
        }
        Error::Io(io::Error::other(Dead(error)))
    }
}

impl<T: Transport> Transport for Connection<T> {
    fn buffers(&mut self) -> &mut dyn Buffers {
        self.transport.buffers()
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.unanswered = self.unanswered.saturating_add(amount);
        let begun = Instant::now();
        let sent = self.transport.transmit_output(amount, timeout);
        self.upload_time += begun.elapsed();
        sent.map_err(|error| self.note_failure(error))
    }

    fn await_input(&mut self, mut timeout: NextTimeout) -> Result<bool, Error> {
        // A body that waits for `100 Continue` is sent anyway after a short time.
        let is_interim = timeout.reason == Timeout::Await100;
        self.expects_interim |= is_interim;
        if let Some(whole) = timeout.per_read.filter(|_| !is_interim) {
            let silence = self.shortened(*whole).unwrap_or(*whole);
            timeout.per_read = Some(silence.saturating_add(self.drain_time()).into());
        }
        let begun = Instant::now();
        let has_input = self.transport.await_input(timeout).map_err(|it| self.note_failure(it))?;
        if has_input && self.expects_interim {
            self.expects_interim = interim::normalize(&mut self.transport, timeout)
                .map_err(|error| self.note_failure(error))?;
        }
        if !is_interim && std::mem::take(&mut self.unanswered) > 0 {
            self.latency = Some(begun.elapsed());
            self.upload_time = Duration::ZERO;
            self.shared.has_answered.store(true, Ordering::Relaxed);
        }
        Ok(has_input)
    }

    fn is_open(&mut self) -> bool {
        self.timeouts == self.shared.timeouts.load(Ordering::Relaxed) && self.transport.is_open()
    }

    fn is_tls(&self) -> bool {
        self.transport.is_tls()
    }
}

impl fmt::Display for Dead {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(formatter)
    }
}

impl StdError for Dead {}

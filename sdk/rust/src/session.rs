//! What all handles of a client share: its settings, and the state of its shared requests.

use std::collections::HashMap;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use http::Extensions;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::credentials::Credentials;
use crate::first_contact::{FirstContact, without_secrets};
use crate::producer::ProducerPool;
use crate::redirect::Trust;
use crate::request_limit::RequestLimit;
use crate::retry::{Patience, Retry};
use crate::scope_queue::ScopeQueues;
use crate::short_wait::ShortWait;
use crate::transport::Transport;

const DEFAULT_RETRY_FOR: Duration = Duration::from_mins(1);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(40);
/// How long a route is not used after it was refused.
const PAUSE: Duration = Duration::from_mins(1);
const MAX_PAUSES: usize = 4096;

#[derive(Clone)]
pub(crate) struct Settings {
    pub(crate) url: Arc<str>,
    pub(crate) transport: Transport,
    pub(crate) trust: Trust,
    pub(crate) credentials: Credentials,
    pub(crate) cache_token: bool,
    /// Tells live requests that the application has called `forget_token`.
    pub(crate) token_forgotten: watch::Sender<()>,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) timeout: Duration,
    /// Whether the application has chosen the timeout, which turns the [`ShortWait`] off.
    pub(crate) has_own_timeout: bool,
    pub(crate) retry_for: Duration,
    /// How long `follow` and `changes` are retried.
    pub(crate) live_patience: Patience,
    /// `None` if the application has not chosen.
    pub(crate) multiplex: Option<bool>,
    pub(crate) producers: Arc<ProducerPool>,
}

impl Settings {
    /// Whether two calls can have different credentials. Otherwise the client is one identity.
    pub(crate) fn credential_varies(&self) -> bool {
        match &self.credentials {
            Credentials::Fixed(token) => token.is_empty() && self.has_own_transport(),
            Credentials::Renewed(_) => false,
            Credentials::EachRequest(_) | Credentials::Uncached(_) => true,
        }
    }

    /// Whether the application has passed its own HTTP client.
    pub(crate) fn has_own_transport(&self) -> bool {
        matches!(self.transport, Transport::Own(_))
    }

    /// Whether one request may have the appends of several streams and callers.
    pub(crate) fn shares_appends(&self) -> bool {
        !matches!(self.credentials, Credentials::EachRequest(_))
            && self.multiplex.unwrap_or_else(|| !self.credential_varies())
    }

    /// Whether each request for appends takes a place of the [`RequestLimit`].
    pub(crate) fn limits_appends(&self) -> bool {
        !matches!(self.credentials, Credentials::EachRequest(_))
            && self.multiplex.is_none()
            && self.credential_varies()
    }

    /// Whether one request may read several streams.
    pub(crate) fn groups_reads(&self) -> bool {
        self.multiplex != Some(false)
    }

    /// A shared connection has no caller for whom it could ask a function for a token.
    pub(crate) fn shares_live_reads(&self) -> bool {
        self.groups_reads()
            && matches!(self.credentials, Credentials::Fixed(_) | Credentials::Renewed(_))
    }
}

pub(crate) struct SessionState {
    pub(crate) settings: Settings,
    /// Whether the URL has led to a server, so that a 404 without a code is an outage.
    pub(crate) has_answered: AtomicBool,
    pub(crate) first_contact: FirstContact,
    pub(crate) short_wait: ShortWait,
    pub(crate) pauses: Pauses,
    pub(crate) scope_queues: ScopeQueues,
    pub(crate) request_limit: RequestLimit,
    /// See [`Session::shared`].
    shared: Mutex<Extensions>,
}

#[derive(Clone)]
pub(crate) struct Session(Arc<SessionState>);

impl Deref for Session {
    type Target = SessionState;

    fn deref(&self) -> &SessionState {
        &self.0
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = without_secrets(&self.settings.url);
        f.debug_struct("Session").field("origin", &origin).finish_non_exhaustive()
    }
}

impl Session {
    pub(crate) fn new(url: &str, token: Option<&str>) -> Self {
        Self::with(Settings {
            url: url.trim_end_matches('/').into(),
            transport: Transport::default(),
            trust: Trust::Origin,
            credentials: Credentials::Fixed(token.unwrap_or_default().into()),
            cache_token: true,
            token_forgotten: watch::Sender::default(),
            headers: Vec::new(),
            timeout: DEFAULT_TIMEOUT,
            has_own_timeout: false,
            retry_for: DEFAULT_RETRY_FOR,
            live_patience: Patience::Unlimited,
            multiplex: None,
            producers: Arc::default(),
        })
    }

    fn with(settings: Settings) -> Self {
        Self(Arc::new(SessionState {
            first_contact: FirstContact::new(&settings.url),
            settings,
            has_answered: AtomicBool::new(false),
            short_wait: ShortWait::default(),
            pauses: Pauses::default(),
            scope_queues: ScopeQueues::default(),
            request_limit: RequestLimit::default(),
            shared: Mutex::default(),
        }))
    }

    /// A session with other settings. It shares no request with this one.
    pub(crate) fn changed(&self, change: impl FnOnce(&mut Settings)) -> Self {
        let mut settings = self.settings.clone();
        change(&mut settings);
        Self::with(settings)
    }

    pub(crate) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// The session's one value of this type, such as its queues of appends. The modules that use a
    /// session keep their state here, so that the session need not know them.
    pub(crate) fn shared<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.shared.lock().get_or_insert_default::<Arc<T>>().clone()
    }

    /// The retries of an operation that begins now.
    pub(crate) fn retry(&self, patience: Patience) -> Retry {
        Retry::new(patience, self.settings.credentials.has_stored_token())
    }

    /// How long a single request is retried.
    pub(crate) fn patience(&self) -> Patience {
        Patience::For(self.settings.retry_for)
    }
}

/// The routes that do not work at present, each with the time of the next try.
#[derive(Default)]
pub(crate) struct Pauses(Mutex<HashMap<String, Instant>>);

impl Pauses {
    pub(crate) fn has(&self, route: &str) -> bool {
        self.0.lock().get(route).is_some_and(|end| Instant::now() < *end)
    }

    pub(crate) fn add(&self, route: &str) {
        let mut pauses = self.0.lock();
        if pauses.len() >= MAX_PAUSES {
            pauses.clear();
        }
        pauses.insert(route.to_owned(), Instant::now() + PAUSE);
    }
}

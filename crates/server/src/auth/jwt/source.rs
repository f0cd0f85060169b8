//! The source of the JWK set. It is read again periodically, since keys are rotated.

use std::io::{self, Read as _};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::{Arc, Weak, mpsc};
use std::thread;
use std::time::{Duration, Instant, SystemTime};
use std::{fmt, fs};

use jsonwebtoken::jwk::JwkSet;
use tokio::sync::{oneshot, watch};

use super::{Jwt, JwtRules};
use crate::text_file;

/// The largest JWK set, in bytes.
const SET_BYTES_MAX: u64 = 1024 * 1024;
/// How often the watcher checks whether the file has changed or a fetch is due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often a URL is fetched.
const REFRESH: Duration = Duration::from_mins(5);
/// How soon a URL is fetched again after a failure.
const REFRESH_SOON: Duration = Duration::from_secs(10);
/// The most additional fetches within a minute, for tokens with unknown keys.
const ASKS_A_MINUTE: usize = 6;
/// A failing URL counts as slow if it took this long.
const SLOW: Duration = Duration::from_secs(1);
/// The timeout of a fetch.
const FETCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Where the JWK set is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A file.
    File(PathBuf),
    /// An `http` or `https` URL.
    Url(String),
}

/// Why the JWK set could not be loaded.
#[derive(Debug, thiserror::Error)]
#[error("cannot read the JWT keys from {origin}: {cause}")]
pub struct BadKeys {
    origin: Source,
    cause: io::Error,
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => path.display().fmt(f),
            Self::Url(url) => f.write_str(url),
        }
    }
}

impl Source {
    /// Parses a URL or the path of a file.
    pub fn parse(text: &str) -> Self {
        if text.starts_with("https://") || text.starts_with("http://") {
            Self::Url(text.to_owned())
        } else {
            Self::File(text.into())
        }
    }

    /// Reads the current set.
    fn read(&self) -> Result<JwkSet, BadKeys> {
        let bytes = match self {
            Self::File(path) => fs::File::open(path).and_then(limited),
            Self::Url(url) => fetch(url),
        };
        let set = bytes.and_then(|bytes| Ok(serde_json::from_slice(&text_file::plain(bytes))?));
        set.map_err(|cause| BadKeys { origin: self.clone(), cause })
    }

    /// When the file was last modified.
    fn changed_at(&self) -> Option<SystemTime> {
        match self {
            Self::File(path) => fs::metadata(path).and_then(|file| file.modified()).ok(),
            Self::Url(_) => None,
        }
    }
}

fn fetch(url: &str) -> io::Result<Vec<u8>> {
    let agent =
        ureq::Agent::config_builder().timeout_global(Some(FETCH_TIMEOUT)).build().new_agent();
    let answer = agent.get(url).call().map_err(ureq::Error::into_io)?;
    limited(answer.into_body().into_reader())
}

fn limited(source: impl io::Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(SET_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > SET_BYTES_MAX {
        return Err(io::Error::other("it is larger than 1 MiB"));
    }
    Ok(bytes)
}

/// Keeps the keys up to date, on a thread that ends with its users.
pub(crate) struct Watcher {
    jwt: Weak<Jwt>,
    /// Requests that wait for new keys.
    asks: mpsc::Receiver<oneshot::Sender<bool>>,
    changed_at: Option<SystemTime>,
    /// When the last fetch ended.
    requested_at: Instant,
    /// How long it took.
    took: Duration,
    /// When requests have recently waited for a fetch.
    asked_for: Vec<Instant>,
    failed: bool,
}

impl Watcher {
    /// Loads the keys and starts to watch them. A file must exist; a URL may become available
    /// later.
    pub(crate) fn start(rules: JwtRules, revoked: watch::Sender<()>) -> Result<Arc<Jwt>, BadKeys> {
        let (ask, asks) = mpsc::channel();
        let jwt = Arc::new(Jwt::new(rules, ask, revoked));
        let source = &jwt.rules.keys;
        let mut watcher = Self {
            jwt: Arc::downgrade(&jwt),
            asks,
            changed_at: source.changed_at(),
            requested_at: Instant::now(),
            took: Duration::ZERO,
            asked_for: Vec::new(),
            failed: false,
        };
        match source.read() {
            Ok(set) => jwt.take(&set),
            Err(error) if matches!(source, Source::File(_)) => return Err(error),
            Err(error) => {
                tracing::warn!(%error, "JWTs are refused until their keys can be read");
                watcher.failed = true;
            }
        }
        let spawned = thread::Builder::new().name("keys".to_owned()).spawn(move || watcher.run());
        spawned.map_err(|cause| BadKeys { origin: source.clone(), cause })?;
        Ok(jwt)
    }

    fn run(mut self) {
        loop {
            let first = match self.asks.recv_timeout(CHECK_INTERVAL) {
                Ok(first) => Some(first),
                Err(mpsc::RecvTimeoutError::Timeout) => None,
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            };
            let Some(jwt) = self.jwt.upgrade() else { return };
            // One fetch serves all waiting requests.
            let mut waiting: Vec<_> = first.into_iter().chain(self.asks.try_iter()).collect();
            let is_due = self.is_due(&jwt, !waiting.is_empty());
            // For a file, the modification time shows whether the keys are current.
            let is_new = is_due || matches!(jwt.rules.keys, Source::File(_));
            if is_due {
                // The old keys also stay if the parser panics.
                let read = AssertUnwindSafe(|| self.read(&jwt));
                self.failed |= catch_unwind(read).is_err();
            }
            if self.failed {
                // Requests that arrived during the fetch get the same result, instead of waiting
                // for another one.
                waiting.extend(self.asks.try_iter());
            }
            for asked in waiting {
                let _gone = asked.send(is_new && !self.failed).is_err();
            }
        }
    }

    fn is_due(&mut self, jwt: &Jwt, is_waited_for: bool) -> bool {
        let source = &jwt.rules.keys;
        if matches!(source, Source::File(_)) {
            return source.changed_at() != self.changed_at;
        }
        // After a slow failure, the URL is not fetched for as long as the failure took.
        let is_slow = self.failed && self.took >= SLOW;
        if is_waited_for && (!is_slow || self.requested_at.elapsed() >= self.took) {
            self.asked_for.retain(|at| at.elapsed() < Duration::from_mins(1));
            if self.asked_for.len() < ASKS_A_MINUTE {
                self.asked_for.push(Instant::now());
                return true;
            }
        }
        self.requested_at.elapsed() >= if self.failed { REFRESH_SOON } else { REFRESH }
    }

    /// Reads the set. After a failure the old keys stay.
    fn read(&mut self, jwt: &Jwt) {
        let source = &jwt.rules.keys;
        self.changed_at = source.changed_at();
        let began = Instant::now();
        let set = source.read();
        (self.took, self.requested_at) = (began.elapsed(), Instant::now());
        match set {
            Ok(set) => {
                jwt.take(&set);
                self.failed = false;
            }
            Err(error) => {
                tracing::warn!(%error, "cannot update the JWT keys; the old ones stay in use");
                self.failed = true;
            }
        }
    }
}

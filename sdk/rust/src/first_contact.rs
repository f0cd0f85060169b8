//! Until a client has had a response, its URL may be wrong, or its server may not be running.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::timeout;

use crate::error::{HeadwaterError, Result};
use crate::warning::warn;

/// A single failure is retried at once, or else its caller gets the error.
const FAILURES_BEFORE_WARNING: usize = 2;
const SILENCE_BEFORE_WARNING: Duration = Duration::from_secs(5);

pub(crate) struct FirstContact {
    origin: String,
    has_response: AtomicBool,
    failures: AtomicUsize,
    has_warned: AtomicBool,
}

impl FirstContact {
    pub(crate) fn new(url: &str) -> Self {
        Self {
            origin: without_secrets(url),
            has_response: AtomicBool::new(false),
            failures: AtomicUsize::new(0),
            has_warned: AtomicBool::new(false),
        }
    }

    /// Waits for `response`, and explains it if none arrives. A long-poll may wait for messages.
    pub(crate) async fn watch<T>(
        &self,
        mut response: impl Future<Output = Result<T>> + Unpin,
        is_long_poll: bool,
    ) -> Result<T> {
        if self.has_response() {
            return response.await;
        }
        let early = timeout(SILENCE_BEFORE_WARNING, &mut response).await;
        if early.is_err() && !is_long_poll {
            self.warn(&format!("nothing has arrived for {} s", SILENCE_BEFORE_WARNING.as_secs()));
        }
        let result = match early {
            Ok(result) => result,
            Err(_elapsed) => response.await,
        };
        self.has_response.fetch_or(result.is_ok(), Ordering::Relaxed);
        result.map_err(|error| if self.has_response() { error } else { self.explain(error) })
    }

    fn has_response(&self) -> bool {
        self.has_response.load(Ordering::Relaxed)
    }

    fn explain(&self, mut error: HeadwaterError) -> HeadwaterError {
        match &mut error {
            HeadwaterError::Network(reason) => {
                *reason = reason.split(' ').map(without_secrets).collect::<Vec<_>>().join(" ");
                let failures = self.failures.fetch_add(1, Ordering::Relaxed) + 1;
                if failures >= FAILURES_BEFORE_WARNING {
                    self.warn(reason);
                }
            }
            // This error is not retried, so the caller gets it at once.
            HeadwaterError::Invalid(_) => {}
            _ => return error,
        }
        error.add_note(&format!("no response from {}", self.origin));
        error
    }

    fn warn(&self, reason: &str) {
        if !self.has_response() && !self.has_warned.swap(true, Ordering::Relaxed) {
            let advice = "Check the URL, and that the server is running";
            warn(format_args!("no response from {} yet ({reason}). {advice}", self.origin));
        }
    }
}

/// Reduces a URL to its origin, since it can have a password or a signed link. Any other word
/// loses only what may be a user or a query.
pub(crate) fn without_secrets(word: &str) -> String {
    let (scheme, rest) = word.split_at(word.find("://").map_or(0, |at| at + "://".len()));
    // A password can contain the characters that end a host.
    let rest = rest.rsplit('@').next().unwrap_or_default();
    let ends: &[char] = if scheme.is_empty() { &['?', '#'] } else { &['/', '?', '#'] };
    [scheme, rest.split(ends).next().unwrap_or_default()].concat()
}

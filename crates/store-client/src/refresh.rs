//! Refreshes credentials in the background.
//!
//! A provider of `object_store` fetches a new credential some minutes before the old one expires.
//! It does so inside a request, holds up all others, and fails them if the fetch fails.
//!
//! The library hides the expiry, but refreshes 5 minutes before it (Google: 4), so a result is used
//! for that long.

use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use object_store::CredentialProvider;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};

use crate::call::{CALL, Call};
use crate::failure::transient;
use crate::request::Request;
use crate::store::{Error, Result};

/// How long before its expiry the library replaces a credential of AWS or Azure.
pub(crate) const EXPIRY_MARGIN: Duration = Duration::from_mins(5);
/// The time between two checks. A provider answers most of them from its cache.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(16);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(10);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// Wraps a provider that replaces each credential `margin` before its expiry. So a credential is
/// valid for that long after the provider has last returned it.
pub(crate) fn in_background<T: Send + Sync + 'static>(
    source: Provider<T>,
    margin: Duration,
) -> Provider<T> {
    Arc::new(Refreshed { source, margin, latest: Arc::new(Mutex::new(None)) })
}

/// A credential, and when the provider has last returned it.
type Latest<T> = Arc<Mutex<Option<(Arc<T>, Instant)>>>;

struct Refreshed<T> {
    source: Provider<T>,
    margin: Duration,
    latest: Latest<T>,
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Refreshed<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        let latest = self.latest.lock().clone();
        if let Some((credential, _)) = latest.filter(|(_, at)| at.elapsed() < self.margin) {
            return Ok(credential);
        }
        let credential = self.source.get_credential().await?;
        if self.latest.lock().replace((credential.clone(), Instant::now())).is_none() {
            // The task ends with the client's runtime.
            tokio::spawn(keep_fresh(self.source.clone(), self.latest.clone()));
        }
        Ok(credential)
    }
}

/// Leaves out the provider, which can contain secrets.
impl<T> fmt::Debug for Refreshed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Refreshed").finish_non_exhaustive()
    }
}

async fn keep_fresh<T>(source: Provider<T>, latest: Latest<T>) {
    let mut delay = CHECK_INTERVAL;
    loop {
        sleep(delay).await;
        match fetch(&source).await {
            Ok(credential) => {
                *latest.lock() = Some((credential, Instant::now()));
                delay = CHECK_INTERVAL;
            }
            Err(error) => {
                if delay == CHECK_INTERVAL {
                    tracing::warn!(%error, "cannot refresh the credentials for the object store");
                }
                delay = RETRY_DELAY_MAX.min(delay * 2);
            }
        }
    }
}

async fn fetch<T>(source: &Provider<T>) -> Result<Arc<T>> {
    let fetch = async {
        match timeout(REFRESH_TIMEOUT, source.get_credential()).await {
            Ok(result) => {
                result.map_err(|error| Error::from(CALL.with(|call| call.explain(&error))))
            }
            Err(_) => Err(transient(format!("timed out after {REFRESH_TIMEOUT:?}"))),
        }
    };
    CALL.scope(Call::new(Request::Credentials, REFRESH_TIMEOUT), fetch).await
}

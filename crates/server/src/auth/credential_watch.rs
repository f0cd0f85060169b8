//! Tells a long response that its credential is revoked or has expired, or that a scope stream no
//! longer allows it.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::access::KeyId;
use headwater_core::ids::{NodeTime, StreamName, WallTime};
use tokio::sync::watch;
use tokio::time::Instant;

use super::jwt::Signer;
use super::{Auth, CredentialKind, Principal, Shares, SharesEnd};

impl Principal {
    /// Watches the credential during a long response.
    pub(crate) fn watch(&self, wall: WallTime) -> CredentialWatch {
        let left_ms = self.ends_at.map(|end| end.0.saturating_sub(wall.0));
        let (key, signer) = match (self.kind, &self.holder.token) {
            (CredentialKind::Key(key), _) => (Some(key), None),
            (_, token) => (None, token.as_ref().map(|token| token.signer)),
        };
        CredentialWatch {
            shares: self.shares.get().inspect(|shares| shares.follow()).cloned(),
            key: key.map(|id| (id, self.holder.created_at)),
            signer,
            auth: Arc::clone(&self.auth),
            revoked: key.map_or(&self.auth.revoked, |id| self.auth.key_revoked(id)).subscribe(),
            until: left_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms))),
        }
    }

    /// Frees the lists of its scope streams. The request makes no more checks.
    pub(crate) fn settle(&self) {
        if let Some(shares) = self.shares.get() {
            shares.settle();
        }
    }

    /// Why its scope streams no longer let the request go on.
    pub(crate) fn shares_end(&self) -> Option<SharesEnd> {
        self.shares.get()?.end()
    }

    /// The streams on which the request has lost a permission since the last call. A request on
    /// many streams calls this to go on with the others.
    pub(crate) fn take_removed(&self) -> Vec<StreamName> {
        self.shares.get().map(|shares| shares.take_removed()).unwrap_or_default()
    }
}

/// Watches a credential, and resolves when it is revoked or has expired.
#[derive(Debug)]
pub(crate) struct CredentialWatch {
    auth: Arc<Auth>,
    /// The API key that the credential depends on, if there is one, and its creation time.
    key: Option<(KeyId, Option<NodeTime>)>,
    /// The key that signed the JWT.
    signer: Option<Signer>,
    revoked: watch::Receiver<()>,
    until: Option<Instant>,
    shares: Option<Arc<Shares>>,
}

impl CredentialWatch {
    /// Resolves when the credential has ended, or its scope streams no longer allow the request.
    pub(crate) async fn over(&mut self) {
        let Some(shares) = self.shares.clone() else { return self.expired().await };
        // Boxed, since most requests need no scope stream.
        Box::pin(async {
            tokio::select! {
                () = self.expired() => {}
                () = shares.ended() => {}
            }
        })
        .await;
    }

    /// Like [`Self::over`], for a request that has not changed anything yet. If its bucket has
    /// moved, it goes on: the other cluster checks it again.
    pub(crate) async fn over_before_write(&mut self) {
        self.over().await;
        if self.shares.as_ref().is_some_and(|shares| shares.end() == Some(SharesEnd::Moved)) {
            self.expired().await;
        }
    }

    async fn expired(&mut self) {
        let Self { auth, key, signer, revoked, until, .. } = self;
        let gone = async {
            // Changes of other keys are ignored.
            while auth.is_valid(*key, *signer) {
                if revoked.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        match until {
            Some(until) => drop(tokio::time::timeout_at(*until, gone).await),
            None => gone.await,
        }
    }

    /// Whether [`Self::over`] would resolve.
    pub(crate) fn is_over(&self) -> bool {
        self.has_expired() || self.shares.as_ref().is_some_and(|shares| shares.end().is_some())
    }

    /// See [`Principal::take_removed`].
    pub(crate) fn take_removed(&self) -> Vec<StreamName> {
        self.shares.as_ref().map(|shares| shares.take_removed()).unwrap_or_default()
    }

    /// Whether the credential itself has ended.
    pub(crate) fn has_expired(&self) -> bool {
        self.until.is_some_and(|until| until <= Instant::now())
            || !self.auth.is_valid(self.key, self.signer)
    }

    /// Like [`Self::over`], for a response that may have no credential. Without one it never
    /// resolves.
    pub(crate) async fn over_if_any(credential_watch: &mut Option<Box<Self>>) {
        match credential_watch {
            // Boxed, since most responses have no credential.
            Some(credential_watch) => Box::pin(credential_watch.over()).await,
            None => std::future::pending().await,
        }
    }
}

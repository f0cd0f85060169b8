//! Tells a long response that its credential is revoked or has expired.

use std::sync::Arc;
use std::time::Duration;

use headwater_core::access::KeyId;
use headwater_core::ids::{NodeTime, WallTime};
use tokio::sync::watch;
use tokio::time::Instant;

use super::jwt::Signer;
use super::{Auth, CredentialKind, Principal};

impl Principal {
    /// Watches the credential during a long response.
    pub(crate) fn watch(&self, wall: WallTime) -> CredentialWatch {
        let left_ms = self.ends_at.map(|end| end.0.saturating_sub(wall.0));
        let (key, signer) = match (self.kind, &self.holder.token) {
            (CredentialKind::Key(key), _) => (Some(key), None),
            (_, token) => (None, token.as_ref().map(|token| token.signer)),
        };
        CredentialWatch {
            key: key.map(|id| (id, self.holder.created_at)),
            signer,
            auth: Arc::clone(&self.auth),
            revoked: key.map_or(&self.auth.revoked, |id| self.auth.key_revoked(id)).subscribe(),
            until: left_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms))),
        }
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
}

impl CredentialWatch {
    /// Resolves when the credential has ended.
    pub(crate) async fn over(&mut self) {
        let Self { auth, key, signer, revoked, until } = self;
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

    /// Whether the credential has ended.
    pub(crate) fn is_over(&self) -> bool {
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

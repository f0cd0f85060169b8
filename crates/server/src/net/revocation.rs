//! Ends a connection whose client certificate is refused after a reload of the CAs and their
//! revocation lists.

use std::io;
use std::task::Context;

use futures_util::FutureExt as _;
use tokio::sync::{Semaphore, oneshot};
use tokio_rustls::rustls;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};

use crate::common::blocking;
use crate::common::certificates::Current;

/// The most certificates that are verified at a time. A reload asks for those of all connections.
const VERIFICATIONS_MAX: usize = 2;

static VERIFICATIONS: Semaphore = Semaphore::const_new(VERIFICATIONS_MAX);

/// Tells a connection that its client certificate is no longer accepted.
pub(super) struct Revocation(oneshot::Receiver<()>);

impl Revocation {
    /// Verifies `chain` at each change that `tls` has not seen, until the result is dropped.
    pub(super) fn watch(chain: &[CertificateDer<'static>], tls: Current) -> Self {
        let (mut accepted, revocation) = oneshot::channel();
        let client = ClientCertificate { chain: chain.to_vec(), accepted_at: UnixTime::now() };
        drop(tokio::spawn(async move {
            tokio::select! {
                () = accepted.closed() => {}
                Some(error) = client.refusal(tls) => {
                    tracing::info!(%error, "closing a connection: its certificate is refused");
                }
            }
        }));
        Self(revocation)
    }

    /// Fails if the certificate is refused. If not, the task is woken when it is.
    pub(super) fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.0.is_terminated() || self.0.poll_unpin(cx).is_ready() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        Ok(())
    }
}

#[derive(Clone)]
struct ClientCertificate {
    chain: Vec<CertificateDer<'static>>,
    /// Each verification is for this time, so that a reload does not act on an expiry.
    accepted_at: UnixTime,
}

impl ClientCertificate {
    /// Waits for a reload that refuses the certificate. `None` if no more reloads follow.
    async fn refusal(&self, mut tls: Current) -> Option<rustls::Error> {
        loop {
            tls.changed().await.ok()?;
            let _permit = VERIFICATIONS.acquire().await;
            let verifier = tls.borrow_and_update().client_verifier()?;
            let Self { chain, accepted_at } = self.clone();
            let verification = blocking::spawn(move || {
                let (own, intermediates) = chain.split_first()?;
                verifier.verify_client_cert(own, intermediates, accepted_at).err()
            });
            if let Ok(Some(error)) = verification.await {
                return Some(error);
            }
        }
    }
}

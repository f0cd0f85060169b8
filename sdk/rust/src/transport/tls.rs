//! The cryptography and the trusted certificates of the package's own HTTP clients.

use std::any::Any;
use std::sync::{Arc, OnceLock};

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::error::{HeadwaterError, Result};

/// The settings for hyper.
pub(super) fn client_config() -> Result<ClientConfig> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    roots.add_parsable_certificates(system_roots().iter().cloned());
    Ok(ClientConfig::builder_with_provider(provider()?)
        .with_safe_default_protocol_versions()
        .map_err(HeadwaterError::bad_connection)?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

/// The settings for ureq, which cannot combine Mozilla's roots with others.
pub(super) fn agent_config() -> Result<TlsConfig> {
    let roots = match system_roots() {
        [] => RootCerts::WebPki,
        roots => RootCerts::from(roots.iter().map(|root| Certificate::from_der(root))),
    };
    let config = TlsConfig::builder().root_certs(roots);
    // The cast keeps this compiling if a later ureq 3 has another version of rustls.
    let provider: Arc<dyn Any + Send + Sync> = provider()?;
    Ok(match provider.downcast() {
        Ok(provider) => config.unversioned_rustls_crypto_provider(provider).build(),
        Err(_other_version) => config.build(),
    })
}

/// Installs a provider for an application's agent that has none. The settings of a single request
/// could name one too, but ureq would then not reuse its connection.
pub(super) fn install_provider_for(config: &TlsConfig) {
    let has_provider = config.unversioned_rustls_crypto_provider().is_some()
        || CryptoProvider::get_default().is_some();
    if !has_provider && let Some(provider) = find_provider() {
        // This fails only if another thread was faster.
        drop(Arc::unwrap_or_clone(provider).install_default());
    }
}

/// The provider that the application has installed, or else ring. That is not installed, so the
/// application can still install its own.
#[cfg(not(headwater_no_ring))]
#[expect(clippy::allow_attributes, reason = "only newer versions of rustls warn")]
#[allow(deprecated, reason = "ring lacks post-quantum algorithms, but programs rely on it")]
fn find_provider() -> Option<Arc<CryptoProvider>> {
    let ring = || Some(Arc::new(tokio_rustls::rustls::crypto::ring::default_provider()));
    CryptoProvider::get_default().cloned().or_else(ring)
}

/// Unless a provider is installed, rustls installs the one that its features select. It panics if
/// they select none.
#[cfg(headwater_no_ring)]
#[allow(deprecated, reason = "no other function of rustls selects a provider by its features")]
fn find_provider() -> Option<Arc<CryptoProvider>> {
    std::panic::catch_unwind(|| ClientConfig::builder().crypto_provider().clone()).ok()
}

fn provider() -> Result<Arc<CryptoProvider>> {
    find_provider().ok_or_else(|| {
        HeadwaterError::bad_connection("rustls has no provider: `headwater_no_ring` needs one")
    })
}

/// They are read once in a process.
fn system_roots() -> &'static [CertificateDer<'static>] {
    static ROOTS: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();
    ROOTS.get_or_init(read_system_roots)
}

#[cfg(feature = "system-roots")]
fn read_system_roots() -> Vec<CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs();
    for error in found.errors {
        crate::warning::warn(format_args!("certificates of the system are left out: {error}"));
    }
    found.certs
}

#[cfg(not(feature = "system-roots"))]
fn read_system_roots() -> Vec<CertificateDer<'static>> {
    Vec::new()
}

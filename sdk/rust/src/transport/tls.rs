//! The cryptography and the trusted certificates of the package's own HTTP clients.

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
pub(super) fn agent_config() -> TlsConfig {
    let roots = match system_roots() {
        [] => RootCerts::WebPki,
        roots => RootCerts::from(roots.iter().map(|root| Certificate::from_der(root))),
    };
    TlsConfig::builder().root_certs(roots).build()
}

/// The provider that the application has installed, or else ring. That is not installed, so the
/// application can still install its own.
#[cfg(feature = "default-provider")]
fn find_provider() -> Option<Arc<CryptoProvider>> {
    let ring = || Some(Arc::new(tokio_rustls::rustls::crypto::ring::default_provider()));
    CryptoProvider::get_default().cloned().or_else(ring)
}

/// Unless a provider is installed, rustls installs the one that its features select. It panics if
/// they select none.
#[cfg(not(feature = "default-provider"))]
#[allow(deprecated, reason = "no other function of rustls selects a provider by its features")]
fn find_provider() -> Option<Arc<CryptoProvider>> {
    std::panic::catch_unwind(|| ClientConfig::builder().crypto_provider().clone()).ok()
}

pub(super) fn provider() -> Result<Arc<CryptoProvider>> {
    find_provider().ok_or_else(|| {
        HeadwaterError::bad_connection(
            "rustls has no provider: install one, or turn on the feature `default-provider`",
        )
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

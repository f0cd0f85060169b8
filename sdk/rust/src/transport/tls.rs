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

/// The provider that the application has installed, or else a built-in one. That is not installed,
/// so the application can still install its own.
fn provider() -> Result<Arc<CryptoProvider>> {
    let provider = CryptoProvider::get_default().cloned().or_else(|| built_in().map(Arc::new));
    provider.ok_or_else(|| HeadwaterError::bad_connection("rustls has no crypto provider"))
}

/// ring or aws-lc, whichever the version of ureq has turned on. No `cfg` tells the features of
/// another crate, so each name is a placeholder unless the wildcard import shadows it.
#[expect(clippy::allow_attributes, reason = "the warnings depend on the build of rustls")]
#[allow(dead_code, unused_imports, reason = "rustls can have both modules")]
#[allow(deprecated, reason = "ring lacks post-quantum algorithms, but programs rely on it")]
#[allow(clippy::useless_conversion, reason = "only a placeholder returns an `Option`")]
fn built_in() -> Option<CryptoProvider> {
    mod placeholder {
        pub(super) fn default_provider() -> Option<super::CryptoProvider> {
            None
        }
    }
    use {placeholder as aws_lc_rs, placeholder as ring};
    {
        #[allow(clippy::wildcard_imports, reason = "a missing module is no error here")]
        use tokio_rustls::rustls::crypto::*;
        Option::from(ring::default_provider()).or_else(|| aws_lc_rs::default_provider().into())
    }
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

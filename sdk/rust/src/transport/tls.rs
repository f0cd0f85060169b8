//! The cryptography and the trusted certificates of the default HTTP client.

use std::io;
use std::sync::{Arc, OnceLock};

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use crate::error::BoxError;

const NO_PROVIDER: &str = "HTTPS needs a provider of cryptography: turn on the feature \
    `aws-lc-rs` or `ring` of headwater-client, or call rustls's `CryptoProvider::install_default`";

/// The providers of the package's features, in the order of preference.
#[expect(clippy::allow_attributes, reason = "only newer versions of rustls warn")]
#[allow(deprecated, reason = "ring lacks post-quantum algorithms, but the application chose it")]
const PROVIDERS: &[fn() -> CryptoProvider] = &[
    #[cfg(feature = "aws-lc-rs")]
    rustls::crypto::aws_lc_rs::default_provider,
    #[cfg(feature = "ring")]
    rustls::crypto::ring::default_provider,
];

/// Makes the settings for the first connection with TLS. Until then, the application can still
/// install a provider, and no certificate is read.
pub(super) fn on_first_use() -> impl Fn() -> io::Result<Arc<ClientConfig>> {
    let config = OnceLock::new();
    move || {
        if let Some(config) = config.get() {
            return Ok(Arc::clone(config));
        }
        let made = provider().and_then(|provider| Ok(client_config(provider)?));
        let made = made.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(Arc::clone(config.get_or_init(|| made)))
    }
}

/// The provider that the application has installed, or else that of a feature.
fn provider() -> Result<Arc<CryptoProvider>, BoxError> {
    let of_feature = || PROVIDERS.first().map(|provider| Arc::new(provider()));
    Ok(CryptoProvider::get_default().cloned().or_else(of_feature).ok_or(NO_PROVIDER)?)
}

fn client_config(provider: Arc<CryptoProvider>) -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    roots.add_parsable_certificates(system_roots().iter().cloned());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
}

/// The certificates of the system, which a process reads once.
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

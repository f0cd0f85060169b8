//! The cryptography and the trusted certificates of the default HTTP client.

use std::io;
use std::sync::{Arc, OnceLock};

use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use super::provider::built_in;

/// Makes the settings for the first connection with TLS. Until then, the application can still
/// install a provider, and no certificate is read.
pub(super) fn on_first_use() -> impl Fn() -> io::Result<Arc<ClientConfig>> {
    let config = OnceLock::new();
    move || {
        let config = config.get_or_init(client_config).clone();
        config.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }
}

fn client_config() -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
    roots.add_parsable_certificates(system_roots().iter().cloned());
    let provider = CryptoProvider::get_default().cloned().unwrap_or_else(|| Arc::new(built_in()));
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions()?;
    Ok(Arc::new(builder.with_root_certificates(roots).with_no_client_auth()))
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

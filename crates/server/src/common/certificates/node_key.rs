//! The key pair with which an owner proves its claim to standbys. It lasts as long as the process.

use std::io;
use std::sync::Arc;

use headwater_store_client::crypto_provider;
use rcgen::{CertificateParams, KeyPair};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use tokio_rustls::rustls::version::TLS13;

/// A key pair, with a self-signed certificate.
pub(crate) struct NodeKey {
    /// Standbys compare only its hash, so it has no name and no end.
    pub(crate) certificate: CertificateDer<'static>,
    pub(crate) acceptor: TlsAcceptor,
}

impl NodeKey {
    pub(crate) fn generate() -> io::Result<Self> {
        let pair = KeyPair::generate().map_err(io::Error::other)?;
        let signed = CertificateParams::default().self_signed(&pair).map_err(io::Error::other)?;
        let (certificate, key) = (signed.der().clone(), pair.serialize_der());
        let mut config = ServerConfig::builder_with_provider(crypto_provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(io::Error::other)?
            .with_no_client_auth()
            .with_single_cert(vec![certificate.clone()], PrivatePkcs8KeyDer::from(key).into())
            .map_err(io::Error::other)?;
        // Standbys resume no session.
        config.send_tls13_tickets = 0;
        Ok(Self { certificate, acceptor: Arc::new(config).into() })
    }
}

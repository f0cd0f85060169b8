//! The certificates that answer TLS-ALPN-01 challenges, one for each domain (RFC 8737 §3). Only the
//! owner of the account can create them.

use std::fmt;
use std::sync::Arc;

use headwater_store_client::crypto_provider;
use instant_acme::Error;
use rcgen::{CertificateParams, CustomExtension, KeyPair};
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;
use tokio_rustls::rustls::server::{ClientHello, ResolvesServerCert};
use tokio_rustls::rustls::sign::CertifiedKey;

use super::PROTOCOL;

/// The domains being validated, each with its certificate.
#[derive(Default)]
pub(super) struct Answers(Vec<(String, Arc<CertifiedKey>)>);

impl Answers {
    /// Adds the answer to the challenge for `name`. `digest` is that of its key authorization.
    pub(super) fn add(&mut self, name: String, digest: &[u8]) -> Result<(), Error> {
        let made = certificate(&name, digest).map_err(Error::Other)?;
        self.0.push((name, Arc::new(made)));
        Ok(())
    }

    /// The TLS configuration for connections that validate the domains.
    pub(super) fn into_config(self) -> Result<Arc<ServerConfig>, Error> {
        let builder = ServerConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(|error| Error::Other(error.into()))?;
        let mut config = builder.with_no_client_auth().with_cert_resolver(Arc::new(self));
        config.alpn_protocols = vec![PROTOCOL.to_vec()];
        Ok(Arc::new(config))
    }
}

fn certificate(
    name: &str,
    digest: &[u8],
) -> Result<CertifiedKey, Box<dyn std::error::Error + Send + Sync>> {
    let mut params = CertificateParams::new([name.to_owned()])?;
    params.custom_extensions = vec![CustomExtension::new_acme_identifier(digest)];
    let key = KeyPair::generate()?;
    let made = params.self_signed(&key)?;
    let key = ring::sign::any_supported_type(&PrivateKeyDer::from(key))?;
    Ok(CertifiedKey::new(vec![made.into()], key))
}

impl ResolvesServerCert for Answers {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let asked = hello.server_name()?;
        let answer = self.0.iter().find(|(name, _)| name.eq_ignore_ascii_case(asked));
        answer.map(|(_, certificate)| Arc::clone(certificate))
    }
}

impl fmt::Debug for Answers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

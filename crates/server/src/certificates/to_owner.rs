//! TLS from a standby to the owner. Nodes usually have a certificate for their common public name,
//! not for their own URL. So a standby accepts:
//!
//! - the certificate that it has itself, whoever has signed it;
//! - one for the owner's host or for a DNS name of its own certificate. The issuer must be a public
//!   CA, or a CA in its own chain.

use std::sync::Arc;

use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{
    Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms, ring};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use webpki::EndEntityCert;

/// The configuration of a standby with this certificate, which is also its client certificate.
pub(super) fn with_certificate(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ClientConfig, Error> {
    let (own, issuers) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    let mut roots = public_roots();
    roots.add_parsable_certificates(issuers.iter().cloned());
    let algorithms = ring::default_provider().signature_verification_algorithms;
    let verifier = Arc::new(OwnerVerifier { own: own.clone(), roots, algorithms });
    let builder = ClientConfig::builder().dangerous().with_custom_certificate_verifier(verifier);
    let mut config = builder.with_client_auth_cert(chain, key)?;
    // Only a full handshake checks whether the owner's certificate has expired.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// The configuration of a standby without TLS, whose owner is behind a proxy with TLS.
pub(crate) fn without_certificate() -> ClientConfig {
    ClientConfig::builder().with_root_certificates(public_roots()).with_no_client_auth()
}

/// The CAs that browsers trust.
pub(crate) fn public_roots() -> RootCertStore {
    RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() }
}

#[derive(Debug)]
struct OwnerVerifier {
    own: CertificateDer<'static>,
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl OwnerVerifier {
    fn shares_name_with(&self, other: &CertificateDer<'_>) -> bool {
        let [Ok(own), Ok(other)] = [&self.own, other].map(EndEntityCert::try_from) else {
            return false;
        };
        own.valid_dns_names().any(|name| other.valid_dns_names().any(|it| it == name))
    }
}

impl ServerCertVerifier for OwnerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        issuers: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if *certificate != self.own {
            let (parsed, all) = (ParsedCertificate::try_from(certificate)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, issuers, now, all)?;
            if !self.shares_name_with(certificate) {
                verify_server_name(&parsed, host)?;
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

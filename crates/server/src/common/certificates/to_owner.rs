//! TLS from a standby to the owner. At an `http` URL, the owner's claim names its certificate.
//!
//! At an `https` URL, nodes usually have a certificate for their common public name, not for their
//! own URL. So a standby accepts:
//!
//! - the certificate that it has itself, whoever has signed it;
//! - one for the owner's host or for a DNS name of its own certificate. The issuer must be a public
//!   CA, or a CA in its own chain.

use std::sync::Arc;

use headwater_store_client::crypto_provider;
use headwater_uplink::trust::Transport;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::{
    Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use tokio_rustls::rustls::crypto::{self, WebPkiSupportedAlgorithms};
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::version::TLS13;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DEFAULT_VERSIONS, DigitallySignedStruct, Error,
    RootCertStore, SignatureScheme, SupportedProtocolVersion, WantsVerifier,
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
    let verifier = OwnerVerifier::new(Expected::LikeOwn { own: own.clone(), roots });
    let builder = builder(DEFAULT_VERSIONS).dangerous().with_custom_certificate_verifier(verifier);
    let mut config = builder.with_client_auth_cert(chain, key)?;
    // Only a full handshake checks whether the owner's certificate has expired.
    config.resumption = Resumption::disabled();
    Ok(config)
}

/// The configuration of a standby without TLS, whose owner is behind a proxy with TLS.
pub(crate) fn without_certificate() -> ClientConfig {
    builder(DEFAULT_VERSIONS).with_root_certificates(public_roots()).with_no_client_auth()
}

/// The configuration for a connection that was upgraded to TLS.
pub(crate) fn pinned(transport: Transport) -> ClientConfig {
    let builder = builder(&[&TLS13]).dangerous();
    let verifier = OwnerVerifier::new(Expected::Pinned(transport));
    let mut config = builder.with_custom_certificate_verifier(verifier).with_no_client_auth();
    config.resumption = Resumption::disabled();
    config
}

fn builder(
    versions: &[&'static SupportedProtocolVersion],
) -> ConfigBuilder<ClientConfig, WantsVerifier> {
    ClientConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(versions)
        .expect("ring supports TLS 1.2 and 1.3")
}

/// The CAs that browsers trust.
pub(crate) fn public_roots() -> RootCertStore {
    RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() }
}

#[derive(Debug)]
struct OwnerVerifier {
    expected: Expected,
    algorithms: WebPkiSupportedAlgorithms,
}

/// The certificate that the owner must have.
#[derive(Debug)]
enum Expected {
    Pinned(Transport),
    LikeOwn { own: CertificateDer<'static>, roots: RootCertStore },
}

impl OwnerVerifier {
    fn new(expected: Expected) -> Arc<Self> {
        let algorithms = crypto_provider().signature_verification_algorithms;
        Arc::new(Self { expected, algorithms })
    }
}

fn share_a_name(own: &CertificateDer<'_>, other: &CertificateDer<'_>) -> bool {
    let (Ok(own), Ok(other)) = (EndEntityCert::try_from(own), EndEntityCert::try_from(other))
    else {
        return false;
    };
    own.valid_dns_names().any(|name| other.valid_dns_names().any(|it| it == name))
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
        match &self.expected {
            Expected::Pinned(transport) if !transport.accepts(Some(certificate)) => {
                return Err(CertificateError::ApplicationVerificationFailure.into());
            }
            Expected::LikeOwn { own, roots } if certificate != own => {
                let (parsed, all) =
                    (ParsedCertificate::try_from(certificate)?, self.algorithms.all);
                verify_server_cert_signed_by_trust_anchor(&parsed, roots, issuers, now, all)?;
                if !share_a_name(own, certificate) {
                    verify_server_name(&parsed, host)?;
                }
            }
            Expected::Pinned(_) | Expected::LikeOwn { .. } => {}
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

//! The HTTP client for JWT keys, ACME and traces. It blocks, so each of these has its own thread.

use std::time::Duration;

use tokio_rustls::rustls::pki_types::CertificateDer;
use ureq::config::ConfigBuilder;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::typestate::AgentScope;

/// The settings of a client whose requests end after `timeout`. It trusts the CA certificates in
/// `roots` or, without them, those that browsers trust.
pub(crate) fn builder(
    timeout: Option<Duration>,
    roots: Option<&[CertificateDer<'_>]>,
) -> ConfigBuilder<AgentScope> {
    let roots = roots.map_or(RootCerts::WebPki, |roots| {
        RootCerts::from(roots.iter().map(|root| Certificate::from_der(root).to_owned()))
    });
    let tls = TlsConfig::builder().root_certs(roots).build();
    ureq::Agent::config_builder().timeout_global(timeout).tls_config(tls)
}

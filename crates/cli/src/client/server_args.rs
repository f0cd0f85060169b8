//! Arguments of all client commands: server URL, credentials, TLS and timeout.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_connector::{Connector, Proxies};
use headwater_server::text_file;
use headwater_store_client::crypto_provider;
use tokio_rustls::rustls::pki_types::pem::PemObject as _;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{self, ClientConfig, RootCertStore};

use crate::address::BaseUrl;
use crate::failure::{Exit, Failure};
use crate::units::DurationArg;

/// Arguments of all client commands.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct ServerArgs {
    /// Base URL of the server.
    #[arg(
        long,
        env = "STREAM_URL",
        hide_env_values = true,
        value_name = "URL",
        default_value = "http://127.0.0.1:4437"
    )]
    pub(crate) url: BaseUrl,

    /// Value of the Authorization header, for example "Bearer TOKEN", or the token of a signed
    /// link.
    #[arg(long, env = "STREAM_AUTH", value_name = "VALUE", hide_env_values = true)]
    pub(crate) auth: Option<String>,

    /// PEM file with the trusted CAs, or the one trusted certificate [default: the CAs that
    /// browsers trust].
    #[arg(long, env = "STREAM_CA", value_name = "FILE")]
    pub(crate) ca: Option<Authorities>,

    /// PEM file with the client certificate, for servers with --tls-client-ca.
    #[arg(long, env = "STREAM_CERT", value_name = "FILE")]
    cert: Option<PathBuf>,

    /// PEM file with the private key of the client certificate [default: the --cert file].
    #[arg(long, env = "STREAM_CERT_KEY", value_name = "FILE", requires = "cert")]
    cert_key: Option<PathBuf>,

    /// Fail if there is no progress for this long.
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg(Duration::from_mins(1)))]
    pub(crate) timeout: DurationArg,
}

/// The last arguments of a client command that prints one result.
#[derive(Debug, clap::Args)]
pub(crate) struct RecordArgs {
    /// Print one JSON object.
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) server: ServerArgs,
}

/// The last arguments of a client command that prints rows.
#[derive(Debug, clap::Args)]
pub(crate) struct TableArgs {
    /// Print one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) server: ServerArgs,
}

impl ServerArgs {
    /// The arguments for a second server, which gets no credential of this one.
    pub(crate) fn other(
        &self,
        url: BaseUrl,
        auth: Option<String>,
        ca: Option<Authorities>,
    ) -> Self {
        Self { url, auth, ca, cert: None, cert_key: None, ..*self }
    }

    /// Opens connections with these certificates. Without TLS, it needs no cryptography.
    pub(super) fn connector(&self) -> Result<Connector, Failure> {
        let (ca, identity, config) = (self.ca.clone(), self.identity()?, OnceLock::new());
        let tls = move || {
            let config = config.get_or_init(|| tls_config(ca.as_ref(), identity.as_ref()));
            config.clone().map_err(io::Error::other)
        };
        Ok(Connector::new(Proxies::from_env().except_loopback(), self.timeout.0, tls))
    }

    /// The client certificate, if --cert is set.
    fn identity(&self) -> Result<Option<Identity>, Failure> {
        let Some(file) = &self.cert else { return Ok(None) };
        let key_file = self.cert_key.as_ref().unwrap_or(file);
        let read = || -> Result<_, Box<dyn Error>> {
            headwater_server::check_certificate(file, key_file)?;
            let key = PrivateKeyDer::from_pem_slice(&text_file::read(key_file)?)?;
            Ok(Some(Identity { chain: certificates(file)?, key }))
        };
        read().map_err(|error| {
            Failure::because(Exit::Usage, "the client certificate is not usable", &*error)
        })
    }
}

struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
}

fn tls_config(
    ca: Option<&Authorities>,
    identity: Option<&Identity>,
) -> Result<Arc<ClientConfig>, rustls::Error> {
    let mut roots = RootCertStore::empty();
    match ca {
        Some(Authorities(trusted)) => _ = roots.add_parsable_certificates(trusted.iter().cloned()),
        None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
    }
    let builder = ClientConfig::builder_with_provider(crypto_provider());
    let builder = builder.with_safe_default_protocol_versions()?.with_root_certificates(roots);
    Ok(Arc::new(match identity {
        Some(it) => builder.with_client_auth_cert(it.chain.clone(), it.key.clone_key())?,
        None => builder.with_no_client_auth(),
    }))
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, Box<dyn Error>> {
    Ok(CertificateDer::pem_slice_iter(&text_file::read(file)?).collect::<Result<_, _>>()?)
}

/// Trusted CAs.
#[derive(Debug, Clone)]
pub(crate) struct Authorities(Vec<CertificateDer<'static>>);

impl FromStr for Authorities {
    type Err = String;

    fn from_str(file: &str) -> Result<Self, String> {
        let trusted = certificates(Path::new(file)).map_err(|error| error.to_string())?;
        if trusted.is_empty() {
            return Err("the file contains no PEM certificate".to_owned());
        }
        Ok(Self(trusted))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_addresses_and_localhost_bypass_a_proxy() {
        let value_of = |name: &str| Ok::<_, ()>((name == "all_proxy").then(|| "proxy:1".into()));
        let proxies = Proxies::from_variables(value_of).unwrap().except_loopback();
        for (url, is_direct) in [
            ("http://127.0.0.1:1", true),
            ("http://127.9.9.9", true),
            ("http://[::1]:4437", true),
            ("https://localhost/x", true),
            ("http://10.0.0.1", false),
            ("http://localhost.example.com", false),
        ] {
            assert_eq!(
                proxies.for_url(&url.parse().unwrap()).unwrap().is_none(),
                is_direct,
                "{url}"
            );
        }
    }
}

//! Arguments of all client commands: server URL, credentials, TLS and timeout.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use headwater_server::text_file;
use ureq::tls::{Certificate, ClientCert, PemItem, PrivateKey, RootCerts, parse_pem};

use crate::address::BaseUrl;
use crate::failure::{Exit, Failure};
use crate::units::DurationArg;

/// Arguments of all client commands.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Server")]
pub(crate) struct ServerArgs {
    /// Base URL of the server.
    #[arg(long, env = "STREAM_URL", value_name = "URL", default_value = "http://127.0.0.1:4437")]
    pub(crate) url: BaseUrl,

    /// Value of the Authorization header, for example "Bearer TOKEN".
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

    /// Fail after this time without progress.
    #[arg(long, value_name = "DURATION", default_value_t = DurationArg(Duration::from_mins(1)))]
    pub(crate) timeout: DurationArg,
}

impl ServerArgs {
    /// The arguments for a second server, which gets no credential of this one.
    pub(crate) fn other(
        &self,
        url: BaseUrl,
        auth: Option<String>,
        ca: Option<Authorities>,
    ) -> Self {
        Self { url, auth, ca, cert: None, cert_key: None, timeout: self.timeout }
    }

    /// The client certificate, if --cert is set.
    pub(crate) fn client_cert(&self) -> Result<Option<ClientCert>, Failure> {
        let Some(file) = &self.cert else { return Ok(None) };
        let key_file = self.cert_key.as_ref().unwrap_or(file);
        let failed = |error: &dyn Error| {
            Failure::because(Exit::Usage, "the client certificate is not usable", error)
        };
        headwater_server::check_certificate(file, key_file).map_err(|error| failed(&error))?;
        let (chain, _) = items(file).map_err(|error| failed(&*error))?;
        let (_, key) = items(key_file).map_err(|error| failed(&*error))?;
        Ok(key.map(|key| ClientCert::new_with_certs(&chain, key)))
    }
}

/// The certificates in a PEM file, and its first private key.
fn items(file: &Path) -> Result<Pem, Box<dyn Error>> {
    let text = text_file::read(file)?;
    let (mut chain, mut key) = (Vec::new(), None);
    for item in parse_pem(&text) {
        match item? {
            PemItem::Certificate(certificate) => chain.push(certificate),
            PemItem::PrivateKey(private) => key = key.or(Some(private)),
            _ => {}
        }
    }
    Ok((chain, key))
}

/// Certificates and the first private key of a PEM file.
type Pem = (Vec<Certificate<'static>>, Option<PrivateKey<'static>>);

/// Trusted CAs.
#[derive(Debug, Clone)]
pub(crate) struct Authorities(pub(crate) RootCerts);

impl FromStr for Authorities {
    type Err = String;

    fn from_str(file: &str) -> Result<Self, String> {
        let (trusted, _) = items(Path::new(file)).map_err(|error| error.to_string())?;
        if trusted.is_empty() {
            return Err("the file contains no PEM certificate".to_owned());
        }
        Ok(Self(RootCerts::new_with_certs(&trusted)))
    }
}

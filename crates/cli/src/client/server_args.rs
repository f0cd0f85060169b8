//! Arguments of all client commands: server URL, credentials, TLS and timeout.

use std::error::Error;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use headwater_server::text_file;
use ureq::Agent;
use ureq::config::{Config, RedirectAuthHeaders};
use ureq::tls::{Certificate, ClientCert, PemItem, PrivateKey, RootCerts, TlsConfig, parse_pem};

use crate::address::BaseUrl;
use crate::failure::{Exit, Failure};
use crate::units::DurationArg;

/// More would keep the places of a server near its limit, while other requests wait for one.
const IDLE_CONNECTIONS_MAX: usize = 8;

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

    /// The settings of connections, with these timeouts and certificates.
    pub(super) fn config(&self) -> Result<Config, Failure> {
        let timeout = Some(self.timeout.0);
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            // `Call` follows redirects.
            .max_redirects(0)
            .redirect_auth_headers(RedirectAuthHeaders::SameHost)
            .user_agent(concat!("headwater/", env!("CARGO_PKG_VERSION")))
            .max_idle_connections_per_host(IDLE_CONNECTIONS_MAX)
            .timeout_connect(timeout)
            .timeout_per_read(timeout)
            .timeout_per_write(timeout);
        if self.url.is_loopback() {
            config = config.proxy(None);
        }
        let mut tls = TlsConfig::builder().client_cert(self.client_cert()?);
        if let Some(Authorities(trusted)) = &self.ca {
            tls = tls.root_certs(trusted.clone());
        }
        Ok(config.tls_config(tls.build()).build())
    }

    /// The client certificate, if --cert is set.
    fn client_cert(&self) -> Result<Option<ClientCert>, Failure> {
        let Some(file) = &self.cert else { return Ok(None) };
        let key_file = self.cert_key.as_ref().unwrap_or(file);
        let failed = |error: &dyn Error| {
            Failure::because(Exit::Usage, "the client certificate is not usable", error)
        };
        headwater_server::check_certificate(file, key_file).map_err(|error| failed(&error))?;
        let chain = items(file).map_err(|error| failed(&*error))?.chain;
        let key = items(key_file).map_err(|error| failed(&*error))?.key;
        Ok(key.map(|key| ClientCert::new_with_certs(&chain, key)))
    }
}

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
    Ok(Pem { chain, key })
}

/// Certificates and the first private key of a PEM file.
struct Pem {
    chain: Vec<Certificate<'static>>,
    key: Option<PrivateKey<'static>>,
}

/// Trusted CAs.
#[derive(Debug, Clone)]
pub(crate) struct Authorities(RootCerts);

impl FromStr for Authorities {
    type Err = String;

    fn from_str(file: &str) -> Result<Self, String> {
        let trusted = items(Path::new(file)).map_err(|error| error.to_string())?.chain;
        if trusted.is_empty() {
            return Err("the file contains no PEM certificate".to_owned());
        }
        Ok(Self(RootCerts::new_with_certs(&trusted)))
    }
}

//! The connection pool, with its TCP and TLS settings.

use std::time::Duration;

use hyper_rustls::HttpsConnector;
use hyper_util::client::legacy::connect::HttpConnector as TcpConnector;
use hyper_util::client::legacy::{Client, ResponseFuture};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::client::{HttpRequest, HttpRequestBody};
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use crate::failure::refused;
use crate::store::Error;
use crate::variables::Variables;

const IDLE_CONNECTIONS_MAX: usize = 64;
/// Shorter than the time after which common servers close an idle connection, which is 5 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// Ends connection attempts and blocked writes that outlive their call.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub(crate) struct Pool(Client<HttpsConnector<TcpConnector>, HttpRequestBody>);

impl Pool {
    /// Trusts the public authorities, and those in the file that `bundle_variable` names.
    pub(crate) fn new(variables: Variables<'_>, bundle_variable: &str) -> Result<Self, Error> {
        let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
        if let Some(file) = variables.text(bundle_variable)? {
            add_authorities(&mut roots, &file)
                .map_err(|reason| refused(format!("{bundle_variable}: {file}: {reason}")))?;
        }
        let tls = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        let mut tcp = TcpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(SOCKET_TIMEOUT));
        tcp.set_keepalive(Some(SOCKET_TIMEOUT));
        #[cfg(target_os = "linux")]
        tcp.set_tcp_user_timeout(Some(SOCKET_TIMEOUT));
        let pool = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new())
            .build((tcp, tls).into());
        Ok(Self(pool))
    }

    pub(crate) fn request(&self, request: HttpRequest) -> ResponseFuture {
        self.0.request(request)
    }
}

fn add_authorities(roots: &mut RootCertStore, file: &str) -> Result<(), String> {
    let certificates: Vec<_> = CertificateDer::pem_file_iter(file)
        .and_then(Iterator::collect)
        .map_err(|error| error.to_string())?;
    match roots.add_parsable_certificates(certificates) {
        (0, _) => Err("the file has no certificate in PEM format".into()),
        _ => Ok(()),
    }
}

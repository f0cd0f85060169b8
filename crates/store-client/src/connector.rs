//! The connection pool, with its TCP, TLS and proxy settings.

mod trust;

use std::sync::Arc;
use std::time::Duration;

use headwater_connector::{Connector, Proxies};
use http::{Request, Response, StatusCode};
use hyper::body::Incoming;
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::client::legacy::{self, Client};
use hyper_util::rt::{TokioExecutor, TokioTimer};

pub(crate) use self::trust::Bundle;
pub use self::trust::{crypto_provider, tls_config};
use crate::failure::refused;
use crate::store::Result;
use crate::upload::Upload;
use crate::variables::Variables;

const IDLE_CONNECTIONS_MAX: usize = 64;
/// Shorter than the time after which common servers close an idle connection, which is 5 s.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// Ends connection attempts and blocked writes that outlive their call.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Clone)]
pub(crate) struct Pool {
    client: Client<Connector, Upload>,
    connector: Connector,
}

impl Pool {
    /// A pool for the store at `endpoint`, which also trusts the certificates in `bundle`.
    pub(crate) fn new(
        variables: Variables<'_>,
        endpoint: &str,
        bundle: Option<Bundle>,
    ) -> Result<Self> {
        let proxies = Proxies::from_variables(|name| variables.text(name))?;
        // A proxy that is unusable is an error of the settings, not of a request.
        proxies.for_url(&endpoint.parse().map_err(refused)?).map_err(refused)?;
        let tls = Arc::new(trust::config(variables, bundle)?);
        let connector = Connector::new(proxies, SOCKET_TIMEOUT, move || Ok(Arc::clone(&tls)));
        Ok(Self::with(connector.with_dead_peer_timeout(SOCKET_TIMEOUT)))
    }

    /// For metadata services. They are local, and a proxy would see their credentials.
    pub(crate) fn without_proxy(&self) -> Self {
        Self::with(self.connector.clone().without_proxies())
    }

    fn with(connector: Connector) -> Self {
        let client = Client::builder(TokioExecutor::new())
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .pool_idle_timeout(IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new())
            .build(connector.clone());
        Self { client, connector }
    }

    pub(crate) async fn request(
        &self,
        mut request: Request<Upload>,
    ) -> std::result::Result<Response<Incoming>, legacy::Error> {
        self.connector.authorize(&mut request);
        let connection = capture_connection(&mut request);
        let response = self.client.request(request).await?;
        // MinIO closes the connection after a 412, without `Connection: close`.
        if response.status() == StatusCode::PRECONDITION_FAILED
            && let Some(connection) = connection.connection_metadata().as_ref()
        {
            connection.poison();
        }
        Ok(response)
    }
}

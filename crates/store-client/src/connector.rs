//! The HTTP client, with its TCP, TLS and proxy settings.

mod trust;

use std::sync::Arc;
use std::time::Duration;

use headwater_connector::{ConnectionLimits, Connector, Proxies};

pub(crate) use self::trust::Bundle;
pub use self::trust::{crypto_provider, tls_config};
use crate::failure::refused;
use crate::store::Result;
use crate::upload::Upload;
use crate::variables::Variables;

const LIMITS: ConnectionLimits = ConnectionLimits {
    idle_max: 64,
    // Common servers close an idle connection after 5 s.
    idle_timeout: Duration::from_secs(4),
    head_bytes_max: None,
};
/// Ends connection attempts and blocked writes that outlive their call.
const SOCKET_TIMEOUT: Duration = Duration::from_secs(30);

pub(crate) type Client = headwater_connector::Client<Upload>;

/// A client for the store at `endpoint`, which also trusts the certificates in `bundle`.
pub(crate) fn client(
    variables: Variables<'_>,
    endpoint: &str,
    bundle: Option<Bundle>,
) -> Result<Client> {
    let proxies = Proxies::from_variables(|name| variables.text(name))?;
    // A proxy that is unusable is an error of the settings, not of a request.
    proxies.for_url(&endpoint.parse().map_err(refused)?).map_err(refused)?;
    let tls = Arc::new(trust::config(variables, bundle)?);
    let connector = Connector::new(proxies, SOCKET_TIMEOUT, move || Ok(Arc::clone(&tls)));
    Ok(Client::new(connector.with_dead_peer_timeout(SOCKET_TIMEOUT), LIMITS))
}

//! Tokens from the metadata server of Compute Engine, GKE and Cloud Run.
//!
//! The library's client for it reads the process's environment, and turns to the default address
//! when the configured one fails.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use http::Request;
use object_store::CredentialProvider;
use object_store::client::{HttpRequestBody, HttpService};
use object_store::gcp::GcpCredential;
use serde::Deserialize;
use tokio::sync::Mutex;

use super::EXPIRY_MARGIN;
use crate::backend::generic;
use crate::connector::Client;
use crate::store::Result;
use crate::transport::Transport;
use crate::variables::Variables;

const DEFAULT_SERVER: &str = "http://169.254.169.254";
const TOKEN_PATH: &str = "/computeMetadata/v1/instance/service-accounts/default/token";

#[derive(Debug)]
pub(super) struct MetadataServer {
    url: String,
    transport: Transport,
    /// A token and its expiry.
    cached: Mutex<Option<(Arc<GcpCredential>, Instant)>>,
}

#[derive(Deserialize)]
struct Token {
    access_token: String,
    expires_in: u32,
}

impl MetadataServer {
    pub(super) fn new(variables: Variables<'_>, http: &Client) -> Result<Self> {
        let server = variables.host("GCE_METADATA_HOST")?;
        Ok(Self {
            url: [server.as_deref().unwrap_or(DEFAULT_SERVER), TOKEN_PATH].concat(),
            transport: Transport::new(http.without_proxies()).for_credentials(),
            cached: Mutex::default(),
        })
    }
}

#[async_trait]
impl CredentialProvider for MetadataServer {
    type Credential = GcpCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<GcpCredential>> {
        let mut cached = self.cached.lock().await;
        let now = Instant::now();
        if let Some((token, _)) =
            cached.as_ref().filter(|(_, expiry)| now + EXPIRY_MARGIN < *expiry)
        {
            return Ok(token.clone());
        }
        let request = Request::get(&self.url).header("metadata-flavor", "Google");
        let request = request.body(HttpRequestBody::empty()).map_err(generic)?;
        let response = self.transport.call(request).await.map_err(generic)?;
        let body = response.into_body().bytes().await.map_err(generic)?;
        let Token { access_token, expires_in } = serde_json::from_slice(&body).map_err(generic)?;
        let token = Arc::new(GcpCredential { bearer: access_token });
        *cached = Some((token.clone(), now + Duration::from_secs(expires_in.into())));
        Ok(token)
    }
}

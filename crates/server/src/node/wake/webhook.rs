//! Sends webhook requests. Redirects are not followed.

use std::error::Error;
use std::time::Duration;

use bytes::Bytes;
use headwater_contract::LinkedStream;
use headwater_core::subscription::{Failure, WebhookResult};
use headwater_core::wire::path;
use headwater_engine::{Delivery, Engine};
use http::{Request, Response, header};
use http_body_util::Full;
use hyper::body::Incoming;
use serde::Serialize;
use tokio::time::{Instant, timeout};

use super::cause::{self, Peer};
use super::connections::{Connection, Connections};
use super::connector::Connector;
use super::response::{SuccessBody, excerpt, retry_after_ms};
use super::signing::SigningKey;
use super::{links_json, token};
use crate::common::certificates::BadCertificate;
use crate::common::limits::Tenant;
use crate::config::Config;

/// The body of a request.
#[derive(Serialize)]
struct Notification<'a> {
    subscription_id: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    bucket_id: &'a str,
    wake_id: &'a str,
    generation: u64,
    streams: Vec<LinkedStream>,
    callback_url: String,
    callback_token: String,
}

pub(crate) struct WebhookSender {
    connections: Connections,
    connector: Connector,
    timeout: Duration,
    public_url: Option<String>,
}

impl WebhookSender {
    pub(crate) fn new(config: &Config, descriptors: usize) -> Result<Self, BadCertificate> {
        Ok(Self {
            connections: Connections::new(
                descriptors.min(config.limits.subscriptions.deliveries_max),
            ),
            connector: Connector::new(config)?,
            timeout: config.webhooks.timeout,
            public_url: config.public_url.clone(),
        })
    }

    pub(crate) fn close_idle_connections(&self) {
        self.connections.close_idle();
    }

    /// Sends one request, and records its result.
    pub(crate) async fn deliver(&self, engine: &Engine, mut delivery: Delivery) {
        let result = Box::pin(self.exchange(engine, &mut delivery)).await;
        engine.subscriptions.finish_delivery(delivery, result);
    }

    async fn exchange(
        &self,
        engine: &Engine,
        delivery: &mut Delivery,
    ) -> Result<WebhookResult, Failure> {
        let began = Instant::now();
        let (connection, response) = timeout(self.timeout, Box::pin(self.send(engine, delivery)))
            .await
            .map_err(|_elapsed| format!("no response within {:?}", self.timeout))??;
        if !response.status().is_success() {
            let is_forwarded = self.connector.forwarder(&delivery.url).is_some();
            let peer = if is_forwarded { "the proxy or the receiver" } else { "the receiver" };
            let failure = Failure {
                error: format!("{peer} answered {}", response.status().as_u16()),
                retry_after_ms: retry_after_ms(&response, engine.now().wall),
            };
            delivery.response = excerpt(response.into_body()).await;
            return Err(failure);
        }
        let mut body = SuccessBody::default();
        let time_left = self.timeout.saturating_sub(began.elapsed());
        if timeout(time_left, body.read(response.into_body())).await == Ok(true) {
            self.connections.put(connection);
        }
        Ok(body.result())
    }

    /// The body of the response can be read while its connection is open.
    async fn send(
        &self,
        engine: &Engine,
        delivery: &mut Delivery,
    ) -> Result<(Connection, Response<Incoming>), String> {
        let request = self.request(engine, delivery).await;
        let request =
            request.map_err(|error| format!("the server cannot send the wake: {error}"))?;
        // The receiver may have closed an unused connection just now. That is no failed delivery.
        if let Some(mut used) = self.connections.take(&delivery.url)
            && let Ok(response) = used.sender.send_request(request.clone()).await
        {
            return Ok((used, response));
        }
        let tenant = Tenant::of(engine, delivery.wake.name.bucket().as_str());
        let permit = self.connections.permit().ok_or("all connections for webhooks are in use")?;
        let socket = Box::pin(self.connector.connect(tenant, &delivery.url)).await?;
        let peer = self.connector.forwarder(&delivery.url).map_or(Peer::Receiver, |_| Peer::Proxy);
        let failed = |error| cause::of_http(peer, &error);
        let mut new = Connection::start(socket, &delivery.url, permit).await.map_err(failed)?;
        let response = new.sender.send_request(request).await.map_err(failed)?;
        Ok((new, response))
    }

    /// The signed request, once its wake is durable.
    async fn request(
        &self,
        engine: &Engine,
        delivery: &mut Delivery,
    ) -> Result<Request<Full<Bytes>>, Box<dyn Error + Send + Sync>> {
        let Delivery { url, wake, durable, .. } = delivery;
        durable.await?;
        let keys = engine.subscriptions.webhook_keys().wait().await?.unwrap_or_default();
        let key = SigningKey::new(keys.last().ok_or("the server has no signing key")?);
        let server = self.public_url.as_ref().unwrap_or(&wake.definition.server_url);
        let (path, now) = (path::encode_subscription(&wake.name), engine.now());
        let body = serde_json::to_vec(&Notification {
            subscription_id: wake.name.id(),
            bucket_id: wake.name.bucket().as_str(),
            wake_id: &wake.fence.wake_id,
            generation: wake.fence.generation,
            streams: links_json(&wake.links, engine.salt()),
            callback_url: format!("{}{path}/callback", server.trim_end_matches('/')),
            callback_token: token::issue(wake, None, now.node),
        })?;
        let mut request = Request::post(url.target())
            .header(header::HOST, url.authority())
            .header(header::USER_AGENT, concat!("headwater/", env!("CARGO_PKG_VERSION")))
            .header(header::CONTENT_TYPE, "application/json")
            .header("webhook-signature", key.sign(&body, now.wall))
            .body(body.into())?;
        if let Some(proxy) = self.connector.forwarder(url) {
            *request.uri_mut() = format!("http://{}{}", url.authority(), url.target()).parse()?;
            proxy.authorize(request.headers_mut());
        }
        Ok(request)
    }
}

//! Sends webhook requests. The host is resolved for each request, and the connection goes to the
//! very address that was checked. Redirects and proxies are not used.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_core::refusal::SubscriptionRefusal;
use headwater_core::subscription::WebhookResult;
use headwater_core::webhook_policy::WebhookPolicy;
use headwater_core::webhook_url::WebhookUrl;
use headwater_core::wire::path;
use http::{Request, header};
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper_util::rt::TokioIo;
use serde::Serialize;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use super::resolver::Resolver;
use super::signing::SigningKey;
use super::{LinkJson, links_json, token};
use crate::certificates::to_owner::public_roots;
use crate::certificates::{BadCertificate, certificates};
use crate::config::Config;
use crate::engine::{Delivery, Engine};

/// The longest head and the longest body of a response that are read, in bytes.
const RESPONSE_BYTES_MAX: usize = 32 * 1024;

/// How long a connection may take before the next address of the host is tried.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

type Failed = Box<dyn Error + Send + Sync>;

/// The body of a request.
#[derive(Serialize)]
struct Notification<'a> {
    subscription_id: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    bucket_id: &'a str,
    wake_id: &'a str,
    generation: u64,
    streams: Vec<LinkJson<'a>>,
    callback_url: String,
    callback_token: String,
}

pub(crate) struct WebhookSender {
    resolver: Resolver,
    tls: TlsConnector,
    policy: WebhookPolicy,
    timeout: Duration,
    public_url: Option<String>,
}

impl WebhookSender {
    pub(crate) fn new(config: &Config) -> Result<Self, BadCertificate> {
        let mut roots = public_roots();
        if let Some(file) = &config.webhooks.ca {
            roots.add_parsable_certificates(certificates(file)?);
        }
        let tls = ClientConfig::builder().with_root_certificates(roots).with_no_client_auth();
        Ok(Self {
            resolver: Resolver::default(),
            tls: Arc::new(tls).into(),
            policy: config.webhook_policy(),
            timeout: config.webhooks.timeout,
            public_url: config.public_url.clone(),
        })
    }

    /// Sends one request, and records its result.
    pub(crate) async fn deliver(&self, engine: &Engine, mut delivery: Delivery) {
        let send = Box::pin(self.send(engine, &mut delivery));
        let result = match tokio::time::timeout(self.timeout, send).await {
            Ok(result) => result.map_err(|error| error.to_string()),
            Err(_elapsed) => Err(format!("no response within {:?}", self.timeout)),
        };
        engine.finish_delivery(delivery, result);
    }

    async fn send(
        &self,
        engine: &Engine,
        delivery: &mut Delivery,
    ) -> Result<WebhookResult, Failed> {
        (&mut delivery.durable).await?;
        let socket = self.connect(&delivery.url).await?;
        socket.set_nodelay(true)?;
        let request = self.request(engine, delivery).await?;
        if delivery.url.is_https() {
            let name = ServerName::try_from(delivery.url.host().to_owned())?;
            let socket = Box::new(Box::pin(self.tls.connect(name, socket)).await?);
            exchange(socket, request).await
        } else {
            exchange(socket, request).await
        }
    }

    /// Connects to the first allowed address of the host that answers.
    async fn connect(&self, url: &WebhookUrl) -> Result<TcpStream, Failed> {
        let mut addresses = self.resolver.resolve(url.host()).await?;
        let mut rule = "its host has no address";
        addresses
            .retain(|it| self.policy.check_address(url, *it).map_err(|why| rule = why).is_ok());
        let rejected = || SubscriptionRefusal::UrlRejected(rule).to_string();
        let (last, others) = addresses.split_last().ok_or_else(rejected)?;
        let connect = |address| TcpStream::connect((address, url.port()));
        for address in others {
            if let Ok(Ok(socket)) = tokio::time::timeout(CONNECT_TIMEOUT, connect(*address)).await {
                return Ok(socket);
            }
        }
        Ok(connect(*last).await?)
    }

    async fn request(
        &self,
        engine: &Engine,
        delivery: &Delivery,
    ) -> Result<Request<Full<Bytes>>, Failed> {
        let Delivery { url, lease, .. } = delivery;
        let keys = engine.webhook_keys().wait().await?.unwrap_or_default();
        let key = SigningKey::new(keys.last().ok_or("the server has no signing key")?);
        let server = self.public_url.as_ref().unwrap_or(&lease.definition.server_url);
        let (path, now) = (path::encode_subscription(&lease.name), engine.now());
        let body = serde_json::to_vec(&Notification {
            subscription_id: lease.name.id(),
            bucket_id: lease.name.bucket().as_str(),
            wake_id: &lease.fence.wake_id,
            generation: lease.fence.generation,
            streams: links_json(&lease.links, engine.salt()),
            callback_url: format!("{}{path}/callback", server.trim_end_matches('/')),
            callback_token: token::issue(lease, None, now.node),
        })?;
        let request = Request::post(url.target())
            .header(header::HOST, url.authority())
            .header(header::USER_AGENT, concat!("headwater/", env!("CARGO_PKG_VERSION")))
            .header(header::CONNECTION, "close")
            .header(header::CONTENT_TYPE, "application/json")
            .header("webhook-signature", key.sign(&body, now.wall));
        Ok(request.body(body.into())?)
    }
}

/// Sends a request over a new connection, and reads its response.
async fn exchange(
    socket: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Full<Bytes>>,
) -> Result<WebhookResult, Failed> {
    let mut http1 = hyper::client::conn::http1::Builder::new();
    let (mut sender, connection) =
        http1.max_buf_size(RESPONSE_BYTES_MAX).handshake(TokioIo::new(socket)).await?;
    let response = async {
        let response = sender.send_request(request).await?;
        if !response.status().is_success() {
            return Err(format!("the receiver answered {}", response.status().as_u16()).into());
        }
        let body = match Limited::new(response.into_body(), RESPONSE_BYTES_MAX).collect().await {
            Ok(body) => serde_json::from_slice(&body.to_bytes()).unwrap_or_default(),
            Err(error) if error.is::<LengthLimitError>() => Value::Null,
            Err(error) => return Err(error),
        };
        Ok(if body["done"] == true { WebhookResult::Done } else { WebhookResult::Accepted })
    };
    // An error of the connection also ends the response, unless that is complete already.
    let connection = async {
        let _reported_by_the_response = connection.await.is_err();
        std::future::pending().await
    };
    tokio::select! {
        result = response => result,
        never = connection => never,
    }
}

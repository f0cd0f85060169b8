//! The receiver of a webhook: its signature, and the processing of its wake.

use std::fmt;
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::signature::{ED25519, UnparsedPublicKey};
use serde::{Deserialize, Deserializer};

use super::grant::{Grant, Holding, WakeToken};
use super::options::WorkOptions;
use super::processing::{Delivery, Processor, cancellable};
use super::webhook_keys::WebhookKeys;
use super::{AsyncSubscription, LinkedStream};
use crate::client::AsyncHeadwater;
use crate::error::{BoxError, HeadwaterError, Result};

const MAX_CLOCK_DIFFERENCE_SECONDS: u64 = 300;

/// The body of a webhook.
#[derive(Clone, Deserialize)]
#[non_exhaustive]
pub struct Wake {
    /// The id of its subscription.
    pub subscription_id: String,
    /// The subscription's bucket. `None` on the base surface.
    pub bucket_id: Option<String>,
    /// The same in each retry of the webhook.
    pub wake_id: String,
    /// Counts the wakes of the subscription.
    pub generation: u64,
    /// The pending streams, and possibly others.
    pub streams: Vec<LinkedStream>,
    callback_token: String,
}

impl fmt::Debug for Wake {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wake")
            .field("subscription_id", &self.subscription_id)
            .field("wake_id", &self.wake_id)
            .field("streams", &self.streams)
            .finish_non_exhaustive()
    }
}

impl AsyncHeadwater {
    /// Checks the header `Webhook-Signature` against the unchanged body of a webhook.
    ///
    /// Fails with `INVALID_SIGNATURE` unless this server has signed it within five minutes.
    pub async fn verify_webhook(&self, body: &[u8], signature: &str) -> Result<Wake> {
        let (time, key_id, signature) = parse(signature).ok_or_else(|| invalid("is malformed"))?;
        let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        if !time.parse().is_ok_and(|time| now.abs_diff(time) <= MAX_CLOCK_DIFFERENCE_SECONDS) {
            return Err(invalid("has a time that is more than five minutes away"));
        }
        let keys = self.session.shared::<WebhookKeys>();
        let key = keys.get(&self.session, key_id, body).await?;
        let key =
            UnparsedPublicKey::new(&ED25519, key.ok_or_else(|| invalid("has an unknown key"))?);
        let signed = [time.as_bytes(), b".", body].concat();
        key.verify(&signed, &signature)
            .map_err(|_unspecified| invalid("does not match the body"))?;
        serde_json::from_slice(body).map_err(HeadwaterError::bad_connection)
    }
}

impl AsyncSubscription {
    /// Processes the wake of one webhook as [`Self::work`] does, and ends it.
    ///
    /// Respond to the webhook with an empty 2xx, not with `{"done":true}`. Fails with `FENCED` if
    /// the wake ends meanwhile: a later one has the remaining messages. The server signs the
    /// webhooks of all subscriptions, so the wake of another one fails with
    /// [`Fault::Argument`](crate::Fault::Argument).
    pub async fn process<F>(
        &self,
        wake: &Wake,
        handler: impl FnMut(Delivery) -> F,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        self.process_with(wake, WorkOptions::default(), handler, on_error).await
    }

    /// Like [`Self::process`], with options.
    pub async fn process_with<F>(
        &self,
        wake: &Wake,
        options: WorkOptions,
        mut handler: impl FnMut(Delivery) -> F,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        let handler = |it: Delivery| cancellable(it.cancellation.clone(), handler(it));
        self.process_awaiting_handlers(wake, options, handler, on_error).await
    }

    /// Waits for a handler that has lost its lease, since a thread cannot be dropped.
    pub(crate) async fn process_awaiting_handlers<F>(
        &self,
        wake: &Wake,
        options: WorkOptions,
        handler: impl FnMut(Delivery) -> F,
        on_error: impl FnMut(&str, BoxError),
    ) -> Result<()>
    where
        F: Future<Output = Result<(), BoxError>>,
    {
        let bucket = self.scope.strip_prefix('/');
        if wake.bucket_id.as_deref() != bucket || wake.subscription_id != self.id {
            return Err(HeadwaterError::bad_argument("the wake belongs to another subscription"));
        }
        // Only the client's URL is known to reach the server, so `callback_url` is not used.
        let subscription = self.clone();
        let token = WakeToken {
            wake_id: wake.wake_id.clone(),
            generation: wake.generation,
            token: wake.callback_token.clone(),
        };
        let grant =
            Grant { subscription, claimed_for: None, holding: Holding::Subscription(token) };
        let process = |limits, stop| async move {
            let processor = Processor::new(handler, on_error, limits, stop);
            processor.process(grant, wake.streams.clone()).await
        };
        options.run(process).await?.lost.map_or(Ok(()), Err)
    }
}

/// The time, the key's id and the signature.
fn parse(header: &str) -> Option<(&str, &str, Vec<u8>)> {
    let member = |name| header.split(',').find_map(|member| member.trim().strip_prefix(name));
    Some((member("t=")?, member("kid=")?, URL_SAFE_NO_PAD.decode(member("ed25519=")?).ok()?))
}

fn invalid(problem: &str) -> HeadwaterError {
    HeadwaterError::refused(401, "INVALID_SIGNATURE", format!("the signature {problem}"))
}

/// The URL in the member `webhook` of a subscription.
pub(super) fn url<'de, D: Deserializer<'de>>(webhook: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    struct Webhook {
        url: String,
    }
    Ok(Option::<Webhook>::deserialize(webhook)?.map(|webhook| webhook.url))
}

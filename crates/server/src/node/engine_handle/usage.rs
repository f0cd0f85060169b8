//! Counts requests for the rate limits, and live readers and read bytes for the usage of their
//! bucket. The owner has all tokens and counters. The base surface has no usage.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, OptionFuture};
use headwater_core::ids::BucketId;
use headwater_core::limits::Limit;
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::BucketReaders;
use headwater_uplink::wire::{BucketAccess, Tokens};

use super::uplink::UplinkRequest;
use super::{EngineHandle, Via};
use crate::auth::Principal;
use crate::common::limits::{RateKey, RateLimited, RateSubject, Tenant};
use crate::http::access::admission::principal;
use crate::http::access::rate::{Identified, counts_for_client, take_bucket_tokens};
use crate::http::{Access, Body, Failure, Head, Telemetry};

/// Counts a live reader for its bucket until it is dropped.
pub(crate) struct BucketReader(Counted);

enum Counted {
    /// Its bucket is the base namespace, or does not exist.
    Nowhere,
    Local(BucketReaders),
    Uplink {
        _registration: headwater_uplink::BucketReader,
        read_bytes: Arc<AtomicU64>,
    },
}

impl BucketReader {
    /// Like [`EngineHandle::count_usage`], without a lookup.
    pub(crate) fn count_usage(&self, engine: &EngineHandle, bytes: u64) {
        match (&self.0, &engine.0) {
            (Counted::Local(it), Via::Local(local)) => {
                local.engine.usage.count_read(it.counters(), bytes);
            }
            (Counted::Uplink { read_bytes, .. }, _) => {
                read_bytes.fetch_add(bytes, Ordering::Relaxed);
            }
            _ => {}
        }
    }
}

impl EngineHandle {
    /// Counts a live reader of a bucket, or refuses it at the bucket's limit.
    pub(crate) async fn bucket_reader(&self, bucket: &str) -> Result<BucketReader, Failure> {
        let counted = match &self.0 {
            _ if bucket.is_empty() => Counted::Nowhere,
            Via::Uplink(uplink) => Box::pin(join_at_owner(uplink, bucket)).await?,
            Via::Local(local) => {
                match local.engine.usage.counters(bucket).map(BucketReaders::new) {
                    None => Counted::Nowhere,
                    Some(mut readers) => {
                        readers.add().map_err(Failure::many_bucket_readers)?;
                        Counted::Local(readers)
                    }
                }
            }
        };
        Ok(BucketReader(counted))
    }

    /// Counts messages or a snapshot that a reader is sent, by their stored size in bytes.
    pub(crate) fn count_usage(&self, bucket: &str, bytes: u64) {
        match &self.0 {
            _ if bucket.is_empty() || bytes == 0 => {}
            Via::Local(local) => {
                if let Some(counters) = local.engine.usage.counters(bucket) {
                    local.engine.usage.count_read(&counters, bytes);
                }
            }
            Via::Uplink(uplink) => {
                if let Some((id, access)) = find(uplink, bucket) {
                    uplink
                        .cluster
                        .reads
                        .of(id, access.created_at)
                        .fetch_add(bytes, Ordering::Relaxed);
                }
            }
        }
    }

    /// Like [`Self::count_usage`], and in the metrics of the bucket. SSE readers count their own.
    pub(crate) fn count_read(&self, telemetry: &Telemetry, metadata: &StreamMetadata, bytes: u64) {
        self.count_usage(metadata.name.bucket_str(), bytes);
        if let Some(bucket_metrics) = telemetry.bucket_metrics(&metadata.name) {
            bucket_metrics.read(bytes);
        }
    }

    /// Like [`Self::count_read`], for a `body` with `bytes` of messages that may never be sent to
    /// its end. They count as its pieces leave.
    pub(crate) fn count_as_sent(
        &self,
        telemetry: &Telemetry,
        metadata: &StreamMetadata,
        body: &mut Body,
        mut bytes: u64,
    ) {
        let (engine, telemetry, metadata) = (self.clone(), telemetry.clone(), metadata.clone());
        body.observe(move |piece_bytes| {
            // A body has at least as many bytes as its stored messages.
            let counted = piece_bytes.min(bytes);
            bytes -= counted;
            engine.count_read(&telemetry, &metadata, counted);
        });
    }

    /// Applies the rate limits to a request, also to a denied one. That of the user comes first, so
    /// that a user above it takes no tokens of the bucket. Returns a wait if the tokens are on
    /// another node.
    #[inline]
    pub(crate) fn count_request<'a>(
        &self,
        access: &Access,
        head: &Head,
        principal: &Identified,
        bucket: impl FnOnce() -> Option<&'a str>,
    ) -> Result<Option<BoxFuture<'_, Result<(), Failure>>>, RateLimited> {
        let count_further = || self.count_for_bucket_or_client(access, head, principal, bucket);
        let sender = principal.as_ref().ok().and_then(Option::as_deref);
        let Some((user, rate)) = access.user_rate(head, sender) else { return count_further() };
        let Via::Uplink(uplink) = &self.0 else {
            access.take_tokens(user, Tokens::Request)?;
            return count_further();
        };
        uplink.set_rate_limit(RateSubject::Client(user), rate);
        let further = count_further()?;
        let both = async move {
            uplink.take_user_tokens(Tokens::Request).await??;
            OptionFuture::from(further).await.unwrap_or(Ok(()))
        };
        Ok(Some(both.boxed()))
    }

    /// Applies the rate limit of `bucket` if it has one, and otherwise that of the client.
    #[inline]
    fn count_for_bucket_or_client<'a>(
        &self,
        access: &Access,
        head: &Head,
        principal: &Identified,
        bucket: impl FnOnce() -> Option<&'a str>,
    ) -> Result<Option<BoxFuture<'_, Result<(), Failure>>>, RateLimited> {
        if matches!(principal, Ok(Some(sender)) if self.is_exempt(access, head, sender)) {
            return Ok(None);
        }
        let uplink = match &self.0 {
            Via::Uplink(uplink) => uplink,
            Via::Local(local) => {
                let bucket = local.engine.usage.has_rates().then(bucket).flatten();
                let taken =
                    bucket.and_then(|it| take_bucket_tokens(&local.engine, it, Tokens::Request));
                return taken
                    .unwrap_or_else(|| access.count_for_client(head, principal))
                    .map(|()| None);
            }
        };
        let of_bucket = bucket().and_then(|bucket| {
            let rate = uplink.cluster.access.bucket(bucket)?.rate?;
            Some((rate, RateSubject::Bucket(BucketId::parse(bucket).ok()?)))
        });
        let principal = principal.as_ref().ok().and_then(Option::as_deref);
        let of_client =
            || Some((access.client_rate()?, RateSubject::Client(access.rate_key(head, principal))));
        Ok(of_bucket.or_else(of_client).map(|(rate, subject)| {
            uplink.set_rate_limit(subject, rate);
            async move { Ok(uplink.take_tokens(Tokens::Request).await??) }.boxed()
        }))
    }

    /// Whether no rate limit applies to a request: an operator's, in a bucket with its own rate.
    /// That rate replaces the rate of clients, and its tokens belong to the customer.
    fn is_exempt(&self, access: &Access, head: &Head, sender: &Principal) -> bool {
        if access.client_rate().is_none() || !sender.is_operator() {
            return false;
        }
        head.bucket().is_some_and(|bucket| match &self.0 {
            Via::Local(local) => {
                let counters = local.engine.usage.counters(bucket);
                counters.is_some_and(|counters| counters.limit(Limit::RequestRate).is_some())
            }
            Via::Uplink(uplink) => {
                uplink.cluster.access.bucket(bucket).is_some_and(|found| found.rate.is_some())
            }
        })
    }

    /// Takes further tokens for an admitted request on many streams of `bucket`. Returns what is
    /// missing of them. Appends above the rate of the user take no tokens of the bucket. Without a
    /// bucket, they count for the client.
    pub(crate) async fn take_tokens(
        &self,
        access: &Access,
        head: &Head,
        bucket: Option<&BucketId>,
        tokens: Tokens,
    ) -> Result<Option<RateLimited>, Failure> {
        let Some((user, _)) = access.user_rate(head, principal(head)) else {
            return self.take_of_bucket_or_client(access, head, bucket, tokens).await;
        };
        let of_user = self.take_of_user(access, user, tokens).await?;
        let within_user_rate = match (tokens, of_user) {
            (_, None) => tokens,
            (Tokens::Appends(_), Some(limited)) => Tokens::Appends(limited.shortage.admitted),
            (_, Some(_)) => return Ok(of_user),
        };
        let further = self.take_of_bucket_or_client(access, head, bucket, within_user_rate).await?;
        if let Some(limited) = further {
            let unused =
                within_user_rate.taken(None) - within_user_rate.taken(Some(limited.shortage));
            self.take_of_user(access, user, Tokens::Refund(unused)).await?;
        }
        Ok(further.or(of_user))
    }

    async fn take_of_user(
        &self,
        access: &Access,
        user: RateKey,
        tokens: Tokens,
    ) -> Result<Option<RateLimited>, Failure> {
        Ok(match &self.0 {
            Via::Uplink(uplink) => Box::pin(uplink.take_user_tokens(tokens)).await?.err(),
            Via::Local(_) => access.take_tokens(user, tokens).err(),
        })
    }

    async fn take_of_bucket_or_client(
        &self,
        access: &Access,
        head: &Head,
        bucket: Option<&BucketId>,
        tokens: Tokens,
    ) -> Result<Option<RateLimited>, Failure> {
        if principal(head).is_some_and(|sender| self.is_exempt(access, head, sender)) {
            return Ok(None);
        }
        let of_client = || {
            access.client_rate()?;
            Some(access.take_tokens(access.rate_key(head, principal(head)), tokens))
        };
        Ok(match &self.0 {
            Via::Uplink(uplink) => Box::pin(uplink.take_tokens(tokens)).await?.err(),
            Via::Local(local) => {
                let of_bucket = || take_bucket_tokens(&local.engine, bucket?.as_str(), tokens);
                let taken = access.may_use_bucket_tokens(principal(head)).then(of_bucket);
                taken.flatten().or_else(of_client).and_then(Result::err)
            }
        })
    }

    /// Counts a request on many streams for its client instead of its bucket, since it is denied as
    /// a whole.
    pub(crate) async fn count_as_denied(
        &self,
        access: &Access,
        head: &Head,
        bucket: &BucketId,
    ) -> Result<(), Failure> {
        if counts_for_client(head) {
            return Ok(());
        }
        self.take_of_bucket_or_client(access, head, Some(bucket), Tokens::Refund(1)).await?;
        let principal = Ok(head.extensions.get::<Arc<Principal>>().cloned());
        match self.count_for_bucket_or_client(access, head, &principal, || None)? {
            Some(wait) => wait.await,
            None => Ok(()),
        }
    }

    /// Counts a request for its bucket after all, which was admitted as one that manages scope
    /// streams. It keeps the token of its client only if it `also_manages` some.
    pub(crate) async fn count_for_bucket(
        &self,
        access: &Access,
        head: &Head,
        bucket: &BucketId,
        also_manages: bool,
    ) -> Result<Option<RateLimited>, Failure> {
        if !also_manages {
            self.take_of_bucket_or_client(access, head, None, Tokens::Refund(1)).await?;
        }
        if let Via::Uplink(uplink) = &self.0
            && let Some(rate) = uplink.cluster.access.bucket(bucket.as_str()).and_then(|it| it.rate)
        {
            uplink.set_rate_limit(RateSubject::Bucket(bucket.clone()), rate);
        }
        self.take_of_bucket_or_client(access, head, Some(bucket), Tokens::Request).await
    }

    pub(crate) fn tenant(&self, bucket: &str) -> Tenant {
        match &self.0 {
            Via::Local(local) => Tenant::of(&local.engine, bucket),
            Via::Uplink(uplink) => Tenant::new(bucket, uplink.cluster.buckets_with_shares()),
        }
    }
}

async fn join_at_owner(uplink: &UplinkRequest, bucket: &str) -> Result<Counted, Failure> {
    let Some((id, access)) = find(uplink, bucket) else { return Ok(Counted::Nowhere) };
    let (registration, joined) = uplink.client.join_bucket(id.clone());
    if access.has_reader_limit {
        joined.await.map_err(|fault| uplink.failure(fault))?;
    }
    let read_bytes = uplink.cluster.reads.of(id, access.created_at);
    Ok(Counted::Uplink { _registration: registration, read_bytes })
}

/// A bucket in the copy of a standby.
fn find(uplink: &UplinkRequest, bucket: &str) -> Option<(BucketId, BucketAccess)> {
    BucketId::parse(bucket).ok().zip(uplink.cluster.access.bucket(bucket))
}

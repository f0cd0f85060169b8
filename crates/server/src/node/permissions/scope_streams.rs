//! Reads the scope streams of a JWT (`--jwt-scope-stream`) for a request that its own scopes do not
//! allow.
//!
//! Each such request looks up the durable tail of the stream, at a standby over the uplink. So it
//! sees each acknowledged change. Only the parsed message is cached. A table of all shares would
//! need memory for absent users, and its own part in backups, failovers and splits.

mod cache;
mod follow;
mod reader;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use headwater_core::access::{Action, Subject};
use headwater_core::ids::StreamName;
use headwater_core::refusal::Refusal;
use http::request::Parts;

use self::follow::Followers;
use self::reader::ListReader;
use crate::auth::{Principal, Shares};
use crate::http::access::admission::principal;
use crate::http::{Budgets, Failure};
use crate::node::EngineHandle;

/// What one worker needs to read scope streams. All workers share the cache.
pub(crate) struct ScopeStreamReader {
    lists: Arc<ListReader>,
    followers: Arc<Followers>,
}

impl ScopeStreamReader {
    pub(crate) fn new(cache_bytes_max: u64, budgets: &Arc<Budgets>) -> Self {
        Self::with(Arc::new(ListReader::new(cache_bytes_max, Arc::clone(budgets))))
    }

    pub(crate) fn for_worker(&self) -> Self {
        Self::with(Arc::clone(&self.lists))
    }

    fn with(lists: Arc<ListReader>) -> Self {
        Self { followers: Arc::new(Followers::new(Arc::clone(&lists))), lists }
    }

    /// Frees the lists that no request has used recently.
    pub(crate) fn free_unused(&self) {
        self.lists.free_unused();
    }

    /// Prepares checks beyond that of the route. Returns the read of the scope streams, if one of
    /// the permissions depends on them. They are all in one bucket.
    pub(crate) fn read_for<'a, 'b>(
        &'a self,
        engine: &'a EngineHandle,
        head: &'a Parts,
        permissions: impl IntoIterator<Item = (Action, Subject<'b>)>,
    ) -> Option<BoxFuture<'a, Result<(), Failure>>> {
        let sender = principal(head).filter(|it| it.unread_scope_streams().next().is_some())?;
        let mut permissions = permissions.into_iter();
        let (_, subject) = permissions.find(|(action, it)| sender.needs_lists(*action, *it))?;
        let bucket = subject.bucket_str()?.to_owned();
        Some(Box::pin(async move { self.read(engine, sender, &bucket).await }))
    }

    /// Prepares a response that names only those of the streams that the credential may read.
    pub(crate) async fn read_to_show(
        &self,
        engine: &EngineHandle,
        head: &Parts,
        names: &[&StreamName],
    ) -> Result<(), Failure> {
        let Some(sender) = principal(head) else { return Ok(()) };
        for name in names {
            if sender.needs_lists(Action::Read, Subject::Stream(name)) {
                unless_moved(Box::pin(self.read(engine, sender, name.bucket_str())).await)?;
            }
        }
        Ok(())
    }

    /// Reads all scope streams of `sender` that are in this cluster.
    pub(crate) async fn read_all(
        &self,
        engine: &EngineHandle,
        sender: &Principal,
    ) -> Result<(), Failure> {
        for name in sender.unread_scope_streams() {
            unless_moved(Box::pin(self.read(engine, sender, name.bucket_str())).await)?;
        }
        Ok(())
    }

    /// Reads the scope streams of `sender` in one bucket, so that their scopes count in its checks.
    pub(crate) async fn read(
        &self,
        engine: &EngineHandle,
        sender: &Principal,
        bucket: &str,
    ) -> Result<(), Failure> {
        for name in sender.unread_scope_streams().filter(|name| name.bucket_str() == bucket) {
            let stream = self.lists.read(engine, name).await?;
            let new_shares = || {
                let followers = Arc::clone(&self.followers);
                let engine = engine.clone();
                Shares::new(Box::new(move |shares| followers.start(engine, shares)))
            };
            sender.shares_or(new_shares).add(stream);
        }
        Ok(())
    }
}

fn unless_moved(read: Result<(), Failure>) -> Result<(), Failure> {
    match read {
        Err(Failure::Refused(Refusal::BucketMoved { .. })) => Ok(()),
        other => other,
    }
}

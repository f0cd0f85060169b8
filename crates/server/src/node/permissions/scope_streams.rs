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

use self::follow::Followers;
use self::reader::ListReader;
use crate::auth::{Principal, Shares};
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

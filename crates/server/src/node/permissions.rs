//! The permissions that a handler checks beyond that of its route.
//!
//! A JWT can have a permission through a scope stream, which has to be read first. So each method
//! of [`Permissions`] reads what its check depends on. Subscriptions ignore scope streams, so their
//! handlers have a type of their own, which no other handler can name.
//!
//! A method for many streams reads once, before its first check. With `--conceal`, the lists that
//! were read decide between 403 and 404, and that must not depend on the order of the streams.

mod appends;
mod close;
mod reads;
pub(crate) mod scope_streams;

use std::collections::HashMap;

use headwater_core::access::{Action, Scope, Scopes, Subject};
use headwater_core::ids::StreamName;
use headwater_core::refusal::Refusal;
use headwater_core::wire::path;

pub(crate) use self::appends::{CheckedAppends, of_append};
pub(crate) use self::reads::CheckedRead;
use self::scope_streams::ScopeStreamReader;
use super::EngineHandle;
use crate::auth::Principal;
use crate::http::access::admission::principal;
use crate::http::{Access, Failure, Head};

/// The permissions of one request. Without authentication, it has all of them.
#[derive(Clone, Copy)]
pub(crate) struct Permissions<'a> {
    access: &'a Access,
    scope_streams: &'a ScopeStreamReader,
    engine: &'a EngineHandle,
    sender: Option<&'a Principal>,
}

impl<'a> Permissions<'a> {
    pub(crate) fn new(
        access: &'a Access,
        scope_streams: &'a ScopeStreamReader,
        engine: &'a EngineHandle,
        head: &'a Head,
    ) -> Self {
        Self { access, scope_streams, engine, sender: principal(head) }
    }

    /// Refuses the request unless it has `action` on the stream.
    pub(crate) async fn require(self, action: Action, name: &StreamName) -> Result<(), Failure> {
        self.require_all(action, [name]).await
    }

    /// Like [`Self::require`], for many streams of one bucket.
    pub(crate) async fn require_all<'n>(
        self,
        action: Action,
        names: impl IntoIterator<Item = &'n StreamName> + Copy,
    ) -> Result<(), Failure> {
        self.read_for(self.unread_bucket(action, names)).await?;
        names.into_iter().try_for_each(|name| self.check(action, Subject::Stream(name)))
    }

    /// Whether the request has `action` on the stream, if that decides only what a response shows.
    pub(crate) async fn may(self, action: Action, name: &StreamName) -> Result<bool, Failure> {
        self.read_for(self.unread_bucket(action, [name])).await?;
        Ok(self.shows(action, name))
    }

    /// The paths of those streams that the request may read, for a response that names them. The
    /// streams may be in several buckets.
    pub(crate) async fn paths<'n>(
        self,
        names: &[&'n StreamName],
    ) -> Result<HashMap<&'n StreamName, String>, Failure> {
        for name in names {
            unless_moved(self.read_for(self.unread_bucket(Action::Read, [*name])).await)?;
        }
        let readable = names.iter().copied().filter(|name| self.shows(Action::Read, name));
        Ok(readable.map(|name| (name, path::of_stream(name))).collect())
    }

    /// All scopes that the request has in this cluster.
    pub(crate) async fn scopes(self) -> Result<Vec<Scope>, Failure> {
        let Some(sender) = self.sender else { return Ok(Scopes::all().iter().cloned().collect()) };
        for name in sender.unread_scope_streams() {
            unless_moved(self.read_for(Some(name.bucket_str())).await)?;
        }
        Ok(sender.scopes_without_unread())
    }

    /// The bucket whose scope streams have to be read before `action` is checked on these streams.
    fn unread_bucket<'n>(
        self,
        action: Action,
        names: impl IntoIterator<Item = &'n StreamName>,
    ) -> Option<&'n str> {
        let sender = self.sender.filter(|it| it.unread_scope_streams().next().is_some())?;
        let mut names = names.into_iter();
        let name = names.find(|name| sender.needs_lists(action, Subject::Stream(name)))?;
        Some(name.bucket_str())
    }

    /// Reads the scope streams of the request in `bucket`, if there is one.
    async fn read_for(self, bucket: Option<&str>) -> Result<(), Failure> {
        let Some((sender, bucket)) = self.sender.zip(bucket) else { return Ok(()) };
        // Boxed, since few requests need it.
        Box::pin(self.scope_streams.read(self.engine, sender, bucket)).await
    }

    /// Checks a permission by the scope streams that were read, and counts a denial.
    fn check(self, action: Action, subject: Subject<'_>) -> Result<(), Failure> {
        let Some(sender) = self.sender else { return Ok(()) };
        let checked = sender.decide(action, subject).without_unread();
        checked.map_err(|denied| self.access.deny(denied, subject))
    }

    /// Like [`Self::check`], for a permission that decides only what a response shows.
    fn shows(self, action: Action, name: &StreamName) -> bool {
        let decide = |it: &Principal| it.decide_to_show(action, Subject::Stream(name));
        self.sender.is_none_or(|it| decide(it).without_unread().is_ok())
    }
}

/// A scope stream that has moved to another cluster grants nothing here.
fn unless_moved(read: Result<(), Failure>) -> Result<(), Failure> {
    match read {
        Err(Failure::Refused(Refusal::BucketMoved { .. })) => Ok(()),
        other => other,
    }
}

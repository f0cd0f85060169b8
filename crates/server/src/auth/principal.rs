//! The sender of a request, and what its credential permits.

use std::fmt;
use std::sync::Arc;

use headwater_core::access::{Action, KeyId, Scope, Scopes, Subject};
use headwater_core::ids::{BucketId, StreamName, WallTime};
use headwater_engine::token::ROOT;

use super::{Auth, Credential, Denied, ForbiddenReason, link};
use crate::limits::RateKey;

/// The authenticated sender of a request, and when the credential expires.
#[derive(Clone)]
pub(crate) struct Principal {
    pub(super) auth: Arc<Auth>,
    pub(super) holder: Arc<Credential>,
    pub(super) kind: CredentialKind,
    /// The only stream that may be read with a signed link.
    pub(super) link: Option<StreamName>,
    /// When the credential was created, in wall clock time, if it says so.
    pub(super) made_at: Option<WallTime>,
    /// When the credential expires, in wall clock time.
    pub(super) ends_at: Option<WallTime>,
}

/// The kind of the credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CredentialKind {
    Anonymous,
    Key(KeyId),
    Token,
}

impl Principal {
    /// Checks a permission. Whatever anonymous requests may do is permitted to all credentials.
    pub(crate) fn check(&self, action: Action, subject: Subject<'_>) -> Result<(), Denied> {
        if self.allows(action, subject) || self.auth.anonymous.scopes.allow(action, subject) {
            return Ok(());
        }
        if self.kind == CredentialKind::Anonymous {
            return Err(Denied::Missing);
        }
        let (own, anonymous) = (&self.holder.scopes, &self.auth.anonymous.scopes);
        let touches = |scopes: &Scopes| self.reaches(subject) && scopes.touch(subject);
        let is_allowed = self.is_in_scope(action, subject);
        Err(match subject.bucket() {
            _ if !self.auth.rules.conceal || anonymous.touch(subject) => self.forbidden(is_allowed),
            // The bucket is newer than the credential, and must look like a missing one.
            Some(bucket) if is_allowed && (self.is_link() || !touches(&own.without(&bucket))) => {
                Denied::ConcealedBucket
            }
            // Other refusals depend on the scopes alone, so they do not show what exists.
            _ if touches(own) => self.forbidden(false),
            _ => Denied::Concealed,
        })
    }

    /// Checks that `action` is permitted on some stream of `bucket`.
    pub(crate) fn check_within(&self, action: Action, bucket: &BucketId) -> Result<(), Denied> {
        let (own, anonymous) = (&self.holder.scopes, &self.auth.anonymous.scopes);
        let allows = |scopes: &Scopes| scopes.allow_within(action, bucket);
        let (is_known, is_allowed) = match &self.link {
            Some(name) if name.bucket_str() != bucket.as_str() => (false, false),
            Some(name) if self.is_in_scope(action, Subject::Stream(name)) => {
                (false, self.allows(action, Subject::Stream(name)))
            }
            Some(name) => (own.touch(Subject::Stream(name)), false),
            None if allows(own) && self.successor(Subject::Bucket(bucket)).is_some() => {
                let remaining = own.without(bucket);
                (remaining.touch_within(bucket), allows(&remaining))
            }
            None => (own.touch_within(bucket), allows(own)),
        };
        if is_allowed || allows(anonymous) {
            Ok(())
        } else if self.is_anonymous() {
            Err(Denied::Missing)
        } else if self.auth.rules.conceal && !is_known && !anonymous.touch_within(bucket) {
            Err(Denied::ConcealedBucket)
        } else {
            Err(self.forbidden(self.link.is_none() && allows(own)))
        }
    }

    /// `is_in_scope` says whether the scopes alone would permit the request.
    fn forbidden(&self, is_in_scope: bool) -> Denied {
        Denied::Forbidden(if is_in_scope && !self.auth.rules.conceal {
            ForbiddenReason::NewerBucket
        } else if self.holder.token.as_ref().is_some_and(|token| token.has_unfit_claim) {
            ForbiddenReason::UnfitClaim
        } else {
            ForbiddenReason::Scopes
        })
    }

    fn allows(&self, action: Action, subject: Subject<'_>) -> bool {
        self.is_in_scope(action, subject)
            && self.successor(subject).is_none_or(|bucket| {
                self.link.is_none() && self.holder.scopes.without(&bucket).allow(action, subject)
            })
    }

    /// Like [`Self::allows`], whichever buckets exist.
    fn is_in_scope(&self, action: Action, subject: Subject<'_>) -> bool {
        (self.link.is_none() || action == Action::Read)
            && self.reaches(subject)
            && self.holder.scopes.allow(action, subject)
    }

    /// False if the credential is a link to something else.
    fn reaches(&self, subject: Subject<'_>) -> bool {
        self.link.as_ref().is_none_or(|name| subject == Subject::Stream(name))
    }

    /// The bucket of `subject` if it is newer than the credential. Permissions for a bucket do not
    /// extend to a later one of the same name.
    fn successor(&self, subject: Subject<'_>) -> Option<BucketId> {
        let made_at = self.made_at?;
        let bucket = subject.bucket()?;
        (self.auth.created_at)(&bucket).is_some_and(|at| at > made_at).then_some(bucket)
    }

    /// The scopes for which [`Self::check`] succeeds.
    pub(crate) fn scopes(&self) -> Vec<Scope> {
        let is_valid = |scope: &&Scope| {
            scope.bucket().is_none_or(|bucket| self.successor(Subject::Bucket(&bucket)).is_none())
        };
        let mut scopes: Vec<Scope> = match &self.link {
            Some(name) if !self.allows(Action::Read, Subject::Stream(name)) => Vec::new(),
            Some(name) => vec![Scope::to_read(name.clone())],
            None => self.holder.scopes.iter().filter(is_valid).cloned().collect(),
        };
        if !self.is_anonymous() {
            scopes.extend(self.auth.anonymous.scopes.iter().cloned());
        }
        scopes
    }

    /// The kind of the credential, as `/-/me` names it.
    pub(crate) fn kind_name(&self) -> &'static str {
        match self.kind {
            _ if self.is_link() => "link",
            CredentialKind::Anonymous => "anonymous",
            CredentialKind::Key(ROOT) => "root_key",
            CredentialKind::Key(_) => "api_key",
            CredentialKind::Token => "jwt",
        }
    }

    /// When the credential expires.
    pub(crate) fn ends_at(&self) -> Option<WallTime> {
        self.ends_at
    }

    /// The rate limit key. `None` if the address of the client is used.
    pub(crate) fn client(&self) -> Option<RateKey> {
        match (self.kind, &self.holder.token) {
            // A link may be used by many clients.
            _ if self.link.is_some() => None,
            (CredentialKind::Key(key), _) => Some(RateKey::Key(key)),
            (CredentialKind::Token, Some(token)) => Some(RateKey::Token(token.subject)),
            (CredentialKind::Token, None) | (CredentialKind::Anonymous, _) => None,
        }
    }

    /// The id of the API key, if there is one.
    pub(crate) fn key_id(&self) -> Option<KeyId> {
        match self.kind {
            CredentialKind::Key(id) => Some(id),
            CredentialKind::Anonymous | CredentialKind::Token => None,
        }
    }

    /// The subject of the JWT, if there is one.
    pub(crate) fn subject(&self) -> Option<&str> {
        self.holder.token.as_ref()?.subject_text.as_deref()
    }

    /// The hash of that subject, by which the limits of a user are counted.
    pub(crate) fn user(&self) -> Option<u64> {
        self.holder.token.as_ref().map(|token| token.subject)
    }

    /// Whether the credential belongs to an operator: it may administer the server.
    pub(crate) fn is_operator(&self) -> bool {
        self.link.is_none() && self.holder.scopes.allow(Action::Admin, Subject::Node)
    }

    /// Signs a link with the API key or root key of the request. Also returns when it ends. `None`
    /// for other credentials.
    pub(crate) fn sign_link(
        &self,
        name: &StreamName,
        now: WallTime,
        seconds: u64,
    ) -> Option<(String, WallTime)> {
        let id = self.key_id().filter(|_| self.link.is_none())?;
        let end = now.0.div_ceil(1_000) + seconds;
        let token = link::sign_with(id, &self.holder.hash, name, &format!("{}-{end}", now.0));
        Some((token, self.ends_at.into_iter().fold(WallTime(end * 1_000), Ord::min)))
    }

    /// Whether the request has no credential.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.kind == CredentialKind::Anonymous
    }

    /// Whether the credential is a signed link.
    pub(crate) fn is_link(&self) -> bool {
        self.link.is_some()
    }
}

/// This contains secrets, which must not be printed.
impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Access({:?})", self.kind)
    }
}

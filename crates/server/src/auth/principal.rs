//! The sender of a request, and what its credential permits.

use std::fmt;
use std::sync::{Arc, OnceLock};

use headwater_core::access::{Action, KeyId, Scope, ScopeList, Scopes, Subject};
use headwater_core::ids::{BucketId, StreamName, WallTime};
use headwater_engine::token::ROOT;

use super::{Auth, Credential, Decision, Denied, ForbiddenReason, Shares, TokenGaps, link};
use crate::common::limits::RateKey;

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
    /// The scope streams of a JWT, once the request has needed one.
    pub(super) shares: OnceLock<Arc<Shares>>,
}

/// The kind of the credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CredentialKind {
    Anonymous,
    Key(KeyId),
    Token,
}

impl Principal {
    /// Checks a permission. Whatever anonymous requests may do is permitted to all credentials. If
    /// only a scope stream permits it, a long request ends when that changes.
    pub(crate) fn decide(&self, action: Action, subject: Subject<'_>) -> Decision {
        Decision::of(self.check(action, subject), || self.needs_lists(action, subject))
    }

    /// Like [`Self::decide`], for `action` on some stream of `bucket`.
    pub(crate) fn decide_within(&self, action: Action, bucket: &BucketId) -> Decision {
        Decision::of(self.check_within(action, bucket), || {
            self.has_unread_lists_in(bucket.as_str())
        })
    }

    /// Like [`Self::decide`], for a permission that decides only what a response shows. The request
    /// does not end if it loses that.
    pub(crate) fn decide_to_show(&self, action: Action, subject: Subject<'_>) -> Decision {
        let hidden = Denied::Forbidden(ForbiddenReason::Scopes);
        let checked = if self.may(action, subject) { Ok(()) } else { Err(hidden) };
        Decision::of(checked, || self.needs_lists(action, subject))
    }

    fn check(&self, action: Action, subject: Subject<'_>) -> Result<(), Denied> {
        let needed = self.auth.needed(action, subject);
        if self.has_own(needed, subject) {
            return Ok(());
        }
        if let Some(shares) = self.shares_with(subject, |list| list.allow(needed, subject)) {
            shares.rely_on(needed, subject);
            return Ok(());
        }
        Err(self.denial(needed, subject))
    }

    fn may(&self, action: Action, subject: Subject<'_>) -> bool {
        let needed = self.auth.needed(action, subject);
        self.has_own(needed, subject)
            || self.shares_with(subject, |list| list.allow(needed, subject)).is_some()
    }

    /// Whether the credential has a permission without its scope streams.
    pub(crate) fn has_own(&self, action: Action, subject: Subject<'_>) -> bool {
        self.allows(action, subject) || self.auth.anonymous.scopes.allow(action, subject)
    }

    fn denial(&self, action: Action, subject: Subject<'_>) -> Denied {
        if self.kind == CredentialKind::Anonymous {
            return Denied::Missing;
        }
        let (own, anonymous) = (&self.holder.scopes, &self.auth.anonymous.scopes);
        let touches = |scopes: &Scopes| self.reaches(subject) && scopes.touch(subject);
        let is_allowed =
            self.is_in_scope(action, subject) || self.any_list(|list| list.allow(action, subject));
        let forbidden = |is_in_scope: bool| match subject {
            Subject::Stream(name)
                if action == Action::Admin && !is_in_scope && self.auth.is_scope_stream(name) =>
            {
                Denied::Forbidden(ForbiddenReason::ScopeStream)
            }
            _ => self.forbidden(is_in_scope, subject),
        };
        match subject.bucket() {
            _ if !self.auth.rules.conceal || anonymous.touch(subject) => forbidden(is_allowed),
            // The bucket is newer than the credential, and must look like a missing one.
            Some(bucket) if is_allowed && (self.is_link() || !touches(&own.without(&bucket))) => {
                Denied::ConcealedBucket
            }
            // Other refusals depend on the scopes alone, so they do not show what exists.
            _ if touches(own) || self.shares_with(subject, |it| it.touch(subject)).is_some() => {
                forbidden(false)
            }
            _ => Denied::Concealed,
        }
    }

    fn check_within(&self, action: Action, bucket: &BucketId) -> Result<(), Denied> {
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
            return Ok(());
        }
        let subject = Subject::Bucket(bucket);
        let is_listed = |list: &ScopeList| list.allow_within(action, bucket);
        let is_known =
            is_known || self.shares_with(subject, |list| list.touch_within(bucket)).is_some();
        if let Some(shares) = self.shares_with(subject, is_listed) {
            shares.rely_within(action, bucket);
            Ok(())
        } else if self.is_anonymous() {
            Err(Denied::Missing)
        } else if self.auth.rules.conceal && !is_known && !anonymous.touch_within(bucket) {
            Err(Denied::ConcealedBucket)
        } else {
            Err(self
                .forbidden(self.link.is_none() && allows(own) || self.any_list(is_listed), subject))
        }
    }

    /// `is_in_scope` says whether the scopes alone would permit the request.
    fn forbidden(&self, is_in_scope: bool, subject: Subject<'_>) -> Denied {
        let of_token = self.holder.token.as_ref().map(|token| token.gaps).unwrap_or_default();
        let scope_stream = self.shares.get().and_then(|shares| shares.gap(subject.bucket_str()?));
        let gaps = TokenGaps { scope_stream, ..of_token };
        Denied::Forbidden(if is_in_scope && !self.auth.rules.conceal {
            ForbiddenReason::NewerBucket
        } else if let Some(entry) = self.ignored_entry(subject) {
            // The entry may name another stream, of which the user knows nothing.
            let may_quote = !self.auth.rules.conceal || names_only(&entry, subject);
            ForbiddenReason::IgnoredEntry(gaps, may_quote.then_some(entry))
        } else if gaps != TokenGaps::default() {
            ForbiddenReason::Token(gaps)
        } else {
            ForbiddenReason::Scopes
        })
    }

    /// The first entry that the lists in the bucket of `subject` have ignored. A bucket that is
    /// newer than the token may belong to somebody else.
    fn ignored_entry(&self, subject: Subject<'_>) -> Option<Arc<str>> {
        let entry = self.shares.get()?.first_ignored(subject.bucket_str()?)?;
        self.successor(subject).is_none().then_some(entry)
    }

    /// Whether `test` holds for the list of a scope stream that was read.
    fn any_list(&self, test: impl Fn(&ScopeList) -> bool) -> bool {
        self.shares.get().is_some_and(|shares| shares.any(test))
    }

    /// The shares, if `test` holds for a list, and the bucket of `subject` is not newer than the
    /// token.
    fn shares_with(
        &self,
        subject: Subject<'_>,
        test: impl Fn(&ScopeList) -> bool,
    ) -> Option<&Arc<Shares>> {
        self.shares.get().filter(|shares| shares.any(test) && self.successor(subject).is_none())
    }

    /// The shares of the request, which `new` makes for its first scope stream.
    pub(crate) fn shares_or(&self, new: impl FnOnce() -> Arc<Shares>) -> &Shares {
        self.shares.get_or_init(new)
    }

    /// The scope streams of a JWT that were not read for this request.
    pub(crate) fn unread_scope_streams(&self) -> impl Iterator<Item = &StreamName> {
        let names = self.holder.token.iter().flat_map(|token| &token.scope_streams);
        names.filter(|name| self.shares.get().is_none_or(|shares| !shares.has(name)))
    }

    /// Whether one of those is in `bucket`.
    pub(crate) fn has_unread_lists_in(&self, bucket: &str) -> bool {
        self.unread_scope_streams().any(|name| name.bucket_str() == bucket)
    }

    /// Whether scope streams have to be read before this permission is checked.
    pub(crate) fn needs_lists(&self, action: Action, subject: Subject<'_>) -> bool {
        !self.holder.scopes.allow(action, subject)
            && subject.bucket_str().is_some_and(|bucket| self.has_unread_lists_in(bucket))
            && self.auth.needed(action, subject).can_be_listed()
            && !self.auth.anonymous.scopes.allow(action, subject)
    }

    /// Whether the credential has `admin` on this stream, and it is a scope stream.
    pub(crate) fn administers_scope_stream(&self, name: &StreamName) -> bool {
        self.auth.is_scope_stream(name) && self.has_own(Action::Admin, Subject::Stream(name))
    }

    /// Whether that may hold for some stream of `bucket`.
    pub(crate) fn may_administer_scope_streams(&self, bucket: &BucketId) -> bool {
        self.auth.has_scope_streams_in(bucket.as_str())
            && self.link.is_none()
            && self.holder.scopes.allow_within(Action::Admin, bucket)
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

    /// The scopes of the credential, and those of the scope streams that were read.
    pub(crate) fn scopes_without_unread(&self) -> Vec<Scope> {
        let is_valid = |scope: &&Scope| {
            scope.bucket().is_none_or(|bucket| self.successor(Subject::Bucket(&bucket)).is_none())
        };
        let mut scopes: Vec<Scope> = match &self.link {
            Some(name) if !self.allows(Action::Read, Subject::Stream(name)) => Vec::new(),
            Some(name) => vec![Scope::to_read(name.clone())],
            None => self.holder.scopes.iter().filter(is_valid).cloned().collect(),
        };
        let shared = self.shares.get().map(|shares| shares.scopes()).unwrap_or_default();
        scopes.extend(shared.into_iter().filter(|scope| is_valid(&scope)));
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

/// Whether the JSON text of an entry is the name of the stream `subject`, followed only by words.
fn names_only(entry: &str, subject: Subject<'_>) -> bool {
    let Subject::Stream(name) = subject else { return false };
    let actions = entry.strip_prefix(&format!("\"{}:", name.key()));
    actions.is_some_and(|it| it.chars().all(|c| c.is_ascii_alphabetic() || ", \"".contains(c)))
}

/// This contains secrets, which must not be printed.
impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Access({:?})", self.kind)
    }
}

//! Authentication and authorization. The rules of scopes are in [`headwater_core::access`]; this
//! module creates, hashes and compares secrets.
//!
//! | credential | how it is sent | permissions |
//! | --- | --- | --- |
//! | API key | `Authorization: Bearer hw_…` | its scopes |
//! | JWT | `Authorization: Bearer …`, from a trusted issuer | by its claims and `--jwt-scope` |
//! | root key | `Authorization: Bearer …` | everything |
//! | signed link | `?token=hwl_…` | reading one stream, while its API key is valid and permits it |
//! | none | | the scopes for anonymous requests |

mod jwt;
pub(crate) mod link;
mod parent;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub use headwater_core::access::Scopes;
use headwater_core::access::{Action, KEYS_MAX, Key, KeyHash, KeyId, Subject, is_over};
use headwater_core::ids::{BucketId, StreamName, WallTime};
use http::header;
use http::request::Parts;
use parking_lot::RwLock;
use tokio::sync::watch;
use tokio::time::Instant;

pub use headwater_core::access::{BadScope, LABEL_BYTES_MAX, Scope, ScopeTemplate};
use headwater_engine::token::{self, ROOT};
pub use headwater_engine::token::{Token, hash};
use jwt::{BadClaim, Issued, Jwt, Signer, Watcher};
pub use jwt::{BadKeys, JwtRules, Source};
pub use link::{sign, sign_path};

use crate::limits::RateKey;

/// The configuration of authentication.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rules {
    /// The hash of the root key, which permits everything.
    pub root: Option<RootKey>,
    /// Another root key, which is valid too while one replaces the other.
    pub second_root: Option<RootKey>,
    /// The scopes of anonymous requests, which have no credential.
    pub anonymous: Scopes,
    /// Which JWTs are accepted.
    pub jwt: Option<JwtRules>,
    /// Whether resources that a credential may not access are reported as missing.
    pub conceal: bool,
}

impl Rules {
    /// The hashes of the root keys.
    pub(crate) fn root_keys(&self) -> impl Iterator<Item = KeyHash> {
        self.root.into_iter().chain(self.second_root).map(|root| root.0)
    }
}

/// The hash of a root key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RootKey(pub KeyHash);

/// The shortest root key, in bytes.
const ROOT_BYTES_MIN: usize = 32;

impl RootKey {
    /// Hashes a secret that the operator has chosen. `None` if it is too short or not valid in a
    /// header.
    pub fn new(secret: &str) -> Option<Self> {
        let secret = secret.trim_ascii();
        let fits = secret.len() >= ROOT_BYTES_MIN && secret.bytes().all(|b| b.is_ascii_graphic());
        fits.then(|| Self(hash(secret)))
    }
}

/// Authenticates requests.
pub(crate) struct Auth {
    rules: Rules,
    keys: RwLock<HashMap<KeyId, Arc<Credential>>>,
    /// Those of `rules`. A standby with an uplink has those of the owner instead.
    root_keys: RwLock<Vec<Arc<Credential>>>,
    jwt: Option<Arc<Jwt>>,
    /// The credential of anonymous requests.
    anonymous: Arc<Credential>,
    /// Changes whenever a JWT may have been revoked.
    revoked: watch::Sender<()>,
    /// The same for API keys, by one byte of the id, so that few readers of other keys are woken.
    keys_revoked: Box<[watch::Sender<()>]>,
    created_at: CreatedAt,
}

/// Returns the creation time of a bucket in wall clock time.
pub(crate) type CreatedAt = Box<dyn Fn(&BucketId) -> Option<WallTime> + Send + Sync>;

/// A known credential.
#[derive(Debug)]
struct Credential {
    hash: KeyHash,
    scopes: Scopes,
    expires_at: Option<WallTime>,
    /// Further data of a JWT.
    token: Option<Issued>,
}

/// The authenticated sender of a request, and when the credential expires.
#[derive(Clone)]
pub(crate) struct Principal {
    auth: Arc<Auth>,
    holder: Arc<Credential>,
    kind: CredentialKind,
    /// The only stream that may be read with a signed link.
    link: Option<StreamName>,
    /// When the credential was created, in wall clock time, if it says so.
    made_at: Option<WallTime>,
    /// When the credential expires, in wall clock time.
    ends_at: Option<WallTime>,
}

/// The kind of the credential.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CredentialKind {
    Anonymous,
    Key(KeyId),
    Token,
}

/// Why a request is denied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Denied {
    /// It has no credential.
    Missing,
    /// Its credential is invalid.
    Invalid(InvalidReason),
    /// Its JWT cannot be verified, since the keys cannot be fetched.
    Unchecked,
    /// Its credential is valid, but does not permit this.
    Forbidden(ForbiddenReason),
    /// Like [`Denied::Forbidden`], but the resource is reported as missing.
    Concealed,
    /// Like [`Denied::Concealed`], for a bucket that replaced an older one of the same name.
    ConcealedBucket,
}

/// Why a credential is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum InvalidReason {
    /// It is unknown, revoked or expired.
    Unknown,
    /// It does not use the `Bearer` scheme.
    Scheme,
    /// It is a JWT with a valid signature, but one of its claims is not accepted.
    Claim(BadClaim),
    /// It is a JWT that no key of the JWK set has signed.
    Signature,
    /// Like [`InvalidReason::Signature`], but the key may be new.
    NewKey,
}

/// Why a valid credential does not permit a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ForbiddenReason {
    /// None of its scopes does.
    Scopes,
    /// Like [`ForbiddenReason::Scopes`], for a JWT to which some template grants nothing.
    UnfitClaim,
    /// A scope does, but the bucket is newer than the credential.
    NewerBucket,
}

impl Auth {
    /// Loads the keys that verify JWTs, if JWTs are accepted.
    pub(crate) fn new(
        rules: Rules,
        created_at: CreatedAt,
        memory_limit: Option<u64>,
    ) -> Result<Self, BadKeys> {
        let revoked = watch::channel(()).0;
        let jwt =
            rules.jwt.clone().map(|rules| Watcher::start(rules, revoked.clone(), memory_limit));
        let (hash, scopes) = (KeyHash([0; 32]), rules.anonymous.clone());
        let anonymous = Arc::new(Credential { hash, scopes, expires_at: None, token: None });
        let (keys, jwt) = (RwLock::default(), jwt.transpose()?);
        let root_keys = RwLock::new(rules.root_keys().map(Credential::of_root).collect());
        let keys_revoked = (0..=u8::MAX).map(|_| watch::channel(()).0).collect();
        Ok(Self { rules, keys, root_keys, jwt, anonymous, revoked, keys_revoked, created_at })
    }

    fn key_revoked(&self, id: KeyId) -> &watch::Sender<()> {
        &self.keys_revoked[usize::from(id.0.to_le_bytes()[0])]
    }

    /// Replaces the root keys with those of the owner, so that all nodes accept the same ones.
    pub(crate) fn use_root_keys(&self, hashes: impl Iterator<Item = KeyHash>) {
        *self.root_keys.write() = hashes.map(Credential::of_root).collect();
    }

    /// Returns to the root keys of this node's settings.
    pub(crate) fn use_own_root_keys(&self) {
        self.use_root_keys(self.rules.root_keys());
    }

    /// Replaces all API keys with those that `read` returns. `read` runs under the lock, so an
    /// older result never replaces a newer one.
    pub(crate) fn reload(&self, read: impl FnOnce() -> Vec<Key>) {
        let mut known = self.keys.write();
        let stored = read().into_iter().filter(|key| key.id != ROOT);
        *known = stored.map(|key| (key.id, Arc::new(Credential::of(key)))).collect();
        drop(known);
        for revoked in &self.keys_revoked {
            revoked.send_replace(());
        }
    }

    /// Like [`Auth::reload`], for one key, at a cost that does not depend on their number. `read`
    /// returns `None` if the key was deleted.
    pub(crate) fn reload_one(&self, id: KeyId, read: impl FnOnce() -> Option<Key>) {
        let mut known = self.keys.write();
        let before = match read().filter(|key| key.id != ROOT) {
            Some(key) => known.insert(id, Arc::new(Credential::of(key))),
            None => known.remove(&id),
        };
        drop(known);
        if before.is_some() {
            self.key_revoked(id).send_replace(());
        }
    }

    /// The ids of the keys whose scopes name a bucket.
    pub(crate) fn naming(&self, bucket: &BucketId) -> Vec<KeyId> {
        let known = self.keys.read();
        known.iter().filter(|(_, holder)| holder.scopes.name(bucket)).map(|(id, _)| *id).collect()
    }

    /// Whether the table has more keys than the server stores. The server has deleted some of them,
    /// because they had expired.
    pub(crate) fn is_full(&self) -> bool {
        self.keys.read().len() > KEYS_MAX
    }

    /// Authorizes `action` on `subject`, and returns the sender of the request. `wall` is the
    /// current time. If a request has both a credential and a signed link, one that permits the
    /// action is enough.
    pub(crate) fn admit(
        self: &Arc<Self>,
        head: &Parts,
        wall: WallTime,
        action: Action,
        subject: Subject<'_>,
    ) -> Result<Principal, Denied> {
        self.admit_if(head, wall, |principal| principal.check(action, subject))
    }

    /// Like [`Auth::admit`], with any check.
    pub(crate) fn admit_if(
        self: &Arc<Self>,
        head: &Parts,
        wall: WallTime,
        check: impl Fn(&Principal) -> Result<(), Denied>,
    ) -> Result<Principal, Denied> {
        let allowed = |principal: Result<Principal, Denied>| {
            let principal = principal?;
            check(&principal)?;
            Ok(principal)
        };
        let mut fields = head.headers.get_all(header::AUTHORIZATION).iter();
        let own = match (fields.next(), fields.next()) {
            (None, _) => None,
            (Some(field), None) => Some(match field.to_str().ok().and_then(bearer) {
                Some(token) => allowed(self.principal_of(token, wall)),
                None => Err(Denied::Invalid(InvalidReason::Scheme)),
            }),
            (Some(_), Some(_)) => Some(Err(INVALID)),
        };
        if let Some(Ok(principal)) = own {
            return Ok(principal);
        }
        let linked = link::of_query(head.uri.query()).map(|link| allowed(self.link(&link, wall)));
        match (own, linked) {
            (_, Some(Ok(principal))) => Ok(principal),
            (Some(denied), _) | (None, Some(denied)) => denied,
            (None, None) => allowed(Ok(self.anonymous())),
        }
    }

    /// The rate limit key of a request with a valid credential.
    pub(crate) fn client(self: &Arc<Self>, head: &Parts, wall: WallTime) -> Option<RateKey> {
        let field = head.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        self.principal_of(bearer(field)?, wall).ok()?.client()
    }

    /// Fetches the keys that verify JWTs again. Returns false if that fails.
    pub(crate) async fn refresh_keys(&self) -> bool {
        match &self.jwt {
            Some(jwt) => jwt.refresh_keys().await,
            None => true,
        }
    }

    fn anonymous(self: &Arc<Self>) -> Principal {
        let (auth, holder, kind) =
            (Arc::clone(self), Arc::clone(&self.anonymous), CredentialKind::Anonymous);
        Principal { auth, holder, kind, link: None, made_at: None, ends_at: None }
    }

    fn principal_of(self: &Arc<Self>, token: &str, wall: WallTime) -> Result<Principal, Denied> {
        let (kind, holder) = match (&self.jwt, Token::id_of(token)) {
            (Some(jwt), None) if Jwt::is_one(token) => match jwt.check(token, wall) {
                Ok(holder) => (CredentialKind::Token, holder),
                // A root key may have the form of a JWT.
                Err(denied) => self.key(ROOT, token, wall).map_err(|_no_key| denied)?,
            },
            // It may also have the form of an API key.
            (_, Some(id)) => self
                .key(id, token, wall)
                .or_else(|denied| self.key(ROOT, token, wall).map_err(|_no_key| denied))?,
            (_, None) => self.key(ROOT, token, wall)?,
        };
        let (auth, ends_at) = (Arc::clone(self), holder.expires_at);
        let made_at = holder.token.as_ref().and_then(|token| token.made_at);
        Ok(Principal { auth, holder, kind, link: None, made_at, ends_at })
    }

    fn key(
        &self,
        id: KeyId,
        token: &str,
        wall: WallTime,
    ) -> Result<(CredentialKind, Arc<Credential>), Denied> {
        let holder = self.known(id, wall, |kept| token::equal(&hash(token), kept))?;
        Ok((CredentialKind::Key(id), holder))
    }

    fn link(self: &Arc<Self>, text: &str, wall: WallTime) -> Result<Principal, Denied> {
        let link = link::Link::parse(text).ok_or(INVALID)?;
        let holder = self.known(link.key, wall, |kept| link.is_signed_by(kept))?;
        let over = Some(link.ends_at).into_iter().chain(holder.expires_at).min();
        let (kind, made_at) = (CredentialKind::Key(link.key), link.made_at);
        if is_over(over, wall) {
            return Err(INVALID);
        }
        let (auth, link) = (Arc::clone(self), Some(link.name));
        Ok(Principal { auth, holder, kind, link, made_at, ends_at: over })
    }

    /// The valid key with this id whose hash `fits`. The root keys share one id.
    fn known(
        &self,
        id: KeyId,
        wall: WallTime,
        fits: impl Fn(&KeyHash) -> bool,
    ) -> Result<Arc<Credential>, Denied> {
        let holder = if id == ROOT {
            self.root_keys.read().iter().find(|root| fits(&root.hash)).cloned()
        } else {
            let holder = self.keys.read().get(&id).cloned();
            holder.filter(|key| fits(&key.hash))
        };
        holder.filter(|holder| !is_over(holder.expires_at, wall)).ok_or(INVALID)
    }
}

const INVALID: Denied = Denied::Invalid(InvalidReason::Unknown);

impl Credential {
    fn of_root(hash: KeyHash) -> Arc<Self> {
        Arc::new(Self { hash, scopes: Scopes::all(), expires_at: None, token: None })
    }

    /// The credential of a stored API key.
    fn of(key: Key) -> Self {
        let Key { hash, scopes, expires_at, .. } = key;
        Self { hash, scopes, expires_at, token: None }
    }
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

    /// Watches the credential during a long response.
    pub(crate) fn watch(&self, wall: WallTime) -> CredentialWatch {
        let left_ms = self.ends_at.map(|end| end.0.saturating_sub(wall.0));
        let (key, signer) = match (self.kind, &self.holder.token) {
            (CredentialKind::Key(key), _) => (Some(key), None),
            (_, token) => (None, token.as_ref().map(|token| token.signer)),
        };
        CredentialWatch {
            key,
            signer,
            auth: Arc::clone(&self.auth),
            revoked: key.map_or(&self.auth.revoked, |id| self.auth.key_revoked(id)).subscribe(),
            until: left_ms.and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms))),
        }
    }
}

/// Watches a credential, and resolves when it is revoked or has expired.
#[derive(Debug)]
pub(crate) struct CredentialWatch {
    auth: Arc<Auth>,
    /// The API key that the credential depends on, if there is one.
    key: Option<KeyId>,
    /// The key that signed the JWT.
    signer: Option<Signer>,
    revoked: watch::Receiver<()>,
    until: Option<Instant>,
}

impl CredentialWatch {
    /// Resolves when the credential has ended.
    pub(crate) async fn over(&mut self) {
        let Self { auth, key, signer, revoked, until } = self;
        let gone = async {
            // Changes of other keys are ignored.
            while auth.is_valid(*key, *signer) {
                if revoked.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        match until {
            Some(until) => drop(tokio::time::timeout_at(*until, gone).await),
            None => gone.await,
        }
    }

    /// Whether the credential has ended.
    pub(crate) fn is_over(&self) -> bool {
        self.until.is_some_and(|until| until <= Instant::now())
            || !self.auth.is_valid(self.key, self.signer)
    }

    /// Like [`Self::over`], for a response that may have no credential. Without one it never
    /// resolves.
    pub(crate) async fn over_if_any(credential_watch: &mut Option<Box<Self>>) {
        match credential_watch {
            // Boxed, since most responses have no credential.
            Some(credential_watch) => Box::pin(credential_watch.over()).await,
            None => std::future::pending().await,
        }
    }
}

impl Auth {
    /// Whether the API key and the signer of the JWT are still valid.
    fn is_valid(&self, key: Option<KeyId>, signer: Option<Signer>) -> bool {
        // The root keys change only with the owner, and that ends all long responses.
        key.is_none_or(|key| key == ROOT || self.keys.read().contains_key(&key))
            && signer.is_none_or(|signer| self.jwt.as_ref().is_some_and(|jwt| jwt.knows(signer)))
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Auth")
    }
}

/// This contains secrets, which must not be printed.
impl fmt::Debug for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Access({:?})", self.kind)
    }
}

/// The token of a `Bearer` credential (RFC 6750).
pub(crate) fn bearer(field: &str) -> Option<&str> {
    const SCHEME: &str = "bearer ";
    let (scheme, token) = field.split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then_some(token.trim_ascii())
}

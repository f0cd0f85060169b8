//! Authentication and authorization. The rules of scopes are in [`headwater_core::access`]; this
//! module creates, hashes and compares secrets.
//!
//! | credential | how it is sent | permissions |
//! | --- | --- | --- |
//! | API key | `Authorization: Bearer hw_…` | its scopes |
//! | JWT | `Authorization: Bearer …`, from a trusted issuer | by its claims and the templates |
//! | root key | `Authorization: Bearer …` | everything |
//! | signed link | `?token=hwl_…` | reading one stream, while its API key is valid and permits it |
//! | none | | the scopes for anonymous requests |

mod algorithm_name;
mod api_keys;
mod credential_watch;
mod decision;
mod denied;
mod jwt;
mod key_name;
pub(crate) mod link;
mod parent;
mod principal;
mod shares;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::{Arc, OnceLock};

pub use headwater_core::access::Scopes;
use headwater_core::access::{Action, Key, KeyHash, KeyId, Subject, is_over};
use headwater_core::ids::{BucketId, NodeTime, StreamName, WallTime};
use headwater_format::restored::Mark;
use http::header;
use http::request::Parts;
use parking_lot::RwLock;
use tokio::sync::watch;

use api_keys::ApiKeys;
pub(crate) use credential_watch::CredentialWatch;
pub(crate) use decision::Decision;
pub(crate) use denied::{Denied, ForbiddenReason, InvalidReason, TokenGaps};
pub use headwater_core::access::{
    BadScope, LABEL_BYTES_MAX, Scope, ScopeStreamTemplate, ScopeTemplate,
};
use headwater_engine::token::{self, ROOT};
pub use headwater_engine::token::{Token, hash};
pub use jwt::{BadKeys, ClaimCondition, JwtRules, ScopeClaim, Source};
use jwt::{Issued, Jwt, Signer, Watcher};
pub(crate) use key_name::KeyName;
pub use link::{linked_stream, sign, sign_path};
use principal::CredentialKind;
pub(crate) use principal::Principal;
pub(crate) use shares::{Granted, ListVersion, ScopeStream, ScopeStreams, Shares, SharesEnd};

use crate::common::limits::RateKey;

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
    keys: RwLock<ApiKeys>,
    /// The root keys of `rules`. A standby with an uplink has the owner's instead.
    root_keys: RwLock<Vec<Arc<Credential>>>,
    jwt: Option<Arc<Jwt>>,
    /// The credential of anonymous requests.
    anonymous: Arc<Credential>,
    /// Changes whenever a JWT may have been revoked.
    revoked: watch::Sender<()>,
    /// The same for API keys, by one byte of the id, so that few readers of other keys are woken.
    keys_revoked: Box<[watch::Sender<()>]>,
    created_at: CreatedAt,
    /// Set if the data directory was restored, and is not live yet.
    restored: OnceLock<Mark>,
}

/// Returns the creation time of a bucket in wall clock time.
pub(crate) type CreatedAt = Box<dyn Fn(&BucketId) -> Option<WallTime> + Send + Sync>;

/// A known credential.
#[derive(Debug)]
struct Credential {
    hash: KeyHash,
    scopes: Scopes,
    expires_at: Option<WallTime>,
    /// When an API key was created. This tells a revoked key from a later copy with the same id.
    created_at: Option<NodeTime>,
    /// Further data of a JWT.
    token: Option<Issued>,
}

impl Auth {
    /// Loads the keys that verify JWTs, if JWTs are accepted.
    pub(crate) fn new(
        rules: Rules,
        created_at: CreatedAt,
        token_cache_bytes: u64,
    ) -> Result<Self, BadKeys> {
        let revoked = watch::channel(()).0;
        let jwt = rules
            .jwt
            .clone()
            .map(|rules| Watcher::start(rules, revoked.clone(), token_cache_bytes));
        let (hash, scopes) = (KeyHash([0; 32]), rules.anonymous.clone());
        let anonymous =
            Arc::new(Credential { hash, scopes, expires_at: None, created_at: None, token: None });
        let (keys, jwt) = (RwLock::default(), jwt.transpose()?);
        let root_keys = RwLock::new(rules.root_keys().map(Credential::of_root).collect());
        let keys_revoked = (0..=u8::MAX).map(|_| watch::channel(()).0).collect();
        let restored = OnceLock::new();
        Ok(Self {
            rules,
            keys,
            root_keys,
            jwt,
            anonymous,
            revoked,
            keys_revoked,
            created_at,
            restored,
        })
    }

    /// Accepts only the root keys, and the API keys that were made after the restore. Any other
    /// credential may have lost its access since the backup.
    pub(crate) fn hold_back_restored(&self, mark: Mark) {
        self.restored.get_or_init(|| mark);
    }

    fn unless_held_back(&self, principal: Result<Principal, Denied>) -> Result<Principal, Denied> {
        let Some(mark) = self.restored.get() else { return principal };
        let is_new = |it: &Principal| it.holder.created_at.is_some_and(|at| at > mark.newest_key);
        let accepted =
            principal.ok().filter(|it| it.kind == CredentialKind::Key(ROOT) || is_new(it));
        accepted.ok_or(Denied::NotLive)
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
        *known = ApiKeys::default();
        for key in read().into_iter().filter(|key| key.id != ROOT) {
            known.insert(key);
        }
        drop(known);
        for revoked in &self.keys_revoked {
            revoked.send_replace(());
        }
    }

    /// Like [`Auth::reload`], for one key, at a cost that does not depend on their number. `read`
    /// returns `None` if the key was deleted.
    pub(crate) fn reload_one(&self, id: KeyId, read: impl FnOnce() -> Option<Key>) {
        let mut known = self.keys.write();
        let was_known = known.remove(id);
        if let Some(key) = read().filter(|key| key.id != ROOT) {
            known.insert(key);
        }
        drop(known);
        if was_known {
            self.key_revoked(id).send_replace(());
        }
    }

    /// The ids of the keys whose scopes name a bucket.
    pub(crate) fn naming(&self, bucket: &BucketId) -> Vec<KeyId> {
        self.keys.read().index().naming(bucket).collect()
    }

    /// The API key that has expired first, if any is expired at `wall`.
    pub(crate) fn oldest_expired(&self, wall: WallTime) -> Option<KeyId> {
        self.keys.read().index().expired(wall).next()
    }

    /// Authorizes `action` on `subject`, and returns the sender of the request. `wall` is the
    /// current time. If a request has both a credential and a signed link, one that permits the
    /// action is enough. Scope streams do not count.
    pub(crate) fn admit(
        self: &Arc<Self>,
        head: &Parts,
        wall: WallTime,
        action: Action,
        subject: Subject<'_>,
    ) -> Result<Principal, Denied> {
        self.admit_if(head, wall, |principal| principal.decide(action, subject).without_unread())
    }

    /// Like [`Auth::admit`], with any check.
    pub(crate) fn admit_if(
        self: &Arc<Self>,
        head: &Parts,
        wall: WallTime,
        check: impl Fn(&Principal) -> Result<(), Denied>,
    ) -> Result<Principal, Denied> {
        let allowed = |principal: Result<Principal, Denied>| {
            let principal = self.unless_held_back(principal)?;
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
            (None, None) => {
                let anonymous = self.anonymous();
                check(&anonymous)?;
                self.unless_held_back(Ok(anonymous))
            }
        }
    }

    /// The templates of `--jwt-scope-stream`.
    pub(crate) fn scope_stream_templates(&self) -> &[ScopeStreamTemplate] {
        self.rules.jwt.as_ref().map_or(&[], |jwt| &jwt.scope_streams)
    }

    /// Whether `--jwt-scope-stream` is set.
    pub(crate) fn has_scope_streams(&self) -> bool {
        !self.scope_stream_templates().is_empty()
    }

    /// Whether some token can have this stream as a scope stream.
    pub(crate) fn is_scope_stream(&self, name: &StreamName) -> bool {
        self.scope_stream_templates().iter().any(|template| template.can_name(name))
    }

    /// Whether some token can have a scope stream in this bucket.
    pub(crate) fn has_scope_streams_in(&self, bucket: &str) -> bool {
        self.scope_stream_templates().iter().any(|template| template.can_be_in(bucket))
    }

    /// The action that a credential needs for `action` on `subject`. Whoever can change a scope
    /// stream can grant scopes, so that needs `admin`.
    fn needed(&self, action: Action, subject: Subject<'_>) -> Action {
        match subject {
            Subject::Stream(name) if action != Action::Read && self.is_scope_stream(name) => {
                Action::Admin
            }
            _ => action,
        }
    }

    /// The rate limit key of a request with a valid credential.
    pub(crate) fn client(self: &Arc<Self>, head: &Parts, wall: WallTime) -> Option<RateKey> {
        let field = head.headers.get(header::AUTHORIZATION)?.to_str().ok()?;
        self.principal_of(bearer(field)?, wall).ok()?.client()
    }

    /// Looks for a key that verifies JWTs. Returns false if it is unknown whether that exists.
    pub(crate) async fn refresh_keys(&self, name: KeyName) -> bool {
        match &self.jwt {
            Some(jwt) => jwt.refresh_keys(name).await,
            None => true,
        }
    }

    fn anonymous(self: &Arc<Self>) -> Principal {
        let (auth, holder, kind) =
            (Arc::clone(self), Arc::clone(&self.anonymous), CredentialKind::Anonymous);
        Principal {
            auth,
            holder,
            kind,
            link: None,
            made_at: None,
            ends_at: None,
            shares: OnceLock::new(),
        }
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
        Ok(Principal { auth, holder, kind, link: None, made_at, ends_at, shares: OnceLock::new() })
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
        Ok(Principal { auth, holder, kind, link, made_at, ends_at: over, shares: OnceLock::new() })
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
            let holder = self.keys.read().get(id).cloned();
            holder.filter(|key| fits(&key.hash))
        };
        holder.filter(|holder| !is_over(holder.expires_at, wall)).ok_or(INVALID)
    }

    /// Whether the API key and the signer of the JWT are still valid.
    fn is_valid(&self, key: Option<(KeyId, Option<NodeTime>)>, signer: Option<Signer>) -> bool {
        let exists = |id, at| self.keys.read().get(id).is_some_and(|key| key.created_at == at);
        // The root keys change only with the owner, and that ends all long responses.
        key.is_none_or(|(id, created_at)| id == ROOT || exists(id, created_at))
            && signer.is_none_or(|signer| self.jwt.as_ref().is_some_and(|jwt| jwt.knows(signer)))
    }
}

const INVALID: Denied = Denied::Invalid(InvalidReason::Unknown);

impl Credential {
    fn of_root(hash: KeyHash) -> Arc<Self> {
        let scopes = Scopes::all();
        Arc::new(Self { hash, scopes, expires_at: None, created_at: None, token: None })
    }

    /// The credential of a stored API key.
    fn of(key: Key) -> Self {
        let Key { hash, scopes, expires_at, created_at, .. } = key;
        Self { hash, scopes, expires_at, created_at: Some(created_at), token: None }
    }
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Auth")
    }
}

/// The token of a `Bearer` credential (RFC 6750).
pub(crate) fn bearer(field: &str) -> Option<&str> {
    const SCHEME: &str = "bearer ";
    let (scheme, token) = field.split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then_some(token.trim_ascii())
}

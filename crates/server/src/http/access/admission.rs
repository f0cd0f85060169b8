//! Admission of requests: rate limits, concurrency limits, authentication and authorization.

use std::cell::Cell;
use std::sync::Arc;

use headwater_core::access::Subject;
use headwater_core::refusal::Refusal;
use headwater_core::wire::path::Target;
use headwater_core::wire::{headers, incarnation};
use http::{HeaderValue, StatusCode};

use super::Access;
use super::permission::Permission;
use super::rate::Identified;
use crate::auth::{
    CredentialWatch, Decision, Denied, ForbiddenReason, InvalidReason, KeyName, Principal,
    SharesEnd, link,
};
use crate::common::limits::RequestPermit;
use crate::common::metrics::worker::Denial;
use crate::http::response::respond::INVALID_TOKEN;
use crate::http::{Failure, Head};

/// A request that counts for a rate limit, whether its credential is accepted or not.
pub(crate) struct Admitted<'a> {
    pub(crate) principal: Result<Option<Arc<Principal>>, Failure>,
    /// Its permit among the concurrent requests. Live readers have permits of their own.
    pub(crate) permit: Option<RequestPermit<'a>>,
}

/// The result of the check of a credential.
pub(crate) enum Admission<'a> {
    Decided(Admitted<'a>),
    /// The scopes of this JWT do not allow the request, but one of its scope streams may.
    Undecided(Arc<Principal>),
}

/// Whether the JWK set is fetched again for a token that was signed with an unknown key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyFetch {
    Allowed,
    Needed(KeyName),
    /// It was fetched already, or the server is busy: the known keys decide.
    Forbidden,
}

impl Access {
    /// Takes the permit of a request, and checks its credential. If its token was signed with an
    /// unknown key, the JWK set is fetched again first.
    pub(crate) async fn authorize(
        &self,
        head: &Head,
        target: &Target,
        permission: Permission,
        is_live: bool,
    ) -> Result<Admission<'_>, Failure> {
        let mut key_fetch = KeyFetch::Allowed;
        let mut admitted = self.admit(head, target, permission, is_live, &mut key_fetch);
        if let KeyFetch::Needed(name) = key_fetch
            && let Some(auth) = &self.auth
        {
            // Keys are rotated, so the key that the token names may be new.
            key_fetch = KeyFetch::Forbidden;
            admitted = if Box::pin(auth.refresh_keys(name)).await {
                self.admit(head, target, permission, is_live, &mut key_fetch)
            } else {
                Err(self.deny(Denied::Unchecked, Subject::Node))
            };
        }

        admitted
    }

    /// Checks the credential of a request whose route leaves that to its handler, which has found
    /// no token of a wake. Scope streams do not count. A denial is returned as a value.
    pub(crate) async fn identify_subscriber(&self, head: &Head) -> Result<Identified, Failure> {
        // The request has its permit, and a live read takes none.
        let (target, permission) = (head.valid_target()?, Permission::Subscribe);
        let admitted = match self.authorize(head, target, permission, true).await? {
            Admission::Decided(admitted) => admitted,
            Admission::Undecided(sender) => self.decide(head, target, permission, true, sender)?,
        };
        Ok(admitted.principal)
    }

    /// Like [`Self::authorize`], with the known keys only.
    fn admit(
        &self,
        head: &Head,
        target: &Target,
        permission: Permission,
        is_live: bool,
        key_fetch: &mut KeyFetch,
    ) -> Result<Admission<'_>, Failure> {
        let is_undecided = Cell::new(false);
        match self.identify(head, target, permission, key_fetch, &is_undecided) {
            Ok(Some(sender)) if is_undecided.get() => Ok(Admission::Undecided(sender)),
            principal => self
                .take_permit(head, target, permission, is_live, principal, key_fetch)
                .map(Admission::Decided),
        }
    }

    /// Decides an [`Admission::Undecided`] request, whose scope streams have been read.
    pub(crate) fn decide(
        &self,
        head: &Head,
        target: &Target,
        permission: Permission,
        is_live: bool,
        sender: Arc<Principal>,
    ) -> Result<Admitted<'_>, Failure> {
        let principal = match (permission, target) {
            (Permission::Within(action), Target::BucketResource { bucket, .. }) => {
                let check = |it: &Principal| it.decide_within(action, bucket).without_unread();
                self.sender_or_link(head, sender, Subject::Bucket(bucket), check).map(Some)
            }
            _ => permission.check(target, head.uri.query(), |action, subject| {
                self.sender_or_link(head, sender, subject, |it| {
                    it.decide(action, subject).without_unread()
                })
            }),
        };
        self.take_permit(head, target, permission, is_live, principal, &mut KeyFetch::Forbidden)
    }

    /// `sender` if it passes `check`, or else a signed link of the request that does.
    fn sender_or_link(
        &self,
        head: &Head,
        sender: Arc<Principal>,
        subject: Subject<'_>,
        check: impl Fn(&Principal) -> Result<(), Denied>,
    ) -> Result<Arc<Principal>, Failure> {
        let Err(denied) = check(&sender) else { return Ok(sender) };
        let check_link =
            |it: &Principal| if it.is_link() { check(it) } else { Err(denied.clone()) };
        let now = self.source.now().wall;
        let link = self.auth.as_ref().and_then(|auth| auth.admit_if(head, now, check_link).ok());
        link.map(Arc::new).ok_or_else(|| self.deny(denied, subject))
    }

    /// Takes the permit of a request whose credential was checked.
    #[inline]
    fn take_permit(
        &self,
        head: &Head,
        target: &Target,
        permission: Permission,
        is_live: bool,
        principal: Result<Option<Arc<Principal>>, Failure>,
        key_fetch: &mut KeyFetch,
    ) -> Result<Admitted<'_>, Failure> {
        let is_operator = || matches!(&principal, Ok(Some(it)) if it.is_operator());
        // A denied request is not charged to the bucket that it names.
        let bucket = permission.charged_bucket(target).filter(|_| principal.is_ok());
        let tenant =
            || bucket.map_or_else(|| self.tenant_without_bucket(head), |it| self.tenant(it));
        // The token of a wake is not checked yet, and a connection outlasts its refusal.
        let is_authorized = self.auth.is_none() || matches!(principal, Ok(Some(_)));
        if bucket.is_some()
            && is_authorized
            && let Err(busy) = self.charge_connection(head, tenant)
            && !is_operator()
        {
            return Err(busy);
        }
        let permit = match self.request_permit(head, tenant, is_live) {
            Ok(permit) => permit,
            Err(busy) if is_operator() => Some(self.admission.admit_operator().ok_or(busy)?),
            Err(busy) => {
                *key_fetch = KeyFetch::Forbidden;
                return Err(busy);
            }
        };
        // A request that is admitted again with the new keys has no permit while it waits.
        let must_wait = matches!(key_fetch, KeyFetch::Needed(_));
        Ok(Admitted { principal, permit: permit.filter(|_| !must_wait) })
    }

    /// The principal of a request, if authentication is on. It is not permitted yet if this sets
    /// `is_undecided`.
    fn identify(
        &self,
        head: &Head,
        target: &Target,
        permission: Permission,
        key_fetch: &mut KeyFetch,
        is_undecided: &Cell<bool>,
    ) -> Result<Option<Arc<Principal>>, Failure> {
        let Some(auth) = &self.auth else { return Ok(None) };
        if permission == Permission::Metrics && self.config.public_metrics {
            return Ok(None);
        }
        let now = self.source.now().wall;
        let mut admitted = |principal: Result<Principal, Denied>, subject: Subject<'_>| {
            principal.map(Arc::new).map_err(|denied| {
                if let Denied::Invalid(InvalidReason::NewKey(name)) = denied
                    && *key_fetch == KeyFetch::Allowed
                {
                    *key_fetch = KeyFetch::Needed(name);
                    return denied_on(denied, subject);
                }
                self.deny(denied, subject)
            })
        };
        if permission == Permission::AnyCredential {
            return admitted(auth.admit_if(head, now, |_| Ok(())), Subject::Node).map(Some);
        }
        if let (Permission::Within(action), Target::BucketResource { bucket, .. }) =
            (permission, target)
        {
            let principal = auth
                .admit_if(head, now, |it| precheck(it.decide_within(action, bucket), is_undecided));
            return admitted(principal, Subject::Bucket(bucket)).map(Some);
        }
        permission.check(target, head.uri.query(), |action, subject| {
            let check = |it: &Principal| precheck(it.decide(action, subject), is_undecided);
            admitted(auth.admit_if(head, now, check), subject)
        })
    }

    /// Whether the credential of a live read may pass the check of its route. Nothing is counted.
    pub(crate) fn permits_live_read(
        &self,
        head: &Head,
        target: &Target,
        permission: Permission,
    ) -> bool {
        let Some(auth) = &self.auth else { return true };
        let now = self.source.now().wall;
        let is_undecided = &Cell::new(false);
        if let (Permission::Within(action), Target::BucketResource { bucket, .. }) =
            (permission, target)
        {
            let check = |it: &Principal| precheck(it.decide_within(action, bucket), is_undecided);
            return auth.admit_if(head, now, check).is_ok();
        }
        let admit = |action, subject: Subject<'_>| {
            let check = |it: &Principal| precheck(it.decide(action, subject), is_undecided);
            auth.admit_if(head, now, check).map_err(|denied| denied_on(denied, subject))
        };
        permission.check(target, head.uri.query(), admit).is_ok()
    }

    /// The sender of a request with a valid credential, even if the request is refused or proxied.
    pub(crate) fn sender(&self, head: &Head) -> Option<Principal> {
        let identify =
            || self.auth.as_ref()?.admit_if(head, self.source.now().wall, |_| Ok(())).ok();
        principal(head).cloned().or_else(identify)
    }

    /// Counts a refusal and returns its response.
    pub(crate) fn deny(&self, denied: Denied, subject: Subject<'_>) -> Failure {
        self.worker_metrics.denied(match denied {
            Denied::Missing => Denial::Missing,
            // The credential may be valid, so it must not set off the alert about guessed keys.
            Denied::NotLive => return denied_on(denied, subject),
            Denied::Invalid(_) | Denied::Unchecked => Denial::Invalid,
            Denied::Forbidden(_) | Denied::Concealed | Denied::ConcealedBucket => Denial::Forbidden,
        });
        denied_on(denied, subject)
    }

    /// The refusal of a request whose credential has ended while it waited.
    pub(crate) fn deny_ended_credential(&self) -> Failure {
        self.deny(Denied::Invalid(InvalidReason::Unknown), Subject::Node)
    }

    /// The refusal of a request whose [`CredentialWatch`] is over. If its scope streams are the
    /// reason, the token is still valid, so the status is not 401.
    pub(crate) fn deny_ended(&self, sender: Option<&Principal>) -> Failure {
        match sender.and_then(Principal::shares_end) {
            None => self.deny_ended_credential(),
            Some(SharesEnd::Removed) => self.deny_removed(),
            Some(SharesEnd::Unreadable | SharesEnd::Moved) => Failure::unreadable_scope_stream(),
        }
    }

    /// The refusal of what a scope stream allowed when the request began.
    pub(crate) fn deny_removed(&self) -> Failure {
        self.deny(Denied::Forbidden(ForbiddenReason::Removed), Subject::Node)
    }

    /// Watches the credential of a live read, if it has one, so that the read ends with it. The
    /// request makes no more checks after this.
    pub(crate) fn credential_watch(&self, head: &Head) -> Option<Box<CredentialWatch>> {
        let principal = principal(head)?;
        principal.settle();
        Some(Box::new(self.watch(principal)))
    }

    pub(crate) fn watch(&self, principal: &Principal) -> CredentialWatch {
        principal.watch(self.source.now().wall)
    }

    /// Runs `wait`, unless the credential of the request ends first.
    pub(crate) async fn while_valid(
        &self,
        head: &Head,
        wait: impl Future<Output = ()>,
    ) -> Result<(), Failure> {
        let Some(sender) = principal(head) else {
            wait.await;
            return Ok(());
        };
        let mut credential = self.watch(sender);
        let has_waited = tokio::select! {
            biased;
            () = credential.over_before_write() => false,
            () = wait => true,
        };
        let is_shared = sender.shares_end().is_none_or(|end| end == SharesEnd::Moved);
        if has_waited && is_shared && !credential.has_expired() {
            return Ok(());
        }
        Err(self.deny_ended(Some(sender)))
    }
}

/// Lets a credential pass if scope streams still have to decide, and sets `is_undecided` then.
fn precheck(decision: Decision, is_undecided: &Cell<bool>) -> Result<(), Denied> {
    is_undecided.set(matches!(decision, Decision::Unread(_)));
    match decision {
        Decision::Granted | Decision::Unread(_) => Ok(()),
        Decision::Denied(denied) => Err(denied),
    }
}

/// The authenticated principal of a request, if authentication is on.
pub(crate) fn principal(head: &Head) -> Option<&Principal> {
    head.extensions.get::<Arc<Principal>>().map(Arc::as_ref)
}

/// Adds to the `path` of a resource of the request's stream what the client needs to follow it: the
/// token of a signed link, and the incarnation. The request has passed the checks of both.
pub(crate) fn with_access_of(head: &Head, path: String) -> String {
    let is_link = principal(head).is_some_and(Principal::is_link);
    let token = link::of_query(head.uri.query()).filter(|_| is_link);
    let named = headers::requested_incarnation(head.query(), &head.headers).ok().flatten();
    let parameters = [(link::PARAMETER, token.as_deref()), (incarnation::PARAMETER, named)];
    let present = parameters.into_iter().filter_map(|(name, value)| Some((name, value?)));
    present
        .zip(['?', '&'])
        .fold(path, |url, ((name, value), mark)| format!("{url}{mark}{name}={value}"))
}

/// The response to a denied request.
fn denied_on(denied: Denied, subject: Subject<'_>) -> Failure {
    match (denied, subject) {
        (Denied::Missing, _) => Failure::unauthorized(
            "UNAUTHORIZED",
            "This request needs a credential. Send Authorization: Bearer and an API key.",
            HeaderValue::from_static("Bearer realm=\"headwater\""),
        ),
        (Denied::Invalid(flaw), _) => {
            Failure::unauthorized("INVALID_CREDENTIAL", &flaw.detail(), INVALID_TOKEN)
        }
        (Denied::Unchecked, _) => Failure::unavailable(
            "The token cannot be checked",
            "The keys that verify tokens cannot be fetched now. Nothing was changed.",
        ),
        (Denied::NotLive, _) => Failure::unavailable(
            "The server is not live yet",
            "Its data was restored. Until headwater go-live, it accepts only the root key and API \
             keys that were made after the restore. Nothing was changed.",
        ),
        (Denied::Concealed, Subject::Stream(_)) => Refusal::StreamNotFound.into(),
        (Denied::ConcealedBucket, _)
        | (Denied::Concealed, Subject::Bucket(_) | Subject::Listing(..)) => {
            Refusal::BucketNotFound.into()
        }
        (Denied::Forbidden(reason), _) => forbidden(&reason),
        (Denied::Concealed, _) => forbidden(&ForbiddenReason::Scopes),
    }
}

fn forbidden(reason: &ForbiddenReason) -> Failure {
    Failure::problem(StatusCode::FORBIDDEN, "FORBIDDEN", "Not allowed", reason.detail())
}

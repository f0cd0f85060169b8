//! The reasons for which a request is denied.

use super::jwt::BadClaim;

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

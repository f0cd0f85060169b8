//! The reasons for which a request is denied.

use std::borrow::Cow;
use std::sync::Arc;

use headwater_core::access::NoScopeList;

use super::algorithm_name::AlgorithmName;
use super::key_name::KeyName;

/// Why a request is denied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Denied {
    /// It has no credential.
    Missing,
    /// Its credential is invalid.
    Invalid(InvalidReason),
    /// Its JWT cannot be verified, since the keys cannot be fetched.
    Unchecked,
    /// The data directory was restored, and its credential counts only once that is live.
    NotLive,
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
    /// It is a JWT whose algorithm is not supported.
    Algorithm(Option<AlgorithmName>),
    /// It is a JWT that no key of the JWK set has signed.
    Signature,
    /// Like [`InvalidReason::Signature`], but the key may be new.
    NewKey(KeyName),
}

impl InvalidReason {
    /// The reason for the client.
    pub(crate) fn detail(self) -> Cow<'static, str> {
        const SUPPORTED: &str = "Use RS256 to PS512, ES256, ES384, Ed25519 or EdDSA.";
        match self {
            Self::Unknown => "The credential is unknown, revoked or expired.".into(),
            Self::Scheme => "The Authorization header is not understood. Send Authorization: \
                             Bearer and an API key; HTTP Basic and other schemes are not supported."
                .into(),
            Self::Claim(claim) => claim.detail().into(),
            Self::Algorithm(Some(name)) => {
                format!("The algorithm {name} of the token is not supported. {SUPPORTED}").into()
            }
            Self::Algorithm(None) => {
                format!("The algorithm of the token is not supported. {SUPPORTED}").into()
            }
            Self::Signature | Self::NewKey(_) => {
                "No key of --jwt-keys has signed the token.".into()
            }
        }
    }
}

/// Why a valid credential does not permit a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ForbiddenReason {
    /// None of its scopes does.
    Scopes,
    /// Like [`ForbiddenReason::Scopes`], for a JWT that has fewer scopes than its user may expect.
    Token(TokenGaps),
    /// Like [`ForbiddenReason::Token`], if an entry of its scope stream was ignored too. The text
    /// of that entry is missing if it has to be concealed.
    IgnoredEntry(TokenGaps, Option<Arc<str>>),
    /// The request changes or forks a scope stream without the action `admin`.
    ScopeStream,
    /// A scope stream allowed the request when it began, but no longer does.
    Removed,
    /// A scope does, but the bucket is newer than the credential.
    NewerBucket,
}

impl ForbiddenReason {
    /// The reason for the client.
    pub(crate) fn detail(&self) -> Cow<'static, str> {
        match self {
            Self::Scopes => "The credential is valid, but its scopes do not allow this.".into(),
            Self::Token(gaps) => gaps.detail().into(),
            Self::IgnoredEntry(gaps, entry) => {
                let entry =
                    entry.as_ref().map_or("an entry".into(), |it| format!("the entry {it}"));
                format!(
                    "{} The server has ignored {entry} of its scope stream: each entry must be one \
                     scope within that stream's bucket, such as BUCKET/STREAM:read,append, without \
                     the actions admin and subscribe.",
                    gaps.detail()
                )
                .into()
            }
            Self::ScopeStream => {
                "--jwt-scope-stream can name this stream, so each change of it and each fork from \
                 it needs the action admin."
                    .into()
            }
            Self::Removed => "The scope stream of the token no longer allows this.".into(),
            Self::NewerBucket => {
                "The token or link is older than the bucket, so its scopes do not apply. Get a new \
                 one."
                    .into()
            }
        }
    }
}

/// The sources of scopes that give a JWT nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[expect(clippy::struct_excessive_bools, reason = "a token can have any of these gaps")]
pub(crate) struct TokenGaps {
    /// Its claims do not fit a template of `--jwt-scope`.
    pub(super) has_unfit_scope: bool,
    /// Its claims do not fit a template of `--jwt-scope-stream`.
    pub(super) has_unfit_stream: bool,
    /// Its own claim is ignored, since it has too many scopes.
    pub(super) has_many_scopes: bool,
    /// It has scopes of its own, but no claim is trusted with them.
    pub(super) has_ignored_scopes: bool,
    /// What is wrong with its scope stream in the bucket of the request.
    pub(super) scope_stream: Option<NoScopeList>,
}

impl TokenGaps {
    fn detail(self) -> String {
        let first = "The token is valid, but its scopes do not allow this.";
        [first].into_iter().chain(self.sentences()).collect::<Vec<_>>().join(" ")
    }

    fn sentences(self) -> impl Iterator<Item = &'static str> {
        let unfit_scope = self.has_unfit_scope.then_some(
            "A template of --jwt-scope grants it nothing: a claim is missing, empty, no string or \
             not valid in that name, or it contains / or the character after its braces.",
        );
        let unfit_stream = self.has_unfit_stream.then_some(
            "A template of --jwt-scope-stream names no stream for it: a claim is missing, empty, \
             no string or not valid in that name, or it contains / or the character after its \
             braces (a colon, if nothing follows).",
        );
        let many_scopes = self.has_many_scopes.then_some(
            "Its claim scope or scp, or that of --jwt-scope-claim, is ignored, because it has more \
             than 64 scopes.",
        );
        let ignored_scopes = self.has_ignored_scopes.then_some(
            "The scopes in its claim scope or scp are ignored, because --jwt-scope-claim does not \
             name that claim.",
        );
        let scope_stream = self.scope_stream.map(|gap| match gap {
            NoScopeList::Missing => "Its scope stream is missing or empty, so it grants nothing.",
            NoScopeList::Malformed => {
                "The last message of its scope stream is malformed, so it grants nothing: it must \
                 be a JSON object with the array scopes, in a JSON stream."
            }
            NoScopeList::TooLong => {
                "The last message of its scope stream is larger than 256 KiB, so it grants nothing."
            }
        });
        [unfit_scope, unfit_stream, many_scopes, ignored_scopes, scope_stream].into_iter().flatten()
    }
}

/// Why the claims of a JWT are refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BadClaim {
    Expiry,
    Expired,
    NotBefore,
    IssuedAt,
    Issuer,
    Audience,
    Client,
    Condition,
    NoScope,
    ManyScopes,
}

impl BadClaim {
    /// The reason for the client. It names settings, but not their values.
    pub(crate) fn detail(self) -> &'static str {
        match self {
            Self::Expiry => "The claim exp of the token is missing, or is not a time.",
            Self::Expired => "The token has expired (claim exp).",
            Self::NotBefore => "The claim nbf of the token is in the future, or is not a time.",
            Self::IssuedAt => "The claim iat of the token is not a time.",
            Self::Issuer => "The claim iss of the token is missing, or differs from --jwt-issuer.",
            Self::Audience => "The claim aud of the token does not contain --jwt-audience.",
            Self::Client => {
                "The token has no claim aud, and neither client_id nor azp is --jwt-audience."
            }
            Self::Condition => "A claim of the token does not meet a condition of --jwt-require.",
            Self::NoScope => {
                "The token has no claim scope or scp with text, or lacks the claim of \
                 --jwt-scope-claim, and the server has no --jwt-scope."
            }
            Self::ManyScopes => {
                "The claim scope or scp of the token, or that of --jwt-scope-claim, has more than \
                 64 scopes for this server."
            }
        }
    }
}

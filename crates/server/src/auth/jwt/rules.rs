//! The settings for JWTs.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use headwater_core::access::{Overlap, SCOPES_MAX, ScopeStreamTemplate, ScopeTemplate, Scopes};

use super::condition::ClaimCondition;
use super::source::{Source, trusted_roots};

/// Which JWTs are accepted, and what they permit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtRules {
    /// The source of the JWK set.
    pub keys: Source,
    /// The CA certificates for its URL, in PEM format. `None` uses those that browsers trust.
    pub keys_ca: Option<PathBuf>,
    /// The accepted values of `aud`, or of `client_id` or `azp` in a token without it.
    pub audiences: BTreeSet<String>,
    /// The accepted values of `iss`. If there is none, the claim is not checked.
    pub issuers: BTreeSet<String>,
    /// Further conditions, all of which a token must meet.
    pub conditions: BTreeSet<ClaimCondition>,
    /// The time by which the provider dates `iat` back.
    pub iat_offset: Duration,
    /// Where a token names scopes of its own.
    pub scope_claim: ScopeClaim,
    /// The scopes that each valid token gets besides its own.
    pub templates: Vec<ScopeTemplate>,
    /// The streams whose last messages give a token further scopes.
    pub scope_streams: Vec<ScopeStreamTemplate>,
}

/// The claim whose words are scopes.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum ScopeClaim {
    /// `scope` and `scp` (RFC 8693 §4.2). Many providers let a user ask for any value of them.
    #[default]
    Standard,
    /// Only this claim.
    Named(String),
    /// No claim: only the templates grant access.
    None,
}

impl ScopeClaim {
    /// Parses the name of a claim, or `none`.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        match text {
            "" => Err("expected the name of a claim, or none"),
            "none" => Ok(Self::None),
            name => Ok(Self::Named(name.to_owned())),
        }
    }
}

impl JwtRules {
    /// Rules with a file of keys, and nothing else.
    #[cfg(test)]
    pub(crate) fn minimal() -> Self {
        Self {
            keys: Source::parse("k"),
            keys_ca: None,
            audiences: BTreeSet::new(),
            issuers: BTreeSet::new(),
            conditions: BTreeSet::new(),
            iat_offset: Duration::ZERO,
            scope_claim: ScopeClaim::Standard,
            templates: Vec::new(),
            scope_streams: Vec::new(),
        }
    }

    /// Whether the settings can give scopes to a token that has none of its own.
    pub fn has_templates(&self) -> bool {
        !self.templates.is_empty() || !self.scope_streams.is_empty()
    }

    /// Refuses a file of CA certificates that this process cannot use.
    pub(crate) fn check_ca(&self) -> Result<(), String> {
        let roots = self.keys_ca.as_deref().map(trusted_roots).transpose();
        roots.map(drop).map_err(|error| error.to_string())
    }

    /// Refuses settings that cannot work, or that give one user the streams of another.
    pub(crate) fn check(&self, anonymous: &Scopes) -> Result<(), String> {
        if self.templates.len() > SCOPES_MAX {
            return Err(format!("--jwt-scope can have at most {SCOPES_MAX} templates"));
        }
        self.check_scope_streams(anonymous)?;
        if self.scope_claim == ScopeClaim::None && !self.has_templates() {
            tracing::warn!(
                "JWTs grant nothing, because --jwt-scope-claim is none and --jwt-scope is not set"
            );
        }
        for (at, one) in self.templates.iter().enumerate() {
            for other in &self.templates[at + 1..] {
                match one.overlap(other) {
                    Some(Overlap::SameClaim(claim)) => {
                        return Err(format!(
                            "--jwt-scope {one} and {other} give the same streams to different \
                             values of {claim}: use the same text around {{{claim}}} in both, or \
                             begin each with its own prefix"
                        ));
                    }
                    Some(Overlap::OtherClaims) => tracing::warn!(
                        "--jwt-scope {one} and {other} can give the same streams to unrelated \
                         tokens: begin each with its own prefix"
                    ),
                    None => {}
                }
            }
        }
        Ok(())
    }

    fn check_scope_streams(&self, anonymous: &Scopes) -> Result<(), String> {
        if self.scope_streams.len() > SCOPES_MAX {
            return Err(format!("--jwt-scope-stream can have at most {SCOPES_MAX} templates"));
        }
        for (at, one) in self.scope_streams.iter().enumerate() {
            if let Some(other) = self.scope_streams[at + 1..].iter().find(|it| one.overlaps(it)) {
                return Err(format!(
                    "--jwt-scope-stream {one} and {other} can name the same stream, so that one \
                     user would get the scopes of another: begin each with its own prefix"
                ));
            }
            if let Some(scope) = one.partial_admin(&self.templates, anonymous) {
                return Err(format!(
                    "{scope} in --jwt-scope or --anonymous gives admin on a stream of \
                     --jwt-scope-stream {one}, so that its holder could grant themselves the whole \
                     bucket: name other actions than admin, or give the scope streams their own \
                     prefix"
                ));
            }
        }
        Ok(())
    }
}

//! The settings for JWTs.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use headwater_core::access::{Overlap, SCOPES_MAX, ScopeTemplate};

use super::condition::ClaimCondition;
use super::source::{Source, trusted_roots};

/// Which JWTs are accepted, and what they permit.
#[derive(Clone, PartialEq, Eq)]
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
    /// Refuses settings that cannot work, or that give one user the streams of another.
    pub(crate) fn check(&self) -> Result<(), String> {
        if let Some(file) = &self.keys_ca {
            trusted_roots(file).map_err(|error| error.to_string())?;
        }
        if self.templates.len() > SCOPES_MAX {
            return Err(format!("--jwt-scope can have at most {SCOPES_MAX} templates"));
        }
        self.warn_of_scope_claim();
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

    fn warn_of_scope_claim(&self) {
        match self.scope_claim {
            ScopeClaim::Standard if !self.templates.is_empty() => tracing::warn!(
                "the claims scope and scp of a JWT grant access in addition to --jwt-scope, so a \
                 user who can ask the identity provider for a scope such as BUCKET:read reaches \
                 the streams of other users: set --jwt-scope-claim none, or name the claim that \
                 you trust"
            ),
            ScopeClaim::None if self.templates.is_empty() => tracing::warn!(
                "JWTs grant nothing, because --jwt-scope-claim is none and --jwt-scope is not set"
            ),
            _ => {}
        }
    }
}

/// Nodes compare a hash of this text. It names a newer setting only if that is used, so that nodes
/// of older versions can work with this one. The CA file is each node's own.
impl fmt::Debug for JwtRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            keys,
            keys_ca: _,
            audiences,
            issuers,
            conditions,
            iat_offset,
            scope_claim,
            templates,
        } = self;
        let mut text = f.debug_struct("JwtRules");
        text.field("keys", keys);
        match audiences.first() {
            Some(audience) if audiences.len() == 1 => text.field("audience", audience),
            _ => text.field("audiences", audiences),
        };
        match issuers.len() {
            0 | 1 => text.field("issuer", &issuers.first()),
            _ => text.field("issuers", issuers),
        };
        if !templates.is_empty() {
            text.field("templates", templates);
        }
        if !conditions.is_empty() {
            text.field("conditions", conditions);
        }
        if !iat_offset.is_zero() {
            text.field("iat_offset", iat_offset);
        }
        if *scope_claim != ScopeClaim::Standard {
            text.field("scope_claim", scope_claim);
        }
        text.finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rules() -> JwtRules {
        JwtRules {
            keys: Source::parse("https://x/keys"),
            keys_ca: Some("ca.pem".into()),
            audiences: ["a".into()].into(),
            issuers: ["i".into()].into(),
            conditions: BTreeSet::new(),
            iat_offset: Duration::ZERO,
            scope_claim: ScopeClaim::Standard,
            templates: Vec::new(),
        }
    }

    #[test]
    fn released_settings_keep_the_text_that_nodes_compare() {
        let mut rules = rules();
        let released =
            r#"JwtRules { keys: Url("https://x/keys"), audience: "a", issuer: Some("i")"#;
        assert_eq!(format!("{rules:?}"), format!("{released} }}"));
        rules.templates.push(ScopeTemplate::parse("{org}:read").unwrap());
        assert_eq!(format!("{rules:?}"), format!(r#"{released}, templates: ["{{org}}:read"] }}"#));
    }

    #[test]
    fn each_newer_setting_changes_the_text_that_nodes_compare() {
        for changed in [
            JwtRules { audiences: ["a".into(), "b".into()].into(), ..rules() },
            JwtRules { issuers: ["i".into(), "j".into()].into(), ..rules() },
            JwtRules { conditions: [ClaimCondition::parse("a=b").unwrap()].into(), ..rules() },
            JwtRules { iat_offset: Duration::from_mins(5), ..rules() },
            JwtRules { scope_claim: ScopeClaim::None, ..rules() },
        ] {
            assert_ne!(format!("{changed:?}"), format!("{:?}", rules()));
        }
    }
}

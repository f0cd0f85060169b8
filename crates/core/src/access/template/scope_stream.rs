//! Templates that name a scope stream, such as `demo/scopes.{sub}`. The last message of that stream
//! gives a user further scopes.

use std::fmt;

use super::overlap::Names;
use super::{Part, ScopeTemplate};
use crate::access::scope::Pattern;
use crate::access::{Action, BadScope, Scope, Scopes};
use crate::ids::StreamName;

/// The name of a stream that depends on the claims of a token.
#[derive(Clone, PartialEq, Eq)]
pub struct ScopeStreamTemplate {
    text: String,
    /// The permission to read the stream, which has the same rules for claims.
    scope: ScopeTemplate,
}

const NO_STREAM: BadScope = BadScope {
    rule: "a template must name one stream, without a star or actions, as in demo/scopes.{sub} or \
           /scopes/{sub} (%3A is a literal colon)",
};

const SLASH: Part = Part::Char('/');

impl ScopeStreamTemplate {
    /// Parses the name of a stream with `{CLAIM}` in it.
    pub fn parse(text: &str) -> Result<Self, BadScope> {
        // A scope in place of a name would otherwise name streams that end with its actions.
        let has_actions = super::split_actions(text).is_ok();
        if has_actions || text.contains('*') {
            return Err(NO_STREAM);
        }
        let scope = ScopeTemplate::parse(&format!("{text}:read"))?;
        if !scope.parts.contains(&SLASH) {
            return Err(NO_STREAM);
        }
        Ok(Self { text: text.to_owned(), scope })
    }

    /// The stream of a token whose string claims `claim` returns. `None` as for
    /// [`ScopeTemplate::expand`].
    pub fn expand<'a>(&self, claim: impl Fn(&str) -> Option<&'a str>) -> Option<StreamName> {
        match self.scope.expand(claim)?.pattern {
            Pattern::Stream(name) => Some(name),
            _ => None,
        }
    }

    /// Whether some claims lead to this stream.
    pub fn can_name(&self, name: &StreamName) -> bool {
        matches(&self.scope.parts, name.key())
    }

    /// Whether some claims lead to a stream in this bucket.
    pub fn can_be_in(&self, bucket: &str) -> bool {
        matches(self.scope.bucket_parts(), bucket)
    }

    /// Whether both can name the same stream, for the same claims or for different ones.
    pub fn overlaps(&self, other: &Self) -> bool {
        Names::of(&self.scope).intersect(&Names::of(&other.scope))
    }

    /// A scope that gives `admin` on one of its streams, but not on the whole bucket. The holder of
    /// that scope could grant themselves the rest of the bucket.
    pub fn partial_admin(&self, templates: &[ScopeTemplate], anonymous: &Scopes) -> Option<String> {
        let anonymous: Vec<_> = anonymous.iter().map(ScopeTemplate::without_claims).collect();
        // Each token also has the scopes of anonymous requests.
        let of_tokens: Vec<_> = templates.iter().chain(&anonymous).cloned().collect();
        let find = |all: &[ScopeTemplate]| {
            let admins = || all.iter().filter(|it| it.actions.contains(&Action::Admin));
            let is_partial = |scope: &&ScopeTemplate| {
                Names::of(scope).intersect(&Names::of(&self.scope))
                    && !admins().any(|other| other.covers_bucket_of(scope))
            };
            admins().find(is_partial).map(ToString::to_string)
        };
        find(&anonymous).or_else(|| find(&of_tokens))
    }
}

impl ScopeTemplate {
    fn without_claims(scope: &Scope) -> Self {
        let (name, is_prefix) = match &scope.pattern {
            Pattern::Everything => ("", true),
            Pattern::Bucket(bucket) => (bucket.as_str(), false),
            Pattern::Prefix(prefix) => (prefix.as_str(), true),
            Pattern::Stream(name) => (name.key(), false),
        };
        let parts = name.chars().map(Part::Char).collect();
        Self { text: scope.to_string(), parts, is_prefix, actions: scope.actions.clone() }
    }

    fn bucket_parts(&self) -> &[Part] {
        self.parts.split(|part| *part == SLASH).next().unwrap_or_default()
    }

    /// Whether it has the whole bucket of `other`, for the same claims: as in `demo` or `demo/*`.
    fn covers_bucket_of(&self, other: &Self) -> bool {
        let bucket = other.bucket_parts();
        // The delimiter of a claim depends on what follows it.
        let is_same = |(own, others): (&Part, &Part)| {
            own == others || own.claim().is_some_and(|name| others.claim() == Some(name))
        };
        let own = match &self.parts[..] {
            [] => return true,
            [own @ .., SLASH] if self.is_prefix => own,
            own => own,
        };
        own.len() == bucket.len() && own.iter().zip(bucket).all(is_same)
    }
}

/// Whether some values turn `parts` into `text`. A value ends at its delimiter, so there is only
/// one way to try.
fn matches(parts: &[Part], text: &str) -> bool {
    let mut rest = text;
    for part in parts {
        let behind = match part {
            Part::Char(char) => rest.strip_prefix(*char),
            Part::Claim { .. } => Some(rest.trim_start_matches(|char| part.allows(char))),
        };
        match behind {
            Some(behind) if behind.len() < rest.len() => rest = behind,
            _ => return false,
        }
    }
    rest.is_empty()
}

impl fmt::Display for ScopeStreamTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ScopeStreamTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

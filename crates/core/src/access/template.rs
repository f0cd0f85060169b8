//! Scope templates: scopes with the claims of a JWT in braces, such as `demo/{sub}.*:read`.
//!
//! A value never contains `/` or the character that follows its braces. The name of a stream
//! therefore determines where each value ends, and different values never share a stream.

mod overlap;
mod scope_stream;
#[cfg(test)]
mod tests;

use std::fmt;

use percent_encoding::percent_decode_str;

use super::Action;
use super::scope::{BAD_PATTERN, BadScope, SCOPE_BYTES_MAX, Scope, split_actions, split_star};
pub use overlap::Overlap;
pub use scope_stream::ScopeStreamTemplate;

/// A scope whose pattern depends on the claims of a token.
#[derive(Clone, PartialEq, Eq)]
pub struct ScopeTemplate {
    text: String,
    /// The pattern without its star.
    parts: Vec<Part>,
    is_prefix: bool,
    actions: Vec<Action>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    /// A character of the name, percent-decoded.
    Char(char),
    /// The value of a claim, which must not contain `delimiter`, the character after the braces.
    Claim { name: String, delimiter: char },
}

impl Part {
    /// Whether the text that this part stands for may contain `char`.
    fn allows(&self, char: char) -> bool {
        match self {
            Self::Char(own) => char == *own,
            Self::Claim { delimiter, .. } => char != '/' && char != *delimiter,
        }
    }

    fn claim(&self) -> Option<&str> {
        match self {
            Self::Char(_) => None,
            Self::Claim { name, .. } => Some(name),
        }
    }
}

impl ScopeTemplate {
    /// Parses a scope with `{CLAIM}` in its pattern.
    ///
    /// # Errors
    /// Also fails if two values could share a stream, or if the pattern can match no stream.
    pub fn parse(text: &str) -> Result<Self, BadScope> {
        if text.len() > SCOPE_BYTES_MAX {
            return Err(BadScope { rule: "a template must have at most 512 bytes" });
        }
        let (pattern, actions) = split_actions(text)?;
        let (pattern, is_prefix) = split_star(pattern)?;
        let parts = parse_parts(pattern, is_prefix)?;
        let template = Self { text: text.to_owned(), parts, is_prefix, actions };
        // The shortest value, and the shortest bucket id.
        let examples = ["a", "aaaa"].map(|value| template.fill(|_| Some(value)));
        if examples.iter().flatten().any(Scope::can_match) {
            Ok(template)
        } else if examples.iter().any(Option::is_some) {
            Err(BadScope {
                rule: "no stream can have such a name; in a bucket, names contain no / or .., as \
                       in demo/{sub}.*",
            })
        } else {
            Err(BAD_PATTERN)
        }
    }

    /// The scope for a token whose string claims `claim` returns. `None` if a value is missing or
    /// empty, contains `/` or its delimiter, or results in an invalid name or too long a scope.
    pub fn expand<'a>(&self, claim: impl Fn(&str) -> Option<&'a str>) -> Option<Scope> {
        self.fill(|part| {
            let value = claim(part.claim()?)?;
            let fits = (1..=SCOPE_BYTES_MAX).contains(&value.len());
            (fits && value.chars().all(|char| part.allows(char))).then_some(value)
        })
    }

    /// The names of its claims.
    pub fn claims(&self) -> impl Iterator<Item = &str> {
        self.parts.iter().filter_map(Part::claim)
    }

    /// Whether the name of the bucket depends on a claim.
    pub fn has_claim_in_bucket(&self) -> bool {
        let mut bucket = self.parts.iter().take_while(|part| **part != Part::Char('/'));
        bucket.any(|part| part.claim().is_some())
    }

    /// The scope with `value` in place of each claim. The values are not parsed or decoded.
    fn fill<'a>(&self, value: impl Fn(&Part) -> Option<&'a str>) -> Option<Scope> {
        let mut name = String::new();
        for part in &self.parts {
            match part {
                Part::Char(char) => name.push(*char),
                Part::Claim { .. } => name.push_str(value(part)?),
            }
        }
        Scope::for_name(&name, self.is_prefix, self.actions.clone()).ok()
    }
}

fn parse_parts(pattern: &str, is_prefix: bool) -> Result<Vec<Part>, BadScope> {
    let mut pieces = pattern.split('{');
    let first = literal(pieces.next().unwrap_or_default())?;
    let mut parts: Vec<Part> = first.into_iter().map(Part::Char).collect();
    while let Some(piece) = pieces.next() {
        let (name, rest) = piece.split_once('}').ok_or(BAD_BRACES)?;
        if name.is_empty() || name.contains(char::is_whitespace) {
            return Err(BAD_BRACES);
        }
        let rest = literal(rest)?;
        let delimiter = match rest.first() {
            Some(next) => *next,
            None if !is_prefix && pieces.clone().next().is_none() => ':',
            None => return Err(NO_DELIMITER),
        };
        parts.push(Part::Claim { name: name.to_owned(), delimiter });
        parts.extend(rest.into_iter().map(Part::Char));
    }
    Ok(parts)
}

fn literal(text: &str) -> Result<Vec<char>, BadScope> {
    if text.contains('}') {
        return Err(BAD_BRACES);
    }
    let text = percent_decode_str(text).decode_utf8().map_err(|_no_text| BAD_PATTERN)?;
    Ok(text.chars().collect())
}

const BAD_BRACES: BadScope = BadScope {
    rule: "braces must enclose the name of a claim, as in {sub} (%7B and %7D are literal braces)",
};

const NO_DELIMITER: BadScope = BadScope {
    rule: "a claim needs a delimiter before a star or another claim, as in demo/{sub}.*; without \
           one, user a would reach the streams of user ab",
};

impl fmt::Display for ScopeTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl fmt::Debug for ScopeTemplate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.text, f)
    }
}

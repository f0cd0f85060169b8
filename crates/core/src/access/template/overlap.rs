//! Compares two templates. Each keeps its own values apart, but together they may not: with
//! `demo/{sub}.*` and `demo/{sub}-*`, user `a` reaches the stream `demo/a-b.1` of user `a-b`.

use std::collections::HashSet;

use super::{Part, ScopeTemplate};

/// How two templates can grant one stream to tokens that differ in their claims.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overlap<'a> {
    /// For different values of this claim, which both templates have.
    SameClaim(&'a str),
    /// For values of unrelated claims, such as a user and a team with the same name.
    OtherClaims,
}

impl ScopeTemplate {
    /// `None` if the templates match no common stream, or only for the same values of their common
    /// claims. A template without claims is shared on purpose, so it overlaps with none.
    pub fn overlap(&self, other: &Self) -> Option<Overlap<'_>> {
        if self.claims().next().is_none() || other.claims().next().is_none() {
            return None;
        }
        let (own, others) = (Names::of(self), Names::of(other));
        if !own.intersect(&others) {
            return None;
        }
        let mut common =
            self.claims().filter(|name| other.claims().any(|it| it == *name)).peekable();
        if common.peek().is_none() {
            return Some(Overlap::OtherClaims);
        }
        common.find(|name| !own.has_same_place(&others, name)).map(Overlap::SameClaim)
    }
}

/// The names of the streams that a template matches, for any values.
pub(super) struct Names {
    parts: Vec<Part>,
    is_prefix: bool,
}

const SLASH: Part = Part::Char('/');

impl Names {
    pub(super) fn of(template: &ScopeTemplate) -> Self {
        let mut parts = template.parts.clone();
        let is_bucket = !parts.contains(&SLASH);
        parts.extend(is_bucket.then_some(SLASH));
        Self { parts, is_prefix: template.is_prefix || is_bucket }
    }

    /// Whether both have a name in common. Searches the pairs of positions that a common start of a
    /// name leads to.
    pub(super) fn intersect(&self, other: &Self) -> bool {
        let (mut open, mut seen) = (vec![(0, 0)], HashSet::new());
        while let Some((own_at, other_at)) = open.pop() {
            let (own, others) = match (self.parts.get(own_at), other.parts.get(other_at)) {
                (Some(own), Some(others)) => (own, others),
                (None, None) => return true,
                (None, _) if self.is_prefix => return true,
                (_, None) if other.is_prefix => return true,
                _ => continue,
            };
            if let (Part::Char(char), part) | (part, Part::Char(char)) = (own, others)
                && !part.allows(*char)
            {
                continue;
            }
            // After a character, a claim may go on or end.
            let next = |part: &Part, at: usize| at + usize::from(part.claim().is_none())..=at + 1;
            for own_next in next(own, own_at) {
                let pairs = next(others, other_at).map(|other_next| (own_next, other_next));
                open.extend(pairs.filter(|pair| seen.insert(*pair)));
            }
        }
        false
    }

    /// Whether both take a claim from the same place of each name: in the same segment, behind the
    /// same parts, and up to the same delimiter or the end of the segment.
    fn has_same_place(&self, other: &Self, claim: &str) -> bool {
        self.segments().zip(other.segments()).any(|(own, others)| {
            let same = own.iter().zip(others).take_while(|(own, others)| match (own, others) {
                (Part::Claim { name, .. }, Part::Claim { name: other, .. }) => name == other,
                _ => own == others,
            });
            same.enumerate().any(|(at, (part, _))| {
                part.claim() == Some(claim) && own.get(at + 1) == others.get(at + 1)
            })
        })
    }

    fn segments(&self) -> impl Iterator<Item = &[Part]> {
        self.parts.split(|part| *part == SLASH)
    }
}

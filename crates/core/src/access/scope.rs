//! Scopes: permissions as text, such as `demo/doc-*:read,append`.

use std::fmt;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use super::{Action, Subject};
use crate::ids::{BucketId, StreamName};

/// The maximum number of scopes of one credential.
pub const SCOPES_MAX: usize = 64;

/// The maximum length of a scope's text, in bytes.
pub const SCOPE_BYTES_MAX: usize = 512;

/// Characters that are percent-encoded in a pattern because they have a special meaning.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'*').add(b':').add(b',').add(b'"');

/// A key stores a deleted bucket as a scope: its id between these texts. No path has this prefix,
/// so the scope grants no stream.
const DELETED_BUCKET: [&str; 2] = ["/../", "*:read"];

/// The reason why a text is not a scope.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{rule}")]
pub struct BadScope {
    /// The violated rule, as a clause.
    pub rule: &'static str,
}

const TOO_LONG: BadScope =
    BadScope { rule: "a scope must have at most 512 bytes, with non-ASCII characters as %XX" };

pub(super) const BAD_PATTERN: BadScope = BadScope {
    rule: "a pattern must be *, BUCKET, BUCKET/STREAM, /PATH, BUCKET/PREFIX* or /PREFIX*",
};

/// Permission for some actions on all objects that a pattern matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Scope {
    pub(super) pattern: Pattern,
    /// In the order of [`Action::ALL`].
    pub(super) actions: Vec<Action>,
}

/// The objects that a scope applies to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Pattern {
    /// `*`
    Everything,
    /// `demo`: the bucket and its streams.
    Bucket(BucketId),
    /// `demo/doc-*`, `/orders/*`: streams whose full names begin with this text, including its
    /// slash.
    Prefix(String),
    /// `demo/doc-1`, `/orders/7`
    Stream(StreamName),
}

impl Scope {
    /// Parses `pattern:action[,action…]`. In the pattern, `%XX` encodes a character with a special
    /// meaning: a star, a colon, a comma or a space.
    ///
    /// # Errors
    /// Also fails if the scope is longer than [`SCOPE_BYTES_MAX`] in its encoded form.
    pub fn parse(text: &str) -> Result<Self, BadScope> {
        if text.len() > SCOPE_BYTES_MAX {
            return Err(TOO_LONG);
        }
        let scope = Self::read(text)?.within_limit()?;
        if Self::deleted_bucket(&scope.to_string()).is_some() {
            return Err(BAD_PATTERN);
        }
        Ok(scope)
    }

    /// The text by which a key stores that its scopes have named `bucket`.
    pub(crate) fn for_deleted_bucket(bucket: &BucketId) -> String {
        DELETED_BUCKET.join(bucket.as_str())
    }

    /// The bucket of a text from [`Self::for_deleted_bucket`].
    pub(crate) fn deleted_bucket(text: &str) -> Option<BucketId> {
        let [before, after] = DELETED_BUCKET;
        BucketId::parse(text.strip_prefix(before)?.strip_suffix(after)?).ok()
    }

    /// Parses a stored scope, without the limit of its length.
    pub(crate) fn read(text: &str) -> Result<Self, BadScope> {
        let (pattern, actions) = split_actions(text)?;
        let (pattern, is_prefix) = split_star(pattern)?;
        let name = percent_decode_str(pattern).decode_utf8().map_err(|_no_text| BAD_PATTERN)?;
        Ok(Self { pattern: Pattern::new(&name, is_prefix)?, actions })
    }

    /// The scope for a name or a prefix of names, in which no character has a special meaning.
    pub(super) fn for_name(
        name: &str,
        is_prefix: bool,
        actions: Vec<Action>,
    ) -> Result<Self, BadScope> {
        Self { pattern: Pattern::new(name, is_prefix)?, actions }.within_limit()
    }

    fn within_limit(self) -> Result<Self, BadScope> {
        if self.to_string().len() > SCOPE_BYTES_MAX { Err(TOO_LONG) } else { Ok(self) }
    }

    /// False for a prefix that no valid name begins with.
    pub(super) fn can_match(&self) -> bool {
        match &self.pattern {
            Pattern::Prefix(prefix) => Pattern::new(&format!("{prefix}a"), false).is_ok(),
            _ => true,
        }
    }

    /// Permission to read one stream, which is what a signed link has.
    pub fn to_read(name: StreamName) -> Self {
        Self { pattern: Pattern::Stream(name), actions: vec![Action::Read] }
    }

    /// The bucket that the pattern names, or in which it names streams.
    pub fn bucket(&self) -> Option<BucketId> {
        match &self.pattern {
            Pattern::Everything => None,
            Pattern::Bucket(bucket) => Some(bucket.clone()),
            Pattern::Prefix(prefix) => BucketId::parse(prefix.split_once('/')?.0).ok(),
            Pattern::Stream(name) => Subject::Stream(name).bucket(),
        }
    }

    /// Whether the pattern is `*`.
    pub(crate) fn is_for_everything(&self) -> bool {
        self.pattern == Pattern::Everything
    }

    /// Whether [`Self::bucket`] would return `bucket`, without its allocation.
    fn names(&self, bucket: &BucketId) -> bool {
        self.pattern != Pattern::Everything && !bucket.is_base() && self.pattern.is_within(bucket)
    }

    /// Its text, with `…` in place of the name of a stream or of a prefix of names.
    pub(crate) fn without_names(&self) -> String {
        let text = self.to_string();
        let parts =
            text.split_once('/').and_then(|(bucket, rest)| Some((bucket, rest.rsplit_once(':')?)));
        match parts {
            None | Some((_, ("*", _))) => text,
            Some((bucket, (name, actions))) => {
                format!("{bucket}/…{}:{actions}", if name.ends_with('*') { "*" } else { "" })
            }
        }
    }

    /// Whether the scope allows `action` on `subject`.
    pub fn allows(&self, action: Action, subject: Subject<'_>) -> bool {
        self.includes(action) && self.pattern.covers(subject)
    }

    /// Whether the scope allows `action` on something.
    pub fn includes(&self, action: Action) -> bool {
        self.actions.iter().any(|own| own.includes(action))
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.pattern {
            Pattern::Everything => f.write_str("*")?,
            Pattern::Bucket(bucket) => f.write_str(bucket.as_str())?,
            Pattern::Prefix(prefix) => write!(f, "{}*", utf8_percent_encode(prefix, ESCAPED))?,
            Pattern::Stream(name) => write!(f, "{}", utf8_percent_encode(name.key(), ESCAPED))?,
        }
        for (at, action) in self.actions.iter().enumerate() {
            write!(f, "{}{action}", if at == 0 { ':' } else { ',' })?;
        }
        Ok(())
    }
}

/// Splits a scope into its pattern and its actions.
pub(super) fn split_actions(text: &str) -> Result<(&str, Vec<Action>), BadScope> {
    let fail = |rule| Err(BadScope { rule });
    let Some((pattern, names)) = text.rsplit_once(':') else {
        return fail(
            "a scope must be PATTERN:ACTION[,ACTION...], for example demo/doc-*:read,append",
        );
    };
    let names: Vec<&str> = names.split(',').collect();
    if names.iter().any(|name| Action::ALL.iter().all(|action| action.name() != *name)) {
        return fail(
            "an action must be read, append, create, delete, publish, snapshot, subscribe or admin",
        );
    }
    let named = |action: &Action| names.contains(&action.name());
    Ok((pattern, Action::ALL.into_iter().filter(named).collect()))
}

/// A pattern without the star at its end, and whether it had one.
pub(super) fn split_star(pattern: &str) -> Result<(&str, bool), BadScope> {
    let name = pattern.strip_suffix('*').unwrap_or(pattern);
    if name.contains('*') {
        return Err(BadScope {
            rule: "a star is allowed only at the end of a pattern (%2A is a literal star)",
        });
    }
    Ok((name, name.len() < pattern.len()))
}

impl Pattern {
    /// `name` is percent-decoded.
    fn new(name: &str, is_prefix: bool) -> Result<Self, BadScope> {
        let Some((bucket, local)) = name.split_once('/') else {
            return match BucketId::parse(name) {
                Ok(bucket) if !is_prefix => Ok(Self::Bucket(bucket)),
                _ if is_prefix && name.is_empty() => Ok(Self::Everything),
                _ => Err(BAD_PATTERN),
            };
        };
        let bucket = match bucket {
            "" => BucketId::base(),
            id => BucketId::parse(id).map_err(|_invalid| BAD_PATTERN)?,
        };
        if is_prefix {
            return Ok(Self::Prefix(name.to_owned()));
        }
        let name = if bucket.is_base() {
            StreamName::on_base(name)
        } else {
            StreamName::in_bucket(&bucket, local)
        };
        name.map(Self::Stream).map_err(|_invalid| BAD_PATTERN)
    }

    /// Whether it matches some streams of `bucket`.
    fn is_within(&self, bucket: &BucketId) -> bool {
        match self {
            Self::Everything => true,
            Self::Bucket(own) => own == bucket,
            Self::Prefix(prefix) => prefix.split('/').next() == Some(bucket.as_str()),
            Self::Stream(name) => name.bucket_str() == bucket.as_str(),
        }
    }

    /// Whether it matches all that `other` matches.
    fn contains(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Everything, _) => true,
            (_, Self::Everything) | (Self::Stream(_), Self::Prefix(_)) => false,
            (_, Self::Bucket(bucket)) => self.covers(Subject::Bucket(bucket)),
            (_, Self::Stream(name)) => self.covers(Subject::Stream(name)),
            (Self::Bucket(own), Self::Prefix(_)) => other.is_within(own),
            (Self::Prefix(own), Self::Prefix(prefix)) => prefix.starts_with(own),
        }
    }

    fn covers(&self, subject: Subject<'_>) -> bool {
        match (self, subject) {
            (Self::Everything, _) => true,
            (Self::Bucket(own), Subject::Bucket(bucket) | Subject::Listing(bucket, _)) => {
                own == bucket
            }
            (Self::Bucket(own), Subject::Stream(name)) => {
                let rest = name.key().strip_prefix(own.as_str());
                !own.is_base() && rest.is_some_and(|rest| rest.starts_with('/'))
            }
            (Self::Prefix(prefix), Subject::Stream(name)) => name.key().starts_with(prefix),
            (Self::Prefix(prefix), Subject::Listing(bucket, listed)) => {
                let rest = prefix.strip_prefix(bucket.as_str());
                let rest = rest.and_then(|rest| rest.strip_prefix('/'));
                rest.is_some_and(|rest| listed.starts_with(rest))
            }
            (Self::Stream(own), Subject::Stream(name)) => own == name,
            (_, Subject::Node)
            | (Self::Prefix(_) | Self::Stream(_), Subject::Bucket(_))
            | (Self::Stream(_), Subject::Listing(..)) => false,
        }
    }
}

/// All permissions of a credential.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Scopes(Vec<Scope>);

impl Scopes {
    /// Combines scopes, up to [`SCOPES_MAX`].
    pub fn new(scopes: Vec<Scope>) -> Result<Self, BadScope> {
        if scopes.len() > SCOPES_MAX {
            return Err(BadScope { rule: "a credential must have at most 64 scopes" });
        }
        Ok(Self(scopes))
    }

    /// Parses scopes that are separated by spaces.
    pub fn parse(text: &str) -> Result<Self, BadScope> {
        Self::new(text.split_ascii_whitespace().map(Scope::parse).collect::<Result<_, _>>()?)
    }

    /// Parses the scopes in a text and ignores other words. A token can contain scopes for other
    /// services (RFC 8693 §4.2).
    ///
    /// # Errors
    /// Fails if there are too many.
    pub fn among(text: &str) -> Result<Self, BadScope> {
        let words = text.split_ascii_whitespace();
        Self::new(words.filter_map(|word| Scope::parse(word).ok()).collect())
    }

    /// Permission for everything.
    pub fn all() -> Self {
        Self(vec![Scope { pattern: Pattern::Everything, actions: vec![Action::Admin] }])
    }

    /// The scopes, in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &Scope> {
        self.0.iter()
    }

    /// Whether any scope allows `action` on `subject`.
    pub fn allow(&self, action: Action, subject: Subject<'_>) -> bool {
        self.0.iter().any(|scope| scope.allows(action, subject))
    }

    /// Whether any scope allows `action` on some stream of `bucket`.
    pub fn allow_within(&self, action: Action, bucket: &BucketId) -> bool {
        self.0.iter().any(|scope| scope.includes(action) && scope.pattern.is_within(bucket))
    }

    /// Whether these scopes allow all that `scope` allows in `bucket`.
    pub fn include_within(&self, scope: &Scope, bucket: &BucketId) -> bool {
        if !scope.pattern.is_within(bucket) {
            return true;
        }
        let whole_bucket = Pattern::Bucket(bucket.clone());
        let pattern = if scope.is_for_everything() { &whole_bucket } else { &scope.pattern };
        scope.actions.iter().all(|action| {
            self.0.iter().any(|own| own.includes(*action) && own.pattern.contains(pattern))
        })
    }

    /// Whether any scope allows any action on some stream of `bucket`.
    pub fn touch_within(&self, bucket: &BucketId) -> bool {
        self.0.iter().any(|scope| scope.pattern.is_within(bucket))
    }

    /// Whether any scope names the bucket or something in it.
    pub fn name(&self, bucket: &BucketId) -> bool {
        self.0.iter().any(|scope| scope.names(bucket))
    }

    /// The scopes that do not name the bucket or something in it.
    #[must_use]
    pub fn without(&self, bucket: &BucketId) -> Self {
        let others = self.0.iter().filter(|scope| !scope.names(bucket));
        Self(others.cloned().collect())
    }

    /// Whether any scope allows any action on `subject`. Otherwise the client must not learn
    /// whether it exists.
    pub fn touch(&self, subject: Subject<'_>) -> bool {
        self.0.iter().any(|scope| scope.pattern.covers(subject))
    }
}

/// For scopes that the operator has configured, which do not count towards [`SCOPES_MAX`].
impl Extend<Scope> for Scopes {
    fn extend<I: IntoIterator<Item = Scope>>(&mut self, scopes: I) {
        self.0.extend(scopes);
    }
}

impl fmt::Display for Scopes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, scope) in self.0.iter().enumerate() {
            write!(f, "{}{scope}", if at == 0 { "" } else { " " })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scopes(text: &str) -> Scopes {
        Scopes::parse(text).unwrap()
    }

    fn bucket(id: &str) -> BucketId {
        BucketId::parse(id).unwrap()
    }

    fn stream(key: &str) -> StreamName {
        StreamName::from_stored(key).unwrap()
    }

    fn may(text: &str, action: Action, key: &str) -> bool {
        scopes(text).allow(action, Subject::Stream(&stream(key)))
    }

    #[test]
    fn a_bucket_scope_covers_the_bucket_and_its_streams_only() {
        assert!(may("demo:read", Action::Read, "demo/a"));
        assert!(!may("demo:read", Action::Append, "demo/a"));
        assert!(!may("demo:read", Action::Read, "demo2/a"));
        assert!(!may("demo:read", Action::Read, "/demo/a"));
        let demo = scopes("demo:admin");
        assert!(demo.allow(Action::Admin, Subject::Bucket(&bucket("demo"))));
        assert!(!demo.allow(Action::Admin, Subject::Bucket(&bucket("demo2"))));
        assert!(demo.allow(Action::Read, Subject::Listing(&bucket("demo"), "")));
        assert!(!demo.allow(Action::Read, Subject::Node));
    }

    #[test]
    fn a_prefix_scope_covers_matching_streams_but_not_the_bucket() {
        assert!(may("demo/doc-*:read", Action::Read, "demo/doc-1"));
        assert!(!may("demo/doc-*:read", Action::Read, "demo/dog"));
        assert!(may("/orders/*:append", Action::Append, "/orders/7/a"));
        assert!(!may("/orders/*:append", Action::Append, "/orders2"));
        let prefix = scopes("demo/doc-*:read");
        assert!(!prefix.allow(Action::Read, Subject::Bucket(&bucket("demo"))));
        assert!(prefix.allow(Action::Read, Subject::Listing(&bucket("demo"), "doc-1")));
        assert!(!prefix.allow(Action::Read, Subject::Listing(&bucket("demo"), "doc")));
        assert!(!prefix.allow(Action::Read, Subject::Listing(&bucket("demo2"), "doc-1")));
        let base = scopes("/a*:read");
        assert!(base.allow(Action::Read, Subject::Listing(&BucketId::base(), "ab")));
        assert!(!base.allow(Action::Read, Subject::Listing(&BucketId::base(), "")));
    }

    #[test]
    fn a_deleted_bucket_survives_a_program_that_reads_it_as_a_scope() {
        let stored = Scope::for_deleted_bucket(&bucket("demo"));
        let written_back = Scope::read(&stored).unwrap().to_string();
        assert_eq!(Scope::deleted_bucket(&written_back), Some(bucket("demo")));
        assert!(!Scope::read(&stored).unwrap().can_match());
        assert!(Scope::parse(&stored).is_err() && Scope::parse("%2F../demo*:read").is_err());
    }

    #[test]
    fn a_stream_scope_covers_only_that_stream() {
        assert!(may("demo/a:read", Action::Read, "demo/a"));
        assert!(!may("demo/a:read", Action::Read, "demo/ab"));
        assert!(may("/a/b:read", Action::Read, "/a/b"));
        assert!(!may("/a/b:read", Action::Read, "/a/b/c"));
    }

    #[test]
    fn a_scope_allows_its_action_only_within_its_own_bucket() {
        let (own, other) = (bucket("demo"), bucket("demo2"));
        for reader in ["demo:read", "demo/doc-*:read", "demo/a:read"].map(scopes) {
            assert!(reader.allow_within(Action::Read, &own), "{reader}");
            assert!(!reader.allow_within(Action::Append, &own), "{reader}");
            assert!(!reader.allow_within(Action::Read, &other), "{reader}");
            assert!(reader.touch_within(&own) && !reader.touch_within(&other), "{reader}");
        }
    }

    /// A client without any permission on an object does not learn whether it exists.
    #[test]
    fn a_scope_with_any_action_touches_only_its_own_subject() {
        let reader = scopes("demo/a:read othr:append");
        let (a, b) = (stream("demo/a"), stream("demo/b"));
        assert!(reader.touch(Subject::Stream(&a)) && !reader.touch(Subject::Stream(&b)));
        assert!(reader.touch(Subject::Bucket(&bucket("othr"))));
        assert!(!reader.touch(Subject::Bucket(&bucket("demo"))) && !reader.touch(Subject::Node));
    }

    #[test]
    fn admin_allows_every_action_and_a_star_covers_every_subject() {
        for action in Action::ALL {
            assert!(may("*:admin", action, "/a"));
            assert!(may("demo/*:admin", action, "demo/a"));
            assert!(Scopes::all().allow(action, Subject::Node));
        }
        assert!(!scopes("*:read").allow(Action::Admin, Subject::Node));
    }

    #[test]
    fn snapshot_permission_includes_publish_and_publish_includes_no_other() {
        assert!(may("demo:snapshot", Action::Publish, "demo/a"));
        assert!(may("demo:publish", Action::Publish, "demo/a"));
        for other in Action::ALL.into_iter().filter(|action| *action != Action::Publish) {
            assert!(!may("demo:publish", other, "demo/a"), "{other}");
        }
    }

    #[test]
    fn reserved_characters_in_a_scope_are_percent_encoded() {
        let text = "demo/a%3Ab%2Cc%20d%2A*:read";
        assert!(may(text, Action::Read, "demo/a:b,c d*e"));
        assert!(!may(text, Action::Read, "demo/a:b,c d"));
        assert_eq!(scopes(text).to_string(), text);
    }

    #[test]
    fn a_scope_round_trips_through_its_text() {
        for text in
            ["*:read", "demo:read,append", "demo/a*:publish,snapshot", "/a/b:delete", "/*:create"]
        {
            assert_eq!(Scope::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(
            scopes("demo:append,read,read  *:admin").to_string(),
            "demo:read,append *:admin"
        );
    }

    /// The length limit applies to the encoded form, which is stored.
    #[test]
    fn the_length_limit_of_a_scope_applies_to_its_encoded_form() {
        let scope = |count| format!("demo/{}*:read", "\u{e9}".repeat(count));
        let longest = Scope::parse(&scope(83)).unwrap().to_string();
        assert_eq!(longest.len(), 509);
        assert_eq!(Scope::parse(&longest).unwrap().to_string(), longest);
        assert!(Scope::parse(&scope(84)).is_err());
        let older = Scope::read(&scope(84)).unwrap();
        assert_eq!(Scope::read(&older.to_string()).unwrap(), older);
    }

    #[test]
    fn removing_a_bucket_drops_only_the_scopes_that_name_it() {
        let all =
            "demo:read demo/a:append demo/*:read demo2:read /demo/a:read *:read other/demo:read";
        let left = scopes(all).without(&bucket("demo"));
        assert_eq!(left.to_string(), "demo2:read /demo/a:read *:read other/demo:read");
        assert_eq!(scopes(all).without(&BucketId::base()), scopes(all));
    }

    #[test]
    fn foreign_oauth_scopes_are_ignored() {
        let among = |text: &str| Scopes::among(text).map(|scopes| scopes.to_string());
        assert_eq!(among("openid profile demo:read email api://x/y"), Ok("demo:read".to_owned()));
        assert_eq!(among("openid"), Ok(String::new()));
        assert!(among(&"openid ".repeat(SCOPES_MAX + 1)).is_ok());
        assert!(among(&"demo:read ".repeat(SCOPES_MAX + 1)).is_err());
    }

    #[test]
    fn malformed_scopes_are_refused() {
        let long = format!("demo/{}:read", "x".repeat(SCOPE_BYTES_MAX));
        for bad in [
            "",
            ":",
            "demo",
            "demo:",
            ":read",
            "demo:write",
            "demo:read,",
            "demo*:read",
            "d*:read",
            "*demo:read",
            "demo/a*b:read",
            "demo/..:read",
            "/:read",
            "a/b:read",
            "DEMO:read",
            "demo/%ff:read",
            "//*x:read",
            &long,
        ] {
            assert!(Scope::parse(bad).is_err(), "{bad}");
        }
        assert!(Scopes::parse(&"*:read ".repeat(SCOPES_MAX + 1)).is_err());
    }
}

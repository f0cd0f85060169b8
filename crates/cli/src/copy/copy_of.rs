//! How a copy names its source in `Stream-Copy-Of`: `INCARNATION`, `@PATH` or `INCARNATION@PATH`.

use headwater_core::values::Properties;

const BASE: &str = "/v1/stream/";
/// Stands for [`BASE`] in the header. No path has it.
const SHORT_BASE: &str = "#";
const HEADER_BYTES_MAX: usize = 64;
const HASH_DIGITS: usize = 8;

/// The source of a copy.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CopyOf<'a> {
    pub(crate) incarnation: Option<&'a str>,
    pub(crate) path: Option<SourcePath>,
}

/// The path of a stream on another server: its hash, and as much of it as the header holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SourcePath {
    hash: u32,
    beginning: String,
}

impl<'a> CopyOf<'a> {
    pub(crate) fn of(properties: &'a Properties) -> Self {
        let text = properties.copy_of.as_deref();
        let with_path = text.and_then(|text| {
            let (incarnation, path) = text.split_once('@')?;
            let incarnation = Some(incarnation).filter(|text| !text.is_empty());
            Some(Self { incarnation, path: Some(SourcePath::parse(path)?) })
        });
        with_path.unwrap_or(Self { incarnation: text, path: None })
    }

    /// An incarnation is enough unless it is a number, which two streams of Ursula can share.
    pub(crate) fn text(&self) -> Option<String> {
        let is_ambiguous = self.incarnation.is_none_or(|text| text.parse::<u64>().is_ok());
        let Some(SourcePath { hash, beginning }) = self.path.as_ref().filter(|_| is_ambiguous)
        else {
            return self.incarnation.map(str::to_owned);
        };
        let path = beginning.replace(BASE, SHORT_BASE);
        let text = format!("{}@{hash:0HASH_DIGITS$x}{path}", self.incarnation.unwrap_or_default());
        Some(text.chars().take_while(char::is_ascii_graphic).take(HEADER_BYTES_MAX).collect())
    }
}

impl SourcePath {
    pub(crate) fn of(path: &str) -> Self {
        Self { hash: hash(path), beginning: path.to_owned() }
    }

    /// The whole path, unless it is cut and `other` has another end.
    pub(crate) fn completed_by(&self, other: &Self) -> Option<String> {
        let ends = (0..=other.beginning.len()).rev().filter_map(|at| other.beginning.get(at..));
        ends.map(|end| format!("{}{end}", self.beginning)).find(|path| hash(path) == self.hash)
    }

    /// Whether both lead to one stream. A proxy can add a prefix, but two different prefixes can
    /// stand for two customers.
    pub(crate) fn matches(&self, other: &Self) -> bool {
        let whole = self.completed_by(other);
        self.hash == other.hash
            || self.hash == hash(without_prefix(&other.beginning))
            || whole.is_some_and(|path| hash(without_prefix(&path)) == other.hash)
    }

    /// Whether both are below the same `/v1/stream/`, where each name is another stream.
    pub(crate) fn is_beside(&self, other: &Self) -> bool {
        let root = self.beginning.find(BASE).map(|at| &self.beginning[..at + BASE.len()]);
        root.is_some_and(|root| other.beginning.starts_with(root))
    }

    fn parse(text: &str) -> Option<Self> {
        let (digits, path) = text.split_at_checked(HASH_DIGITS)?;
        let hash = u32::from_str_radix(digits, 16).ok()?;
        let beginning = path.replace(SHORT_BASE, BASE);
        beginning.starts_with('/').then_some(Self { hash, beginning })
    }
}

/// Without `/ds`, or the part before `/v1/stream/`.
fn without_prefix(path: &str) -> &str {
    let after_ds = path.starts_with("/ds/").then_some("/ds".len());
    &path[path.find(BASE).or(after_ds).unwrap_or(0)..]
}

fn hash(text: &str) -> u32 {
    let mut bytes = [0; 4];
    blake3::Hasher::new().update(text.as_bytes()).finalize_xof().fill(&mut bytes);
    u32::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(source: &CopyOf<'_>) -> Properties {
        assert!(source.text().unwrap_or_default().len() <= HEADER_BYTES_MAX);
        Properties { is_imported: true, copy_of: source.text().map(Box::from) }
    }

    #[test]
    fn each_form_fits_into_the_header_and_is_read_back() {
        let path = Some("/api/v1/stream/a@b");
        for (incarnation, path) in [
            (None, None),
            (None, path),
            (Some("18446744073709551615"), path),
            (Some("a-1"), None),
            (Some("alice@example.com"), None),
        ] {
            let source = CopyOf { incarnation, path: path.map(SourcePath::of) };
            assert_eq!(CopyOf::of(&stored(&source)), source);
        }
    }

    #[test]
    fn a_path_of_any_length_is_completed_by_one_with_the_same_end() {
        for name in (0..80).map(|len| "n".repeat(len) + "ü") {
            let path = format!("/v1/stream/alice/{name}");
            let source = CopyOf { incarnation: Some("7"), path: Some(SourcePath::of(&path)) };
            let known = CopyOf::of(&stored(&source)).path.unwrap();
            assert_eq!(known.completed_by(&SourcePath::of(&format!("/bob/{name}"))), Some(path));
            assert_eq!(known.completed_by(&SourcePath::of("/other")), None);
        }
    }

    #[test]
    fn a_path_matches_itself_behind_a_prefix() {
        for (first, second, is_same) in [
            ("/alice/inbox", "/alice/inbox", true),
            ("/alice/inbox", "/ds/alice/inbox", true),
            ("/api/v1/stream/a", "/v1/stream/a", true),
            ("/alice/inbox", "/bob/inbox", false),
            ("/inbox", "/bob/inbox", false),
            ("/alice/v1/stream/a", "/bob/v1/stream/a", false),
            ("/v1/stream/a/b", "/v1/stream/a%2Fb", false),
        ] {
            assert_eq!(SourcePath::of(first).matches(&SourcePath::of(second)), is_same, "{second}");
        }
    }
}

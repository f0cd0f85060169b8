//! How a copy names its source in `Stream-Copy-Of`: `INCARNATION`, `@PATH` or `INCARNATION@PATH`.

use derive_more::Display;
use headwater_core::values::Properties;

/// The source of a copy.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct CopyOf<'a> {
    pub(crate) incarnation: Option<&'a str>,
    pub(crate) path: Option<SourcePath>,
}

/// The hashed path of a stream on another server. The path itself may not fit into the header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{prefix:x}.{name:x}")]
pub(crate) struct SourcePath {
    /// `/ds`, or the part before `/v1/stream/`.
    prefix: u64,
    name: u64,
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
        match (self.incarnation, self.path) {
            (None, Some(path)) => Some(format!("@{path}")),
            (Some(number), Some(path)) if number.parse::<u64>().is_ok() => {
                Some(format!("{number}@{path}"))
            }
            (incarnation, _) => incarnation.map(str::to_owned),
        }
    }
}

impl SourcePath {
    pub(crate) fn of(path: &str) -> Self {
        let after_ds = path.starts_with("/ds/").then_some("/ds".len());
        let (prefix, name) = path.split_at(path.find("/v1/stream/").or(after_ds).unwrap_or(0));
        Self { prefix: hash(prefix), name: hash(name) }
    }

    /// Whether both lead to one stream. A proxy can add a prefix, but two different prefixes can
    /// stand for two customers.
    pub(crate) fn matches(self, other: Self) -> bool {
        let lacks_prefix = [self.prefix, other.prefix].contains(&hash(""));
        self.name == other.name && (self.prefix == other.prefix || lacks_prefix)
    }

    fn parse(text: &str) -> Option<Self> {
        let (prefix, name) = text.split_once('.')?;
        let number = |digits| u64::from_str_radix(digits, 16).ok();
        Some(Self { prefix: number(prefix)?, name: number(name)? })
    }
}

fn hash(text: &str) -> u64 {
    let mut bytes = [0; 8];
    blake3::Hasher::new().update(text.as_bytes()).finalize_xof().fill(&mut bytes);
    u64::from_be_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_fits_into_the_header_and_is_read_back() {
        let path = Some(SourcePath { prefix: u64::MAX, name: u64::MAX });
        for (incarnation, path) in [
            (None, None),
            (None, path),
            (Some("18446744073709551615"), path),
            (Some("a-1"), None),
            (Some("alice@example.com"), None),
        ] {
            let source = CopyOf { incarnation, path };
            assert!(source.text().unwrap_or_default().len() <= 64);
            let properties =
                Properties { is_imported: true, copy_of: source.text().map(Box::from) };
            assert_eq!(CopyOf::of(&properties), source);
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
            assert_eq!(SourcePath::of(first).matches(SourcePath::of(second)), is_same, "{second}");
        }
    }
}

//! Content codings: the compression that a client prefers (RFC 9110 §12.5.3), and types that are
//! not worth compressing.

use crate::content::ContentType;
use crate::wire::list;

/// The compression of an answer's body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Coding {
    /// No compression.
    Identity,
    /// gzip (RFC 1952).
    Gzip,
    /// Zstandard (RFC 8878).
    Zstd,
}

/// The content codings in `Accept-Encoding`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Accepted {
    /// The supported coding that the client prefers.
    pub best: Coding,
    /// Whether the client accepts uncompressed bodies. It also gets them if it accepts no supported
    /// coding.
    pub identity: bool,
}

/// The maximum number of elements in a request. Further ones are ignored.
const ELEMENTS_MAX: usize = 32;

impl Coding {
    /// The coding's name in headers. `None` for uncompressed bodies.
    pub fn name(self) -> Option<&'static str> {
        match self {
            Self::Identity => None,
            Self::Gzip => Some("gzip"),
            Self::Zstd => Some("zstd"),
        }
    }
}

impl Accepted {
    /// Parses the lines of `Accept-Encoding`. At equal quality, zstd is preferred to gzip, because
    /// it costs both sides less. Identity comes last, unless it has a quality of its own.
    pub fn read<'a>(lines: impl IntoIterator<Item = &'a str>) -> Self {
        let (mut gzip, mut zstd, mut identity, mut others) = (None, None, None, None);
        let elements = lines.into_iter().flat_map(|line| list::elements(line, b','));
        for element in elements.take(ELEMENTS_MAX) {
            let Some((name, quality)) = list::weighted(element) else { continue };
            let listed = match name {
                "*" => &mut others,
                name if name.eq_ignore_ascii_case("gzip") => &mut gzip,
                // The old name of gzip (RFC 9110 §8.4.1.3).
                name if name.eq_ignore_ascii_case("x-gzip") => &mut gzip,
                name if name.eq_ignore_ascii_case("zstd") => &mut zstd,
                name if name.eq_ignore_ascii_case("identity") => &mut identity,
                _ => continue,
            };
            // If a coding is named twice, the first one counts.
            listed.get_or_insert(quality);
        }
        let quality = |listed: Option<u16>| listed.or(others).unwrap_or(0);
        let (gzip, zstd) = (quality(gzip), quality(zstd));
        let takes_identity = identity.or(others.filter(|quality| *quality == 0)) != Some(0);
        let least = if takes_identity { identity.unwrap_or(0) } else { 0 };
        let best = if zstd > 0 && zstd >= gzip && zstd >= least {
            Coding::Zstd
        } else if gzip > 0 && gzip >= least {
            Coding::Gzip
        } else {
            Coding::Identity
        };
        Self { best, identity: takes_identity }
    }
}

/// Media types whose data are already compressed. Compressing them again takes time and saves
/// nothing.
const COMPRESSED: [&str; 14] = [
    "application/gzip",
    "application/java-archive",
    "application/vnd.rar",
    "application/x-7z-compressed",
    "application/x-brotli",
    "application/x-bzip2",
    "application/x-gzip",
    "application/x-rar-compressed",
    "application/x-xz",
    "application/x-zip-compressed",
    "application/zip",
    "application/zstd",
    "font/woff",
    "font/woff2",
];

/// Whether data of this type are already compressed.
pub fn is_compressed(content: &ContentType) -> bool {
    // Most streams have one of the constant types, and none of these is compressed.
    if content.is_static() {
        return false;
    }
    let media = content.as_str().split(';').next().unwrap_or_default().trim_ascii_end();
    let is = |other: &str| media.eq_ignore_ascii_case(other);
    let begins =
        |kind: &str| media.get(..kind.len()).is_some_and(|front| front.eq_ignore_ascii_case(kind));
    // These image and audio formats are not compressed.
    let plain = is("image/svg+xml") || is("image/bmp") || is("audio/wav") || is("audio/x-wav");
    let media_kind = begins("image/") || begins("video/") || begins("audio/");
    (media_kind && !plain) || COMPRESSED.iter().any(|compressed| is(compressed))
}

#[cfg(test)]
mod tests {
    use super::Coding::{Gzip, Identity, Zstd};
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn the_choice_follows_quality_and_ties_go_to_zstd() {
        for (lines, best, identity) in [
            (&[][..], Identity, true),
            (&[""], Identity, true),
            (&["gzip"], Gzip, true),
            (&["X-Gzip"], Gzip, true),
            (&["gzip, deflate, br"], Gzip, true),
            (&["gzip, deflate, br, zstd"], Zstd, true),
            (&["gzip", "zstd;q=0.9"], Gzip, true),
            (&["gzip;q=0.5, zstd;q=0.5"], Zstd, true),
            (&["ZSTD"], Zstd, true),
            (&["*"], Zstd, true),
            (&["*;q=0.1"], Zstd, true),
            (&["zstd;q=0, *"], Gzip, true),
            (&["*;q=0"], Identity, false),
            (&["gzip, *;q=0"], Gzip, false),
            (&["identity, *;q=0"], Identity, true),
            (&["gzip, identity;q=0"], Gzip, false),
            (&["identity;q=0"], Identity, false),
            (&["gzip;q=0"], Identity, true),
            (&["gzip;q=0.0, zstd;q=0.000"], Identity, true),
            (&["identity, gzip;q=0.5"], Identity, true),
            (&["identity;q=0.5, gzip;q=0.5"], Gzip, true),
            (&["identity;q=0.5, gzip;q=0.499"], Identity, true),
            (&["gzip;q=2"], Identity, true),
            (&["gzip;q="], Identity, true),
            (&["br, deflate"], Identity, true),
            (&["gzip;q=0, gzip"], Identity, true),
            (&["gzip;x=1;q=0.5"], Gzip, true),
        ] {
            let accepted = Accepted::read(lines.iter().copied());
            assert_eq!(accepted, Accepted { best, identity }, "{lines:?}");
        }
    }

    #[test]
    fn compressed_media_and_archive_types_are_recognised() {
        for (content, expected) in [
            ("image/png", true),
            ("IMAGE/PNG; x=y", true),
            ("image/svg+xml", false),
            ("video/mp4", true),
            ("audio/ogg", true),
            ("audio/wav", false),
            ("application/zip", true),
            ("application/gzip", true),
            ("application/zipper", false),
            ("application/octet-stream", false),
            ("application/json", false),
            ("text/plain", false),
        ] {
            let content = ContentType::parse(content).unwrap();
            assert_eq!(is_compressed(&content), expected, "{content:?}");
        }
    }

    proptest! {
        #[test]
        fn an_arbitrary_accept_encoding_selects_a_coding(text in ".*") {
            let accepted = Accepted::read([text.as_str()]);
            prop_assert_eq!(accepted.best.name().is_none(), accepted.best == Identity);
        }
    }
}

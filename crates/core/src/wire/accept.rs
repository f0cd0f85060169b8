//! Content negotiation for reads: the representation that `Accept` prefers
//! (`protocol.md` §18.3; RFC 9110 §12.5.1).

use smallvec::SmallVec;

use crate::wire::list;

/// The representations of messages. Streams that are not JSON have only the first and the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Representation {
    /// One JSON array, with the stream's own content type.
    Array,
    /// The array, with the offsets of State Protocol events. A setting selects it.
    ArrayWithOffsets,
    /// One message per line.
    Ndjson,
    /// One `{"record":n,"value":…}` per line.
    RecordNdjson,
    /// Each message behind its length, as in a batch.
    Frames,
}

impl Representation {
    /// Those that `Accept` selects. At equal quality, the first one is chosen.
    pub(super) const ALL: [Self; 4] = [Self::Array, Self::Ndjson, Self::RecordNdjson, Self::Frames];

    /// The media type that selects this representation. It is also the content type of the answer,
    /// except for arrays: they have the content type of the stream.
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Array | Self::ArrayWithOffsets => "application/json",
            Self::Ndjson => "application/x-ndjson",
            Self::RecordNdjson => "application/vnd.durable-stream-records+ndjson",
            Self::Frames => "application/vnd.headwater.frames",
        }
    }

    /// The representation with the highest quality in the `Accept` header, which is passed line by
    /// line. At equal quality, the array is chosen before the others, and NDJSON without records
    /// before that with them. The array is also chosen without the header, and if the client
    /// accepts none.
    pub fn choose<'a>(accept: impl IntoIterator<Item = &'a str>) -> Self {
        let ranges: SmallVec<[Range<'a>; 4]> = accept
            .into_iter()
            .flat_map(|line| list::elements(line, b','))
            .filter_map(Range::parse)
            .take(RANGES_MAX)
            .collect();
        let mut best = (Self::Array, 0);
        for form in Self::ALL {
            let matching = ranges
                .iter()
                .filter_map(|range| Some((range.specificity(form.media_type())?, range.quality)));
            // The most specific range decides. Among equally specific ones, the highest quality
            // counts.
            let quality = matching.max().map_or(0, |(_, quality)| quality);
            if quality > best.1 {
                best = (form, quality);
            }
        }
        best.0
    }
}

/// The maximum number of media ranges in a request. Further ones are ignored.
const RANGES_MAX: usize = 64;

/// A media range and its quality in thousandths. Other parameters than `q` are ignored.
struct Range<'a> {
    media: &'a str,
    quality: u16,
}

impl<'a> Range<'a> {
    /// `None` if the quality is malformed. The range is then ignored.
    fn parse(element: &'a str) -> Option<Self> {
        let (media, quality) = list::weighted(element)?;
        Some(Self { media, quality })
    }

    /// How specifically the range matches `media_type`. `None` if it does not match.
    fn specificity(&self, media_type: &str) -> Option<usize> {
        ["*/*", "application/*", media_type]
            .iter()
            .position(|it| self.media.eq_ignore_ascii_case(it))
    }
}

#[cfg(test)]
mod tests {
    use super::Representation::{Array, Ndjson, RecordNdjson};
    use super::*;
    use proptest::prelude::*;

    const RECORDS: &str = "application/vnd.durable-stream-records+ndjson";

    #[test]
    fn the_choice_follows_quality_and_the_array_wins_ties() {
        for (accept, expected) in [
            ("", Array),
            ("*/*", Array),
            ("application/*", Array),
            ("text/html", Array),
            ("application/json", Array),
            ("application/x-ndjson", Ndjson),
            ("Application/X-NDJSON; charset=utf-8", Ndjson),
            (RECORDS, RecordNdjson),
            ("application/x-ndjson, application/json", Array),
            ("application/x-ndjson, */*", Array),
            ("application/x-ndjson, */*;q=0.9", Ndjson),
            ("application/json;q=0.5, application/x-ndjson;q=0.501", Ndjson),
            ("application/json;q=0.5, application/x-ndjson;q=0.499", Array),
            ("application/json;q=0, */*", Ndjson),
            ("application/json;q=0", Array),
            ("application/x-ndjson;q=0, */*;q=0.1", Array),
            ("application/x-ndjson;q=2", Array),
            ("application/x-ndjson;q=0.1234", Array),
            ("application/x-ndjson;Q=1.000", Ndjson),
            ("application/x-ndjson;note=\"a,b;q=0\"", Ndjson),
        ] {
            assert_eq!(Representation::choose([accept]), expected, "{accept}");
        }
        let lines = format!("{RECORDS};q=0.4, application/x-ndjson;q=0.4");
        assert_eq!(Representation::choose([lines.as_str()]), Ndjson);
    }

    #[test]
    fn several_accept_lines_are_one_list() {
        assert_eq!(Representation::choose([]), Array);
        let lines = ["application/json;q=0.2", "application/x-ndjson;q=0.3"];
        assert_eq!(Representation::choose(lines), Ndjson);
    }

    proptest! {
        #[test]
        fn an_arbitrary_accept_header_never_panics(text in ".*") {
            Representation::choose([text.as_str()]);
        }
    }
}

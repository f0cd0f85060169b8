//! Finds a text, and the parts of it, in one buffer.
//!
//! A *window* is any [`PART_BYTES_MIN`] bytes in a row of the text. A *part* is a run of windows
//! that overlap in the buffer. Most bytes are in no window, so the search looks only at a sample
//! every few bytes. The samples are so close that each window contains one.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use memchr::memmem::Finder;

/// Shorter parts of a text occur by chance.
pub(super) const PART_BYTES_MIN: usize = 12;

const SAMPLE_BYTES: usize = size_of::<u64>();
const SAMPLE_STEP: usize = PART_BYTES_MIN - SAMPLE_BYTES + 1;
/// An odd number with irregular bits. The upper bits of a product with it are a hash.
const HASH_FACTOR: u64 = 0x9e37_79b9_7f4a_7c15;
/// What JSON can have between its strings.
const OUTSIDE_OF_STRINGS: &str = "{}[]:, \t\r\n0123456789+-.eE true false null";

/// The numbers of the windows that a search has found.
pub(super) type Windows = BTreeSet<usize>;

/// A text that is not empty, prepared for searches.
pub(crate) struct Pattern {
    spellings: Vec<Finder<'static>>,
    windows: HashMap<Vec<u8>, usize>,
    /// Has one bit set for each sample that the text contains. Its length is a power of two.
    samples: Vec<u64>,
    can_be_outside_of_strings: bool,
}

impl Pattern {
    /// An editor may have changed the line breaks of `text`, so they match both LF and CRLF.
    pub(crate) fn new(text: &str) -> Self {
        let with_lf = text.replace("\r\n", "\n");
        let spellings = BTreeSet::from([with_lf.replace('\n', "\r\n"), with_lf, text.to_owned()]);
        let mut pattern = Self {
            spellings: spellings.iter().map(|it| Finder::new(it).into_owned()).collect(),
            windows: HashMap::new(),
            samples: vec![0; (4 * text.len()).next_power_of_two()],
            can_be_outside_of_strings: text.contains('"')
                || text.chars().all(|character| OUTSIDE_OF_STRINGS.contains(character)),
        };
        for spelling in spellings.iter().map(String::as_bytes) {
            // One repeated byte tells nothing: it is an indentation, or what a redaction has left.
            let is_varied = |window: &&[u8]| window.iter().any(|byte| *byte != window[0]);
            for window in spelling.windows(PART_BYTES_MIN).filter(is_varied) {
                let number = pattern.windows.len();
                pattern.windows.entry(window.to_vec()).or_insert(number);
            }
            for sample in spelling.windows(SAMPLE_BYTES).filter_map(<[u8]>::first_chunk) {
                let (word, bit) = pattern.place_of(*sample);
                pattern.samples[word] |= bit;
            }
        }
        pattern
    }

    pub(super) fn spellings(&self) -> &[Finder<'static>] {
        &self.spellings
    }

    /// Whether valid JSON can have the text elsewhere than inside one string.
    pub(super) fn can_be_outside_of_strings(&self) -> bool {
        self.can_be_outside_of_strings
    }

    pub(crate) fn contains(&self, byte: u8) -> bool {
        self.texts().any(|text| text.contains(&byte))
    }

    /// The length of the shortest match or part.
    pub(super) fn shortest_match(&self) -> usize {
        self.texts().map(<[u8]>::len).fold(PART_BYTES_MIN, usize::min)
    }

    pub(super) fn longest_match(&self) -> usize {
        self.texts().map(<[u8]>::len).fold(0, usize::max)
    }

    /// The matches of the whole text, also those that overlap.
    pub(super) fn find_whole(&self, bytes: &[u8]) -> impl Iterator<Item = Range<usize>> {
        self.spellings.iter().flat_map(move |finder| {
            let mut from = 0;
            std::iter::from_fn(move || {
                let start = from + finder.find(&bytes[from..])?;
                from = start + 1;
                Some(start..start + finder.needle().len())
            })
        })
    }

    /// The first position from which the rest of `bytes` is the beginning of the text.
    pub(super) fn beginning(&self, bytes: &[u8]) -> Option<usize> {
        let beginning_of = |text: &[u8]| {
            let earliest = bytes.len().saturating_sub(text.len() - 1);
            let starts = memchr::memchr_iter(text[0], &bytes[earliest..]);
            starts.map(|at| earliest + at).find(|start| text.starts_with(&bytes[*start..]))
        };
        self.texts().filter_map(beginning_of).min()
    }

    /// The parts in `bytes`, as whole characters. Their windows are added to `found`.
    pub(super) fn find_parts(&self, bytes: &[u8], found: &mut Windows) -> Vec<Range<usize>> {
        let (mut parts, mut at) = (Vec::<Range<usize>>::new(), 0);
        while let Some(sample) = bytes.get(at..).and_then(<[u8]>::first_chunk) {
            let (word, bit) = self.place_of(*sample);
            if self.samples[word] & bit != 0 {
                for start in at.saturating_sub(SAMPLE_STEP - 1)..=at {
                    let end = start + PART_BYTES_MIN;
                    let number = bytes.get(start..end).and_then(|window| self.windows.get(window));
                    let Some(number) = number else { continue };
                    found.insert(*number);
                    match parts.last_mut() {
                        Some(last) if start < last.end => last.end = end,
                        _ => parts.push(start..end),
                    }
                }
            }
            at += SAMPLE_STEP;
        }
        for part in &mut parts {
            let is_continuation = |byte: &&u8| byte.leading_ones() == 1;
            part.start += bytes[part.clone()].iter().take_while(is_continuation).count();
            if let Err(error) = str::from_utf8(&bytes[part.clone()]) {
                part.end = part.start + error.valid_up_to();
            }
        }
        parts
    }

    /// How much of the text the windows in `found` cover together, in percent, rounded down.
    pub(super) fn percent_covered(&self, found: &Windows) -> usize {
        if found.is_empty() {
            return 0;
        }
        let percent_of = |text: &[u8]| {
            let (mut covered, mut covered_end) = (0, 0);
            for (start, window) in text.windows(PART_BYTES_MIN).enumerate() {
                if self.windows.get(window).is_some_and(|number| found.contains(number)) {
                    covered += start + PART_BYTES_MIN - start.max(covered_end);
                    covered_end = start + PART_BYTES_MIN;
                }
            }
            100 * covered / text.len()
        };
        self.texts().map(percent_of).fold(0, usize::max)
    }

    fn texts(&self) -> impl Iterator<Item = &[u8]> {
        self.spellings.iter().map(Finder::needle)
    }

    /// The word and the bit of `sample` in `samples`.
    fn place_of(&self, sample: [u8; SAMPLE_BYTES]) -> (usize, u64) {
        let hash = u64::from_le_bytes(sample).wrapping_mul(HASH_FACTOR);
        let word = usize::try_from(hash >> 40).unwrap_or(0) & (self.samples.len() - 1);
        (word, 1 << (hash >> 58))
    }
}

//! Finds the strings of a JSON text with their paths, and decodes them piece by piece.
//!
//! No parser of JSON tells where each decoded character is stored. This one checks nothing, since
//! the server has done that. For a text that is not JSON, its results mean nothing.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::pattern::Piece;

/// Stands for half of a surrogate pair. UTF-8 lacks this byte, so it matches no text.
const HALF_PAIR: u8 = 0xff;
/// Begins an index in a path. UTF-8 lacks this byte too, so no name of a member equals an index.
const INDEX_MARK: u8 = 0xfe;

/// A string of a JSON text.
pub(super) struct Text {
    /// The bytes between the quotes.
    pub(super) content: Range<usize>,
    /// `None` for the name of a member.
    pub(super) path: Option<Path>,
    has_escapes: bool,
}

/// The hashes of the way from the root to a value.
#[derive(Clone, Copy, Default)]
pub(super) struct Path {
    /// It joins the tokens in `["delta","a"]` and `["delta","b"]`.
    pub(super) exact: u64,
    /// It is the same for all elements of an array, and so joins the tokens in `["a","b"]`.
    pub(super) without_indexes: u64,
}

/// Keeps its memory from one JSON text to the next.
#[derive(Default)]
pub(super) struct Walker {
    /// The containers around the current one.
    outer: Vec<Container>,
    name: Vec<u8>,
}

/// An open array or object, or the root, with its own path.
#[derive(Clone, Copy)]
enum Container {
    Root,
    Array {
        path: Path,
        index: u64,
    },
    /// `member` is `None` before a name.
    Object {
        path: Path,
        member: Option<Path>,
    },
}

impl Walker {
    pub(super) fn each_string(&mut self, json: &[u8], mut each: impl FnMut(&Text)) {
        self.outer.clear();
        let (mut container, mut at) = (Container::Root, 0);
        while let Some(byte) = json.get(at) {
            at += 1;
            match byte {
                b'"' => {
                    let text = Text::at(json, at, container.path_of_value());
                    at = text.content.end + 1;
                    if let Container::Object { path, member: member @ None } = &mut container {
                        *member = Some(path.member(self.decode_name(json, &text)));
                    }
                    each(&text);
                }
                b'[' | b'{' => {
                    let path = container.path_of_value().unwrap_or_default();
                    self.outer.push(container);
                    container = match byte {
                        b'[' => Container::Array { path, index: 0 },
                        _ => Container::Object { path, member: None },
                    };
                }
                b']' | b'}' => container = self.outer.pop().unwrap_or(Container::Root),
                b',' => match &mut container {
                    Container::Array { index, .. } => *index += 1,
                    Container::Object { member, .. } => *member = None,
                    Container::Root => {}
                },
                _ => {}
            }
        }
    }

    fn decode_name<'a>(&'a mut self, json: &'a [u8], name: &Text) -> &'a [u8] {
        if !name.has_escapes {
            return &json[name.content.clone()];
        }
        self.name.clear();
        name.each_piece(0, json, |piece| self.name.extend_from_slice(piece.bytes()));
        &self.name
    }
}

impl Container {
    /// The path of the next value, or `None` if the name of a member comes next.
    fn path_of_value(&self) -> Option<Path> {
        match self {
            Self::Root => Some(Path::default()),
            Self::Array { path, index } => Some(path.element(*index)),
            Self::Object { member, .. } => *member,
        }
    }
}

impl Path {
    fn member(self, name: &[u8]) -> Self {
        let exact = xxh3_64_with_seed(name, self.exact);
        if self.without_indexes == self.exact {
            return Self { exact, without_indexes: exact };
        }
        Self { exact, without_indexes: xxh3_64_with_seed(name, self.without_indexes) }
    }

    fn element(self, index: u64) -> Self {
        let mut step = [INDEX_MARK; 9];
        step[1..].copy_from_slice(&index.to_le_bytes());
        Self {
            exact: xxh3_64_with_seed(&step, self.exact),
            without_indexes: xxh3_64_with_seed(&step[..1], self.without_indexes),
        }
    }
}

impl Text {
    /// The string whose content begins at `start`.
    fn at(json: &[u8], start: usize, path: Option<Path>) -> Self {
        let (mut end, mut has_escapes) = (start, false);
        loop {
            end += memchr::memchr2(b'"', b'\\', &json[end..]).unwrap_or(json.len() - end);
            if json.get(end) != Some(&b'\\') {
                return Self { content: start..end, path, has_escapes };
            }
            (end, has_escapes) = (json.len().min(end + 2), true);
        }
    }

    /// Calls `each` with each escape, and with the bytes between them. `json` begins at `offset`.
    pub(super) fn each_piece(&self, offset: u64, json: &[u8], mut each: impl FnMut(&Piece<'_>)) {
        let mut rest = &json[self.content.clone()];
        let mut offset = offset + self.content.start as u64;
        while self.has_escapes
            && let Some(literal_len) = memchr::memchr(b'\\', rest)
        {
            each(&Piece::literal(offset, &rest[..literal_len]));
            let (character, len) = unescape(&rest[literal_len..]);
            let mut buffer = [HALF_PAIR; 4];
            let decoded_len = character.map_or(1, |it| it.encode_utf8(&mut buffer).len());
            let start = offset + literal_len as u64;
            offset = start + len as u64;
            each(&Piece::new(start..offset, &buffer[..decoded_len]));
            rest = rest.get(literal_len + len..).unwrap_or_default();
        }
        each(&Piece::literal(offset, rest));
    }
}

/// The character of the escape at the beginning of `text`, and the length of that escape.
fn unescape(text: &[u8]) -> (Option<char>, usize) {
    let unit_at = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(b"\\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    if let Some(decoded) = char::decode_utf16([0, 6].into_iter().map_while(unit_at)).next() {
        let character = decoded.ok();
        return (character, 6 * character.map_or(1, char::len_utf16));
    }
    let character = text.get(1).map(|letter| match letter {
        b'b' => '\u{8}',
        b'f' => '\u{c}',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        other => char::from(*other),
    });
    (character, 2)
}

//! Finds the strings of a JSON text, with their paths and the ids beside them.
//!
//! No parser of JSON tells where each string is stored. This one checks nothing, and skips what it
//! does not know. So it also finds the JSON in a line such as `data: {"text":"a"}`.

use std::ops::Range;

use headwater_core::json::plain_len;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::escapes::Decoded;

/// Begins an index in a path. UTF-8 lacks this byte, so no name of a member equals an index.
const INDEX_MARK: u8 = 0xfe;
/// The members that tell apart the tokens of texts or tool calls that alternate.
const ID_NAMES: [&[u8]; 2] = [b"id", b"toolCallId"];
/// The member that tells apart the choices or content blocks of a model. Unlike an id, it is not
/// beside their tokens, but in an object around them.
const INDEX_NAME: &[u8] = b"index";
/// A text with more strings is no token, so its later strings are not joined by an index.
const INDEXED_MAX: usize = 1_000;
/// Limits the memory for a line that only opens containers. Deeper strings get other paths.
const DEPTH_MAX: usize = 10_000;

/// What a string is in its JSON text.
#[derive(Clone, Copy)]
pub(super) enum Role {
    /// The name of a member.
    Name,
    Value(Path),
    /// A value once more, at the end of an object with an id, or of a text with an index around
    /// it. The hash covers its path, and that id or all such indexes.
    BesideId(u64),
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
    /// The strings that are members of the open objects, each with the hash of its path.
    members: Vec<(Range<usize>, u64)>,
    /// The hashes of the ids of the open objects.
    ids: Vec<u64>,
    /// The strings that are members of any object so far.
    nested: Vec<Nested>,
}

struct Nested {
    content: Range<usize>,
    /// The hash of its path, and of the indexes of the closed objects around it.
    hash: u64,
    has_index: bool,
}

/// An open array or object, or the root, with its own path.
#[derive(Clone, Copy)]
enum Container {
    Root,
    Array { path: Path, index: u64 },
    Object(Object),
}

#[derive(Clone, Copy)]
struct Object {
    path: Path,
    /// The path of the current member, and whether that is an id. It is `None` before a name.
    member: Option<(Path, bool)>,
    /// Where its entries begin in the walker's lists.
    first_member: usize,
    first_id: usize,
    first_nested: usize,
    /// The hash of its member [`INDEX_NAME`].
    index: Option<u64>,
}

impl Walker {
    /// Calls `each` with the bytes between the quotes of each string.
    pub(super) fn each_string(&mut self, json: &[u8], mut each: impl FnMut(&Range<usize>, Role)) {
        self.outer.clear();
        self.members.clear();
        self.ids.clear();
        self.nested.clear();
        let (mut container, mut at) = (Container::Root, 0);
        while let Some(byte) = json.get(at) {
            at += 1;
            match byte {
                b'"' => {
                    let (content, has_escapes) = string_at(json, at);
                    at = content.end + 1;
                    if matches!(container, Container::Root) && json.get(at) == Some(&b':') {
                        // This is a line of an object that is printed on several lines.
                        container = self.object(Path::default());
                    }
                    let role = self.add_string(&mut container, json, &content, has_escapes);
                    each(&content, role);
                }
                b'[' | b'{' => {
                    let path = container.path_of_value();
                    if self.outer.len() < DEPTH_MAX {
                        self.outer.push(container);
                    }
                    container = match byte {
                        b'[' => Container::Array { path, index: 0 },
                        _ => self.object(path),
                    };
                }
                b']' | b'}' => {
                    if let Container::Object(object) = &container {
                        self.close(object, &mut each);
                    }
                    container = self.outer.pop().unwrap_or(Container::Root);
                }
                b',' => match &mut container {
                    Container::Array { index, .. } => *index += 1,
                    Container::Object(object) => object.member = None,
                    Container::Root => {}
                },
                _ => {}
            }
        }
        for nested in self.nested.iter().filter(|nested| nested.has_index) {
            each(&nested.content, Role::BesideId(nested.hash));
        }
    }

    fn object(&self, path: Path) -> Container {
        let (first_member, first_id) = (self.members.len(), self.ids.len());
        let (member, first_nested, index) = (None, self.nested.len(), None);
        Container::Object(Object { path, member, first_member, first_id, first_nested, index })
    }

    #[inline(always)]
    fn add_string(
        &mut self,
        container: &mut Container,
        json: &[u8],
        content: &Range<usize>,
        has_escapes: bool,
    ) -> Role {
        let Container::Object(object) = container else {
            return Role::Value(container.path_of_value());
        };
        if let Some((path, is_id)) = object.member {
            if !is_id {
                self.members.push((content.clone(), path.without_indexes));
            }
            if self.nested.len() < INDEXED_MAX {
                let (content, hash) = (content.clone(), path.without_indexes);
                self.nested.push(Nested { content, hash, has_index: false });
            }
            return Role::Value(path);
        }
        let stored = &json[content.clone()];
        let decoded = if has_escapes { Decoded::of_json(stored) } else { None };
        let name = decoded.as_ref().map_or(stored, |decoded| &decoded.bytes);
        let (path, is_id) = (object.path.member(name), ID_NAMES.contains(&name));
        if is_id || name == INDEX_NAME {
            let value = xxh3_64_with_seed(value_after(json, content.end + 1), path.without_indexes);
            if is_id {
                self.ids.push(value);
            } else {
                object.index = Some(value);
            }
        }
        object.member = Some((path, is_id));
        Role::Name
    }

    /// An id can follow the strings that it belongs to, so they wait for the end of their object.
    fn close(&mut self, object: &Object, each: &mut impl FnMut(&Range<usize>, Role)) {
        for id in self.ids.iter().skip(object.first_id).take(ID_NAMES.len()) {
            for (content, path) in self.members.iter().skip(object.first_member) {
                each(content, Role::BesideId(id ^ path.rotate_left(1)));
            }
        }
        if let Some(index) = object.index {
            for nested in self.nested.iter_mut().skip(object.first_nested) {
                (nested.hash, nested.has_index) = (index ^ nested.hash.rotate_left(1), true);
            }
        }
        self.members.truncate(object.first_member);
        self.ids.truncate(object.first_id);
    }
}

impl Container {
    fn path_of_value(&self) -> Path {
        match self {
            Self::Root => Path::default(),
            Self::Array { path, index } => path.element(*index),
            Self::Object(object) => object.member.map_or(object.path, |(path, _)| path),
        }
    }
}

impl Path {
    #[inline(always)]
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

/// The content of the string that begins at `start`, and whether it has escapes.
#[inline(always)]
fn string_at(json: &[u8], start: usize) -> (Range<usize>, bool) {
    let end = start + plain_len(&json[start..]);
    if json.get(end) == Some(&b'"') { (start..end, false) } else { any_string_at(json, start) }
}

/// Like [`string_at`], also for a string with escapes or control characters, or without an end.
#[inline(never)]
fn any_string_at(json: &[u8], start: usize) -> (Range<usize>, bool) {
    let (mut end, mut has_escapes) = (start, false);
    loop {
        end += memchr::memchr2(b'"', b'\\', &json[end..]).unwrap_or(json.len() - end);
        if json.get(end) != Some(&b'\\') {
            return (start..end, has_escapes);
        }
        (end, has_escapes) = (json.len().min(end + 2), true);
    }
}

/// The string or the number that follows the name of a member, which ends before `at`.
fn value_after(json: &[u8], at: usize) -> &[u8] {
    let rest = json.get(at..).unwrap_or_default().trim_ascii_start();
    let value = rest.strip_prefix(b":").unwrap_or(rest).trim_ascii_start();
    if value.starts_with(b"\"") {
        return &value[string_at(value, 1).0];
    }
    &value[..value.iter().take_while(|byte| byte.is_ascii_digit() || **byte == b'-').count()]
}

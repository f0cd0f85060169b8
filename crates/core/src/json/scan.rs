//! A JSON scanner: finds where values begin and end, without storing them.

use super::{DEPTH_MAX, JsonError};

/// The types of nested values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Container {
    Array,
    Object,
}

/// A position in a JSON text, with the open containers.
pub(super) struct Scan<'a> {
    text: &'a [u8],
    at: usize,
    depth: u32,
    /// One bit per open container, the innermost in the lowest bit. The bit is set for objects.
    objects: u128,
}

const _: () = assert!(DEPTH_MAX <= u128::BITS, "`objects` has a bit for each level");

impl<'a> Scan<'a> {
    /// UTF-8 is checked first, in one fast pass. After that, only ASCII bytes matter.
    pub(super) fn new(text: &'a [u8]) -> Result<Self, JsonError> {
        match std::str::from_utf8(text) {
            Ok(text) => Ok(Self::of_text(text)),
            Err(error) => {
                let at = error.valid_up_to();
                Err(JsonError::Utf8 { at, line: line_of(text, at) })
            }
        }
    }

    pub(super) fn of_text(text: &'a str) -> Self {
        Self { text: text.as_bytes(), at: 0, depth: 0, objects: 0 }
    }

    /// The number of bytes read.
    pub(super) fn position(&self) -> usize {
        self.at
    }

    /// Enters an array, if one begins at this position.
    pub(super) fn open_array(&mut self) -> Result<bool, JsonError> {
        let array = self.eat(b'[');
        if array {
            self.open(Container::Array)?;
        }
        Ok(array)
    }

    /// Reads one value and returns its text, from its first byte to its last.
    pub(super) fn value(&mut self) -> Result<&'a [u8], JsonError> {
        let (start, base) = (self.at, self.depth);
        loop {
            // A value begins at this position.
            match self.peek() {
                Some(b'"') => self.string()?,
                Some(b'-' | b'0'..=b'9') => self.number()?,
                Some(b't') => self.word("true")?,
                Some(b'f') => self.word("false")?,
                Some(b'n') => self.word("null")?,
                Some(b'[') => {
                    self.at += 1;
                    self.open(Container::Array)?;
                    self.white_space();
                    if !self.eat(b']') {
                        continue;
                    }
                    self.close();
                }
                Some(b'{') => {
                    self.at += 1;
                    self.open(Container::Object)?;
                    self.white_space();
                    if !self.eat(b'}') {
                        self.name()?;
                        continue;
                    }
                    self.close();
                }
                _ => return Err(self.expected("a value")),
            }
            // A value has ended, and possibly the containers around it.
            if !self.next_value(base)? {
                return Ok(&self.text[start..self.at]);
            }
        }
    }

    /// Moves to the next value inside the containers above `base`, and closes containers that end
    /// before it. Returns false if all of them have ended.
    fn next_value(&mut self, base: u32) -> Result<bool, JsonError> {
        while self.depth > base {
            self.white_space();
            if self.objects & 1 == 1 {
                if self.eat(b',') {
                    self.white_space();
                    self.name()?;
                    return Ok(true);
                }
                if !self.eat(b'}') {
                    return Err(self.expected("',' or '}'"));
                }
            } else {
                if self.eat(b',') {
                    self.white_space();
                    return Ok(true);
                }
                if !self.eat(b']') {
                    return Err(self.expected("',' or ']'"));
                }
            }
            self.close();
        }
        Ok(false)
    }

    /// Enters a container after its opening bracket.
    fn open(&mut self, container: Container) -> Result<(), JsonError> {
        if self.depth == DEPTH_MAX {
            return Err(JsonError::TooDeep { at: self.at - 1 });
        }
        self.depth += 1;
        self.objects = self.objects << 1 | u128::from(container == Container::Object);
        Ok(())
    }

    fn close(&mut self) {
        self.depth -= 1;
        self.objects >>= 1;
    }

    /// Reads a member's name and colon, with the white space around them.
    fn name(&mut self) -> Result<(), JsonError> {
        if self.peek() != Some(b'"') {
            return Err(self.expected("a name in double quotes"));
        }
        self.string()?;
        self.white_space();
        if !self.eat(b':') {
            return Err(self.expected("':'"));
        }
        self.white_space();
        Ok(())
    }

    /// Reads a string, including its quotes.
    fn string(&mut self) -> Result<(), JsonError> {
        self.at += 1;
        loop {
            self.at += plain_len(&self.text[self.at..]);
            match self.peek() {
                Some(b'"') => {
                    self.at += 1;
                    return Ok(());
                }
                Some(b'\\') => self.escape()?,
                Some(_) => return Err(self.expected("an escape for the control character")),
                None => return Err(self.expected("'\"'")),
            }
        }
    }

    fn escape(&mut self) -> Result<(), JsonError> {
        self.at += 1;
        match self.peek() {
            Some(b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't') => self.at += 1,
            Some(b'u') => {
                self.at += 1;
                for _ in 0..4 {
                    if !self.peek().is_some_and(|b| b.is_ascii_hexdigit()) {
                        return Err(self.expected("a hexadecimal digit"));
                    }
                    self.at += 1;
                }
            }
            _ => {
                return Err(
                    self.expected("one of the escapes \\\" \\\\ \\/ \\b \\f \\n \\r \\t \\u")
                );
            }
        }
        Ok(())
    }

    /// ```text
    /// [ "-" ] ( "0" / digit1-9 *digit ) [ "." 1*digit ] [ ("e"/"E") [ "+"/"-" ] 1*digit ]
    /// ```
    fn number(&mut self) -> Result<(), JsonError> {
        self.eat(b'-');
        if !self.eat(b'0') {
            self.digits()?;
        }
        if self.eat(b'.') {
            self.digits()?;
        }
        if self.eat(b'e') || self.eat(b'E') {
            if !self.eat(b'+') {
                self.eat(b'-');
            }
            self.digits()?;
        }
        Ok(())
    }

    fn digits(&mut self) -> Result<(), JsonError> {
        let start = self.at;
        while self.peek().is_some_and(|b| b.is_ascii_digit()) {
            self.at += 1;
        }
        if self.at == start { Err(self.expected("a digit")) } else { Ok(()) }
    }

    fn word(&mut self, word: &'static str) -> Result<(), JsonError> {
        if !self.text[self.at..].starts_with(word.as_bytes()) {
            return Err(self.expected("a value"));
        }
        self.at += word.len();
        Ok(())
    }

    pub(super) fn white_space(&mut self) {
        while let Some(b' ' | b'\n' | b'\r' | b'\t') = self.peek() {
            self.at += 1;
        }
    }

    /// Checks that only white space follows.
    pub(super) fn end(&mut self) -> Result<(), JsonError> {
        self.white_space();
        if self.at < self.text.len() { Err(self.expected("the end of the body")) } else { Ok(()) }
    }

    pub(super) fn peek(&self) -> Option<u8> {
        self.text.get(self.at).copied()
    }

    pub(super) fn eat(&mut self, byte: u8) -> bool {
        let there = self.peek() == Some(byte);
        self.at += usize::from(there);
        there
    }

    pub(super) fn expected(&self, expected: &'static str) -> JsonError {
        JsonError::Syntax { at: self.at, line: line_of(self.text, self.at), expected }
    }
}

/// The line of a position, from 1.
fn line_of(text: &[u8], at: usize) -> usize {
    1 + memchr::memchr_iter(b'\n', &text[..at]).count()
}

/// The number of bytes at the start of `text` that need no special treatment in a string: no
/// quotes, backslashes or control characters. It checks eight bytes at a time, because most of a
/// JSON text is strings.
#[inline]
pub fn plain_len(text: &[u8]) -> usize {
    const ONES: u64 = u64::from_le_bytes([0x01; 8]);
    const HIGHS: u64 = u64::from_le_bytes([0x80; 8]);
    /// Marks zero bytes by their high bit. The lowest mark is exact, higher ones may be wrong.
    #[inline]
    const fn zero_bytes(word: u64) -> u64 {
        word.wrapping_sub(ONES) & !word & HIGHS
    }

    let (words, _) = text.as_chunks::<8>();
    for (index, bytes) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*bytes);
        let control = word.wrapping_sub(ONES * 0x20) & !word & HIGHS;
        let quote = zero_bytes(word ^ (ONES * u64::from(b'"')));
        let backslash = zero_bytes(word ^ (ONES * u64::from(b'\\')));
        let special = control | quote | backslash;
        // A borrow only affects higher bytes, so the lowest mark is always correct.
        if special != 0 {
            return index * 8 + (special.trailing_zeros() / 8) as usize;
        }
    }
    let rest = words.len() * 8;
    let special = |b: &u8| matches!(b, 0..0x20 | b'"' | b'\\');
    rest + text[rest..].iter().position(special).unwrap_or(text.len() - rest)
}

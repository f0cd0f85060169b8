//! Compares a body with the expected one while it arrives, in constant memory.

/// The pieces of the body and the parts of the expectation can end anywhere.
pub(crate) struct Comparison<'a, P> {
    parts: P,
    /// What has not arrived of the current part.
    rest: &'a [u8],
    differs: bool,
}

impl<'a, P: Iterator<Item = &'a [u8]>> Comparison<'a, P> {
    pub(crate) fn new(parts: P) -> Self {
        Self { parts, rest: &[], differs: false }
    }

    pub(crate) fn push(&mut self, mut piece: &[u8]) {
        while !piece.is_empty() && !self.differs {
            if self.rest.is_empty() {
                self.rest = self.next_part();
            }
            let len = piece.len().min(self.rest.len());
            self.differs = len == 0 || piece[..len] != self.rest[..len];
            piece = &piece[len..];
            self.rest = &self.rest[len..];
        }
    }

    /// Call it at the end of the body.
    pub(crate) fn is_equal(&mut self) -> bool {
        !self.differs && self.rest.is_empty() && self.next_part().is_empty()
    }

    /// Empty only at the end.
    fn next_part(&mut self) -> &'a [u8] {
        self.parts.find(|part| !part.is_empty()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_same_bytes_are_equal_wherever_their_pieces_end() {
        for body in ["abcde", "", "abc", "abcd", "abcdef", "abxde"] {
            for piece_len in 1..=6 {
                let parts = ["", "abc", "", "de", ""].map(str::as_bytes);
                let mut comparison = Comparison::new(parts.into_iter());
                body.as_bytes().chunks(piece_len).for_each(|piece| comparison.push(piece));
                assert_eq!(comparison.is_equal(), body == "abcde", "{body} {piece_len}");
            }
        }
    }
}

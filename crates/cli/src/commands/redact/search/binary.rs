//! Tells text from binary content, in which a program can store a text in any form.

use headwater_core::stream::redact::has_binary_control;

/// The most bytes of a character in UTF-8.
const CHARACTER_BYTES_MAX: usize = 4;

/// Judges the joined messages of a stream, since a message can end inside a character.
#[derive(Default)]
pub(super) struct BinaryCheck {
    /// The beginning of the character in which the last message has ended.
    unfinished: Vec<u8>,
    has_begun: bool,
    is_binary: bool,
}

impl BinaryCheck {
    pub(super) fn add(&mut self, offset: u64, mut message: &[u8]) {
        if !std::mem::replace(&mut self.has_begun, true) && offset > 0 {
            // The beginning of the first character may have been discarded.
            let first = message.iter().take(CHARACTER_BYTES_MAX - 1);
            message = &message[first.take_while(|byte| byte.leading_ones() == 1).count()..];
        }
        while !self.unfinished.is_empty()
            && let Some(byte) = message.split_off_first()
        {
            let mut character = std::mem::take(&mut self.unfinished);
            character.push(*byte);
            self.check(&character);
        }
        self.check(message);
    }

    pub(super) fn is_binary(&self) -> bool {
        self.is_binary
    }

    fn check(&mut self, bytes: &[u8]) {
        self.is_binary = self.is_binary || has_binary_control(bytes);
        if !self.is_binary
            && let Err(error) = str::from_utf8(bytes)
        {
            match error.error_len() {
                Some(_) => self.is_binary = true,
                None => self.unfinished = bytes[error.valid_up_to()..].to_vec(),
            }
        }
    }
}

//! The messages of an answer.
//!
//! TypeScript and Python can cut an emoji between two tokens. JSON then has the halves as escapes
//! of lone surrogates, which a `String` cannot hold.

use std::fmt;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize};

use crate::error::{HeadwaterError, Result};
use crate::message::Message;

/// A message of an answer. The packages for all languages write the same ones.
///
/// In a token that is parsed by itself, half an emoji becomes U+FFFD: see [`AnswerDecoder`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", try_from = "Stored")]
#[non_exhaustive]
pub enum AnswerEvent {
    /// The first message.
    Start,
    /// A piece of the answer.
    Token {
        /// Its text.
        text: String,
    },
    /// The last message. It closes the stream.
    End {
        /// Why the answer has ended.
        reason: EndReason,
    },
}

/// Why an answer has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum EndReason {
    /// The model has finished.
    Complete,
    /// It was stopped or cancelled.
    Stopped,
    /// The model has failed.
    Error,
    /// Its writer has died, or its process has stopped before the model had finished.
    Interrupted,
}

/// Parses the messages of one answer in order, and joins an emoji that two tokens share.
#[derive(Debug, Clone, Default)]
pub struct AnswerDecoder {
    first_half: Option<u16>,
}

impl AnswerDecoder {
    /// The next event. A shared emoji is in the text of the second token.
    pub fn decode(&mut self, message: &Message) -> Result<AnswerEvent> {
        let mut stored: Stored = message.parse()?;
        if let Some(Utf16(units)) = &mut stored.text {
            units.splice(..0, self.first_half.take());
            self.first_half = units.pop_if(|unit| matches!(unit, 0xD800..=0xDBFF));
        }
        stored.try_into().map_err(HeadwaterError::bad_data)
    }
}

/// Serde's code for a tagged enum would read the text as a `String`.
#[derive(Deserialize)]
struct Stored {
    r#type: String,
    text: Option<Utf16>,
    reason: Option<EndReason>,
}

impl TryFrom<Stored> for AnswerEvent {
    type Error = String;

    fn try_from(Stored { r#type, text, reason }: Stored) -> Result<Self, String> {
        match (r#type.as_str(), text, reason) {
            ("start", ..) => Ok(Self::Start),
            ("token", Some(text), _) => Ok(Self::Token { text: String::from_utf16_lossy(&text.0) }),
            ("end", _, Some(reason)) => Ok(Self::End { reason }),
            (other, ..) => Err(format!("the event {other:?} is unknown or lacks a member")),
        }
    }
}

struct Utf16(Vec<u16>);

impl<'de> Deserialize<'de> for Utf16 {
    fn deserialize<D: Deserializer<'de>>(text: D) -> Result<Self, D::Error> {
        text.deserialize_bytes(Utf16Visitor)
    }
}

struct Utf16Visitor;

impl Visitor<'_> for Utf16Visitor {
    type Value = Utf16;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Utf16, E> {
        Ok(Utf16(text.encode_utf16().collect()))
    }

    /// The bytes are WTF-8: UTF-8, and three bytes for each lone surrogate.
    fn visit_bytes<E: de::Error>(self, mut bytes: &[u8]) -> Result<Utf16, E> {
        let mut units = Vec::new();
        while let Some(chunk) = bytes.utf8_chunks().next() {
            units.extend(chunk.valid().encode_utf16());
            bytes = match &bytes[chunk.valid().len()..] {
                [] => break,
                [0xED, high, low, rest @ ..] => {
                    units.push(0xD000 | (u16::from(high & 0x3F) << 6) | u16::from(low & 0x3F));
                    rest
                }
                _ => return Err(E::custom("the text is not UTF-8")),
            };
        }
        Ok(Utf16(units))
    }
}

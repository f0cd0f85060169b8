//! Messages as request bodies and as length-prefixed frames.

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::error::{HeadwaterError, Result};

pub(crate) const JSON: &str = "application/json";
pub(crate) const FRAMES: &str = "application/vnd.headwater.frames";
/// What a frame can hold, less the brackets of a JSON array.
const MAX_MESSAGE_BYTES: usize = u32::MAX as usize - 2;

/// The bytes of one message. On a JSON stream, they are the text of one value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message(pub Vec<u8>);

impl Message {
    /// Serializes a value as JSON.
    pub fn json(value: &impl Serialize) -> Result<Self> {
        serde_json::to_vec(value).map(Self).map_err(HeadwaterError::bad_argument)
    }

    /// Deserializes the message as JSON.
    pub fn parse<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        serde_json::from_slice(&self.0).map_err(HeadwaterError::bad_data)
    }
}

impl From<serde_json::Value> for Message {
    fn from(value: serde_json::Value) -> Self {
        value.to_string().into()
    }
}

impl From<String> for Message {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl From<&str> for Message {
    fn from(text: &str) -> Self {
        Self(text.into())
    }
}

/// Whether a content type is `expected`, whatever its parameters.
pub(crate) fn is_type(content_type: &str, expected: &str) -> bool {
    content_type.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(expected)
}

/// Refuses messages that one append cannot store as they are.
pub(crate) fn check(messages: &[Message], content_type: &str) -> Result<()> {
    if messages.iter().any(|message| message.0.len() > MAX_MESSAGE_BYTES) {
        return Err(HeadwaterError::bad_argument("a message has 4 GiB or more"));
    }
    match messages {
        // Unchecked, the text `1,2` would become two messages.
        _ if is_type(content_type, JSON) => {
            let checked = messages.iter().try_for_each(|text| text.parse::<IgnoredAny>().map(drop));
            checked.map_err(HeadwaterError::bad_argument)
        }
        [Message(only)] if !only.is_empty() => Ok(()),
        _ => {
            Err(HeadwaterError::bad_argument("without JSON, an append takes one non-empty message"))
        }
    }
}

/// The body of one append of checked messages.
pub(crate) fn encode(messages: &[Message], content_type: &str) -> Vec<u8> {
    let is_json = is_type(content_type, JSON);
    let mut body = Vec::with_capacity(messages.iter().map(|it| it.0.len() + 1).sum::<usize>() + 2);
    body.extend(is_json.then_some(b'['));
    for (index, Message(text)) in messages.iter().enumerate() {
        body.extend((is_json && index > 0).then_some(b','));
        body.extend_from_slice(text);
    }
    body.extend(is_json.then_some(b']'));
    body
}

/// Adds a frame to `body`: `content`, which is below 4 GiB, after its length as a big-endian u32.
pub fn push_frame(body: &mut Vec<u8>, content: &[u8]) {
    body.extend(u32::try_from(content.len()).unwrap_or(u32::MAX).to_be_bytes());
    body.extend(content);
}

/// The content of the first frame and the bytes after it, if that frame is complete.
pub(crate) fn split_frame(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(usize::try_from(u32::from_be_bytes(*length)).ok()?)
}

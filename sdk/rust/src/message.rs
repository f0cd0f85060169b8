//! Messages as request bodies and as length-prefixed frames.

use std::io::{BufRead, Read as _};

use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::error::{HeadwaterError, Result};

pub(crate) const JSON: &str = "application/json";
pub(crate) const FRAMES: &str = "application/vnd.headwater.frames";

/// The bytes of one message. On a JSON stream, they are the text of one value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message(pub Vec<u8>);

impl Message {
    /// Serializes a value as JSON.
    pub fn json(value: &impl Serialize) -> Result<Self> {
        serde_json::to_vec(value).map(Self).map_err(HeadwaterError::invalid)
    }

    /// Deserializes the message as JSON.
    pub fn parse<'a, T: Deserialize<'a>>(&'a self) -> Result<T> {
        serde_json::from_slice(&self.0).map_err(HeadwaterError::invalid)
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

/// The body of one append.
pub(crate) fn encode(mut messages: Vec<Message>, content_type: &str) -> Result<Vec<u8>> {
    if content_type.split(';').next().unwrap_or_default().trim().eq_ignore_ascii_case(JSON) {
        // Unchecked, the text `1,2` would become two messages.
        let values = messages.into_iter().map(|text| text.parse::<IgnoredAny>().map(|_| text.0));
        let values = values.collect::<Result<Vec<_>>>()?.join(&b',');
        return Ok([b"[", &values[..], b"]"].concat());
    }
    match messages.pop() {
        Some(Message(only)) if messages.is_empty() && !only.is_empty() => Ok(only),
        _ => Err(HeadwaterError::invalid("without JSON, an append takes one non-empty message")),
    }
}

pub(crate) fn frame(body: &[u8]) -> Result<Vec<u8>> {
    let length = u32::try_from(body.len()).map_err(HeadwaterError::invalid)?;
    Ok([&length.to_be_bytes(), body].concat())
}

pub(crate) fn read_frame(reader: &mut impl BufRead) -> Result<Option<Message>> {
    if reader.fill_buf().map_err(HeadwaterError::network)?.is_empty() {
        return Ok(None);
    }
    let (mut length, mut bytes) = ([0; 4], Vec::new());
    reader.read_exact(&mut length).map_err(HeadwaterError::network)?;
    let mut body = reader.take(u32::from_be_bytes(length).into());
    body.read_to_end(&mut bytes).map_err(HeadwaterError::network)?;
    if body.limit() > 0 {
        return Err(HeadwaterError::network("it ends inside a message"));
    }
    Ok(Some(Message(bytes)))
}

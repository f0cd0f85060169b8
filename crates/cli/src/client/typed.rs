//! Reads responses by the types of `headwater_contract`.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::response::{JSON_BYTES_MAX, Response};
use crate::failure::{Exit, Failure};
use crate::output::screen::Field;

const NOT_JSON: &str = "the response is not JSON; is this a Headwater server?";
const UNEXPECTED: &str = "the response has unexpected JSON";

impl Response {
    /// The whole body as a type.
    pub(crate) fn parse<T: DeserializeOwned>(&mut self) -> Result<T, Failure> {
        let text = self.bytes(JSON_BYTES_MAX)?;
        self.parse_text(&text)
    }

    /// Like [`Self::parse`], for a body that was read already.
    pub(super) fn parse_text<'a, T: Deserialize<'a>>(&self, text: &'a [u8]) -> Result<T, Failure> {
        serde_json::from_slice(text).map_err(|error| {
            self.protocol_error(if error.is_data() { UNEXPECTED } else { NOT_JSON }).causes([error])
        })
    }
}

/// A part of a response as a type.
pub(crate) fn parse<T: DeserializeOwned>(part: &Value) -> Result<T, Failure> {
    T::deserialize(part).map_err(|why| Failure::because(Exit::Failed, UNEXPECTED, &why))
}

/// The members to print, as the server has sent them. Those that it lacks are null.
pub(crate) fn select<const N: usize>(object: &Value, names: [&'static str; N]) -> [Field; N] {
    names.map(|name| (name, object[name].clone()))
}

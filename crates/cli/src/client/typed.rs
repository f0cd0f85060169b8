//! Reads responses by the types of `headwater_contract`.

use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::client::Response;
use crate::failure::{Exit, Failure};
use crate::output::screen::Field;

const UNEXPECTED: &str = "the response has unexpected JSON";

impl Response {
    /// The whole body as a type.
    pub(crate) fn parse<T: DeserializeOwned>(&mut self) -> Result<T, Failure> {
        T::deserialize(&self.json()?).map_err(|why| self.protocol_error(UNEXPECTED).causes([why]))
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

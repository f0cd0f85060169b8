//! Parses a JSON response as it arrives, with one element of its array in memory at a time.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufRead as _, BufReader, Read};

use serde::de::{self, DeserializeOwned, DeserializeSeed, MapAccess, SeqAccess, Visitor};

use crate::client::Response;
use crate::failure::{Failure, Outcome};

/// Maximum length of one element.
pub(crate) const VALUE_BYTES_MAX: usize = 1 << 30;

/// Calls `each` for the elements of an array. An empty body has none.
pub(crate) fn elements<T: DeserializeOwned>(
    response: Response,
    mut each: impl FnMut(T) -> Outcome,
) -> Outcome {
    parse(response, Response::into_reader, None, &mut |_, element| each(element))
}

/// Calls `each` with the name and value of the members of an object. For the member `array`, it is
/// called with each element. `each` may block for long, as when it prints.
pub(crate) fn members<T: DeserializeOwned>(
    response: Response,
    array: &str,
    mut each: impl FnMut(&str, T) -> Outcome,
) -> Outcome {
    parse(response, Response::into_spool, Some(array), &mut each)
}

type Each<'a, T> = &'a mut dyn FnMut(&str, T) -> Outcome;

fn parse<T: DeserializeOwned, R: Read>(
    response: Response,
    into_body: impl FnOnce(Response) -> R,
    array: Option<&str>,
    each: Each<'_, T>,
) -> Outcome {
    let (lost, protocol_error) =
        (response.on_lost(), response.protocol_error("the response has unexpected JSON"));
    let room = Cell::new(VALUE_BYTES_MAX);
    let mut body = BufReader::new(Limited { body: into_body(response), room: &room });
    if body.fill_buf().map_err(|error| lost(&error))?.is_empty() {
        return Ok(());
    }
    let mut json = serde_json::Deserializer::from_reader(body);
    let mut values = Values { array: array.unwrap_or_default(), each, room: &room, failure: None };
    let parsed = match array {
        Some(_) => de::Deserializer::deserialize_map(&mut json, &mut values),
        None => values.deserialize(&mut json),
    };
    parsed.and_then(|()| json.end()).map_err(|error| match values.failure {
        Some(failure) => failure,
        None if room.get() > 0 && (error.is_io() || error.is_eof()) => lost(&error.into()),
        None => protocol_error.causes([error]),
    })
}

/// Fails when `room` bytes were read.
struct Limited<'a, R> {
    body: R,
    room: &'a Cell<usize>,
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.room.get() == 0 {
            return Err(io::Error::other("a value is larger than 1 GiB"));
        }
        let len = self.body.read(buffer)?;
        self.room.set(self.room.get().saturating_sub(len));
        Ok(len)
    }
}

/// Passes values to `each`, and keeps its failure, which an error of serde cannot carry.
struct Values<'a, T> {
    array: &'a str,
    each: Each<'a, T>,
    room: &'a Cell<usize>,
    failure: Option<Failure>,
}

impl<T> Values<'_, T> {
    fn pass<E: de::Error>(&mut self, name: &str, value: T) -> Result<(), E> {
        self.room.set(VALUE_BYTES_MAX);
        (self.each)(name, value).map_err(|failure| E::custom(self.failure.insert(failure).reason()))
    }
}

impl<'de, T: DeserializeOwned> DeserializeSeed<'de> for &mut Values<'_, T> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_seq(self)
    }
}

impl<'de, T: DeserializeOwned> Visitor<'de> for &mut Values<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        while let Some(element) = array.next_element()? {
            self.pass(self.array, element)?;
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        while let Some(name) = object.next_key::<String>()? {
            if name == self.array {
                object.next_value_seed(&mut *self)?;
            } else {
                self.pass(&name, object.next_value()?)?;
            }
        }
        Ok(())
    }
}

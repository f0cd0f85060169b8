//! Parses the JSON of a request with little more memory than its text has.
//!
//! `serde` quotes a whole string in its error before anybody can shorten that, with up to six bytes
//! for each, and a small object takes a hundred times its text as a `Value`. So long strings and
//! large numbers of values are refused before the target type sees them. A [`super::RawJson`] and
//! an ignored member take no memory, and are not limited.

use std::cell::Cell;
use std::fmt;

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};

/// The longest string or name of a member, in bytes.
const STRING_BYTES_MAX: usize = 16 * 1024;

/// The most arrays and objects.
const CONTAINERS_MAX: u32 = 4096;

/// The most other values. The name of a member counts as one.
const VALUES_MAX: u32 = 64 * 1024;

/// Like [`serde_json::from_str`].
pub fn from_str<'a, T: Deserialize<'a>>(text: &'a str) -> serde_json::Result<T> {
    parse(serde_json::Deserializer::from_str(text))
}

/// Like [`serde_json::from_slice`].
pub fn from_slice<'a, T: Deserialize<'a>>(text: &'a [u8]) -> serde_json::Result<T> {
    parse(serde_json::Deserializer::from_slice(text))
}

fn parse<'a, T: Deserialize<'a>>(
    mut parser: serde_json::Deserializer<impl serde_json::de::Read<'a>>,
) -> serde_json::Result<T> {
    let value = T::deserialize(Bounded(&mut parser, &Counts::default()))?;
    parser.end().map(|()| value)
}

/// What a text has had so far.
#[derive(Default)]
struct Counts {
    values: Cell<u32>,
    containers: Cell<u32>,
}

impl Counts {
    fn add_value<E: Error>(&self) -> Result<(), E> {
        add(&self.values, VALUES_MAX, "values")
    }

    fn add_container<E: Error>(&self) -> Result<(), E> {
        add(&self.containers, CONTAINERS_MAX, "arrays and objects")
    }
}

fn add<E: Error>(count: &Cell<u32>, max: u32, what: &str) -> Result<(), E> {
    count.set(count.get() + 1);
    if count.get() > max { Err(E::custom(format_args!("more than {max} {what}"))) } else { Ok(()) }
}

fn short<E: Error>(text: &str) -> Result<&str, E> {
    if text.len() > STRING_BYTES_MAX {
        return Err(E::custom(format_args!("a string of more than {STRING_BYTES_MAX} bytes")));
    }
    Ok(text)
}

/// A deserializer, a visitor, a seed or an access of `serde` that applies the limits.
struct Bounded<'a, T>(T, &'a Counts);

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Bounded<'_, D> {
    type Error = D::Error;

    /// Asked for a certain type, `serde_json` would itself quote a string in its place.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_any(Bounded(visitor, self.1))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_option(Bounded(visitor, self.1))
    }

    /// Only `RawJson` is such a struct.
    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        self.0.deserialize_newtype_struct(name, visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        self.0.deserialize_ignored_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        seq tuple tuple_struct map struct enum identifier
    }
}

/// Methods of a visitor that count a value, and pass it on.
macro_rules! scalars {
    ($($method:ident($($value:ident: $kind:ty)?);)+) => {$(
        fn $method<E: Error>(self $(, $value: $kind)?) -> Result<V::Value, E> {
            self.1.add_value()?;
            self.0.$method($($value)?)
        }
    )+};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Bounded<'_, V> {
    type Value = V::Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.expecting(f)
    }

    scalars! {
        visit_unit();
        visit_none();
        visit_bool(value: bool);
        visit_i64(value: i64);
        visit_u64(value: u64);
        visit_f64(value: f64);
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<V::Value, E> {
        self.1.add_value()?;
        self.0.visit_str(short(text)?)
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<V::Value, E> {
        self.1.add_value()?;
        self.0.visit_borrowed_str(short(text)?)
    }

    fn visit_some<D: Deserializer<'de>>(self, value: D) -> Result<V::Value, D::Error> {
        self.0.visit_some(Bounded(value, self.1))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, array: A) -> Result<V::Value, A::Error> {
        self.1.add_container()?;
        self.0.visit_seq(Bounded(array, self.1))
    }

    fn visit_map<A: MapAccess<'de>>(self, object: A) -> Result<V::Value, A::Error> {
        self.1.add_container()?;
        self.0.visit_map(Bounded(object, self.1))
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Bounded<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, value: D) -> Result<S::Value, D::Error> {
        self.0.deserialize(Bounded(value, self.1))
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Bounded<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.0.next_element_seed(Bounded(seed, self.1))
    }
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Bounded<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, A::Error> {
        self.0.next_key_seed(Bounded(seed, self.1))
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        self.0.next_value_seed(Bounded(seed, self.1))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::json::RawJson;

    #[derive(Debug, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Request<'a> {
        flag: Option<bool>,
        numbers: Option<Vec<u64>>,
        #[serde(borrow)]
        raw: Option<RawJson<&'a str>>,
    }

    #[test]
    fn no_error_quotes_a_long_string() {
        for long in ["x", "\\n"].map(|piece| format!("\"{}\"", piece.repeat(20_000))) {
            for place in ["$", "{$:1}", r#"{"flag":$}"#, r#"{"numbers":$}"#, r#"{"numbers":[$]}"#] {
                let error = from_str::<Request<'_>>(&place.replace('$', &long)).unwrap_err();
                assert!(error.to_string().starts_with("a string of more than"), "{place}");
            }
            let text = format!(r#"{{"flag":null,"numbers":[7],"raw":{long}}}"#);
            let Request { flag, numbers, raw } = from_str(&text).unwrap();
            assert_eq!((flag, numbers, raw), (None, Some(vec![7]), Some(RawJson(&*long))));
        }
    }

    #[test]
    fn the_number_of_values_is_limited() {
        for (element, most) in [("0", VALUES_MAX), ("{}", CONTAINERS_MAX - 1)] {
            let array = |len: u32| format!("[{}]", vec![element; len as usize].join(","));
            assert!(from_slice::<Value>(array(most).as_bytes()).is_ok());
            assert!(from_slice::<Value>(array(most + 1).as_bytes()).is_err());
        }
    }

    #[test]
    fn other_texts_are_parsed_as_usual() {
        let text = r#"{"a":[null,true,-1,2,0.5,"\u00e9",{"b":"c"}]}"#;
        assert_eq!(from_str::<Value>(text).unwrap(), serde_json::from_str::<Value>(text).unwrap());
        assert!(from_str::<Value>("{} {}").is_err());
    }
}

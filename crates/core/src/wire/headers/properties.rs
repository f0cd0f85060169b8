//! The headers of `PUT` for the properties of a stream and the start of a copy (`protocol.md` §5).

use http::HeaderName;

use super::{
    Fields, NUMBER_MAX, STREAM_COPY_OF, STREAM_FORKED_FROM, STREAM_IMPORTED, STREAM_START_OFFSET,
    STREAM_START_RECORD, malformed,
};
use crate::ids::{Boundary, Offset, Record};
use crate::invalid::{Invalid, code, shown};
use crate::values::Properties;
use crate::wire::query::decimal;

/// The maximum length of `Stream-Copy-Of`, in bytes.
const COPY_OF_BYTES_MAX: usize = 64;

impl Properties {
    /// The headers from which [`Fields::properties`] parses these properties.
    pub fn headers(&self) -> impl Iterator<Item = (HeaderName, &str)> {
        let Self { is_imported, copy_of } = self;
        let headers = [
            (STREAM_IMPORTED, is_imported.then_some("true")),
            (STREAM_COPY_OF, copy_of.as_deref()),
        ];
        headers.into_iter().filter_map(|(name, value)| Some((name, value?)))
    }
}

impl Fields<'_> {
    /// The properties in a `PUT`, or in the response to a `HEAD`.
    pub fn properties(self) -> Result<Properties, Invalid> {
        let is_imported =
            self.own(&STREAM_IMPORTED)?.is_some_and(|value| value.eq_ignore_ascii_case("true"));
        let copy_of = self.own(&STREAM_COPY_OF)?;
        if let Some(text) = copy_of.filter(|text| !(1..=COPY_OF_BYTES_MAX).contains(&text.len())) {
            let expected = format!("1 to {COPY_OF_BYTES_MAX} bytes");
            return Err(malformed(code::INVALID_HEADER, &STREAM_COPY_OF, expected, &shown(text)));
        }
        Ok(Properties { is_imported, copy_of: copy_of.map(Box::from) })
    }

    /// `Stream-Start-Offset` and `Stream-Start-Record`.
    pub fn copy_start(self) -> Result<Option<Boundary>, Invalid> {
        let offset = self.number_up_to(&STREAM_START_OFFSET, NUMBER_MAX)?;
        // Each message has at least one byte.
        let record = self.number_up_to(&STREAM_START_RECORD, offset.unwrap_or(NUMBER_MAX))?;
        let detail = match offset {
            None if record.is_some() => "stream-start-record needs stream-start-offset",
            Some(_) if self.map.contains_key(STREAM_FORKED_FROM) => {
                "a fork has no stream-start-offset"
            }
            _ => {
                return Ok(offset.map(|offset| Boundary {
                    offset: Offset(offset),
                    record: Record(record.unwrap_or(0)),
                }));
            }
        };
        Err(Invalid::new(code::INVALID_HEADER, detail))
    }

    fn number_up_to(self, name: &HeaderName, max: u64) -> Result<Option<u64>, Invalid> {
        let Some(text) = self.own(name)? else { return Ok(None) };
        decimal(text).filter(|number| *number <= max).map(Some).ok_or_else(|| {
            malformed(
                code::INVALID_HEADER,
                name,
                format!("a decimal number up to {max}"),
                &shown(text),
            )
        })
    }
}

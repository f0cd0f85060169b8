//! The body of a seek (`protocol.md` §25.8).

use serde_json::Value;

use super::{SubscriptionBody, invalid, list, stream_name};
use crate::ids::Offset;
use crate::invalid::Invalid;
use crate::position::{OffsetToken, ReadStart};
use crate::subscription::SeekCursor;

impl SubscriptionBody<'_> {
    /// The member `cursors` of a seek.
    pub fn cursors(&self) -> Result<Vec<SeekCursor>, Invalid> {
        self.refuse_misplaced_alarm("cursors")?;
        let cursors = self.required("cursors", "a list of 1 to 1000 objects", |value| {
            list(value, |item| self.nested(item)).filter(|cursors| !cursors.is_empty())
        })?;
        cursors.iter().map(SubscriptionBody::cursor).collect()
    }

    fn cursor(&self) -> Result<SeekCursor, Invalid> {
        let name = stream_name(self.bucket, self.required("stream", "a string", Value::as_str)?)?;
        let offset = self.optional("offset", "a string", Value::as_str)?;
        let to = match (offset, self.optional("record", "a whole number", Value::as_u64)?) {
            (Some(offset), None) => {
                OffsetToken::check_own_form(offset)?;
                ReadStart::Offset(OffsetToken::parse(offset)?)
            }
            (None, Some(record)) => ReadStart::Record(record),
            _ => return Err(invalid("each cursor needs either an offset or a record")),
        };
        let expected = self.if_present("expected_offset", Self::expected_offset)?;
        Ok(SeekCursor { name, to, expected, alarm: self.alarm()? })
    }

    fn expected_offset(&self) -> Result<Offset, Invalid> {
        let text = self.required("expected_offset", "a string", Value::as_str)?;
        OffsetToken::check_own_form(text)?;
        OffsetToken::parse_expected(text)
    }
}

//! The result fields that all write commands print.

use crate::client::Answer;
use crate::output::screen::Field;

/// Fields after a create, append, close or fork. `record_…` is null unless the stream is JSON.
pub(crate) fn fields(answer: &Answer) -> Vec<Field> {
    vec![
        ("next_offset", answer.text("stream-next-offset")),
        ("record_start", answer.number("stream-record-start")),
        ("record_next", answer.number("stream-record-next")),
        ("closed", answer.flag("stream-closed").into()),
    ]
}

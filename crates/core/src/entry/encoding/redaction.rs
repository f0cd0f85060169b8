//! The encoding of revisions and masks, which entries and images share.

use super::{put_id, take_id};
use crate::codec::{Damaged, Decoder, Encoder};
use crate::ids::{Masks, Offset, Revision, StreamId};

/// Writes each range as the gap before it and its length, since both are small numbers.
pub(crate) fn put_masks(e: &mut Encoder, id: StreamId, revision: Revision, masks: &Masks) {
    put_id(e, id);
    let mut end = Offset::ZERO;
    e.number(revision.number().into()).list(masks.ranges().iter(), |e, range| {
        e.number(range.start.since(end)).number(range.end.since(range.start));
        end = range.end;
    });
}

pub(crate) fn take_masks(d: &mut Decoder<'_>) -> Result<(StreamId, Revision, Masks), Damaged> {
    let id = take_id(d)?;
    let revision =
        u32::try_from(d.number("revision")?).map_err(|_too_high| Damaged { what: "revision" })?;
    let mut at = 0_u64;
    let mut take_offset = |d: &mut Decoder<'_>| {
        at = at.checked_add(d.number("mask")?).ok_or(Damaged { what: "mask" })?;
        Ok(Offset(at))
    };
    let masks = d.collect("masks", |d| Ok(take_offset(d)?..take_offset(d)?))?;
    Ok((id, Revision::after(revision), masks))
}

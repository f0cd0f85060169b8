//! The encoding of an append. Restored messages and forgotten producers share it, in forms that no
//! client's append has.

use std::sync::Arc;

use super::{put_id, put_stamp, take_id, take_seq, take_stamp, take_time};
use crate::codec::{Damaged, Decoder, Encoder};
use crate::entry::{Appended, Entry};
use crate::ids::{NodeTime, StreamId};

/// The evicted producer of a restored append. No producer has this id.
const RESTORED: &str = "";

pub(super) fn put(e: &mut Encoder, appended: &Appended) {
    put_id(e, appended.id);
    e.number(appended.at.0).number(appended.bytes).number(appended.count);
    e.option(appended.producer.as_ref(), put_stamp);
    let evicted = if appended.is_restored { Some(RESTORED) } else { appended.evicted.as_deref() };
    e.option(evicted, |e, id| {
        e.text(id);
    });
    e.option(appended.stream_seq.as_deref(), |e, seq| {
        e.bytes(seq);
    });
    e.flag(appended.close);
}

/// Writes an append that has nothing but an evicted producer.
pub(super) fn put_forgotten(e: &mut Encoder, id: StreamId, at: NodeTime, producer: &Arc<str>) {
    let appended = Appended {
        id,
        at,
        bytes: 0,
        count: 0,
        producer: None,
        evicted: Some(Arc::clone(producer)),
        stream_seq: None,
        close: false,
        is_restored: false,
    };
    put(e, &appended);
}

pub(super) fn take(d: &mut Decoder<'_>) -> Result<Entry, Damaged> {
    let mut appended = Appended {
        id: take_id(d)?,
        at: take_time(d)?,
        bytes: d.number("byte count")?,
        count: d.number("message count")?,
        producer: d.option("producer", take_stamp)?,
        evicted: d.option("evicted producer", |d| d.text("producer id").map(Arc::from))?,
        stream_seq: take_seq(d)?,
        close: d.flag("close")?,
        is_restored: false,
    };
    appended.is_restored = appended.evicted.take_if(|id| **id == *RESTORED).is_some();
    Ok(match appended {
        Appended {
            id,
            at: written_at,
            bytes: 0,
            count: 0,
            producer: None,
            evicted: Some(producer),
            stream_seq: None,
            close: false,
            is_restored: false,
        } => Entry::ProducerForgotten { id, written_at, producer },
        appended => Entry::Appended(appended),
    })
}

//! Writes a page of a multi-stream read as SSE events of limited size.

use std::ops::Range;

use bytes::{Bytes, BytesMut};
use headwater_core::wire::sse;

use super::{Entries, Entry, object};
use crate::api::handlers::sse::joined::{
    DATA_GROWTH_MAX, JOINED_BYTES_MAX, count_fitting, data_len_max,
};
use crate::node::EngineHandle;

/// The most bytes of the entries in an event. The rest is for its name and the object around them.
const ENTRIES_BYTES_MAX: usize = JOINED_BYTES_MAX - 64;

/// The most bytes by which two entries of one stream differ besides their messages: in the digits
/// of their record numbers, and in their flags.
const ENTRY_VARIATION_BYTES: usize = 48;

/// The events with all messages of `entries`. `whole` is their text as one object.
pub(super) fn write(
    engine: &EngineHandle,
    entries: &[&Entry<'_>],
    which: Entries,
    whole: &[u8],
) -> Bytes {
    let surely_fits = whole.len() <= ENTRIES_BYTES_MAX / DATA_GROWTH_MAX;
    if surely_fits || data_len_max(whole) <= ENTRIES_BYTES_MAX {
        let mut out = BytesMut::new();
        sse::streams(&mut out, whole);
        return out.freeze();
    }
    let mut out = BytesMut::with_capacity(whole.len());
    let mut unsent: Vec<Unsent<'_>> =
        entries.iter().map(|entry| Unsent::new(engine, entry)).collect();
    let mut event = Event::default();
    if which == Entries::All {
        // The first event of a response has each stream, whatever that takes.
        event.len = unsent.iter().map(|stream| stream.overhead).sum();
        for stream in &mut unsent {
            event.add(stream);
        }
        unsent.retain(|stream| !stream.messages.is_empty());
        event.finish(engine, &mut out);
    }
    for mut stream in unsent {
        loop {
            let next_len = stream.lens().next().unwrap_or(0);
            if event.len + stream.overhead + next_len > ENTRIES_BYTES_MAX {
                event.finish(engine, &mut out);
            }
            event.len += stream.overhead;
            event.add(&mut stream);
            if stream.messages.is_empty() {
                break;
            }
            event.finish(engine, &mut out);
        }
    }
    event.finish(engine, &mut out);
    out.freeze()
}

/// The part of an entry that is in no event yet.
struct Unsent<'a> {
    entry: &'a Entry<'a>,
    /// The indexes of the messages.
    messages: Range<usize>,
    /// The most bytes of the entry besides its messages.
    overhead: usize,
}

impl<'a> Unsent<'a> {
    fn new(engine: &EngineHandle, entry: &'a Entry<'a>) -> Self {
        let mut without_messages = Vec::new();
        entry.write(engine, 0..0, &mut without_messages);
        let overhead = without_messages.len() + ENTRY_VARIATION_BYTES;
        Self { entry, messages: entry.all_messages(), overhead }
    }

    /// The bytes that each message takes in an event.
    fn lens(&self) -> impl Iterator<Item = usize> {
        let is_json = self.entry.is_json();
        let added = usize::try_from(self.entry.bytes_per_message()).unwrap_or(0);
        let messages = self.entry.messages.iter().flat_map(|all| all.each(self.messages.clone()));
        messages.map(move |message| {
            // Base64 has two quotes and a comma around it.
            if is_json { data_len_max(message) + added } else { message.len().div_ceil(3) * 4 + 3 }
        })
    }
}

/// An event that is being filled.
#[derive(Default)]
struct Event<'a> {
    parts: Vec<(&'a Entry<'a>, Range<usize>)>,
    /// The most bytes of its entries.
    len: usize,
    has_messages: bool,
}

impl<'a> Event<'a> {
    /// Adds an entry with the messages that fit. The first message of an event may have any length.
    fn add(&mut self, stream: &mut Unsent<'a>) {
        let fitting = count_fitting(stream.lens(), ENTRIES_BYTES_MAX.saturating_sub(self.len));
        let count = fitting.max(usize::from(!self.has_messages)).min(stream.messages.len());
        self.len += stream.lens().take(count).sum::<usize>();
        self.has_messages |= count > 0;
        let first = stream.messages.start;
        self.parts.push((stream.entry, first..first + count));
        stream.messages.start += count;
    }

    /// Writes the event if it has entries, and begins the next one.
    fn finish(&mut self, engine: &EngineHandle, out: &mut BytesMut) {
        let Self { parts, len, .. } = std::mem::take(self);
        if !parts.is_empty() {
            sse::streams(out, &object(engine, parts, len + 16));
        }
    }
}

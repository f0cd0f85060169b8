//! Producers, with which the server stores a repeated append once.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

use crate::error::{HeadwaterError, Result};
use crate::path::StreamPath;

/// A key such as `order:7` stays the same as in requests of other clients.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');
/// A stream at its limit forgets producers with this prefix.
const TEMPORARY_PREFIX: &str = "hw-tmp-";

#[derive(Debug, Clone)]
pub(crate) struct Producer {
    pub(crate) id: String,
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
}

impl Producer {
    pub(crate) fn new(id: &str, epoch: u64) -> Self {
        Self { id: utf8_percent_encode(id, ESCAPED).to_string(), epoch, seq: 0 }
    }

    pub(crate) fn is_temporary(&self) -> bool {
        self.id.starts_with(TEMPORARY_PREFIX)
    }
}

/// Temporary producers. A stream sees as many ids as it has concurrent appends of this client.
///
/// Each append begins a new epoch at number 0. So the client need not remember the last number of
/// an idle stream, and an append that fails leaves no gap before the next one. The epoch rises by
/// two, because a batch in a shared request uses the epoch in between (`append/shared.rs`).
#[derive(Default)]
pub(crate) struct ProducerPool(Mutex<Producers>);

#[derive(Default)]
struct Producers {
    random: Option<u128>,
    epoch: u64,
    /// The streams with an append in flight, by scope and name.
    streams: HashMap<String, Slots>,
}

#[derive(Default)]
struct Slots {
    count: usize,
    free: BTreeSet<usize>,
}

/// Keeps other appends to the stream from using an id.
pub(crate) struct Slot {
    pool: Arc<ProducerPool>,
    stream: String,
    number: usize,
}

impl ProducerPool {
    pub(crate) fn take(self: &Arc<Self>, path: &StreamPath) -> Result<(Producer, Slot)> {
        let stream = format!("{}/{}", path.scope, path.name);
        let mut pool = self.0.lock();
        let random = pool.random.map_or_else(random, Ok)?;
        pool.random = Some(random);
        pool.epoch += 2;
        let slots = pool.streams.entry(stream.clone()).or_default();
        let number = slots.free.pop_first().unwrap_or(slots.count);
        slots.count = slots.count.max(number + 1);
        let id = format!("{TEMPORARY_PREFIX}{random:x}-{number}");
        Ok((
            Producer { id, epoch: pool.epoch, seq: 0 },
            Slot { pool: self.clone(), stream, number },
        ))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let mut pool = self.pool.0.lock();
        let Some(slots) = pool.streams.get_mut(&self.stream) else { return };
        slots.free.insert(self.number);
        if slots.free.len() == slots.count {
            pool.streams.remove(&self.stream);
        }
    }
}

fn random() -> Result<u128> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(HeadwaterError::bad_connection)?;
    Ok(u128::from_be_bytes(bytes))
}

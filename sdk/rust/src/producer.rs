//! Producers, with which the server stores a repeated append once.

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};

/// A key such as `order:7` stays the same as in requests of other clients.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

#[derive(Debug)]
pub(crate) struct Producer {
    pub(crate) id: String,
    pub(crate) epoch: u64,
    pub(crate) seq: u64,
}

impl Producer {
    pub(crate) fn new(id: &str, epoch: u64) -> Self {
        Self { id: utf8_percent_encode(id, ESCAPED).to_string(), epoch, seq: 0 }
    }

    fn random() -> Self {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).expect("the system has random numbers");
        Self::new(&format!("{:x}", u128::from_be_bytes(bytes)), 0)
    }
}

/// Reuses ids, because a stream keeps only 10,000.
///
/// Each use has a new epoch. That needs no state for each stream, and a failure leaves no gap.
#[derive(Default)]
pub(crate) struct ProducerPool {
    idle: Mutex<Vec<Producer>>,
}

impl ProducerPool {
    pub(crate) fn with<T>(&self, send: impl FnOnce(&Producer) -> T) -> T {
        let mut producer = self.idle.lock().pop().unwrap_or_else(Producer::random);
        let result = send(&producer);
        producer.epoch += 1;
        self.idle.lock().push(producer);
        result
    }
}

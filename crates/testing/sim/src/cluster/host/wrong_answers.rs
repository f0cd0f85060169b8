//! Answers that [`headwater_store_client::ObjectStore`] forbids, and that must cost only time.
//!
//! No client can tell an unbroken series of them from a damaged store. So a process gets one
//! period with a gateway's page, and each of its tasks at most two wrong downloads of a key in a
//! row.

use std::collections::BTreeMap;

use bytes::Bytes;
use headwater_replication::layout::{BodyName, FileName, LogName};

use super::Host;
use crate::cluster::task::{self, MS, Micros, SECOND};

const PAGE: &[u8] = b"<html><body><h1>We will be back soon</h1></body></html>";

/// The most wrong downloads of one key in a row. A gateway's page counts as one of them.
const REPEATS_MAX: u32 = 2;

/// A gateway fails this many times less often than a download.
const GATEWAY_RARITY: u64 = 25;

/// The wrong answers that a process has got.
#[derive(Default)]
pub(in crate::cluster) struct WrongAnswers {
    /// The tasks whose last downloads of a key were wrong, and how many.
    repeats: BTreeMap<(u64, String), u32>,
    gateway_until: Option<Micros>,
}

impl Host {
    /// Whether a gateway answers instead of the store. Requests other than downloads fail then.
    pub(in crate::cluster) fn has_gateway(&self) -> bool {
        self.state.lock().wrong_answers.gateway_until.is_some_and(|until| self.env.now() < until)
    }

    /// What a download gets from a gateway, with status 200.
    pub(in crate::cluster) fn gateway_page(&self) -> Option<Bytes> {
        let is_first = self.state.lock().wrong_answers.gateway_until.is_none();
        if is_first && self.is_wrong(GATEWAY_RARITY, "fault: page of a gateway") {
            let duration = 1 + self.env.below(self.env.pick(&[300 * MS, 3 * SECOND]));
            self.state.lock().wrong_answers.gateway_until = Some(self.env.now() + duration);
        }
        self.has_gateway().then_some(Bytes::from_static(PAGE))
    }

    pub(in crate::cluster) fn is_refused(&self) -> bool {
        self.is_wrong(4, "fault: refusal")
    }

    /// What arrives of an object, or of a range of it.
    pub(in crate::cluster) fn falsify(
        &self,
        key: &str,
        is_range: bool,
        bytes: Bytes,
    ) -> Option<Bytes> {
        let mut state = self.state.lock();
        let download = (task::current(), key.to_owned());
        let repeats = state.wrong_answers.repeats.remove(&download).unwrap_or(0);
        if repeats + u32::from(state.wrong_answers.gateway_until.is_some()) >= REPEATS_MAX {
            return Some(bytes);
        }
        // The absence of a version, or of the first bytes of a slot, is how a chain ends.
        let must_exist = FileName::of_key(key).is_some()
            || key.starts_with(BodyName::PREFIX)
            || (key.starts_with(LogName::PREFIX) && !is_range);
        let wrong = if must_exist && self.is_wrong(1, "fault: no such key") {
            None
        } else if self.is_wrong(1, "fault: damaged download") {
            Some(self.damage(&bytes))
        } else {
            return Some(bytes);
        };
        state.wrong_answers.repeats.insert(download, repeats + 1);
        wrong
    }

    /// Flips a bit, or cuts the end off.
    fn damage(&self, bytes: &Bytes) -> Bytes {
        let (mut damaged, at) = (bytes.to_vec(), self.env.rng.lock().index(bytes.len()));
        if self.env.one_in(3) {
            damaged.truncate(at);
        } else {
            damaged[at] ^= 1 << self.env.below(8);
        }
        damaged.into()
    }

    fn is_wrong(&self, rarity: u64, event: &'static str) -> bool {
        let odds = self.env.setup.focus.wrong_answer_odds();
        odds.is_some_and(|odds| self.happens(odds * rarity, event))
    }
}

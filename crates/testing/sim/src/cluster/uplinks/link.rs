//! The connection of an uplink. It keeps the order of messages, like TCP.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;

use headwater_uplink::codec;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::cluster::host::Host;
use crate::cluster::task::{MS, Micros, SECOND};

/// One in this many messages is delayed for long, and one in this many cuts the connection.
const DELAY_ODDS: u64 = 400;
const CUT_ODDS: u64 = 600;

/// The most messages on their way in one direction. The sender then has no room.
const WINDOW: usize = 24;

#[derive(Default)]
pub(super) struct Link {
    pub(super) to_owner: Direction,
    pub(super) to_standby: Direction,
    is_cut: Cell<bool>,
}

/// Encoded messages, with the times of their arrival.
#[derive(Default)]
pub(super) struct Direction(RefCell<VecDeque<(Micros, Vec<u8>)>>);

impl Link {
    /// Ends the connection. Messages that are on their way still arrive.
    pub(super) fn close(&self) {
        self.is_cut.set(true);
    }

    /// Whether nothing more will arrive in a direction.
    pub(super) fn has_ended(&self, direction: &Direction) -> bool {
        self.is_cut.get() && direction.0.borrow().is_empty()
    }

    pub(super) fn send(&self, direction: &Direction, sender: &Host, message: &impl Serialize) {
        let (env, mut bytes) = (&sender.env, Vec::new());
        if self.is_cut.get() {
            return;
        }
        if env.one_in(CUT_ODDS) {
            sender.event("uplink: cut");
            for messages in [&self.to_owner.0, &self.to_standby.0] {
                messages.borrow_mut().truncate(env.pick(&[0, 1, 4, WINDOW]));
            }
            return self.close();
        }
        let is_delayed = env.one_in(DELAY_ODDS);
        if is_delayed {
            sender.event("uplink: delayed");
        }
        let delay = env.below(if is_delayed { 4 * SECOND } else { 10 * MS });
        codec::encode(message, &mut bytes).expect("each message can be encoded");
        direction.0.borrow_mut().push_back((env.now() + delay, bytes));
    }
}

impl Direction {
    pub(super) fn has_room(&self) -> bool {
        self.0.borrow().len() < WINDOW
    }

    pub(super) fn receive<T: DeserializeOwned>(&self, now: Micros) -> Option<T> {
        let (_, bytes) = self.0.borrow_mut().pop_front_if(|(arrival, _)| *arrival <= now)?;
        Some(codec::decode(&bytes[size_of::<u32>()..]).expect("an encoded message is valid"))
    }
}

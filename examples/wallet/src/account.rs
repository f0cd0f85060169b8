//! An account is a stream of bookings.

use headwater_client::{AsyncBucket, AsyncStateCache, CreateOptions, State, VersionedState};
use serde::{Deserialize, Serialize};

use crate::error::Error;

/// The streams of accounts have names that begin with it.
pub const PREFIX: &str = "account-";

#[derive(Serialize, Deserialize)]
pub struct Booking {
    /// The idempotency key of its command.
    pub command: String,
    pub cents: i64,
}

#[derive(Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct Balance {
    pub cents: i64,
}

impl State for Balance {
    type Event = Booking;

    fn fold(&mut self, booking: Booking) {
        self.cents += booking.cents;
    }
}

impl VersionedState for Balance {
    const STATE_NAME: &str = "balance";
    const VERSION: u64 = 1;
}

impl Balance {
    /// Refuses a booking that would overdraw the account.
    pub fn book(&self, command: &str, cents: i64) -> Result<Vec<Booking>, Error> {
        if self.cents + cents < 0 {
            return Err(Error::NoFunds);
        }
        Ok(vec![Booking { command: command.to_owned(), cents }])
    }
}

/// The first booking creates an account.
pub fn cache(bucket: &AsyncBucket) -> AsyncStateCache<Balance> {
    bucket
        .states(|stream| stream.state().with_snapshots().create_on_update(CreateOptions::default()))
}

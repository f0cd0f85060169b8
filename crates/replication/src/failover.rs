//! The rules that decide when ownership moves, as state machines without sockets or clocks. The
//! server and the simulator pass in events and the time of one monotonic clock.
//!
//! | rule | runs on | decides |
//! | --- | --- | --- |
//! | [`Silence`] | a standby | whether the owner has stopped writing to the store |
//! | [`Contact`] | a standby | what its uplinks say, and whether it is cut off or ready |
//! | [`Turn`] | a standby | how long it leaves a free store to other standbys |
//! | [`FullDisk`] | a standby | whether it replaces an owner whose disk is full |
//! | [`Poll`] | a standby | whether it claims the store, by these two rules and its own disk |
//! | [`Isolation`] | the owner | whether it gives up, because nobody reaches it |
//!
//! No data rests on these rules. A failover is safe at any time, so a wrong guess costs a pause.

mod contact;
mod full_disk;
mod isolation;
mod pings;
mod poll;
mod silence;
mod turn;

pub use contact::Contact;
pub use full_disk::FullDisk;
pub use isolation::{Arrivals, GiveUps, Isolation, Remedy, Standbys};
pub use pings::{FrameReports, Ticks, UplinkSign};
pub use poll::{DiskCheck, Occasion, Poll, Room};
pub use silence::Silence;
pub use turn::{Preparedness, Turn, Vacancy};

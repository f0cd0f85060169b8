//! Three nodes on one object store, with the real engine, standby and owner.
//!
//! ```text
//! chaos, scenarios ─► nodes ─► process ─► network ─► bucket ◄─ restores
//!                                 └─ writer, readers ─► ledger ◄──┘
//! ```
//! Each thread of a server is a coroutine, which is suspended in each request to the store. Time is
//! simulated, and the seed decides everything.
//!
//! Start reading at `chaos.rs` and `process.rs`. `ledger.rs` checks the responses, and `bucket.rs`
//! the objects. `shortcut.rs` has bugs that these checks must find. `scenarios.rs`, `progress.rs`,
//! `slow_store.rs`, `slow_listings.rs`, `short_pages.rs`, `replica.rs` and `loss.rs` have planned
//! faults. `uplinks.rs` has clients of the standbys. `prepared.rs` compares each prepared failover
//! with a cold one.

mod bucket;
mod chaos;
mod env;
mod events;
mod focus;
mod host;
mod ledger;
mod loss;
mod network;
mod nodes;
mod prepared;
mod process;
mod progress;
mod readers;
mod replica;
mod restores;
mod scenarios;
mod setup;
mod short_pages;
mod shortcut;
mod shortcut_store;
mod slow_listings;
mod slow_store;
pub mod split;
mod task;
mod uplinks;
mod writer;

pub use events::{EVENTS, UPLINK_EVENTS};
pub use focus::Focus;
pub use loss::{
    Damaged, flip_local_bit, lose_objects, lose_objects_before_start, roll_back_bucket,
    roll_back_under_standby,
};
pub use progress::{crash_loop, refuse_commits, refuse_heartbeats, short_runs};
pub use replica::restore_unlisted_replica;
pub use scenarios::{Ending, Interrupted, compare_successor, interrupt_failovers, ttl_lifetimes};
pub use short_pages::{Folder, list_in_short_pages};
pub use shortcut::Shortcut;
pub use slow_listings::{
    Listings, TimedFailover, delete_many_unlisted_slots, delete_several_runs,
    delete_unlisted_slots, sweep_without_listings, time_failovers,
};
pub use slow_store::{lose_commit, slow_down_store};

use self::nodes::Nodes;
use self::setup::Setup;
use crate::oracle::Violation;
use crate::workload::has_redactions;
use crate::world::{Report, guarded};

/// Settings of a simulation.
#[derive(Debug, Clone, Copy, Default)]
pub struct Config {
    /// The injected bug, if any.
    pub shortcut: Option<Shortcut>,
    /// Whether to keep the trace as text.
    pub lines: bool,
    /// Whether clients use the standbys instead of the owner.
    pub has_uplinks: bool,
}

/// Runs the simulation of `seed`.
pub fn run(seed: u64, config: Config) -> Report {
    let mut setup = Setup::random(seed);
    if config.has_uplinks {
        uplinks::narrow(&mut setup);
    }
    if config.shortcut.is_some() {
        // No shortcut is about segment lists, and their requests only lengthen the search.
        setup.settings.lists_from_segments = usize::MAX;
    }
    let mut nodes = Nodes::new(setup, config);
    if config.shortcut.is_none() && seed % 3 == 2 {
        // Too slow for all but the last listings of a sweep.
        nodes.env.bucket.lock().slot_listing_delay = 3 * task::SECOND;
    }
    if config.shortcut.is_none() && has_redactions(seed) {
        nodes.shared.workload.borrow_mut().add_redactions();
    }
    let run = if config.has_uplinks { uplinks::run } else { chaos::run };
    let violation = guarded(|| run(&mut nodes)).err();
    let (trace, coverage) = (&nodes.env.trace, nodes.env.counts());
    Report { trace: trace.hash(), lines: trace.lines(), coverage, happened: false, violation }
}

/// The harm that `shortcut` does in the simulation of `seed`, such as a lost write or a stale
/// response. Other violations do not count, such as two valid leases.
pub fn harm(seed: u64, shortcut: Shortcut) -> Option<Violation> {
    let has_uplinks = shortcut.is_of_uplinks();
    run(seed, Config { shortcut: Some(shortcut), lines: false, has_uplinks })
        .violation
        .filter(|violation| shortcut.is_shown_by(violation))
}

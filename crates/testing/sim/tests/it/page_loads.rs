//! Temporary producers on a server whose memory is full.

use std::collections::BTreeSet;

use headwater_sim::page_loads::{self, EVENTS};

#[test]
fn idle_temporary_producers_make_room_and_no_retry_is_stored_twice() {
    let mut events = BTreeSet::new();
    for seed in 0..60 {
        let reached = page_loads::run(seed);
        events.extend(reached.unwrap_or_else(|violation| panic!("seed {seed}: {violation}")));
    }
    assert_eq!(Vec::from_iter(events), EVENTS);
}

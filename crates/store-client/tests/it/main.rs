//! Tests of the client against mock servers, and against the store in `STORE_URL`.

#![cfg(test)]

mod azure;
mod buckets;
mod certificates;
mod connections;
mod contract;
mod copies;
mod deletion;
mod faulty;
mod gcs;
mod hedges;
mod mock;
mod nginx;
mod probe;
mod profiles;
mod progress;
mod proxies;
mod refresh;
mod responses;
mod settings;
mod url;

use std::thread;
use std::time::{Duration, Instant};

/// A timeout that only guards against hanging.
const LONG: Duration = Duration::from_mins(1);

#[track_caller]
fn wait_until(is_done: impl Fn() -> bool) {
    let start = Instant::now();
    while !is_done() {
        assert!(start.elapsed() < LONG, "timed out");
        thread::sleep(Duration::from_millis(50));
    }
}

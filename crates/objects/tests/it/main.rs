//! Tests of the client against mock servers, and against the store in `STORE_URL`.

#![cfg(test)]

mod connections;
mod contract;
mod mock;
mod probe;
mod responses;
mod settings;
mod url;

use std::time::Duration;

/// A timeout that only guards against hanging.
const LONG: Duration = Duration::from_mins(1);

//! The client against the server's binary.

mod bucket;
mod failures;
mod readme;
mod server;
mod stream;

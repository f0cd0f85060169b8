//! The client against the server's binary.

mod bucket;
mod failures;
mod incarnation;
mod readme;
mod retention;
mod server;
mod stream;

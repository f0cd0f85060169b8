//! What the process gets from the operating system, apart from files and sockets.

pub mod abort;
pub mod heap;
pub mod log;
pub mod platform;
pub mod random;
pub mod signals;
pub mod stdio;

//! A blocking client for object stores. Each call makes one attempt: the caller decides what an
//! unknown outcome means, and whether to try again.

mod memory;
mod store;

pub use memory::MemoryStore;
pub use store::{Created, Error, ErrorKind, Listed, ObjectStore, PAGE_OBJECTS_MAX, Result};

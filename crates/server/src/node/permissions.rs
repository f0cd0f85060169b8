//! The permissions of a request.

pub(crate) mod scope_streams;

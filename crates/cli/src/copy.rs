//! Copies whole streams, for `import`, `export` and `restore-stream`.

pub(crate) mod copy_of;
pub(crate) mod cut;
pub(crate) mod differences;
pub(crate) mod keys;
pub(crate) mod original;
pub(crate) mod stream_reader;
pub(crate) mod stream_writer;
pub(crate) mod transfer;

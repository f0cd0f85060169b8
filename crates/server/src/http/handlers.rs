//! The endpoints, one file each. A verb has the name that it has in `core/stream`.

pub(super) mod append;
pub(super) mod attributes;
pub(super) mod batch;
pub(super) mod bootstrap;
pub(super) mod bucket;
pub(super) mod changes;
pub(super) mod create;
pub(super) mod delete;
pub(crate) mod health;
pub(super) mod keys;
pub(super) mod links;
pub(super) mod listing;
pub(super) mod long_poll;
pub(super) mod metrics;
pub(super) mod openapi;
pub(super) mod read;
pub(super) mod retention;
pub(super) mod rule;
pub(super) mod snapshot;
pub(super) mod sse;
pub(super) mod static_files;
pub(super) mod subscription;
pub(super) mod top;

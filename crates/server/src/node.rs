//! What a handler can ask of its node.
//!
//! An [`EngineHandle`] has the calls that work on each node, because a standby can make them over
//! its uplink. An [`OwnerHandle`] has the others, and exists only on a node with an engine.
//! [`Permissions`] says what the request may do beyond its route.

pub(crate) mod audit_log;
pub(crate) mod cluster;
pub(crate) mod engine_handle;
pub(crate) mod engine_threads;
pub(crate) mod held_batches;
pub(crate) mod owner_handle;
pub(crate) mod permissions;
pub(crate) mod read_cache;
pub(crate) mod wake;

pub(crate) use engine_handle::EngineHandle;
pub(crate) use owner_handle::OwnerHandle;
pub(crate) use permissions::Permissions;

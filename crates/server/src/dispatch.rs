//! Decides which node serves a request, and takes it there.
//!
//! Each request begins in [`service`]. A single server is always an [`owner`], which serves it
//! itself. A [`member`] of a cluster is a [`standby`] until its promotion, and serves it with calls
//! over its [`uplink`] to the owner, or sends all of it there through the [`proxy`]. With
//! `--forward-moved`, [`forward_moved`] sends requests for a moved bucket to its new cluster.

mod arrivals;
mod forward_moved;
mod member;
mod owner;
mod placement;
mod proxy;
mod service;
mod standby;
pub(crate) mod uplink;

pub(crate) use arrivals::arrivals;
pub(crate) use service::{Service, StartAs};
pub(crate) use uplink::identity::{Upgrade, closing_response, is_owner_check, names_store};

//! Decides which node serves a request, and takes it there.
//!
//! Each request begins in [`service`]. An [`owner`] serves it itself. A [`standby`] serves it with
//! calls over its [`uplink`] to the owner, or sends all of it there through the [`proxy`]. With
//! `--forward-moved`, [`forward_moved`] sends requests for a moved bucket to its new cluster.

mod arrivals;
mod forward_moved;
mod owner;
mod proxy;
mod service;
mod standby;
pub(crate) mod uplink;

pub(crate) use arrivals::arrivals;
pub(crate) use service::{Service, StartAs};
pub(crate) use uplink::identity::{Upgrade, closing_response, is_owner_check, names_store};

//! How a cluster treats the few routes for which the column [`Serve`](super::Serve) does not say
//! everything. Only `dispatch` reads this.

use crate::api::App;
use crate::api::call::HandlerFuture;
use crate::config::Config;
use crate::http::Reply;

#[derive(Clone, Copy)]
pub(crate) enum InCluster {
    /// The default, which suits a new route: it is served where `Serve` says, and by the cluster
    /// that has the bucket in its path or query.
    AsUsual,
    /// For a route of each node: with these settings, a standby leaves it to the owner.
    LeftToOwnerIf(fn(&Config) -> bool),
    /// For a route of each node: a standby lets the owner check an API key, since its own copy of
    /// the keys may be out of date. It still makes the response itself, and never redirects.
    OwnerChecksKey,
    /// For a route of the owner: a standby adds what only it knows to a successful `GET`.
    StandbyAdds(for<'a> fn(&'a App, Reply) -> HandlerFuture<'a>),
    /// It is about the streams under `/v1/stream`, although its path does not say so.
    OfBaseSurface,
    /// Its 421 is not about a bucket, so a standby does not follow it to another cluster.
    NeverForwarded,
}

//! A route: its path, the permission that it needs, the node that serves it, and its handler.

pub(super) mod docs;
mod in_cluster;
mod name;
pub(super) mod request_headers;
pub(super) mod row;
mod unused;

use std::future::ready;

use headwater_core::ids::{BucketId, StreamName, SubscriptionName};
use headwater_core::wire::path::{Resource, Surface, Target};
use http::Method;

use super::call::HandlerFuture;
use super::route::docs::Docs;
use super::{Call, Node};
use crate::common::metrics::LatencyClass;
use crate::http::access::permission::Permission;
use crate::http::response::respond::nothing_here;
use crate::http::{Head, StreamRef};
use crate::node::{EngineHandle, OwnerHandle};

pub(crate) use in_cluster::InCluster;
pub(crate) use name::RouteName;

/// A row of the table.
pub(crate) struct Route {
    pub(super) method: &'static Method,
    /// The path template. At its start, `{bucket}`, `{stream}` and `{subscriptions}` stand for
    /// their paths on any surface.
    pub(super) path: &'static str,
    pub(crate) name: RouteName,
    pub(crate) permission: Permission,
    pub(crate) audit_log: Recorded,
    pub(crate) serve: Serve,
    pub(crate) in_cluster: InCluster,
    /// The request headers that the handler uses, in lower case. A write is refused if it has a
    /// condition that is missing here: see [`unused`].
    pub(super) request_headers: &'static [&'static str],
    /// The media types of the request's body, separated by commas. Without any, a write is refused
    /// if it has a body.
    pub(crate) body: Option<&'static str>,
    pub(crate) docs: Docs,
}

/// Which node runs the handler, and so what the handler gets.
pub(crate) enum Serve {
    /// The owner, or a standby over its uplink.
    AnyNode(Handler<EngineHandle>),
    /// The owner. A standby proxies the request.
    Owner(Handler<OwnerHandle>),
    /// The node that has got the request, even while there is no owner.
    ThisNode(Handler<Node>),
}

/// The handler of a route with its argument.
#[derive(Clone, Copy)]
pub(crate) enum Bound<'a> {
    AnyNode(&'a Handler<EngineHandle>, &'a EngineHandle),
    Owner(&'a Handler<OwnerHandle>, &'a OwnerHandle),
    ThisNode(&'a Handler<Node>, &'a Node),
}

/// The handler, by the kind of resource that the path names.
pub(crate) enum Handler<T> {
    /// The server itself.
    Server(for<'a> fn(&'a T, Call<'a>) -> HandlerFuture<'a>),
    /// A bucket, or its listing.
    Bucket(for<'a> fn(&'a T, Call<'a>, Surface, BucketId) -> HandlerFuture<'a>),
    /// A stream, and the offset at the end of the path, if there is one.
    Stream(for<'a> fn(&'a T, Call<'a>, StreamRef, Option<String>) -> HandlerFuture<'a>),
    /// A subscription, and the stream at the end of the path, if there is one.
    Subscription(
        for<'a> fn(&'a T, Call<'a>, SubscriptionName, Option<StreamName>) -> HandlerFuture<'a>,
    ),
}

/// Whether the requests of a route get a record in the audit log, and with which action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recorded {
    /// It only reads, or is listed in the test of this column in `table/find.rs`.
    Never,
    /// Each change and each refusal.
    As(&'static str),
    /// Like `As`, on a surface where publishing a snapshot discards history.
    IfDiscarding(&'static str),
}

impl Recorded {
    /// The action in the record of a request, if it gets one.
    #[inline]
    pub(crate) fn action(self, target: &Target) -> Option<&'static str> {
        match self {
            Self::Never => None,
            Self::As(action) => Some(action),
            Self::IfDiscarding(action) => {
                matches!(target, Target::Stream { surface, .. } if surface.publish_discards())
                    .then_some(action)
            }
        }
    }
}

impl Route {
    pub(super) fn is_at(&self, target: &Target) -> bool {
        match target {
            Target::Stream { resource, .. } => {
                self.path.strip_prefix("{stream}") == Some(resource.template())
            }
            Target::Bucket { .. } => self.path == "{bucket}",
            Target::Listing { .. } => self.path == "{bucket}/streams",
            Target::BucketResource { template, .. } | Target::Subscription { template, .. } => {
                self.path == *template
            }
            Target::Root => self.path == "/",
            Target::Operational(rest) => {
                self.path.strip_prefix("/-/").is_some_and(|path| match path.split_once('{') {
                    None => path == rest.as_str(),
                    // Any number of segments, also none.
                    Some((folder, "path}")) => rest.split('/').next() == folder.strip_suffix('/'),
                    Some((before, name)) => {
                        let after = name.split_once('}').map_or("", |(_, after)| after);
                        let segment =
                            rest.strip_prefix(before).and_then(|it| it.strip_suffix(after));
                        segment.is_some_and(|segment| !segment.contains('/'))
                    }
                })
            }
            Target::SubscriptionApi(rest) => {
                self.path.strip_prefix("/v1/stream/__ds/") == Some(rest.as_str())
            }
        }
    }

    /// Whether the route is that of a stream, or of one of its resources.
    pub(super) fn is_of_stream(&self) -> bool {
        self.path.starts_with("{stream}")
    }

    /// The path template as `OpenAPI` writes it, if the route exists on this surface.
    pub(super) fn template(&self, surface: Surface) -> Option<String> {
        let (bucket, stream, mark) = match surface {
            Surface::Root => (Some("/{bucket}"), "/{bucket}/{stream}", ""),
            Surface::Ds => (Some("/ds/{bucket}"), "/ds/{bucket}/{stream}", ""),
            Surface::Base => (None, "/v1/stream/{path}", "/~"),
        };
        if let Some(rest) = self.path.strip_prefix("{stream}") {
            return Some([stream, if rest.is_empty() { "" } else { mark }, rest].concat());
        }
        if let Some(rest) = self.path.strip_prefix("{subscriptions}") {
            return Some(match surface {
                Surface::Root | Surface::Ds => ["/-/subscriptions/{bucket}", rest].concat(),
                Surface::Base => ["/v1/stream/__ds/subscriptions", rest].concat(),
            });
        }
        match self.path.strip_prefix("{bucket}") {
            Some(rest) => bucket.map(|bucket| [bucket, rest].concat()),
            None => Some(self.path.to_owned()),
        }
    }

    /// The latency histogram that the request belongs to.
    pub(crate) fn latency(&self, head: &Head) -> LatencyClass {
        match self.name {
            _ if self.is_live(head) => LatencyClass::Live,
            RouteName::Append | RouteName::AppendBatch | RouteName::MultiAppend => {
                LatencyClass::Append
            }
            RouteName::Read
            | RouteName::MultiRead
            | RouteName::Download
            | RouteName::Bootstrap
            | RouteName::GetSnapshot => LatencyClass::Read,
            _ => LatencyClass::Other,
        }
    }

    /// Whether a request is a live read, which waits for new data. A claim counts as one, since
    /// only the owner knows whether it is that of a pool.
    pub(crate) fn is_live(&self, head: &Head) -> bool {
        match self.name {
            RouteName::Read | RouteName::Changes | RouteName::MultiRead => {
                head.method != Method::HEAD && head.query().is_live
            }
            name => matches!(name, RouteName::Claim | RouteName::ClaimPools),
        }
    }

    /// Whether the route shows the state of the server, and so works while the store is away.
    pub(crate) fn is_for_monitoring(&self) -> bool {
        matches!(
            self.name,
            RouteName::Metrics
                | RouteName::Stats
                | RouteName::Refusals
                | RouteName::Me
                | RouteName::Console
        )
    }

    /// Whether its requests count in the rate of their bucket. The operator's routes do not, and
    /// limits and usage stay readable while a bucket is at its limit.
    pub(crate) fn uses_bucket_rate(&self) -> bool {
        use RouteName::{ResetLimits, SetLimits, ShowLimits, ShowUsage, UpdateLimits};
        !matches!(self.permission, Permission::Node(_))
            && !matches!(self.name, ShowLimits | SetLimits | UpdateLimits | ResetLimits | ShowUsage)
    }
}

impl<'a> Bound<'a> {
    /// The engine in which the request counts. `None` on a route that needs none.
    pub(crate) fn engine(self) -> Option<&'a EngineHandle> {
        match self {
            Self::AnyNode(_, engine) => Some(engine),
            Self::Owner(_, owner) => Some(&owner.handle),
            Self::ThisNode(..) => None,
        }
    }

    #[inline]
    pub(crate) fn run(
        self,
        route: &'a Route,
        call: Call<'a>,
        target: &'a Target,
    ) -> HandlerFuture<'a> {
        match self.engine() {
            Some(engine) if route.may_have_unused(call.head, call.body) => Box::pin(async move {
                let mut call = call;
                route.refuse_unused(engine, &mut call, target).await?;
                self.run_handler(call, target).await
            }),
            _ => self.run_handler(call, target),
        }
    }

    #[inline]
    fn run_handler(self, call: Call<'a>, target: &'a Target) -> HandlerFuture<'a> {
        match self {
            Self::AnyNode(handler, engine) => handler.run(engine, self.engine(), call, target),
            Self::Owner(handler, owner) => handler.run(owner, self.engine(), call, target),
            Self::ThisNode(handler, node) => handler.run(node, None, call, target),
        }
    }
}

impl<T> Handler<T> {
    fn run<'a>(
        &self,
        with: &'a T,
        engine: Option<&'a EngineHandle>,
        call: Call<'a>,
        target: &'a Target,
    ) -> HandlerFuture<'a> {
        match (self, target) {
            (Self::Stream(handle), Target::Stream { surface, name, resource }) => {
                let Some(engine) = engine else { return Box::pin(ready(Err(nothing_here()))) };
                let at = match resource {
                    Resource::SnapshotAt(at)
                    | Resource::RetentionAt(at)
                    | Resource::RestoreSnapshotAt(at) => Some(at.clone()),
                    _ => None,
                };
                if let Err(foreign) = engine.check_offset_form(name, at.as_deref()) {
                    return Box::pin(ready(Err(foreign)));
                }
                match engine.check_stream_request(name, call.head) {
                    Ok(incarnation) => {
                        let (surface, name) = (*surface, name.clone());
                        handle(with, call, StreamRef { surface, name, incarnation }, at)
                    }
                    Err(refusal) => Box::pin(engine.refuse_stream_request(name.clone(), refusal)),
                }
            }
            (
                Self::Bucket(handle),
                Target::Bucket { surface, bucket } | Target::Listing { surface, bucket },
            ) => handle(with, call, *surface, bucket.clone()),
            (Self::Bucket(handle), Target::BucketResource { bucket, .. }) => {
                handle(with, call, Surface::Root, bucket.clone())
            }
            (Self::Subscription(handle), Target::Subscription { name, link, .. }) => {
                handle(with, call, name.clone(), link.clone())
            }
            (Self::Server(handle), _) => handle(with, call),
            _ => Box::pin(ready(Err(nothing_here()))),
        }
    }
}

//! A route: its path, the permission that it needs, and its handler.

pub(super) mod docs;
mod name;

use headwater_core::access::{Action, Subject};
use headwater_core::ids::{BucketId, StreamName, SubscriptionName};
use headwater_core::wire::changes::{ChangesQuery, Selection};
use headwater_core::wire::path::{Resource, Surface, Target};
use headwater_core::wire::query::{self, ListingQuery};
use http::Method;
use http::request::Parts;

use super::StreamRef;
use super::request::call::{Answering, Call, nothing_here};
use super::response::respond::Failure;
use super::route::docs::Docs;
use crate::metrics::LatencyClass;
pub(super) use name::RouteName;

/// A row of the table.
pub(crate) struct Route {
    pub(super) method: Method,
    /// The path template. At its start, `{bucket}`, `{stream}` and `{subscriptions}` stand for
    /// their paths on any surface.
    pub(super) path: &'static str,
    pub(crate) name: RouteName,
    pub(super) permission: Permission,
    pub(super) audit_log: Recorded,
    pub(super) latency: LatencyClass,
    pub(super) handler: Handler,
    pub(super) docs: Docs,
}

/// The handler, by the kind of resource that the path names.
#[derive(Clone, Copy)]
pub(super) enum Handler {
    /// The server itself.
    Server(for<'a> fn(Call<'a>) -> Answering<'a>),
    /// A bucket, or its listing.
    Bucket(for<'a> fn(Call<'a>, Surface, BucketId) -> Answering<'a>),
    /// A stream, and the offset at the end of the path, if there is one.
    Stream(for<'a> fn(Call<'a>, StreamRef, Option<String>) -> Answering<'a>),
    /// A subscription, and the stream at the end of the path, if there is one.
    Subscription(for<'a> fn(Call<'a>, SubscriptionName, Option<StreamName>) -> Answering<'a>),
}

/// The permission that a route requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// None: no credential is needed.
    Nothing,
    /// An action on the server itself.
    Node(Action),
    /// To administer the server, unless the metrics are public.
    Metrics,
    /// An action on the bucket in the path.
    Bucket(Action),
    /// An action on some stream of the bucket in the path. The handler checks each stream.
    Within(Action),
    /// To read all streams of the bucket in the path.
    AllStreams,
    /// To read the listed streams.
    Listing,
    /// To read the streams that the query of a change feed selects.
    Changes,
    /// To manage the subscription in the path, or the listed ones.
    Subscribe,
    /// The handler checks the token of a wake, or the permission for a stream in the body. Limits
    /// apply, unlike with `Nothing`.
    ByHandler,
    /// No credential, but limits apply.
    Public,
    /// A valid credential, whatever its scopes are, or none.
    AnyCredential,
    /// An action on the stream in the path.
    Stream(Action),
    /// To publish a snapshot on the stream in the path, and to discard history if the request does.
    Publish,
}

/// Whether the requests of a route get a record in the audit log, and with which action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Recorded {
    /// It only reads, or is listed in the test of this column in `router.rs`.
    Never,
    /// Each change and each refusal.
    As(&'static str),
    /// Like `As`, on a surface where publishing a snapshot discards history.
    IfDiscarding(&'static str),
}

impl Recorded {
    /// The action in the record of a request, if it gets one.
    #[inline]
    pub(super) fn action(self, target: &Target<'_>) -> Option<&'static str> {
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
    pub(super) fn is_at(&self, target: &Target<'_>) -> bool {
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
                    None => path == *rest,
                    // Any number of segments, also none.
                    Some((folder, "path}")) => rest.split('/').next() == folder.strip_suffix('/'),
                    Some((before, _name)) => {
                        rest.strip_prefix(before).is_some_and(|segment| !segment.contains('/'))
                    }
                })
            }
            Target::SubscriptionApi(rest) => {
                self.path.strip_prefix("/v1/stream/__ds/") == Some(rest)
            }
        }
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
    pub(super) fn latency(&self, head: &Parts) -> LatencyClass {
        if self.is_live(head) { LatencyClass::Live } else { self.latency }
    }

    /// Whether a request is a live read, which waits for new data.
    pub(super) fn is_live(&self, head: &Parts) -> bool {
        matches!(self.name, RouteName::Read | RouteName::Changes | RouteName::MultiRead)
            && head.method != Method::HEAD
            && query::is_live(head.uri.query())
    }

    /// Whether the route shows the state of the server, and so works while the store is away.
    pub(super) fn is_for_monitoring(&self) -> bool {
        matches!(
            self.name,
            RouteName::Metrics | RouteName::Stats | RouteName::Me | RouteName::Console
        )
    }

    /// Whether the route shows or changes the limits or the usage of a bucket.
    pub(super) fn is_of_limits(&self) -> bool {
        use RouteName::{ResetLimits, SetLimits, ShowLimits, ShowUsage, UpdateLimits};
        matches!(self.name, ShowLimits | SetLimits | UpdateLimits | ResetLimits | ShowUsage)
    }

    /// Runs the handler of this route.
    pub(super) fn answer<'a>(&self, call: Call<'a>, target: Target<'a>) -> Answering<'a> {
        match (self.handler, target) {
            (Handler::Stream(handle), Target::Stream { surface, name, resource }) => {
                let at = match resource {
                    Resource::SnapshotAt(at) | Resource::RetentionAt(at) => Some(at),
                    _ => None,
                };
                if let Err(foreign) = call.app.check_offset_form(&name, at.as_deref()) {
                    return Box::pin(std::future::ready(Err(foreign.into())));
                }
                let checked =
                    call.head.uri.query().map(|it| call.app.check_stream_query(&name, it));
                match checked.unwrap_or(Ok(None)) {
                    Ok(incarnation) => handle(call, StreamRef { surface, name, incarnation }, at),
                    Err(refusal) => Box::pin(call.app.refuse_stream_query(name, refusal)),
                }
            }
            (
                Handler::Bucket(handle),
                Target::Bucket { surface, bucket } | Target::Listing { surface, bucket },
            ) => handle(call, surface, bucket),
            (Handler::Bucket(handle), Target::BucketResource { bucket, .. }) => {
                handle(call, Surface::Root, bucket)
            }
            (Handler::Subscription(handle), Target::Subscription { name, link, .. }) => {
                handle(call, name, link)
            }
            (Handler::Server(handle), _) => handle(call),
            _ => Box::pin(std::future::ready(Err(nothing_here()))),
        }
    }
}

impl Permission {
    /// The object and the action to check; `None` if no permission is needed. `query` is the query
    /// of the request: a listing needs the permission for what it lists.
    pub(crate) fn check<T>(
        self,
        target: &Target<'_>,
        query: Option<&str>,
        check: impl FnOnce(Action, Subject<'_>) -> Result<T, Failure>,
    ) -> Result<Option<T>, Failure> {
        let base = BucketId::base();
        let (action, subject) = match (self, target) {
            (
                Self::Nothing
                | Self::Public
                | Self::AnyCredential
                | Self::ByHandler
                | Self::Within(_),
                _,
            ) => {
                return Ok(None);
            }
            (Self::Node(action), _) => (action, Subject::Node),
            (Self::Metrics, _) => (Action::Admin, Subject::Node),
            (
                Self::Bucket(action),
                Target::Bucket { bucket, .. } | Target::BucketResource { bucket, .. },
            ) => (action, Subject::Bucket(bucket)),
            (Self::Stream(action), Target::Stream { name, .. }) => (action, Subject::Stream(name)),
            (Self::Publish, Target::Stream { surface, name, .. }) => {
                let discards = surface.publish_discards();
                let action = if discards { Action::Snapshot } else { Action::Publish };
                (action, Subject::Stream(name))
            }
            (Self::AllStreams, Target::BucketResource { bucket, .. }) => {
                (Action::Read, Subject::Listing(bucket, ""))
            }
            (Self::Listing, target) => {
                let bucket = match target {
                    Target::Listing { bucket, .. } => bucket,
                    _ => &base,
                };
                let query = ListingQuery::parse(query)?;
                return check(Action::Read, Subject::Listing(bucket, &query.prefix)).map(Some);
            }
            (Self::Changes, Target::BucketResource { bucket, .. }) => {
                let query = ChangesQuery::parse(bucket, query)?;
                let subject = match &query.selection {
                    Selection::Prefix(prefix) => Subject::Listing(bucket, prefix),
                    // The handler checks the other streams.
                    Selection::Streams(names) => {
                        names.first().map_or(Subject::Bucket(bucket), Subject::Stream)
                    }
                };
                return check(Action::Read, subject).map(Some);
            }
            (Self::Subscribe, Target::Subscription { name, .. }) => {
                (Action::Subscribe, Subject::Listing(name.bucket(), name.id()))
            }
            (Self::Subscribe, Target::BucketResource { bucket, .. }) => {
                let query = ListingQuery::parse(query)?;
                return check(Action::Subscribe, Subject::Listing(bucket, &query.prefix)).map(Some);
            }
            // A route whose permission names something that its path lacks is always refused.
            _ => return Err(nothing_here()),
        };
        check(action, subject).map(Some)
    }
}

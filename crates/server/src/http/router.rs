//! The router: finds the row of [`ROUTES`] for a request, and the permission that it needs.

use std::pin::Pin;
use std::sync::Arc;

use headwater_core::access::{Action, Subject};
use headwater_core::ids::BucketId;
use headwater_core::wire::changes::{ChangesQuery, Selection};
use headwater_core::wire::path::{Resource, Surface, Target};
use headwater_core::wire::query::{self, ListingQuery};
use http::request::Parts;
use http::{Method, StatusCode};

use super::request_body::RequestBody;
use super::respond::{Answer, Failure};
use super::routes::{Handler, ROUTES, Route};
use super::{App, StreamRef};
use crate::metrics::LatencyClass;

/// The arguments of every handler.
pub(super) struct Call<'a> {
    pub(super) app: &'a Arc<App>,
    pub(super) head: &'a Parts,
    pub(super) body: &'a mut RequestBody,
}

impl<'a> Call<'a> {
    /// The last segment of the path, still percent-encoded.
    pub(super) fn last_segment(&self) -> &'a str {
        let path = self.head.uri.path();
        path.rsplit('/').next().unwrap_or_default()
    }
}

/// The future of a response. Each handler's future is boxed, so that it takes only the memory it
/// needs.
pub(super) type Answering<'a> = Pin<Box<dyn Future<Output = Answer> + Send + 'a>>;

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
    /// An action on the stream in the path.
    Stream(Action),
    /// To publish a snapshot on the stream in the path, and to discard history if the request does.
    Publish,
}

/// The index of a row in [`ROUTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RouteNo(u8);

impl RouteNo {
    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }

    pub(crate) fn route(self) -> &'static Route {
        &ROUTES[self.index()]
    }
}

/// The names of all routes, in the order of [`ROUTES`].
pub(crate) fn names() -> Vec<&'static str> {
    ROUTES.iter().map(|route| route.name).collect()
}

/// The methods, in the order of the `Allow` header.
const METHODS: [Method; 6] =
    [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::PATCH, Method::DELETE];

/// The route of a request. 404 if the path does not exist, 405 if it has other methods only.
pub(super) fn find(method: &Method, target: &Target<'_>) -> Result<RouteNo, Failure> {
    let exact = |wanted: &Method| {
        let found = ROUTES.iter().position(|row| row.method == *wanted && row.is_at(target));
        found.and_then(|no| u8::try_from(no).ok()).map(RouteNo)
    };
    let found =
        exact(method).or_else(|| if *method == Method::HEAD { exact(&Method::GET) } else { None });
    found.ok_or_else(|| match target {
        Target::Listing { .. } => super::bucket::reserved_name(),
        _ if at(target).next().is_none() => nothing_here(),
        _ => Failure::method(&allow(target)),
    })
}

/// The routes of a path.
fn at(target: &Target<'_>) -> impl Iterator<Item = &'static Route> {
    ROUTES.iter().filter(|row| row.is_at(target))
}

/// The value of the `Allow` header for a path.
fn allow(target: &Target<'_>) -> String {
    let has = |method: &Method| at(target).any(|row| row.method == *method);
    let mut names: Vec<&str> = METHODS
        .iter()
        .filter(|method| has(method) || (**method == Method::HEAD && has(&Method::GET)))
        .map(Method::as_str)
        .collect();
    names.push(Method::OPTIONS.as_str());
    names.join(", ")
}

/// The path with placeholders for names, such as `/{bucket}/{stream}`. Traces use it.
#[cfg_attr(not(feature = "otel"), expect(dead_code, reason = "only traces name it"))]
pub(super) fn template(target: &Target<'_>) -> Option<String> {
    let surface = match target {
        Target::Bucket { surface, .. }
        | Target::Listing { surface, .. }
        | Target::Stream { surface, .. } => *surface,
        Target::BucketResource { bucket, .. } if bucket.is_base() => Surface::Base,
        Target::Subscription { name, .. } if name.bucket().is_base() => Surface::Base,
        _ => Surface::Root,
    };
    at(target).next()?.template(surface)
}

pub(super) fn nothing_here() -> Failure {
    Failure::problem(StatusCode::NOT_FOUND, "NOT_FOUND", "Not found", "This path does not exist.")
}

impl Route {
    fn is_at(&self, target: &Target<'_>) -> bool {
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
        head.method == Method::GET
            && matches!(self.name, "read" | "changes")
            && query::is_live(head.uri.query())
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

/// Runs a handler that reads or writes the body of a snapshot. Its permit for a file descriptor is
/// held until the response is sent.
pub(super) async fn with_file(
    app: &App,
    head: &Parts,
    answering: impl Future<Output = Answer>,
) -> Answer {
    if head.method == Method::HEAD {
        return answering.await;
    }
    let file = app.file()?;
    let mut reply = answering.await?;
    reply.body_mut().hold(file);
    Ok(reply)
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
            (Self::Nothing | Self::Public | Self::ByHandler, _) => return Ok(None),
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

#[cfg(test)]
mod tests {
    use headwater_core::wire::path;

    use super::*;

    /// An example path of a route.
    fn example(route: &Route) -> String {
        let path = route.template(Surface::Root).unwrap();
        path.replace("{bucket}", "demo").replace("{stream}", "a").replace(['{', '}'], "")
    }

    #[test]
    fn each_route_is_reachable_and_has_a_handler_for_its_target() {
        for (no, route) in ROUTES.iter().enumerate() {
            let path = example(route);
            let target = path::parse(&path).unwrap();
            assert_eq!(find(&route.method, &target).unwrap().index(), no, "{path}");
            let fits = match route.handler {
                Handler::Stream(_) => matches!(target, Target::Stream { .. }),
                Handler::Bucket(_) => {
                    matches!(
                        target,
                        Target::Bucket { .. }
                            | Target::Listing { .. }
                            | Target::BucketResource { .. }
                    )
                }
                Handler::Subscription(_) => matches!(target, Target::Subscription { .. }),
                Handler::Server(_) => matches!(
                    target,
                    Target::Root | Target::Operational(_) | Target::SubscriptionApi(_)
                ),
            };
            assert!(fits, "the handler of {path} has another kind of target");
        }
    }

    #[test]
    fn only_version_health_and_openapi_routes_need_no_permission() {
        for route in ROUTES.iter().filter(|route| route.permission == Permission::Nothing) {
            assert!(["version", "alive", "ready", "openapi"].contains(&route.name));
        }
    }

    #[test]
    fn a_permission_applies_to_the_subject_of_its_path() {
        for route in ROUTES {
            let path = example(route);
            let target = path::parse(&path).unwrap();
            let is_node = |_: Action, subject: Subject<'_>| Ok(subject == Subject::Node);
            let about_node = route.permission.check(&target, None, is_node).unwrap();
            let expected = match route.permission {
                Permission::Nothing | Permission::Public | Permission::ByHandler => None,
                Permission::Node(_) | Permission::Metrics => Some(true),
                _ => Some(false),
            };
            assert_eq!(about_node, expected, "{path}");
        }
    }
}

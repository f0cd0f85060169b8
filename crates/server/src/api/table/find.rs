//! The router: finds the row of [`ROUTES`] for a request.

use std::sync::LazyLock;

use headwater_core::wire::path::{Surface, Target};
use http::Method;

use super::ROUTES;
use crate::api::handlers::bucket::reserved_name;
use crate::api::route::Route;
use crate::http::Failure;
use crate::http::response::respond::nothing_here;

static NAMES: LazyLock<Vec<String>> =
    LazyLock::new(|| ROUTES.iter().map(|route| route.name.to_string()).collect());

/// The index of a row in [`ROUTES`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RouteNo(u8);

impl RouteNo {
    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }

    pub(crate) fn route(self) -> &'static Route {
        ROUTES[self.index()]
    }

    /// The name in metrics and logs.
    pub(crate) fn name(self) -> &'static str {
        &NAMES[self.index()]
    }
}

/// The names of all routes, in the order of [`ROUTES`].
pub(crate) fn names() -> Vec<&'static str> {
    NAMES.iter().map(String::as_str).collect()
}

/// The methods, in the order of the `Allow` header.
const METHODS: [Method; 6] =
    [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::PATCH, Method::DELETE];

/// The route of a request. 404 if the path does not exist, 405 if it has other methods only.
pub(crate) fn find(method: &Method, target: &Target) -> Result<RouteNo, Failure> {
    let exact = |wanted: &Method| {
        let found = ROUTES.iter().position(|row| row.method == wanted && row.is_at(target));
        found.and_then(|no| u8::try_from(no).ok()).map(RouteNo)
    };
    let found =
        exact(method).or_else(|| if *method == Method::HEAD { exact(&Method::GET) } else { None });
    found.ok_or_else(|| match target {
        Target::Listing { .. } => reserved_name(),
        _ if at(target).next().is_none() => nothing_here(),
        _ => Failure::method(&allow(target)),
    })
}

/// The routes of a path.
fn at(target: &Target) -> impl Iterator<Item = &'static Route> {
    ROUTES.iter().copied().filter(|row| row.is_at(target))
}

/// The value of the `Allow` header for a path.
fn allow(target: &Target) -> String {
    let has = |method: &Method| at(target).any(|row| row.method == method);
    let mut names: Vec<&str> = METHODS
        .iter()
        .filter(|method| has(method) || (**method == Method::HEAD && has(&Method::GET)))
        .map(Method::as_str)
        .collect();
    names.push(Method::OPTIONS.as_str());
    names.join(", ")
}

/// The path with placeholders for names, such as `/{bucket}/{stream}`. Traces use it.
pub(crate) fn template(target: &Target) -> Option<String> {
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

#[cfg(test)]
mod tests {
    use headwater_core::access::{Action, Subject};
    use headwater_core::wire::path;

    use super::*;
    use crate::api::route::{Handler, InCluster, Recorded, Serve};
    use crate::http::access::permission::Permission;

    /// An example path of a route.
    fn example(route: &Route) -> String {
        let path = route.template(Surface::Root).unwrap();
        path.replace("{bucket}", "demo").replace("{stream}", "a").replace(['{', '}'], "")
    }

    fn fits<T>(handler: &Handler<T>, target: &Target) -> bool {
        match handler {
            Handler::Stream(_) => matches!(target, Target::Stream { .. }),
            Handler::Bucket(_) => matches!(
                target,
                Target::Bucket { .. } | Target::Listing { .. } | Target::BucketResource { .. }
            ),
            Handler::Subscription(_) => matches!(target, Target::Subscription { .. }),
            Handler::Server(_) => {
                matches!(target, Target::Root | Target::Operational(_) | Target::SubscriptionApi(_))
            }
        }
    }

    /// The record is written with the engine, and a node answers for itself without the lease.
    #[test]
    fn only_the_owner_serves_recorded_routes_and_a_node_only_public_ones_and_metrics() {
        for route in ROUTES.iter().filter(|route| !matches!(route.serve, Serve::Owner(_))) {
            assert_eq!(route.audit_log, Recorded::Never, "{}", route.name);
            let needs_no_keys = matches!(
                route.permission,
                Permission::Nothing | Permission::Public | Permission::Metrics
            );
            assert_eq!(matches!(route.serve, Serve::ThisNode(_)), needs_no_keys, "{}", route.name);
        }
    }

    #[test]
    fn an_exception_for_clusters_fits_the_node_that_serves_its_route() {
        for route in ROUTES {
            let fits = match route.in_cluster {
                InCluster::AsUsual => true,
                InCluster::LeftToOwnerIf(_) | InCluster::OwnerChecksKey => {
                    matches!(route.serve, Serve::ThisNode(_))
                }
                InCluster::StandbyAdds(_)
                | InCluster::OfBaseSurface
                | InCluster::NeverForwarded => {
                    matches!(route.serve, Serve::Owner(_))
                }
            };
            assert!(fits, "{}", route.name);
        }
    }

    #[test]
    fn each_route_is_reachable_and_has_a_handler_for_its_target() {
        for (no, route) in ROUTES.iter().enumerate() {
            let path = example(route);
            let target = path::parse(&path).unwrap();
            assert_eq!(find(route.method, &target).unwrap().index(), no, "{path}");
            let fits = match &route.serve {
                Serve::AnyNode(handler) => fits(handler, &target),
                Serve::Owner(handler) => fits(handler, &target),
                Serve::ThisNode(handler) => fits(handler, &target),
            };
            assert!(fits, "the handler of {path} has another kind of target");
        }
    }

    #[test]
    fn only_version_health_and_openapi_routes_need_no_permission() {
        for route in ROUTES.iter().filter(|route| route.permission == Permission::Nothing) {
            assert!(["version", "alive", "ready", "openapi"].contains(&&*route.name.to_string()));
        }
    }

    /// A new route that changes something needs `Recorded::As`, or a place in one of these lists.
    #[test]
    fn each_changing_route_is_recorded_in_the_audit_log_or_listed_here() {
        let content = [
            "append",
            "append_batch",
            "multi_append",
            "create",
            "set_attributes",
            "merge_attributes",
        ];
        let of_workers = ["claim", "claim_pools", "ack", "callback", "release"];
        let store_nothing = ["multi_read", "sign_link", "plan_split"];
        let follows_its_record = ["restore_messages", "restore_appends"];
        let exempt = [&content[..], &of_workers, &store_nothing, &follows_its_record].concat();
        for (route, name) in ROUTES.iter().zip(names()) {
            let needs_record = !route.method.is_safe() && !exempt.contains(&name);
            assert_eq!(route.audit_log != Recorded::Never, needs_record, "{name}");
        }
    }

    #[test]
    fn the_page_of_the_audit_log_names_each_action() {
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/audit-log.md");
        let page = std::fs::read_to_string(page).unwrap();
        for route in ROUTES {
            if let Recorded::As(action) | Recorded::IfDiscarding(action) = route.audit_log {
                assert!(page.contains(&format!("`{action}`")), "{action}");
            }
        }
    }

    #[test]
    fn a_route_is_the_path_template_without_stream_names() {
        let template = |path| template(&path::parse(path).unwrap());
        for (target, expected) in [
            ("/demo/a", "/{bucket}/{stream}"),
            ("/ds/demo/b/snapshot/7", "/ds/{bucket}/{stream}/snapshot/{offset}"),
            ("/v1/stream/a/b/c", "/v1/stream/{path}"),
            ("/v1/stream/a/~/bootstrap", "/v1/stream/{path}/~/bootstrap"),
            ("/-/healthz", "/-/healthz"),
        ] {
            assert_eq!(template(target).as_deref(), Some(expected));
        }
        assert_eq!(template("/-/nothing"), None);
    }

    #[test]
    fn a_permission_applies_to_the_subject_of_its_path() {
        for route in ROUTES {
            let path = example(route);
            let target = path::parse(&path).unwrap();
            let is_node = |_: Action, subject: Subject<'_>| Ok(subject == Subject::Node);
            let about_node = route.permission.check(&target, None, is_node).unwrap();
            let expected = match route.permission {
                Permission::Nothing
                | Permission::Public
                | Permission::AnyCredential
                | Permission::Within(_)
                | Permission::ByHandler => None,
                Permission::Node(_) | Permission::Metrics => Some(true),
                _ => Some(false),
            };
            assert_eq!(about_node, expected, "{path}");
        }
    }
}

//! Writes a row of the route table. There is no default for the node that serves it.

use headwater_contract::schema::{BodyType, JsonSchema};
use http::Method;

use super::docs::{DEFAULT, Docs};
use super::{Handler, InCluster, Recorded, Route, RouteName, Serve};
use crate::api::Node;
use crate::http::access::permission::Permission;
use crate::node::{EngineHandle, OwnerHandle};

/// A row that lacks its handler.
pub(crate) struct Row(&'static Method, &'static str, RouteName, Permission);

macro_rules! methods {
    ($($function:ident: $method:ident),*) => {$(
        pub(crate) const fn $function(
            path: &'static str,
            name: RouteName,
            permission: Permission,
        ) -> Row {
            Row(&Method::$method, path, name, permission)
        }
    )*};
}

methods!(get: GET, head: HEAD, put: PUT, post: POST, patch: PATCH, delete: DELETE);

impl Row {
    pub(crate) const fn any_node(self, handler: Handler<EngineHandle>) -> Route {
        self.serve(Serve::AnyNode(handler))
    }

    pub(crate) const fn owner(self, handler: Handler<OwnerHandle>) -> Route {
        self.serve(Serve::Owner(handler))
    }

    pub(crate) const fn this_node(self, handler: Handler<Node>) -> Route {
        self.serve(Serve::ThisNode(handler))
    }

    const fn serve(self, serve: Serve) -> Route {
        let Self(method, path, name, permission) = self;
        Route {
            method,
            path,
            name,
            permission,
            audit_log: Recorded::Never,
            serve,
            in_cluster: InCluster::AsUsual,
            request_headers: &[],
            body: None,
            docs: DEFAULT,
        }
    }
}

impl Route {
    pub(crate) const fn audit_log(self, audit_log: Recorded) -> Self {
        Self { audit_log, ..self }
    }

    pub(crate) const fn in_cluster(self, in_cluster: InCluster) -> Self {
        Self { in_cluster, ..self }
    }

    pub(crate) const fn request_headers(self, request_headers: &'static [&str]) -> Self {
        Self { request_headers, ..self }
    }

    pub(crate) const fn body(self, body: &'static str) -> Self {
        Self { body: Some(body), ..self }
    }

    /// This and the following methods set the fields of [`Docs`].
    pub(crate) const fn docs(self, id: &'static str, summary: &'static str) -> Self {
        Self { docs: Docs { id, summary, ..self.docs }, ..self }
    }

    pub(crate) const fn query(self, query: &'static [(&str, &str)]) -> Self {
        Self { docs: Docs { query, ..self.docs }, ..self }
    }

    pub(crate) const fn accepts<T: JsonSchema>(self) -> Self {
        Self { docs: Docs { accepts: Some(BodyType::of::<T>()), ..self.docs }, ..self }
    }

    pub(crate) const fn returns<T: JsonSchema>(self) -> Self {
        Self { docs: Docs { returns: Some(BodyType::of::<T>()), ..self.docs }, ..self }
    }

    pub(crate) const fn success(self, success: &'static [(u16, Option<&str>)]) -> Self {
        Self { docs: Docs { success, ..self.docs }, ..self }
    }

    pub(crate) const fn response_headers(self, response_headers: &'static str) -> Self {
        Self { docs: Docs { response_headers, ..self.docs }, ..self }
    }
}

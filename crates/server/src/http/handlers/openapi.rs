//! `GET /-/openapi.json`: describes the interface in `OpenAPI` 3.1. The document is generated from
//! the table of routes at the first request.

use std::sync::OnceLock;

use bytes::Bytes;
use headwater_core::access::Action;
use headwater_core::wire::headers::{self, Described};
use headwater_core::wire::incarnation;
use headwater_core::wire::path::Surface;
use http::{HeaderMap, HeaderName, Method, StatusCode};
use serde_json::{Map, Value, json};

use crate::http::access::permission::Permission;
use crate::http::route::Route;
use crate::http::{Body, Reply, respond};

static DOCUMENT: OnceLock<Bytes> = OnceLock::new();

pub(crate) fn get(routes: &[&Route]) -> Reply {
    let text = DOCUMENT.get_or_init(|| document(routes).to_string().into());
    respond::json_body(StatusCode::OK, Body::Full(text.clone()))
}

fn document(routes: &[&Route]) -> Value {
    let mut paths = Map::new();
    for route in routes {
        for template in templates(route) {
            let item = paths.entry(template.path.clone()).or_insert_with(|| json!({}));
            item[route.method.as_str().to_ascii_lowercase()] = operation(route, &template);
            let has_head = routes.iter().any(|r| r.path == route.path && r.method == Method::HEAD);
            if route.method == Method::GET && !has_head {
                item["head"] = head_of(&item["get"]);
            }
        }
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Headwater",
            "description": "Durable streams over plain HTTP: the Durable Streams base protocol \
                under /v1/stream, and buckets, snapshots, retention, bootstrap, records, \
                batches.",
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": "MIT", "identifier": "MIT" },
        },
        "paths": paths,
        "components": {
            "securitySchemes": {
                "bearer": { "type": "http", "scheme": "bearer" },
                "link": { "type": "apiKey", "in": "query", "name": "token" },
            },
            "schemas": { "Problem": problem() },
        },
    })
}

/// A path template, such as `/{bucket}/{stream}`.
struct Template {
    path: String,
    at: Surface,
    /// The end of the `operationId`, which makes it unique.
    surface: &'static str,
}

/// The path templates of a route, one for each surface that has it.
fn templates(route: &Route) -> Vec<Template> {
    let surfaces = [(Surface::Root, ""), (Surface::Ds, "Ds"), (Surface::Base, "Base")];
    let on = |(at, surface)| Some(Template { path: route.template(at)?, at, surface });
    let mut all: Vec<Template> = surfaces.into_iter().filter_map(on).collect();
    // Routes of the server itself have the same path on each surface.
    all.dedup_by(|later, first| later.path == first.path);
    all
}

/// A parameter of a path, by its name.
fn parameter(name: &str) -> Option<Value> {
    let pattern = |pattern: &str| json!({ "type": "string", "pattern": pattern });
    let up_to = |length: u32| json!({ "type": "string", "minLength": 1, "maxLength": length });
    let (description, schema) = match name {
        "bucket" => (None, pattern("^[a-z0-9_-]{4,64}$")),
        "offset" => (Some("As the server gave it."), pattern("^[0-9]{20}$")),
        "path" => (Some("Any depth of segments; a slash stands for itself."), up_to(1024)),
        "stream" => (Some("The stream's id."), up_to(122)),
        "id" => (Some("The subscription's id."), up_to(256)),
        "key_id" => (Some("16 hexadecimal digits."), up_to(16)),
        _ => return None,
    };
    let mut parameter = json!({ "name": name, "in": "path", "required": true });
    if let Some(description) = description {
        parameter["description"] = description.into();
    }
    parameter["schema"] = schema;
    Some(parameter)
}

/// Headers of other standards.
const STANDARD: &[Described] = &[
    Described { name: "accept-ranges", text: "bytes: Range is supported." },
    Described {
        name: "content-digest",
        text: "sha-256 or sha-512 of the body: 400 if it differs.",
    },
    Described { name: "content-range", text: "The range that this response contains." },
    Described { name: "etag", text: "Tag of this content, for If-None-Match and If-Match." },
    Described {
        name: "if-match",
        text: "Apply the request only if the ETag is current. For a stream, its end offset in \
            quotes is one, too.",
    },
    Described {
        name: "if-none-match",
        text: "GET: 304 if the ETag is current. PUT: * applies the request only if nothing exists.",
    },
    Described { name: "if-range", text: "Apply Range only if this ETag is current." },
    Described { name: "last-event-id", text: "Offset or token at which EventSource continues." },
    Described { name: "link", text: "The bootstrap, where older messages were discarded." },
    Described { name: "location", text: "URL of the created or requested resource." },
    Described { name: "prefer", text: "return=minimal: no body. wait=N: long-poll timeout." },
    Described { name: "range", text: "One range of bytes." },
    Described { name: "retry-after", text: "Seconds after which to try again." },
];

/// The description of a header. `None` for headers that every HTTP client handles by itself.
fn description(name: &str) -> Option<&'static str> {
    let all = [headers::REQUEST, headers::BOTH, headers::RESPONSE, STANDARD];
    let found = all.into_iter().flatten().find(|header| header.name == name);
    found.map(|header| header.text)
}

/// The headers that error responses may have, for all routes.
const REFUSALS: &str = "accept-ranges content-range link producer-epoch producer-expected-seq \
    producer-received-seq retry-after stream-closed stream-next-offset stream-record-first \
    stream-record-next stream-retained-offset stream-snapshot-digest stream-snapshot-offset \
    stream-up-to-date etag";

/// The headers of a route's successful responses, or those of error responses.
fn header_names(route: Option<&Route>) -> impl Iterator<Item = &'static str> {
    let names = route.map_or(REFUSALS, |route| route.docs.response_headers);
    let incarnation = route.is_none_or(Route::is_of_stream).then_some("stream-incarnation");
    let placeholder =
        names.contains("stream-snapshot-offset").then_some("stream-snapshot-placeholder");
    names.split_whitespace().chain(incarnation).chain(placeholder)
}

/// The first header of a response that has a description, but is missing in the document for this
/// route. Debug builds check each response.
pub(crate) fn undescribed<'a>(route: Option<&Route>, headers: &'a HeaderMap) -> Option<&'a str> {
    let mut all = headers.keys().map(HeaderName::as_str);
    all.find(|name| description(name).is_some() && !header_names(route).any(|known| known == *name))
}

/// The `headers` member of a response.
fn response_headers(route: Option<&Route>) -> Value {
    let described = header_names(route).map(|name| {
        let header = json!({ "description": description(name), "schema": { "type": "string" } });
        (name.to_owned(), header)
    });
    Value::Object(described.collect())
}

fn operation(route: &Route, template: &Template) -> Value {
    let docs = &route.docs;
    let in_path = template.path.split(['{', '}']).skip(1).step_by(2);
    let mut parameters: Vec<Value> = in_path.filter_map(parameter).collect();
    let optional = |place: &str, name: &str, description: &str| {
        let schema = json!({ "type": "string" });
        json!({ "name": name, "in": place, "description": description, "schema": schema })
    };
    parameters.extend(docs.query.iter().map(|(name, prefix)| optional("query", name, prefix)));
    if route.is_of_stream() {
        let text = "Stream-Incarnation of an earlier response: 409 if another stream has the name.";
        parameters.push(optional("query", incarnation::PARAMETER, text));
        parameters.push(optional("header", headers::STREAM_INCARNATION.as_str(), text));
    }
    let headers = docs.request_headers.split(' ').chain(docs.body.map(|_| "content-digest"));
    let headers = headers.filter_map(|name| Some((name, description(name)?)));
    parameters.extend(headers.map(|(name, text)| optional("header", name, text)));
    let mut responses = Map::new();
    for (status, media) in docs.success {
        let mut answer = answer(*status, *media);
        answer["headers"] = response_headers(Some(route));
        responses.insert(status.to_string(), answer);
    }
    let problem = json!({
        "description": "Refused or failed; `code` says why.",
        "headers": response_headers(None),
        "content": {
            "application/problem+json": { "schema": { "$ref": "#/components/schemas/Problem" } },
        },
    });
    responses.insert("default".to_owned(), problem);
    let method = route.method.as_str().to_ascii_lowercase();
    let mut operation = json!({
        "operationId": format!("{method}{}{}", docs.id, template.surface),
        "summary": docs.summary,
        "parameters": parameters,
        "responses": responses,
    });
    if route.permission == Permission::Publish {
        operation["description"] = publishing(template.at).into();
    }
    if let Some(media) = docs.body {
        operation["requestBody"] = json!({ "content": content(media) });
    }
    if route.method == Method::HEAD {
        without_bodies(&mut operation);
    }
    operation["security"] = match route.permission {
        Permission::Nothing | Permission::Public => json!([]),
        Permission::AnyCredential => json!([{ "bearer": [] }, { "link": [] }, {}]),
        Permission::Stream(Action::Read) | Permission::Within(Action::Read) => {
            json!([{ "bearer": [] }, { "link": [] }])
        }
        _ => json!([{ "bearer": [] }]),
    };
    operation
}

/// The effect on history when a snapshot is published on a surface.
fn publishing(surface: Surface) -> &'static str {
    if surface.publish_discards() {
        "Discards the history before the offset in the same step. Needs the scope snapshot."
    } else {
        "Discards nothing: retention does that. Needs the scope publish, or snapshot."
    }
}

fn answer(status: u16, media: Option<&str>) -> Value {
    let reason = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
    let mut answer = json!({ "description": reason.unwrap_or_default() });
    if let Some(media) = media {
        answer["content"] = content(media);
    }
    answer
}

/// The `content` member for media types that are separated by commas.
fn content(media: &str) -> Value {
    Value::Object(media.split(", ").map(|media| (media.to_owned(), json!({}))).collect())
}

/// The description of HEAD for a route with GET: the same without bodies.
fn head_of(get: &Value) -> Value {
    let mut head = get.clone();
    if let Some(id) = get["operationId"].as_str() {
        head["operationId"] = format!("head{}", id.trim_start_matches("get")).into();
    }
    without_bodies(&mut head);
    head
}

fn without_bodies(operation: &mut Value) {
    if let Some(responses) = operation["responses"].as_object_mut() {
        for response in responses.values_mut().filter_map(Value::as_object_mut) {
            response.remove("content");
        }
    }
}

/// The schema of the body of error responses (RFC 9457).
fn problem() -> Value {
    json!({
        "type": "object",
        "required": ["type", "title", "status", "detail", "code"],
        "properties": {
            "type": { "type": "string" },
            "title": { "type": "string" },
            "status": { "type": "integer", "minimum": 400, "maximum": 599 },
            "detail": { "type": "string" },
            "code": { "type": "string", "pattern": "^[A-Z_]+$" },
            "limit": { "type": "integer" },
            "limit_name": {
                "type": "string",
                "description": "The setting, or the limit of the bucket, that raises the limit.",
            },
            "request_id": { "type": "string", "description": "Also in the server's log." },
            "effect": { "enum": ["not-applied", "unknown"] },
        },
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::http::routes::ROUTES;

    #[test]
    fn every_route_is_described_under_a_name_of_its_own() {
        let document = document(ROUTES);
        let (mut ids, mut operations) = (BTreeSet::new(), 0);
        for item in document["paths"].as_object().unwrap().values() {
            for operation in item.as_object().unwrap().values() {
                operations += 1;
                let id = operation["operationId"].as_str().unwrap();
                assert!(ids.insert(id.to_owned()), "{id} is there twice");
                assert_ne!(operation["summary"], "", "{id}");
                assert!(operation["responses"].as_object().unwrap().len() > 1, "{id}");
            }
        }
        let expected: usize = ROUTES.iter().map(|route| templates(route).len()).sum();
        assert!(operations > expected, "HEAD comes on top");
    }

    #[test]
    fn publish_descriptions_state_whether_history_is_discarded() {
        let document = document(ROUTES);
        for (path, prefix) in [
            ("/ds/{bucket}/{stream}/snapshot/{offset}", "Discards the history"),
            ("/ds/{bucket}/{stream}/snapshot", "Discards the history"),
            ("/{bucket}/{stream}/snapshot/{offset}", "Discards nothing"),
            ("/v1/stream/{path}/~/snapshot/{offset}", "Discards nothing"),
        ] {
            let description = &document["paths"][path]["put"]["description"];
            assert!(description.as_str().unwrap().starts_with(prefix), "{path}");
        }
    }

    #[test]
    fn every_header_of_the_protocol_is_described() {
        let text = document(ROUTES).to_string();
        for header in [headers::REQUEST, headers::BOTH, headers::RESPONSE].into_iter().flatten() {
            assert!(text.contains(&format!("{:?}", header.name)), "{}", header.name);
        }
    }

    #[test]
    fn every_header_of_a_route_has_a_description() {
        for docs in ROUTES.iter().map(|route| &route.docs) {
            let names = [docs.request_headers, docs.response_headers, REFUSALS].into_iter();
            for name in names.flat_map(str::split_whitespace) {
                assert!(description(name).is_some(), "{name}");
            }
        }
    }

    #[test]
    fn path_parameters_match_the_path_template() {
        let document = document(ROUTES);
        for (path, item) in document["paths"].as_object().unwrap() {
            let named: BTreeSet<&str> =
                path.split('{').skip(1).filter_map(|part| part.split('}').next()).collect();
            for operation in item.as_object().unwrap().values() {
                let all = operation["parameters"].as_array().unwrap();
                let in_path = all.iter().filter(|parameter| parameter["in"] == "path");
                let declared: BTreeSet<&str> =
                    in_path.map(|parameter| parameter["name"].as_str().unwrap()).collect();
                assert_eq!(declared, named, "{path}");
            }
        }
    }
}

//! `GET /-/openapi.json`: describes the interface in `OpenAPI` 3.1. The document is generated from
//! the table of routes and the types of their bodies, at the first request.

use std::sync::OnceLock;

use bytes::Bytes;
use headwater_contract::Problem;
use headwater_contract::schema::{BodyType, Schemas};
use headwater_core::access::Action;
use headwater_core::wire::headers::{self, Described};
use headwater_core::wire::path::Surface;
use headwater_core::wire::{incarnation, problem};
use http::{HeaderMap, HeaderName, Method, StatusCode, header};
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::subscription::keys::JWK_SET;
use crate::api::route::docs::{JSON, OCTET_STREAM};
use crate::api::route::{Route, RouteName};
use crate::http::access::permission::Permission;
use crate::http::{Body, Reply, respond};

pub(crate) const PROBLEM: BodyType = BodyType::of::<Problem>();

static DOCUMENT: OnceLock<Bytes> = OnceLock::new();

pub(crate) fn get(routes: &[&Route]) -> Reply {
    let text = DOCUMENT.get_or_init(|| {
        serde_json::to_vec(&BytesFirst(&document(routes))).expect("all keys are strings").into()
    });
    respond::json_body(StatusCode::OK, Body::Full(text.clone()))
}

/// Writes the member `application/octet-stream` first. A generated client decodes each response as
/// the first media type that it knows, and only bytes fit every stream.
struct BytesFirst<'a>(&'a Value);

impl Serialize for BytesFirst<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Value::Object(object) = self.0 else { return self.0.serialize(serializer) };
        let others = object.iter().filter(|(name, _)| *name != OCTET_STREAM);
        let members = object.get_key_value(OCTET_STREAM).into_iter().chain(others);
        serializer.collect_map(members.map(|(name, value)| (name, BytesFirst(value))))
    }
}

/// The schemas with names, to which operations refer.
struct Components {
    requests: Schemas,
    responses: Schemas,
}

fn document(routes: &[&Route]) -> Value {
    let mut paths = Map::new();
    let mut schemas =
        Components { requests: Schemas::of_requests(), responses: Schemas::of_responses() };
    for route in routes {
        for template in templates(route) {
            let item = paths.entry(template.path.clone()).or_insert_with(|| json!({}));
            item[route.method.as_str().to_ascii_lowercase()] =
                operation(route, &template, &mut schemas);
            let has_head = routes.iter().any(|r| r.path == route.path && r.method == Method::HEAD);
            if route.method == Method::GET && !has_head {
                item["head"] = head_of(&item["get"]);
            }
        }
    }
    let Components { requests, responses } = schemas;
    let schemas: Map<_, _> =
        [requests, responses].into_iter().flat_map(Schemas::into_components).collect();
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
            "schemas": schemas,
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
        "name" => (Some("The id of the pools in their buckets."), up_to(256)),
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
    Described { name: "content-disposition", text: "attachment, with a name for the file." },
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
    Described {
        name: "link",
        text: "The bootstrap, where older messages were discarded; after a split, another cluster.",
    },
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

/// Longer responses are not compared with their schema, which would slow tests down.
const COMPARED_BYTES_MAX: usize = 8 << 10;

/// Fails if the JSON of a response is not of the `expected` type. Debug builds check each response.
pub(crate) fn compare(expected: Option<BodyType>, reply: &Reply) -> Result<(), String> {
    let (Some(expected), Body::Full(body)) = (expected, reply.body()) else { return Ok(()) };
    let media = reply.headers().get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    if body.len() > COMPARED_BYTES_MAX || !media.is_some_and(is_json) {
        return Ok(());
    }
    // A `Value` cannot hold each message of users, such as a number of any length.
    serde_json::from_slice(body).map_or(Ok(()), |value| expected.check(&value))
}

/// Whether a media type is JSON, or one of the two that the server derives from it.
fn is_json(media: &str) -> bool {
    [JSON, JWK_SET, problem::MEDIA_TYPE].contains(&media)
}

/// The `headers` member of a response.
fn response_headers(route: Option<&Route>) -> Value {
    let described = header_names(route).map(|name| {
        let header = json!({ "description": description(name), "schema": { "type": "string" } });
        (name.to_owned(), header)
    });
    Value::Object(described.collect())
}

fn parameters(route: &Route, template: &Template) -> Vec<Value> {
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
    let digest = route.body.map(|_| "content-digest");
    let headers = route.request_headers.iter().copied().chain(digest);
    let headers = headers.filter_map(|name| Some((name, description(name)?)));
    parameters.extend(headers.map(|(name, text)| optional("header", name, text)));
    if matches!(route.name, RouteName::Create | RouteName::RestoreStream) {
        let text = "The content type of a stream that is created without a body.";
        parameters.push(optional("header", header::CONTENT_TYPE.as_str(), text));
    }
    parameters
}

fn responses(route: &Route, schemas: &mut Schemas) -> Map<String, Value> {
    let mut responses = Map::new();
    for &(status, media) in route.docs.success {
        let reason = StatusCode::from_u16(status).ok().and_then(|it| it.canonical_reason());
        let mut response = json!({
            "description": reason.unwrap_or_default(),
            "headers": response_headers(Some(route)),
        });
        if let Some(media) = media {
            response["content"] = content(media, route.docs.returns, schemas);
        }
        responses.insert(status.to_string(), response);
    }
    let problem = json!({
        "description": "Refused or failed; `code` says why.",
        "headers": response_headers(None),
        "content": content(problem::MEDIA_TYPE, Some(PROBLEM), schemas),
    });
    responses.insert("default".to_owned(), problem);
    responses
}

fn operation(route: &Route, template: &Template, schemas: &mut Components) -> Value {
    let docs = &route.docs;
    let method = route.method.as_str().to_ascii_lowercase();
    let mut operation = json!({
        "operationId": format!("{method}{}{}", docs.id, template.surface),
        "summary": docs.summary,
        "parameters": parameters(route, template),
        "responses": responses(route, &mut schemas.responses),
    });
    if route.permission == Permission::Publish {
        operation["description"] = publishing(template.at).into();
    }
    if let Some(media) = route.body {
        // A stream, its messages and its snapshot can be empty.
        let is_required = !media.contains("*/*");
        let content = content(media, docs.accepts, &mut schemas.requests);
        operation["requestBody"] = json!({ "required": is_required, "content": content });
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

/// The `content` member for media types that are separated by commas.
fn content(media: &str, json: Option<BodyType>, schemas: &mut Schemas) -> Value {
    let described = media.split(", ").map(|media| {
        let schema = if is_json(media) {
            json.map(|body| schemas.add(body))
        } else if media.starts_with("text/") {
            Some(json!({ "type": "string" }))
        } else {
            Some(json!({ "type": "string", "format": "binary" }))
        };
        (media.to_owned(), json!({ "schema": schema }))
    });
    Value::Object(described.collect())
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::api::table::ROUTES;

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
    fn a_route_has_a_schema_for_each_json_body_and_no_other() {
        let has_json = |media: Option<&str>| media.is_some_and(|it| it.split(", ").any(is_json));
        for Route { body, docs, name, .. } in ROUTES {
            assert_eq!(has_json(*body), docs.accepts.is_some(), "the request of {name}");
            let returns_json = docs.success.iter().any(|(_, media)| has_json(*media));
            assert_eq!(returns_json, docs.returns.is_some(), "the response of {name}");
        }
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
        for route in ROUTES {
            let of_responses = [route.docs.response_headers, REFUSALS].into_iter();
            let of_responses = of_responses.flat_map(str::split_whitespace);
            for name in of_responses.chain(route.request_headers.iter().copied()) {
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

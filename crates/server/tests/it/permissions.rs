//! Every operation with every kind of credential. The operations are those of the server's own
//! description, the rights those of the table in `docs/access.md`: neither is written down here.

use std::collections::BTreeMap;

use headwater_core::access::Scopes;
use headwater_core::ids::StreamName;
use headwater_server::auth::{RootKey, Rules, hash, sign};
use serde_json::{Value, json};

use crate::support::{Answer, Headwater, Request, eventually, get, offset, post, put, request};

const ROOT: &str = "a-root-key-that-only-tests-have-0123456789";

const ACTIONS: [&str; 8] =
    ["read", "append", "create", "delete", "publish", "snapshot", "subscribe", "admin"];

/// The operations that name their streams in the body.
const LINKS: &str = "/-/links";
const MULTI_APPEND: &str = "/-/append";
const MULTI_READ: &str = "/-/read";

/// An operation of the description, and what the table says of it.
#[derive(Debug, Clone)]
struct Operation {
    method: String,
    path: String,
    needs: String,
    about: About,
}

/// What an operation is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum About {
    Node,
    Bucket,
    /// The stream `s` of the bucket, or one of its neighbours.
    Stream,
    /// The stream `/s`.
    BaseStream,
    /// The streams or subscriptions of the base surface.
    BaseListing,
    /// The subscription `s` of the bucket.
    Subscription,
}

/// How a request with a credential is to end.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    Allowed,
    /// 401
    Unknown,
    /// 403
    Forbidden,
}

/// The table turned round, by path: what GET and HEAD, PUT, POST, DELETE and PATCH need.
fn table() -> BTreeMap<String, [String; 5]> {
    let page = include_str!("../../../../docs/access.md");
    let (_, rows) = page.split_once("| action | allows |").unwrap();
    let mut table = BTreeMap::<String, [String; 5]>::new();
    for row in rows.lines().skip(2).take_while(|line| line.starts_with('|')) {
        let (action, requests) = row.trim_matches(['|', ' ']).split_once(" | ").unwrap();
        let mut column = None;
        for word in requests.split_whitespace().map(|word| word.trim_end_matches([',', ';'])) {
            let method =
                ["GET", "PUT", "POST", "DELETE", "PATCH"].iter().position(|name| *name == word);
            column = method.or(column);
            if let (Some(at), true) = (column, word.starts_with('`')) {
                let row = table.entry(word.trim_matches('`').to_owned()).or_default();
                assert!(row[at].is_empty(), "docs/access.md has {word} twice");
                action.trim_matches('`').clone_into(&mut row[at]);
            }
        }
    }
    table
}

/// Whether only the operator may use this resource of a stream. A restore passes the limits of its
/// bucket, and a redaction reaches forks in any bucket.
fn is_for_operator(path: &str) -> bool {
    path.contains("/restore") || path.ends_with("/redactions")
}

/// All operations that the server describes.
fn operations(server: &Headwater) -> Vec<Operation> {
    let table = table();
    let described = server.send(get("/-/openapi.json")).expect(200).value();
    let mut all = Vec::new();
    for (template, item) in described["paths"].as_object().unwrap() {
        let stream = ["/ds/{bucket}/{stream}", "/{bucket}/{stream}", "/v1/stream/{path}"];
        let below = stream.iter().find_map(|stream| template.strip_prefix(stream));
        let subscriptions = ["/-/subscriptions/{bucket}", "/v1/stream/__ds/subscriptions"];
        let subscription = subscriptions.iter().find_map(|all| template.strip_prefix(all));
        let general = match (below, subscription) {
            (Some(below), _) => format!("{{stream}}{}", below.trim_start_matches("/~")),
            (_, Some(below)) => format!("{{subscriptions}}{below}"),
            _ => template.trim_start_matches("/ds").to_owned(),
        };
        let rows = [table.get(template), table.get(&general)];
        let about = match template.as_str() {
            LINKS | "/-/append/{bucket}" | "/-/read/{bucket}" => About::Stream,
            MULTI_APPEND | MULTI_READ => About::BaseStream,
            "/-/streams" => About::BaseListing,
            path if path.contains("/__ds/") => About::BaseListing,
            path if path.contains("{id}") => About::Subscription,
            path if path.contains("{path}") => About::BaseStream,
            path if path.contains("{stream}") => About::Stream,
            path if path.contains("{bucket}") => About::Bucket,
            _ => About::Node,
        };
        let path = template
            .replace("{bucket}", "demo")
            .replace("{stream}", "s")
            .replace("{path}", "s")
            .replace("{id}", "s")
            .replace("{name}", "s")
            .replace("{offset}", &offset(0))
            .replace("{key_id}", "0000000000000001");
        for method in item.as_object().unwrap().keys() {
            let at = match method.as_str() {
                "get" | "head" => 0,
                "put" => 1,
                "post" => 2,
                "delete" => 3,
                "patch" => 4,
                other => panic!("no column for {other}"),
            };
            let mut needs = rows.into_iter().flatten().map(|row| &row[at]);
            let needs = needs.find(|needs| !needs.is_empty()).cloned().unwrap_or_else(|| {
                panic!("docs/access.md says nothing of {method} {template}");
            });
            // Only the operator of the server changes the limits of a bucket, or passes them.
            let sets_limits = template.starts_with("/-/limits/") && at > 0;
            let about = if sets_limits || is_for_operator(template) { About::Node } else { about };
            let (method, path) = (method.to_uppercase(), path.clone());
            all.push(Operation { method, path, needs, about });
        }
    }
    let named = |at: usize| table.values().filter(|row| !row[at].is_empty()).count();
    assert!(all.len() > (0..5).map(named).sum::<usize>(), "only {}", all.len());
    all
}

/// Something that a request can come with.
struct Credential {
    name: String,
    header: Option<String>,
    link: Option<String>,
    /// What it may do; nothing for one that is not good.
    scopes: Option<Vec<(&'static str, &'static str)>>,
    /// Whether it reads the stream `s` of the bucket alone.
    is_link: bool,
}

impl Credential {
    fn bearer(name: &str, token: &str, scopes: Option<Vec<(&'static str, &'static str)>>) -> Self {
        let header = Some(format!("Bearer {token}"));
        Self { name: name.to_owned(), header, link: None, scopes, is_link: false }
    }

    /// How a request that needs something is to end with it.
    fn end(&self, operation: &Operation) -> End {
        let Operation { needs, about, .. } = operation;
        if needs == "token of a wake" {
            // The workers of a pool may also send a credential that may claim.
            let is_of_pool = !operation.path.ends_with("/callback") && !self.is_link;
            let may_claim = self.scopes.iter().flatten().any(|it| allows(*it, "subscribe", *about));
            return if is_of_pool && may_claim { End::Allowed } else { End::Unknown };
        }
        let is_open = ["none", "a valid credential, or none"].contains(&needs.as_str());
        if is_open || ALLOWED_TO_ALL.iter().any(|own| allows(*own, needs, *about)) {
            // Where a credential is looked at, a bad one is not as good as none.
            let is_bad = self.scopes.is_none() && needs != "none" && self.name != "none";
            return if is_bad { End::Unknown } else { End::Allowed };
        }
        let Some(scopes) = &self.scopes else { return End::Unknown };
        let reads_stream = needs == "read" && *about == About::Stream && operation.path != LINKS;
        let is_covered = !self.is_link || reads_stream;
        let is_allowed = scopes.iter().any(|own| allows(*own, needs, *about));
        if is_covered && is_allowed { End::Allowed } else { End::Forbidden }
    }
}

/// What the server of these tests lets anybody do.
const ALLOWED_TO_ALL: [(&str, &str); 1] = [("/s", "read")];

/// Whether a scope, as a pattern and an action, allows what is needed.
fn allows((pattern, action): (&str, &str), needs: &str, about: About) -> bool {
    let is_covered = match pattern {
        "*" => true,
        "demo" => matches!(about, About::Bucket | About::Stream | About::Subscription),
        "demo/s*" => matches!(about, About::Stream | About::Subscription),
        "demo/s" => about == About::Stream,
        "/*" => matches!(about, About::BaseStream | About::BaseListing),
        "/s" => about == About::BaseStream,
        "other" | "demo/other" => false,
        _ => panic!("no such pattern here: {pattern}"),
    };
    let includes = action == "admin" || (action, needs) == ("snapshot", "publish");
    is_covered && (action == needs || includes)
}

fn send_as_root(server: &Headwater, request: Request) -> Answer {
    server.send(request.header("Authorization", format!("Bearer {ROOT}")))
}

/// A new key with a scope.
fn key(server: &Headwater, scope: &str, lives: Option<u64>) -> Value {
    let body = json!({ "scopes": [scope], "expires_in_seconds": lives }).to_string();
    send_as_root(server, post("/-/keys").json(body)).expect(201).value()
}

fn credentials(server: &Headwater) -> Vec<Credential> {
    let text = |key: &Value| key["token"].as_str().unwrap().to_owned();
    let mut all = vec![
        Credential { header: None, ..Credential::bearer("none", "", None) },
        Credential::bearer("an empty one", "", None),
        Credential::bearer("an unknown key", "hw_0000000000000001_x", None),
        Credential::bearer("the hash of the root key", &format!("{:?}", hash(ROOT)), None),
        Credential {
            header: Some("Basic YTpi".to_owned()),
            ..Credential::bearer("Basic", "", None)
        },
        Credential { header: Some(ROOT.to_owned()), ..Credential::bearer("no scheme", "", None) },
        Credential::bearer("the root key", ROOT, Some(vec![("*", "admin")])),
    ];
    for pattern in ["*", "demo", "demo/s*", "demo/s", "demo/other", "/*", "/s", "other"] {
        for action in ACTIONS {
            let scope = format!("{pattern}:{action}");
            let token = text(&key(server, &scope, None));
            all.push(Credential::bearer(&scope, &token, Some(vec![(pattern, action)])));
        }
    }
    let revoked = key(server, "*:admin", None);
    let id = revoked["key_id"].as_str().unwrap();
    send_as_root(server, request("DELETE", format!("/-/keys/{id}"))).expect(204);
    all.push(Credential::bearer("a revoked key", &text(&revoked), None));
    let over = text(&key(server, "*:admin", Some(1)));
    eventually("a key is over", || {
        let ask = get("/-/keys").header("Authorization", format!("Bearer {over}"));
        server.send(ask).status == 401
    });
    all.push(Credential::bearer("a key that is over", &over, None));
    let (name, other) = ("demo/s", "demo/other");
    let named = |name: &str| StreamName::from_stored(name).unwrap();
    let an_hour = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    let until = an_hour.as_secs() + 3600;
    for (name, scope, scopes) in [
        (name, "demo:read", vec![("demo", "read")]),
        (name, "demo:append", vec![("demo", "append")]),
        (name, "*:admin", vec![("*", "admin")]),
        (other, "*:admin", vec![]),
    ] {
        let link = sign(&text(&key(server, scope, None)), &named(name), until);
        all.push(Credential {
            name: format!("a link to {name} by {scope}"),
            header: None,
            link,
            scopes: Some(scopes),
            is_link: true,
        });
    }
    all
}

/// Asks for everything with everything. Names what did not end as it is to.
fn holes(
    operations: &[Operation],
    credentials: &[Credential],
    ask: impl Fn(&Operation, &Credential, Request) -> Answer,
) -> Vec<String> {
    let mut holes = Vec::new();
    for operation in operations {
        let Operation { method, path, .. } = operation;
        for credential in credentials {
            let link = credential.link.as_ref().map(|link| format!("?token={link}"));
            let mut request = request(method, format!("{path}{}", link.unwrap_or_default()));
            if let Some(header) = &credential.header {
                request = request.header("Authorization", header);
            }
            let mut own_status = None;
            if path == LINKS {
                request = request.json(r#"{"path":"/demo/s"}"#);
            } else if path.starts_with(MULTI_APPEND) {
                request = request.json(r#"{"appends":[{"stream":"s","messages":[1]}]}"#);
                own_status = Some("/results/0/status");
            } else if path.starts_with(MULTI_READ) && method == "POST" {
                request = request.json(r#"{"streams":{"s":"-1"}}"#);
                own_status = Some("/streams/0/status");
            }
            let answer = ask(operation, credential, request);
            let status = match own_status.filter(|_| answer.status == 200) {
                Some(pointer) => answer.value().pointer(pointer).unwrap().as_u64().unwrap(),
                None => u64::from(answer.status),
            };
            let end = match status {
                401 => End::Unknown,
                403 => End::Forbidden,
                _ => End::Allowed,
            };
            if end == End::Unknown {
                assert!(answer.need("www-authenticate").starts_with("Bearer"));
            }
            if end != credential.end(operation) {
                holes.push(format!("{method} {path} with {}: {end:?}", credential.name));
            }
        }
    }
    holes
}

#[test]
fn every_operation_takes_exactly_the_credentials_that_the_table_names() {
    let anonymous = Scopes::parse("/s:read").unwrap();
    let root = Some(RootKey(hash(ROOT)));
    let server = Headwater::with(|config| {
        config.auth = Some(Rules { root, anonymous, ..Rules::default() });
    });
    // The bucket is never empty, and so never deleted: that would change what the keys may do.
    send_as_root(&server, put("/demo/kept").text("x")).expect(201);
    let (operations, credentials) = (operations(&server), credentials(&server));
    let found = holes(&operations, &credentials, |_, _, request| server.send(request));
    assert_eq!(
        found,
        [""; 0],
        "{} operations, {} credentials",
        operations.len(),
        credentials.len()
    );
    // Two holes, as a forgotten check and a wrong one would make them.
    let planted = |operation: &Operation, credential: &Credential, request: Request| {
        let forgotten = operation.path == "/v1/stream/s/~/attrs" && operation.method == "PUT";
        let wrong = operation.path == "/ds/demo/s/snapshot" && credential.name == "demo:publish";
        if (forgotten && credential.name == "none") || (wrong && operation.method == "PUT") {
            return send_as_root(
                &server,
                crate::support::request(&operation.method, &operation.path),
            );
        }
        server.send(request)
    };
    let mut puts = operations;
    puts.retain(|operation| operation.method == "PUT");
    let found = holes(&puts, &credentials, planted);
    assert_eq!(
        found,
        [
            "PUT /ds/demo/s/snapshot with demo:publish: Allowed",
            "PUT /v1/stream/s/~/attrs with none: Allowed",
        ]
    );
}

/// Checks that each operation on the bucket `demo` gets the same 404, or the same other refusal,
/// whether that bucket is missing or was created after the credentials.
pub(crate) fn check_concealed(server: &Headwater, root: &str, credentials: &[(&str, String)]) {
    let mut operations = operations(server);
    operations.retain(|it| it.path.contains("demo"));
    let refusals = || {
        let mut refusals = Vec::new();
        for (Operation { method, path, .. }, (kind, token)) in
            operations.iter().flat_map(|it| credentials.iter().map(move |other| (it, other)))
        {
            let answer = server.send(match *kind {
                "link" => request(method, format!("{path}?token={token}")),
                _ => request(method, path).header("Authorization", format!("Bearer {token}")),
            });
            let needs_operator = path.starts_with("/-/limits/") || is_for_operator(path);
            let is_of_server = needs_operator && answer.status == 403;
            let refusal = format!("{kind}: {method} {path}: {} {}", answer.status, answer.text());
            assert!(matches!(answer.status, 401 | 404) || is_of_server, "{refusal}");
            refusals.push(refusal);
        }
        refusals
    };
    let as_root = |request: Request| {
        server.send(request.header("Authorization", format!("Bearer {root}"))).status
    };
    assert_eq!(as_root(request("DELETE", "/demo")), 204);
    let missing = refusals();
    assert_eq!([put("/demo"), put("/demo/s").text("x")].map(as_root), [201, 201]);
    for (existing, missing) in refusals().iter().zip(&missing) {
        assert_eq!(existing, missing);
    }
}

#[test]
fn concealed_answers_for_keys_and_links_do_not_depend_on_what_exists() {
    let server = crate::tenants::server("", true);
    let (key, _) = crate::tenants::key(&server, &["other:admin"]);
    let link = |name| sign(&key, &StreamName::from_stored(name).unwrap(), u32::MAX.into()).unwrap();
    let credentials = [("link", link("other/s")), ("link", link("demo/s")), ("key", key.clone())];
    check_concealed(&server, ROOT, &credentials);
}

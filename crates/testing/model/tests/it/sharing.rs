//! A model of access for users with scope streams. A backend writes random lists, and users send
//! random requests. The model says which of these are forbidden, and which live reads have to end.
//! At times the bucket is full, which refuses appends to all streams but the scope streams.

#![expect(clippy::unwrap_used, reason = "a test that panics has failed")]

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_model::host::Host;
use headwater_model::rng::Rng;
use headwater_plain_http::sse::Parser;
use headwater_plain_http::{Connection, Request, Response};
use headwater_server::auth::{
    JwtRules, RootKey, Rules, ScopeClaim, ScopeStreamTemplate, ScopeTemplate, Source,
};
use ring::signature::{Ed25519KeyPair, KeyPair as _};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

const ROOT: &str = "a-root-key-that-only-the-model-has-0123456789";
const USERS: [&str; 2] = ["ada", "bob"];
const SCOPE_STREAMS: [&str; 3] = ["demo/scopes.ada", "demo/scopes.bob", "demo/teams.red"];

/// These streams stay open, so that live reads end only for lack of permission.
const OPEN: [&str; 5] = ["demo/doc-a", "demo/doc-ab", "demo/own.ada.a", "demo/x", "other/doc-a"];
const CLOSED: &str = "demo/doc-closed";
const MISSING: &str = "demo/doc-missing";

const PATTERNS: [&str; 11] = [
    "demo",
    "demo/*",
    "demo/doc-*",
    "demo/doc-a*",
    "demo/doc-a",
    "demo/doc-closed",
    "demo/x",
    "demo/scopes.*",
    "*",
    "other",
    "other/doc-a",
];
const ACTIONS: [&str; 9] =
    ["read", "read", "read", "append", "append", "create", "delete", "admin", "subscribe"];

/// A pattern and its actions.
type Scope = (&'static str, Vec<&'static str>);

/// The last list of each scope stream that grants something.
#[derive(Default)]
struct Model(BTreeMap<&'static str, Vec<Scope>>);

impl Model {
    fn allows(&self, user: &str, action: &str, stream: &str) -> bool {
        if SCOPE_STREAMS.contains(&stream) && action != "read" {
            return false;
        }
        if stream.starts_with(&format!("demo/own.{user}.")) && ["read", "append"].contains(&action)
        {
            return true;
        }
        let holds = |(pattern, actions): &Scope| {
            let covers = match pattern.strip_suffix('*') {
                Some(prefix) => stream.starts_with(prefix),
                None => *pattern == stream || *pattern == "demo" && stream.starts_with("demo/"),
            };
            let is_ignored = actions.contains(&"admin") || actions.contains(&"subscribe");
            covers && pattern.starts_with("demo") && !is_ignored && actions.contains(&action)
        };
        let lists = [format!("demo/scopes.{user}"), "demo/teams.red".to_owned()];
        lists.iter().filter_map(|name| self.0.get(name.as_str())).flatten().any(holds)
    }
}

struct Reader {
    user: &'static str,
    stream: &'static str,
    connection: Connection,
    parser: Parser,
}

impl Reader {
    /// Whether it gets `message` before the end of its response.
    fn gets(&mut self, message: &str) -> bool {
        let mut events = std::iter::from_fn(|| self.parser.next(&mut self.connection).unwrap());
        events.any(|event| event.data.contains(message))
    }
}

struct Case {
    host: Host,
    tokens: BTreeMap<&'static str, String>,
    model: Model,
    readers: Vec<Reader>,
    /// Whether the bucket `demo` has reached its limit of bytes.
    is_full: bool,
    /// The node of this step.
    address: SocketAddr,
    /// How often each kind of check has had each result.
    seen: BTreeMap<(&'static str, bool), u32>,
    _keys: NamedTempFile,
}

impl Case {
    fn start() -> Self {
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let public = URL_SAFE_NO_PAD.encode(key.public_key());
        let set = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": public }] });
        let keys = NamedTempFile::new().unwrap();
        std::fs::write(&keys, set.to_string()).unwrap();
        let templates = ["demo/scopes.{sub}", "demo/teams.{team}"];
        let jwt = JwtRules {
            keys: Source::File(keys.path().to_owned()),
            keys_ca: None,
            audiences: ["model".to_owned()].into(),
            issuers: [].into(),
            conditions: [].into(),
            iat_offset: Duration::ZERO,
            scope_claim: ScopeClaim::None,
            templates: vec![ScopeTemplate::parse("demo/own.{sub}.*:read,append").unwrap()],
            scope_streams: templates.map(|text| ScopeStreamTemplate::parse(text).unwrap()).into(),
        };
        let host = Host::start_with(|config| {
            config.auth =
                Some(Rules { root: RootKey::new(ROOT), jwt: Some(jwt), ..Rules::default() });
            config.sse_max_duration = Duration::from_hours(1);
        });
        let sign = |user| {
            let expiry = host.now() / 1_000 + 3_600;
            let claims = json!({ "aud": "model", "sub": user, "team": "red", "exp": expiry });
            let parts = [json!({ "alg": "EdDSA" }), claims];
            let text = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
            (user, format!("{text}.{}", URL_SAFE_NO_PAD.encode(key.sign(text.as_bytes()))))
        };
        let case = Self {
            tokens: USERS.map(sign).into(),
            address: host.address(),
            host,
            model: Model::default(),
            readers: Vec::new(),
            is_full: false,
            seen: BTreeMap::new(),
            _keys: keys,
        };
        for path in ["demo", "other"] {
            case.backend(request("PUT", path));
        }
        for path in OPEN {
            case.backend(request("PUT", path).json(&json!([])));
        }
        case.backend(request("PUT", CLOSED).header("Stream-Closed", "true"));
        case
    }

    fn begin(&self, token: &str, request: Request) -> Connection {
        let mut connection = Connection::open(self.address).unwrap();
        connection.send(&request.header("Authorization", format!("Bearer {token}"))).unwrap();
        connection
    }

    fn send(&self, token: &str, request: Request) -> Response {
        let method = request.method().to_owned();
        self.begin(token, request).receive(&method).unwrap()
    }

    fn backend(&self, request: Request) {
        let response = self.send(ROOT, request);
        assert!(response.status < 300, "{}", response.brief());
    }

    fn set_full(&mut self, is_full: bool) {
        let limits = json!({ "max_bytes": is_full.then_some(0) });
        self.backend(request("PUT", "-/limits/demo").json(&limits));
        self.is_full = is_full;
    }

    fn change_list(&mut self, rng: &mut Rng<'_>) {
        let name = rng.pick(&SCOPE_STREAMS);
        self.backend(request("PUT", name).json(&json!([])));
        self.model.0.remove(name);
        *self.seen.entry(("list in a full bucket", self.is_full)).or_default() += 1;
        match rng.below(8) {
            0 => self.backend(request("DELETE", name)),
            1 => self.backend(request("POST", name).json(&json!({ "scopes": "demo:read" }))),
            _ => {
                let count = rng.below(6);
                let mut scope = || {
                    let actions = (0..=rng.below(3)).map(|_| rng.pick(&ACTIONS)).collect();
                    (rng.pick(&PATTERNS), actions)
                };
                let scopes: Vec<Scope> = (0..count).map(|_| scope()).collect();
                let text = |(pattern, actions): &Scope| format!("{pattern}:{}", actions.join(","));
                let texts: Vec<_> = scopes.iter().map(text).collect();
                self.backend(request("POST", name).json(&json!({ "scopes": texts })));
                self.model.0.insert(name, scopes);
            }
        }
    }

    /// The forbidden readers have to end, and the others to get a new message.
    fn check_readers(&mut self, message: &str) {
        let mut readers = std::mem::take(&mut self.readers);
        // The forbidden ones come first, since they can get messages until they end.
        readers.sort_by_key(|reader| self.model.allows(reader.user, "read", reader.stream));
        for mut reader in readers {
            let is_allowed = self.model.allows(reader.user, "read", reader.stream);
            if is_allowed {
                self.backend(request("POST", reader.stream).json(&message.into()));
            }
            assert_eq!(reader.gets(message), is_allowed, "{} on {}", reader.user, reader.stream);
            *self.seen.entry(("live read", is_allowed)).or_default() += 1;
            self.readers.extend(is_allowed.then_some(reader));
        }
    }

    fn follow(&mut self, rng: &mut Rng<'_>) {
        let (user, stream) = (rng.pick(&USERS), rng.pick(&OPEN));
        let live = request("GET", &format!("{stream}?offset=now&live=sse"));
        let mut connection = self.begin(&self.tokens[user], live);
        let is_allowed = self.model.allows(user, "read", stream);
        assert_eq!(connection.receive_head().unwrap().0.status, if is_allowed { 200 } else { 403 });
        self.readers.retain(|other| (other.user, other.stream) != (user, stream));
        let reader = Reader { user, stream, connection, parser: Parser::default() };
        self.readers.extend(is_allowed.then_some(reader));
    }

    fn ask(&mut self, rng: &mut Rng<'_>) {
        let user = rng.pick(&USERS);
        let stream = if rng.one_in(4) { rng.pick(&SCOPE_STREAMS) } else { rng.pick(&OPEN) };
        let (bucket, id) = stream.split_once('/').unwrap();
        let many =
            |route: &str, body: Value| request("POST", &format!("-/{route}/{bucket}")).json(&body);
        let (kind, request, needs) = match rng.below(8) {
            0 => ("read", request("GET", stream), vec![("read", stream)]),
            1 => ("append", request("POST", stream).json(&json!(1)), vec![("append", stream)]),
            2 => {
                let set = request("PUT", &format!("{stream}/attrs")).json(&json!({}));
                ("attributes", set, vec![("create", stream)])
            }
            3 => ("delete", request("DELETE", MISSING), vec![("delete", MISSING)]),
            4 => {
                let close = request("POST", CLOSED).header("Stream-Closed", "true");
                ("close", close, vec![("append", CLOSED), ("create", CLOSED)])
            }
            5 => {
                // The name is taken, so an allowed fork changes nothing.
                let fork =
                    request("PUT", CLOSED).header("Stream-Forked-From", format!("/{stream}"));
                let action = if SCOPE_STREAMS.contains(&stream) { "admin" } else { "read" };
                ("fork", fork, vec![("create", CLOSED), (action, stream)])
            }
            6 => {
                let read = many("read", json!({ "streams": { id: "now" } }));
                ("read of many", read, vec![("read", stream)])
            }
            _ => {
                let append =
                    many("append", json!({ "appends": [{ "stream": id, "messages": [1] }] }));
                ("append to many", append, vec![("append", stream)])
            }
        };
        let is_allowed = needs.iter().all(|(action, name)| self.model.allows(user, action, name));
        let response = self.send(&self.tokens[user], request);
        let body = response.json();
        let of_entry =
            body["streams"][0]["status"].as_u64().or(body["results"][0]["status"].as_u64());
        let status = of_entry.unwrap_or(response.status.into());
        if kind.starts_with("append") && is_allowed {
            assert_eq!(status == 507, self.is_full, "{}", response.brief());
            *self.seen.entry(("append in a full bucket", self.is_full)).or_default() += 1;
        } else {
            assert_ne!(status, 507, "{}", response.brief());
        }
        assert!(status != 401 && (status < 500 || status == 507), "{}", response.brief());
        assert_eq!(status != 403, is_allowed, "{user}: {kind} {needs:?} with {:?}", self.model.0);
        *self.seen.entry((kind, is_allowed)).or_default() += 1;
    }
}

fn request(method: &str, path: &str) -> Request {
    Request::new(method, format!("/{path}"))
}

#[test]
fn server_and_model_agree_on_what_scope_streams_allow() {
    const KINDS: usize = 11;
    let mut case = Case::start();
    for step in 0..1_500 {
        let rng = &mut Rng::of(1, 0, step);
        case.address = case.host.address_for(step);
        match rng.below(200) {
            0 => {
                case.readers.clear();
                case.host.restart();
            }
            1..25 => {
                case.change_list(rng);
                case.set_full(false);
                case.check_readers(&format!("after step {step}."));
                case.set_full(rng.one_in(3));
            }
            25..50 => case.follow(rng),
            _ => case.ask(rng),
        }
    }
    assert_eq!(case.seen.len(), 2 * KINDS, "a result has not occurred: {:?}", case.seen);
}

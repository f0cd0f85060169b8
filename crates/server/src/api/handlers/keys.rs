//! API keys: `GET` and `POST /-/keys`, `DELETE /-/keys/{id}`. Only the response to the creation of
//! a key contains its secret.

use std::time::Duration;

use headwater_contract::{self as contract, CreatedKey, KeyListing, Page};
use headwater_core::access::{Key, KeyId, LABEL_BYTES_MAX, Scopes, is_over};
use headwater_core::command::Command;
use headwater_core::ids::WallTime;
use headwater_core::json::bounded;
use headwater_core::refusal::Refusal;
use headwater_core::state::{ClockStep, wall_at};
use headwater_core::wire::query::ListingQuery;
use headwater_engine::Outcome;
use http::{StatusCode, header};
use serde_json::{Map, Value};

use crate::auth::Token;
use crate::http::bodies::SizeLimit;
use crate::http::{Access, Bodies, Failure, HandlerResult, Head, RequestBody, respond};
use crate::node::OwnerHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;

/// The longest body of a request that creates a key.
const BODY_MAX: SizeLimit = SizeLimit::fixed(64 * 1024);

/// `GET /-/keys`: lists the keys in the order of their ids.
pub(crate) async fn list(owner: &OwnerHandle, head: &Head) -> HandlerResult {
    let query = ListingQuery::parse(head.uri.query())?;
    let limit = usize::try_from(query.limit).unwrap_or(usize::MAX);
    let after = query.cursor(KeyId::parse)?;
    let keys = owner.engine.keys(after, limit + 1).wait().await??;
    let (wall, steps) = (owner.engine.now().wall, owner.clock_steps().await?);
    let mut rest = keys.iter();
    let page: Vec<&Key> = rest.by_ref().take(limit).collect();
    let next = page.last().filter(|_| rest.next().is_some()).map(|key| key.id.to_string());
    let keys: Vec<_> = page.iter().map(|key| row(key, wall, &steps)).collect();
    let listing = KeyListing { key_count: keys.len(), keys, page: Page::new(next) };
    Ok(respond::json(StatusCode::OK, &listing))
}

fn row(key: &Key, wall: WallTime, steps: &[ClockStep]) -> contract::Key {
    contract::Key {
        key_id: key.id.to_string(),
        label: key.label.clone(),
        scopes: key.scopes.iter().map(ToString::to_string).collect(),
        created_at_ms: wall_at(steps, key.created_at).0,
        expires_at_ms: key.expires_at.map(|at| at.0),
        expired: is_over(key.expires_at, wall),
    }
}

/// `POST /-/keys`: `{"label", "scopes": [...], "expires_in_seconds", "token"}`. Only `scopes` is
/// required.
pub(crate) async fn create(
    owner: &OwnerHandle,
    access: &Access,
    bodies: &Bodies,
    keys_max: usize,
    head: &Head,
    body: &mut RequestBody,
) -> HandlerResult {
    let taken = bodies.take(body, BODY_MAX).await?;
    let now = owner.engine.now();
    let wanted = CreateKeyRequest::read(&taken.bytes)?;
    let placement = owner.engine.placement().unwrap_or_default();
    for _ in 0..ATTEMPTS_MAX {
        let generate = || Token::with_id(|random| placement.new_key_id(random, &wanted.scopes));
        let token = wanted.token.clone().unwrap_or_else(generate);
        let lives = wanted.expires_in_seconds.map(Duration::from_secs);
        let key = token.key(&wanted.label, &wanted.scopes, lives, now);
        let command = Command::CreateKey { key: Box::new(key.clone()), keys_max };
        let pending = owner.submit(head, &command).await?;
        match pending.wait_then(|| access.add_key(&owner.engine, key.id)).await? {
            Outcome::Stale if wanted.token.is_some() => {
                owner.engine.log.after_whole_log(Ok(())).wait().await??;
                return Err(exists(key.id));
            }
            Outcome::Stale => {}
            Outcome::Refused(refusal) => return Err(refusal.into()),
            Outcome::Accepted(_) => {
                let others = placement.other_clusters_of(&key.scopes);
                let created = CreatedKey {
                    key: row(&key, now.wall, &owner.clock_steps().await?),
                    token: token.reveal().to_owned(),
                    other_clusters: others.into_iter().map(str::to_owned).collect(),
                };
                let mut reply = respond::json(StatusCode::CREATED, &created);
                // Relative to the path of the request.
                let location = format!("keys/{}", key.id);
                respond::insert(reply.headers_mut(), header::LOCATION, location);
                return Ok(reply);
            }
        }
    }
    Err(Failure::unsettled())
}

/// `DELETE /-/keys/{id}`: the key is refused from then on, and live reads that use it end.
pub(crate) async fn revoke(
    owner: &OwnerHandle,
    access: &Access,
    head: &Head,
    id: &str,
) -> HandlerResult {
    let id = KeyId::parse(id).ok_or(Refusal::KeyNotFound)?;
    let scopes = owner.engine.key_now(id).map(|key| key.scopes).unwrap_or_default();
    let pending = owner.submit(head, &Command::RevokeKey(id)).await?;
    pending.wait_then(|| access.reload_key(&owner.engine, id)).await?.receipt()??;
    let mut reply = respond::status(StatusCode::NO_CONTENT);
    // The key stays valid in the clusters that have got it in a split, or as a copy.
    let placement = owner.engine.placement().unwrap_or_default();
    let mut others = placement.other_clusters_of(&scopes);
    others.extend(placement.keys.get(&id).into_iter().flatten().map(|store| &**store));
    for store in others {
        if let Ok(link) = format!("<{store}>; rel=\"duplicate\"").into_bytes().try_into() {
            reply.headers_mut().append(header::LINK, link);
        }
    }
    Ok(reply)
}

/// The body of a request that creates a key.
#[derive(Default)]
struct CreateKeyRequest {
    label: String,
    scopes: Scopes,
    expires_in_seconds: Option<u64>,
    /// The token of the same key in another cluster.
    token: Option<Token>,
}

impl CreateKeyRequest {
    fn read(body: &[u8]) -> Result<Self, Failure> {
        let members: Map<String, Value> = bounded::from_slice(body).map_err(|_error| {
            bad("the body must be a JSON object with scopes, a list of strings")
        })?;
        let mut wanted = Self::default();
        for (name, value) in members {
            match (name.as_str(), value) {
                ("label", Value::String(label)) if label.len() <= LABEL_BYTES_MAX => {
                    wanted.label = label;
                }
                ("label", _) => return Err(bad("label must be a string of at most 100 bytes")),
                ("scopes", Value::Array(scopes)) => wanted.scopes = self::scopes(&scopes)?,
                ("scopes", _) => return Err(bad("scopes must be a list of strings")),
                ("expires_in_seconds", Value::Null) => {}
                ("expires_in_seconds", value) => {
                    let seconds = value.as_u64().filter(|seconds| *seconds > 0);
                    let seconds =
                        seconds.ok_or_else(|| bad("expires_in_seconds must be above 0"))?;
                    wanted.expires_in_seconds = Some(seconds);
                }
                ("token", value) => {
                    let malformed = || bad("token must be that of a key of another cluster");
                    wanted.token =
                        Some(value.as_str().and_then(Token::parse).ok_or_else(malformed)?);
                }
                (name, _) => {
                    let name = headwater_core::invalid::shown(name);
                    return Err(bad(&format!("unknown member {name}")));
                }
            }
        }
        if wanted.scopes.iter().len() == 0 {
            return Err(bad("a key needs a scope, for example demo/*:read,append"));
        }
        Ok(wanted)
    }
}

fn scopes(values: &[Value]) -> Result<Scopes, Failure> {
    let texts: Option<Vec<&str>> = values.iter().map(Value::as_str).collect();
    let texts = texts.ok_or_else(|| bad("scopes must be a list of strings"))?;
    if texts.iter().any(|text| text.contains(|c: char| c.is_ascii_whitespace())) {
        return Err(bad("a scope must not contain spaces (%20 in a name)"));
    }
    Scopes::parse(&texts.join(" ")).map_err(|error| bad(error.rule))
}

fn exists(id: KeyId) -> Failure {
    let detail = format!("This cluster has the key {id} already. Nothing was changed.");
    Failure::problem(StatusCode::CONFLICT, "KEY_EXISTS", "The API key exists", detail)
}

fn bad(what: &str) -> Failure {
    let detail = format!("Invalid key: {what}.");
    Failure::problem(StatusCode::BAD_REQUEST, "INVALID_KEY", "Invalid API key", detail)
}

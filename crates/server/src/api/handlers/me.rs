//! `GET /-/me`: what the credential of the request may do.

use headwater_contract::Me;
use headwater_core::access::Action;
use http::StatusCode;

use crate::api::App;
use crate::auth::Principal;
use crate::http::access::admission::principal;
use crate::http::{HandlerResult, Head, respond};
use crate::node::OwnerHandle;

pub(crate) async fn get(owner: &OwnerHandle, app: &App, head: &Head) -> HandlerResult {
    let principal = principal(head);
    let scopes = app.permissions(&owner.handle, head).scopes().await?;
    // Anybody may have a link, and does not learn about its key.
    let id = principal.filter(|it| !it.is_link()).and_then(Principal::key_id);
    let key = id.and_then(|id| owner.engine.key_now(id));
    // Only `admin` can change a scope stream, and a template can name the bucket of somebody else.
    let auth = app.access.auth().filter(|_| scopes.iter().any(|it| it.includes(Action::Admin)));
    let templates = auth.iter().flat_map(|auth| auth.scope_stream_templates());
    let me = Me {
        auth: principal.is_some(),
        credential: principal.map_or("anonymous", Principal::kind_name).to_owned(),
        key_id: key.as_ref().map(|key| key.id.to_string()),
        label: key.map(|key| key.label),
        expires_at_ms: principal.and_then(Principal::ends_at).map(|at| at.0),
        scopes: scopes.iter().map(ToString::to_string).collect(),
        scope_streams: templates.map(ToString::to_string).collect(),
    };
    Ok(respond::json(StatusCode::OK, &me))
}

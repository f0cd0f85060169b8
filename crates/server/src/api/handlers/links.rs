//! `POST /-/links`: signs a link with the key of the request, for clients that cannot sign
//! themselves. Nothing is stored, not even an audit record: each chat that is opened signs a link,
//! and would wait for a commit.

use headwater_contract::{NewSignedLink, SignedLink};
use headwater_core::access::{Action, Subject};
use headwater_core::invalid::{Invalid, code};
use headwater_core::json::bounded;
use headwater_core::wire::path::{self, Resource, Target};
use http::StatusCode;

use crate::api::Call;
use crate::auth::Denied;
use crate::auth::link::PARAMETER;
use crate::http::bodies::SizeLimit;
use crate::http::request::client::absolute;
use crate::http::{Failure, HandlerResult, respond};
use crate::node::OwnerHandle;

const BODY_MAX: SizeLimit = SizeLimit::fixed(8 * 1024);

/// How long a link is valid by default.
const SECONDS_DEFAULT: u64 = 900;

pub(crate) async fn sign(owner: &OwnerHandle, Call { app, head, body }: Call<'_>) -> HandlerResult {
    let taken = app.bodies.take(body, BODY_MAX).await?;
    let request: NewSignedLink = bounded::from_slice(&taken.bytes).map_err(|_malformed| {
        invalid("the body must be a JSON object with path, and may have expires_in_seconds")
    })?;
    let Ok(Target::Stream { surface, name, resource: Resource::Stream }) =
        path::parse(&request.path)
    else {
        return Err(invalid("path must be the percent-encoded path of a stream, like /demo/a"));
    };
    let seconds = request.expires_in_seconds.unwrap_or(SECONDS_DEFAULT);
    if !(1..=NewSignedLink::SECONDS_MAX).contains(&seconds) {
        return Err(invalid("expires_in_seconds must be 1 to 315360000"));
    }
    owner.engine.check_bucket(|| Some(name.bucket_str()))?;
    let mut url = absolute(&app.config, head, &path::encode(surface, &name, &Resource::Stream));
    let (mut token, mut expires_at_ms) = (None, None);
    if let Some(auth) = app.access.auth() {
        // The route cannot check the permission, since the stream is named in the body.
        let (now, subject) = (owner.engine.now().wall, Subject::Stream(&name));
        let principal = auth.admit(head, now, Action::Read, subject);
        let principal = principal.map_err(|denied| app.access.deny(denied, subject))?;
        if principal.is_anonymous() {
            return Err(app.access.deny(Denied::Missing, subject));
        }
        let (signed, ends_at) = principal.sign_link(&name, now, seconds).ok_or_else(|| {
            let detail = "Only an API key or the root key can sign a link.";
            Failure::problem(StatusCode::FORBIDDEN, "FORBIDDEN", "Not allowed", detail)
        })?;
        url = format!("{url}?{PARAMETER}={signed}");
        (token, expires_at_ms) = (Some(signed), Some(ends_at.0));
    }
    Ok(respond::json(StatusCode::OK, &SignedLink { url, token, expires_at_ms }))
}

fn invalid(detail: &str) -> Failure {
    Invalid::new(code::INVALID_REQUEST, detail).into()
}

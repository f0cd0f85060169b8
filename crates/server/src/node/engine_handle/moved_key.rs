//! Tells the sender of an unknown API key which other cluster may have it.

use headwater_core::access::KeyId;
use headwater_engine::Engine;
use http::header;

use super::{EngineHandle, Via};
use crate::auth::{Token, bearer};
use crate::http::{Failure, Head};

impl EngineHandle {
    /// Rewords the refusal of such a key. Clients rely on its status and its code, which stay.
    #[cold]
    pub(crate) fn explain_moved_key(&self, head: &Head, failure: &mut Failure) {
        if let Via::Local(local) = &self.0
            && let Failure::Problem(problem, _) = failure
            && problem.code == "INVALID_CREDENTIAL"
            && let Some(detail) = key_id(head).and_then(|id| whereabouts(&local.engine, id))
        {
            problem.detail = detail;
        }
    }
}

fn key_id(head: &Head) -> Option<KeyId> {
    Token::id_of(bearer(head.headers.get(header::AUTHORIZATION)?.to_str().ok()?)?)
}

fn whereabouts(engine: &Engine, id: KeyId) -> Option<String> {
    let placement = engine.placement().filter(|_| engine.key_now(id).is_none())?;
    // A target does not know which keys its source has created since the split.
    let source = placement.received.as_ref().map(|received| &received.source);
    let store = placement.key_elsewhere(id).or(source)?;
    Some(format!(
        "This cluster does not have the key, but since a split the cluster of {store} may have it. \
         Only that cluster can tell whether the key is valid there."
    ))
}

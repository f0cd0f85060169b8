//! Ties requests and responses to one incarnation of a stream (`protocol.md` §7.1).

use bytes::Bytes;
use headwater_core::ids::{Incarnation, StreamName};
use headwater_core::position::ReadTag;
use headwater_core::refusal::Refusal;
use headwater_core::stream::condition::check_any_revision;
use headwater_core::stream::read::StreamMetadata;
use headwater_core::wire::etag::StateTag;
use headwater_core::wire::headers as h;
use headwater_core::wire::incarnation::{self, IncarnationText};
use headwater_core::wire::path::{self, Resource, Target};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::Serialize;

use super::{EngineHandle, Via};
use crate::http::access::admission::with_access_of;
use crate::http::{Failure, HandlerResult, Head, Reply, StreamRef, respond};

impl EngineHandle {
    pub(crate) fn incarnation(&self, incarnation: Incarnation) -> IncarnationText {
        IncarnationText { salt: self.salt(), incarnation }
    }

    /// Checks what all requests on a stream can have, and returns the incarnation that the request
    /// names, which may be an earlier revision. The handler checks it again, in one step with its
    /// read or write.
    pub(crate) fn check_stream_request(
        &self,
        name: &StreamName,
        head: &Head,
    ) -> Result<Option<Incarnation>, Refusal> {
        let query = head.query();
        query.refuse_presence()?;
        let Some(text) = h::requested_incarnation(query, &head.headers)? else { return Ok(None) };
        let parse = || incarnation::parse(text, self.salt());
        let Via::Local(local) = &self.0 else { return Ok(Some(parse()?)) };
        let live = local.engine.peek(name).filter(|it| !it.is_deleted);
        let present = live.ok_or(Refusal::StreamReplaced)?.incarnation();
        // The comparison is faster than parsing.
        let named = Some(if self.incarnation(present).matches(text) { present } else { parse()? });
        check_any_revision(named, present).map(|()| named)
    }

    /// The response if [`Self::check_stream_request`] fails. A missing stream is not replaced.
    pub(crate) async fn refuse_stream_request(
        &self,
        name: StreamName,
        refusal: Refusal,
    ) -> HandlerResult {
        if refusal == Refusal::StreamReplaced {
            self.metadata(&name).await?;
        }
        Err(refusal.into())
    }

    /// The metadata of the stream that a request is for.
    pub(crate) async fn requested_stream(
        &self,
        stream_ref: &StreamRef,
    ) -> Result<StreamMetadata, Failure> {
        stream_ref.check(self.metadata(&stream_ref.name).await?)
    }

    /// Like [`Self::requested_stream`], for a request that may name an earlier revision.
    pub(crate) async fn requested_or_redacted(
        &self,
        stream_ref: &StreamRef,
    ) -> Result<StreamMetadata, Failure> {
        let metadata = self.metadata(&stream_ref.name).await?;
        check_any_revision(stream_ref.incarnation, metadata.incarnation())?;
        Ok(metadata)
    }

    /// Sets `Stream-Incarnation`.
    pub(crate) fn set_incarnation(&self, headers: &mut HeaderMap, stream: Incarnation) {
        respond::incarnation(headers, self.incarnation(stream));
    }

    /// A JSON response about an incarnation.
    pub(crate) fn json_about(&self, stream: Incarnation, value: &impl Serialize) -> Reply {
        let mut reply = respond::json(StatusCode::OK, value);
        self.set_incarnation(reply.headers_mut(), stream);
        reply
    }

    /// Sets the `ETag` that `If-Match` takes, and `Stream-Incarnation`. They share one allocation.
    pub(crate) fn set_state_tag(&self, headers: &mut HeaderMap, state: ReadTag) {
        let tag = StateTag::new(self.salt(), state);
        let text = Bytes::from_owner(tag);
        if let Ok(value) = HeaderValue::from_maybe_shared(text.slice(tag.incarnation())) {
            headers.insert(h::STREAM_INCARNATION, value);
        }
        if let Ok(value) = HeaderValue::from_maybe_shared(text) {
            headers.insert(header::ETAG, value);
        }
    }

    /// Adds `Stream-Incarnation` to the refusal of an authorized request on an existing stream, the
    /// `ETag` to that of a condition, and the `Link` to that of discarded history.
    pub(crate) async fn identify_refusal(&self, head: &Head, failure: Failure) -> Failure {
        let Some(Target::Stream { surface, name, resource }) = head.target() else {
            return failure;
        };
        let is_trimmed = matches!(failure, Failure::Refused(Refusal::Trimmed { .. }));
        let is_outdated = matches!(&failure, Failure::Refused(refusal) if refusal.is_of_revision());
        let (stream, state) = match &failure {
            // This can also hide a stream from the credential.
            Failure::Refused(
                Refusal::StreamNotFound | Refusal::StreamDeleted | Refusal::BucketNotFound,
            ) => return failure,
            // The request may still be held or forwarded.
            Failure::Refused(refusal) if refusal.is_of_placement() => return failure,
            Failure::Refused(Refusal::Trimmed { incarnation, .. }) => (Some(*incarnation), None),
            Failure::Refused(refusal) => (None, refusal.current_tag()),
            Failure::Problem(problem, _) if matches!(problem.status.as_u16(), 400 | 413..=416) => {
                (None, None)
            }
            Failure::Problem(..) | Failure::Broken(_) => return failure,
        };
        let (problem, mut headers) = failure.into_problem();
        if is_trimmed {
            let to =
                path::reference(head.uri.path(), *surface, name, [resource, &Resource::Bootstrap]);
            let link = format!("<{}>; rel=\"bootstrap\"", with_access_of(head, to));
            respond::insert(&mut headers, header::LINK, link);
        }
        if let Some(state) = state {
            self.set_state_tag(&mut headers, state);
        } else if let Some(stream) = stream {
            self.set_incarnation(&mut headers, stream);
        } else if let Ok(metadata) = self.metadata(name).await {
            // A writer that may go on with its earlier revision must not take it for replaced.
            let named = self.check_stream_request(name, head).ok().flatten();
            let present = metadata.incarnation();
            let echoed = named.filter(|named| !is_outdated && named.leads_to(present));
            self.set_incarnation(&mut headers, echoed.unwrap_or(present));
        }
        Failure::Problem(problem, headers)
    }
}

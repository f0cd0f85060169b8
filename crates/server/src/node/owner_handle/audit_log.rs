//! Gives each request on a recorded route its record in the audit log.
//!
//! A handler passes [`OwnerHandle::recording`] to the engine, which writes the record in the group
//! of the change. If a handler does not, its record is written after its success, in a further
//! commit.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use headwater_core::audit_log::{AuditRecord, Credential, Outcome};
use headwater_core::command::{AsCommand, Command};
use headwater_core::refusal::Refusal;
use headwater_core::stream::condition::Conditions;
use headwater_core::wire::problem::Effect;
use headwater_engine::token::ROOT;
use headwater_engine::{EngineError, PendingOutcome, Recording, SubmitOptions, wait_for_disk};
use http::StatusCode;

use super::OwnerHandle;
use crate::auth::Principal;
use crate::common::limits::rate_key_at;
use crate::config::Config;
use crate::http::access::admission::principal;
use crate::http::request::client::client;
use crate::http::request::ids::RequestIds;
use crate::http::response::respond::Summary;
use crate::http::{Access, Failure, HandlerResult, Head, StreamRef, respond};
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;

/// The extension of a request that gets a record.
pub(crate) struct RecordedRequest {
    action: &'static str,
    address: Option<IpAddr>,
    /// Set when the handler asks for it.
    recording: OnceLock<Recording>,
}

impl RecordedRequest {
    pub(crate) fn new(action: &'static str, address: Option<IpAddr>) -> Arc<Self> {
        Arc::new(Self { action, address, recording: OnceLock::new() })
    }

    pub(crate) fn of(head: &Head) -> Option<&Self> {
        head.extensions.get::<Arc<Self>>().map(Arc::as_ref)
    }

    /// Like [`Self::of`], for another thread.
    pub(crate) fn shared(head: &Head) -> Option<Arc<Self>> {
        head.extensions.get().cloned()
    }

    /// The result of an earlier call of [`OwnerHandle::recording`].
    pub(crate) fn recording(&self) -> Option<&Recording> {
        self.recording.get()
    }
}

impl OwnerHandle {
    /// The address of the client, even behind a standby or a node of another cluster.
    pub(crate) async fn client_address(&self, config: &Config, head: &Head) -> Option<IpAddr> {
        let policy = config.store.peer_policy();
        let address = self.members().address_behind_node(&self.engine, policy, head).await;
        address.or_else(|| client(config, head).map(|client| client.address))
    }

    /// The record for the command of a request, if its route is recorded. Once a handler has called
    /// this, a successful request gets a record only if the engine has changed something with it.
    pub(crate) fn recording<'a>(&self, head: &'a Head) -> Option<&'a Recording> {
        let request = RecordedRequest::of(head)?;
        let new = || Recording::new(self.new_record(head, request, Ok(principal(head))));
        Some(request.recording.get_or_init(new))
    }

    /// Submits the command of a request, with its record if its route is recorded.
    pub(crate) async fn submit<C: AsCommand>(
        &self,
        head: &Head,
        command: &C,
    ) -> Result<PendingOutcome<C::Receipt>, EngineError> {
        self.submit_with(command, SubmitOptions::recorded(self.recording(head))).await
    }

    /// Submits a command, and waits for a disk that is slow to create the next log file.
    pub(crate) async fn submit_with<C: AsCommand>(
        &self,
        command: &C,
        options: SubmitOptions<'_>,
    ) -> Result<PendingOutcome<C::Receipt>, EngineError> {
        wait_for_disk(|| self.engine.writer.submit_with(command, options)).await
    }

    /// Submits a command whose receipt has no data. The 204 names the incarnation that has changed.
    pub(crate) async fn submit_to_stream(
        &self,
        head: &Head,
        stream_ref: &StreamRef,
        command: Command,
        conditions: Conditions,
    ) -> HandlerResult {
        let required = stream_ref.incarnation.or(conditions.incarnation);
        for _ in 0..ATTEMPTS_MAX {
            let present = self.handle.metadata_for_write(&stream_ref.name).await?.incarnation();
            let id = required.unwrap_or(present);
            let conditions = Conditions { incarnation: Some(id), ..conditions.clone() };
            let pending = self.submit(head, &command.clone().only_if(conditions)).await?;
            match pending.wait().await?.receipt()? {
                Err(Refusal::StreamReplaced | Refusal::StreamRedacted) if required.is_none() => {}
                Err(refusal) => return Err(refusal.into()),
                Ok(_done) => {
                    let mut reply = respond::status(StatusCode::NO_CONTENT);
                    self.handle.set_incarnation(reply.headers_mut(), id);
                    return Ok(reply);
                }
            }
        }
        Err(Failure::unsettled())
    }

    pub(crate) async fn record_success(
        &self,
        head: &Head,
        request: &RecordedRequest,
    ) -> Result<(), Failure> {
        if let Some(recording) = request.recording.get() {
            self.audit_log().finish_recording(recording, Outcome::Applied);
            return Ok(());
        }
        let record = self.new_record(head, request, Ok(principal(head)));
        Ok(self.audit_log().write(&self.engine, &record).await.await?)
    }

    /// The response does not wait until the record is durable.
    pub(crate) async fn record_failure(
        &self,
        access: &Access,
        head: &Head,
        request: &RecordedRequest,
        failure: Failure,
    ) -> Failure {
        let Summary { status, code, effect } = failure.summary();
        let unknown = Outcome::Unknown(status.as_u16(), code);
        // The change has its record, and both become durable or neither.
        if let Some(recording) = request.recording.get().filter(|it| it.applied().is_some()) {
            self.audit_log().finish_recording(recording, unknown);
            return failure;
        }
        let now = self.engine.now();
        // A credential that lacks the permission is not in the request yet.
        let sender = principal(head)
            .cloned()
            .map(Ok)
            .or_else(|| access.auth().map(|auth| auth.admit_if(head, now.wall, |_| Ok(()))));
        let sender = sender.as_ref().map(Result::as_ref).transpose().map_err(drop);
        let by_address = || rate_key_at(request.address.unwrap_or([0; 4].into()));
        let client = sender.ok().flatten().and_then(Principal::client).unwrap_or_else(by_address);
        if self.audit_log().admit_refusal(client, now.node) {
            let mut record = self.new_record(head, request, sender);
            let refused = Outcome::Refused(status.as_u16(), code);
            record.outcome = if effect == Some(Effect::Unknown) { unknown } else { refused };
            drop(self.audit_log().write(&self.engine, &record).await);
        }
        failure
    }

    /// `sender` is an error if the credential is invalid, and `None` without authentication.
    fn new_record(
        &self,
        head: &Head,
        request: &RecordedRequest,
        sender: Result<Option<&Principal>, ()>,
    ) -> AuditRecord {
        let mut record = AuditRecord::local(request.action);
        record.credential = match sender {
            Ok(Some(principal)) => self.credential(principal),
            Ok(None) => Credential::of_kind("anonymous"),
            Err(()) => Credential::of_kind("invalid"),
        };
        record.address = request.address;
        record.request_id = Some(RequestIds::of_request(head).request_id);
        if let Some(target) = head.target() {
            record.add_target(target.clone());
        }
        record
    }

    fn credential(&self, principal: &Principal) -> Credential {
        let key_id = principal.key_id().filter(|id| *id != ROOT);
        Credential {
            kind: principal.kind_name(),
            key_id: key_id.map(|id| id.to_string()),
            label: key_id.and_then(|id| self.engine.key_now(id)).map(|key| key.label),
            subject: principal.subject().map(str::to_owned),
        }
    }
}

//! Gives each request on a recorded route its record in the audit log.
//!
//! A handler passes [`App::recording`] to the engine, which writes the record in the group of the
//! change. If a handler does not, its record is written after its success, in a further commit.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use headwater_core::audit_log::{AuditRecord, Credential, Outcome};
use headwater_core::command::Command;
use headwater_core::wire::path;
use headwater_core::wire::problem::Effect;
use headwater_engine::token::ROOT;
use headwater_engine::{EngineError, PendingOutcome, Recording};
use http::request::Parts;

use super::App;
use super::access::admission::principal;
use super::request::ids::RequestIds;
use super::response::respond::Failure;
use crate::auth::Principal;
use crate::limits::rate_key_at;

/// How often the server checks whether to store the number of dropped records.
const DROP_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The extension of a request that gets a record.
pub(super) struct RecordedRequest {
    action: &'static str,
    address: Option<IpAddr>,
    /// Set when the handler asks for it.
    recording: OnceLock<Recording>,
}

impl RecordedRequest {
    pub(super) fn of(head: &Parts) -> Option<&Self> {
        head.extensions.get::<Arc<Self>>().map(Arc::as_ref)
    }
}

impl App {
    /// Marks a request as one that gets a record with `action`.
    pub(super) async fn begin_record(
        &self,
        head: &mut Parts,
        action: &'static str,
    ) -> Arc<RecordedRequest> {
        let address = self.address_behind_standby(head).await;
        let address = address.or_else(|| self.client(head).map(|client| client.address));
        let request = Arc::new(RecordedRequest { action, address, recording: OnceLock::new() });
        head.extensions.insert(Arc::clone(&request));
        let ids = RequestIds::of_request(head);
        head.extensions.insert(ids);
        request
    }

    /// The record for the command of a request, if its route is recorded. Once a handler has called
    /// this, a successful request gets a record only if the engine has changed something with it.
    pub(crate) fn recording<'a>(&self, head: &'a Parts) -> Option<&'a Recording> {
        let request = RecordedRequest::of(head)?;
        let new = || Recording::new(self.new_record(head, request, Ok(principal(head))));
        Some(request.recording.get_or_init(new))
    }

    /// Submits the command of a request, with its record if its route is recorded.
    pub(crate) fn submit(
        &self,
        head: &Parts,
        command: &Command,
    ) -> Result<PendingOutcome, EngineError> {
        self.engine.submit_recorded(command, self.recording(head))
    }

    pub(super) async fn record_success(
        &self,
        head: &Parts,
        request: &RecordedRequest,
    ) -> Result<(), Failure> {
        if let Some(recording) = request.recording.get() {
            self.audit_log.finish_recording(recording, Outcome::Applied);
            return Ok(());
        }
        let record = self.new_record(head, request, Ok(principal(head)));
        Ok(self.audit_log.write(&self.engine, &record).await?)
    }

    /// The response does not wait until the record is durable.
    pub(super) fn record_failure(
        &self,
        head: &Parts,
        request: &RecordedRequest,
        failure: Failure,
    ) -> Failure {
        let (status, code, effect) = failure.summary();
        let unknown = Outcome::Unknown(status.as_u16(), code);
        // The change has its record, and both become durable or neither.
        if let Some(recording) = request.recording.get().filter(|it| it.applied().is_some()) {
            self.audit_log.finish_recording(recording, unknown);
            return failure;
        }
        let now = self.engine.now();
        // A credential that lacks the permission is not in the request yet.
        let sender = principal(head)
            .cloned()
            .map(Ok)
            .or_else(|| self.auth.as_ref().map(|auth| auth.admit_if(head, now.wall, |_| Ok(()))));
        let sender = sender.as_ref().map(Result::as_ref).transpose().map_err(drop);
        let by_address = || rate_key_at(request.address.unwrap_or([0; 4].into()));
        let client = sender.ok().flatten().and_then(Principal::client).unwrap_or_else(by_address);
        if self.audit_log.admit_refusal(client, now.node) {
            let mut record = self.new_record(head, request, sender);
            let refused = Outcome::Refused(status.as_u16(), code);
            record.outcome = if effect == Some(Effect::Unknown) { unknown } else { refused };
            drop(self.audit_log.write(&self.engine, &record));
        }
        failure
    }

    /// `sender` is an error if the credential is invalid, and `None` without authentication.
    fn new_record(
        &self,
        head: &Parts,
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
        if let Ok(target) = path::parse(head.uri.path()) {
            record.add_target(target);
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

    /// Stores the number of dropped records from time to time. Never returns.
    pub(crate) async fn report_dropped_audit_records(self: &Arc<Self>) {
        loop {
            tokio::time::sleep(DROP_CHECK_INTERVAL).await;
            self.audit_log.report_drops(&self.current().engine, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use headwater_core::audit_log::AuditStream;
    use headwater_engine::clock::SystemClock;
    use headwater_engine::{Dependencies, Engine};
    use headwater_storage::{MemDisk, Options};
    use tokio::sync::watch;

    use super::*;
    use crate::audit_log::AuditLog;
    use crate::config::Config;
    use crate::descriptors::DescriptorLimits;
    use crate::http::{RequestBody, Traces, route_names};
    use crate::metrics::Metrics;

    /// Its engine commits only when the test says so.
    fn app() -> Arc<App> {
        let (disk, clock) = (Arc::new(MemDisk::new()), Box::new(SystemClock::new()));
        let options = Options { log_file_bytes: 64 << 10, ..Options::default() };
        let engine =
            Engine::open(Dependencies { disk, clock, log_id: 1, directory_id: 2 }, options);
        let (config, metrics) = (Config::default(), Arc::new(Metrics::new(route_names(), 0)));
        let shares = DescriptorLimits::of_this_process(&config, 1).unwrap();
        let logs = (Traces::start(false).unwrap(), Arc::new(AuditLog::start(&config).unwrap()));
        let draining = watch::channel(false).1;
        Arc::new(App::new(engine.unwrap(), None, config, shares, metrics, logs, draining).unwrap())
    }

    #[tokio::test]
    async fn the_response_of_a_handler_that_passes_no_record_waits_for_one() {
        let (app, mut body) = (app(), RequestBody::empty());
        let (mut head, ()) = http::Request::get("/-/version").body(()).unwrap().into_parts();
        let mut answer = app.route_recorded((&mut head, &mut body), None, "show_version");
        assert!((&mut answer).now_or_never().is_none());
        app.engine.commit().unwrap();
        assert!(answer.await.is_ok());
        let stored = app.engine.lookup(&AuditStream::Changes.name()).peek();
        assert_eq!(stored.unwrap().next.0, 1);
    }
}

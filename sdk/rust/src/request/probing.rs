//! Decides whether a success needs probes, and makes their requests.

use bytes::Bytes;
use http::{Method, Response, StatusCode};
use tokio::time::sleep;

use super::Request;
use crate::error::{HeadwaterError, Result};
use crate::form::{ResponseForm, foreign_error, has_method_probe};
use crate::message::JSON;
use crate::probe::{self, Probe, Question, Verdict};

const INVALID_QUERY: &str = "offset=,&incarnation=,&bytes=,";

impl Request {
    /// Fails if a success is certainly foreign, and returns the probes for a doubtful one. `sent`
    /// is the body of the request.
    pub(crate) fn check_form<B>(
        &self,
        form: ResponseForm,
        sent: &[u8],
        success: &Response<B>,
        body: &[u8],
    ) -> Result<Option<Probe>> {
        let Err(error) = form.check(success, body) else {
            let is_strict = self.session.settings.strict_writes;
            let is_doubtful = form.can_be_of_read(&self.method, sent, success, body, is_strict);
            let probe = || self.probe(success, foreign_error(success.status(), "as for a GET"));
            return Ok(is_doubtful.then(probe));
        };
        let is_complete = matches!(error, HeadwaterError::Invalid(_));
        let is_refusal =
            !self.method.is_safe() && probe::is_hidden_refusal(success.headers(), body);
        let is_page = probe::is_page(success.status(), success.headers());
        if !is_complete || !form.has_probe(&self.method) || is_page || is_refusal {
            return Err(error);
        }
        Ok(Some(self.probe(success, error)))
    }

    fn probe<B>(&self, success: &Response<B>, error: HeadwaterError) -> Probe {
        let has_method_probe = has_method_probe(&self.method, &self.path);
        let strict_writes = self.session.settings.strict_writes;
        Probe::new(&self.method, has_method_probe, success, strict_writes, error)
    }

    pub(super) async fn confirm(&self, mut probe: Probe, token: &str) -> Result<()> {
        loop {
            let answer = self.probe_request(&probe).transmit_probe(token).await.ok();
            match probe.judge(answer) {
                Verdict::Success => return Ok(()),
                Verdict::Foreign => return Err(probe.error),
                Verdict::SendAfter(delay) => sleep(delay).await,
            }
        }
    }

    async fn transmit_probe(&self, token: &str) -> Result<Response<Vec<u8>>> {
        let (head, mut body) = self.transmit(token).await?.into_parts();
        Ok(Response::from_parts(head, body.collect_up_to(probe::BODY_BYTES).await?))
    }

    /// The request that answers the question of `probe`.
    pub(crate) fn probe_request(&self, probe: &Probe) -> Self {
        match probe.question {
            Question::PassesRefusals if self.method.is_safe() => self.invalid(Method::GET),
            Question::PassesRefusals if probe.status == StatusCode::NO_CONTENT => {
                self.emptied(Method::HEAD)
            }
            Question::PassesRefusals => self.emptied(Method::POST),
            Question::ChangesPost => self.invalid(Method::POST),
            // The `PUT` of an existing stream ignores its body, but not this header.
            Question::KeepsMethod => {
                self.emptied(self.method.clone()).header("stream-ttl", ",").body(JSON, "?")
            }
        }
    }

    /// A request to the same URL that has only the credential and `Producer-Id`. The server
    /// refuses that alone, also if a route has given the probe a body.
    fn emptied(&self, method: Method) -> Self {
        let mut request = Self { method, body: Bytes::new(), pin: None, ..self.clone() };
        let kept = ["authorization", "producer-id"];
        request.headers.retain(|(name, _)| kept.iter().any(|it| name.eq_ignore_ascii_case(it)));
        request
    }

    /// A request for the same resource that the server refuses, also as a read.
    fn invalid(&self, method: Method) -> Self {
        let ignores_query = ["/-/", "/v1/stream/__ds/"].iter().any(|it| self.path.starts_with(it));
        let suffix = if ignores_query { "/hw-probe" } else { "" };
        let path = format!("{}{suffix}?{INVALID_QUERY}", self.path());
        let redirect = self.redirect().map(|target| target.with_ending(suffix, INVALID_QUERY));
        Self { path, redirect: redirect.map(Box::new), ..self.emptied(method) }
    }
}

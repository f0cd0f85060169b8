//! Judges a success, and sends the probe of a doubtful write.

use bytes::Bytes;
use http::{HeaderMap, Method, Response};
use tokio::time::sleep;

use super::Request;
use crate::error::{HeadwaterError, Result};
use crate::foreign::{BODY_BYTES, is_page, is_problem, warn_once};
use crate::form::{ResponseForm, foreign_error};
use crate::probe::{Probe, is_exempt};

impl Request {
    /// Fails if a success is foreign. For a doubtful write, it warns or returns the probe of strict
    /// writes. `sent` is the body of the request.
    pub(crate) fn check_form<B>(
        &self,
        form: ResponseForm,
        sent: &[u8],
        success: &Response<B>,
        body: &[u8],
    ) -> Result<Option<Probe>> {
        let settings = &self.session.settings;
        let status = success.status();
        let headers = success.headers();
        let is_create = self.method == Method::PUT
            && body.is_empty()
            && headers.contains_key("stream-next-offset");
        let error = match form.check(success, body) {
            Ok(())
                if form.shows_no_effect(
                    &self.method,
                    sent,
                    success,
                    body,
                    settings.strict_writes,
                ) =>
            {
                foreign_error(status, "as for a GET")
            }
            Ok(()) => return Ok(None),
            // A new stream can have the content type of refusals.
            Err(_) if is_create && is_problem(headers, body) => return Ok(None),
            Err(error) => error,
        };
        let is_cut = matches!(error, HeadwaterError::Network(_)) && !body.is_empty();
        let is_foreign = is_page(status, headers) || is_problem(headers, body);
        if is_cut || is_foreign || form.needs_json(&self.method) {
            return Err(error);
        }
        if self.method.is_safe() {
            return Ok(None);
        }
        if settings.strict_writes {
            return Ok(Some(Probe::new(success, error, settings.retry_for)));
        }
        warn_once();
        Ok(None)
    }

    pub(super) async fn confirm(
        &self,
        mut probe: Probe,
        success: &HeaderMap,
        token: &str,
    ) -> Result<()> {
        if is_exempt(success) {
            warn_once();
            return Ok(());
        }
        let request = self.probe_request(&probe);
        while let Some(delay) = probe.judge(request.transmit_probe(token).await.ok())? {
            sleep(delay).await;
        }
        Ok(())
    }

    async fn transmit_probe(&self, token: &str) -> Result<Response<Vec<u8>>> {
        let (head, mut body) = self.transmit(token).await?.into_parts();
        Ok(Response::from_parts(head, body.collect_up_to(BODY_BYTES).await?))
    }

    /// An empty request to the same URL, with the same credential.
    pub(crate) fn probe_request(&self, probe: &Probe) -> Self {
        let method = if probe.is_after_204 { Method::HEAD } else { Method::POST };
        let mut request = Self { method, body: Bytes::new(), pin: None, ..self.clone() };
        request.headers.retain(|(name, _)| name.eq_ignore_ascii_case("authorization"));
        // The server refuses this header alone, even if a route has given the probe a body.
        request.header("producer-id", (!probe.is_after_204).then_some("hw-probe"))
    }
}

//! Replaces the export of OpenTelemetry traces in a program that was built without the feature
//! `otel`.

#![expect(
    clippy::unnecessary_wraps,
    clippy::unused_self,
    reason = "the signatures are those of the feature otel"
)]

use std::time::Duration;

use http::request::Parts;

use crate::config::Config;

/// Does nothing.
#[derive(Clone)]
pub(crate) struct Traces;

impl Traces {
    pub(crate) fn start(_secure: bool) -> Result<Self, String> {
        if std::env::var_os("OTEL_EXPORTER_OTLP_ENDPOINT").is_some() {
            tracing::info!(
                "traces are not exported: this program was built without the feature otel"
            );
        }
        Ok(Self)
    }

    pub(crate) fn answered(
        &self,
        _: &Config,
        _: &Parts,
        _status: u16,
        _took: Duration,
        _id: Option<&str>,
        _route: impl FnOnce() -> Option<String>,
    ) {
    }

    pub(crate) fn finish(&self) {}
}

//! Records of single requests: the access log, and traces.

pub(super) mod access_log;
#[cfg_attr(not(feature = "otel"), path = "telemetry/otel/none.rs")]
pub(super) mod otel;

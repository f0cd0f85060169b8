//! Restores the settings of a bucket: its default retention rule and its limits.

use headwater_offline_commands::BucketSettings;
use http::Method;
use serde_json::Value;

use crate::client::{Call, Client, bucket, retry};
use crate::copy::differences::Summary;
use crate::failure::Outcome;

/// Creates the bucket `name` with `settings`, unless it exists. An existing one keeps its own.
pub(super) fn create_if_missing(client: &Client, name: &str, settings: &BucketSettings) -> Outcome {
    let is_new = bucket::create_if_missing(client, name, || Ok(settings.default_rule.clone()))?;
    if !is_new || settings.limits.is_empty() {
        return Ok(());
    }
    let limits = || Some(Value::Object(settings.limits.clone()));
    match retry::repeatable(|| call(client, Method::PUT, name).send_json(limits())) {
        // Only the operator sets limits. `compare_limits` reports it.
        Err(failure) if failure.is_refusal() => Ok(()),
        set => set.map(drop),
    }
}

/// Notes the limits in `settings` that the bucket `name` does not have.
pub(super) fn compare_limits(
    client: &Client,
    name: &str,
    settings: &BucketSettings,
    summary: &mut Summary,
) {
    if settings.limits.is_empty() {
        return;
    }
    let found = retry::repeatable(|| call(client, Method::GET, name).send()?.json());
    let verb = if found.is_ok() { "lacks" } else { "may lack" };
    let found = found.unwrap_or_default();
    let flags: Vec<_> = (settings.limits.iter())
        .filter(|(limit, value)| found[limit.as_str()] != **value)
        .map(|(limit, value)| format!("--{} {value}", limit.replace('_', "-")))
        .collect();
    if !flags.is_empty() {
        summary.note(format!(
            "{name} {verb} limits of the bucket in the backup; to set them, run `headwater limits \
             set {name} {}`",
            flags.join(" ")
        ));
    }
}

fn call<'a>(client: &'a Client, method: Method, name: &str) -> Call<'a> {
    client.bucket_call(method, "/-/limits", name, format_args!("restore the limits of {name}"))
}

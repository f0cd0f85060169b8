//! Requests that create, show and remove a bucket.

use std::cell::Cell;

use headwater_client::escape;
use headwater_contract::Bucket;
use http::Method;
use serde_json::Value;

use crate::client::{Call, Client, retry};
use crate::failure::{Failure, Outcome};

/// Creates a bucket with the default retention rule `rule`. Returns the same object as [`get`].
pub(crate) fn create(client: &Client, bucket: &str, rule: Option<&str>) -> Result<Value, Failure> {
    let call = call(client, Method::PUT, bucket, "create").header_if("stream-retention", rule);
    call.send()?.json()
}

/// Creates a bucket with the default retention rule that `rule` returns, unless it exists. Returns
/// whether it did.
pub(crate) fn create_if_missing(
    client: &Client,
    bucket: &str,
    rule: impl Fn() -> Result<Option<String>, Failure>,
) -> Result<bool, Failure> {
    let was_missing = Cell::new(false);
    retry::repeatable(|| match get(client, bucket) {
        Err(failure) if failure.code() == Some("BUCKET_NOT_FOUND") => {
            was_missing.set(true);
            create(client, bucket, rule()?.as_deref()).map(|_created| true)
        }
        // A proxy can pass on only the paths of streams.
        Err(failure) if failure.is_foreign() && serves_streams(client, bucket) => Ok(false),
        Err(failure) if failure.is_transient() || failure.status().is_none() => Err(failure),
        // A credential for its streams need not be allowed to read the bucket.
        _ => Ok(was_missing.get()),
    })
}

/// A missing bucket has another code than a missing stream.
fn serves_streams(client: &Client, bucket: &str) -> bool {
    let path = format!("/{}/hw-probe", escape(bucket));
    let read = client.call(Method::GET, &path, format_args!("find {bucket}")).send_with_retries();
    read.and_then(|response| response.check_stream_headers())
        .err()
        .is_none_or(|failure| matches!(failure.code(), Some("STREAM_NOT_FOUND" | "FORBIDDEN")))
}

pub(crate) fn get(client: &Client, bucket: &str) -> Result<Value, Failure> {
    call(client, Method::GET, bucket, "show").send()?.json()
}

/// The retention rule that new streams of a bucket get.
pub(crate) fn default_rule(client: &Client, bucket: &str) -> Result<Option<String>, Failure> {
    Ok(call(client, Method::GET, bucket, "show").send()?.parse::<Bucket>()?.retention_rule)
}

pub(crate) fn remove(client: &Client, bucket: &str) -> Outcome {
    call(client, Method::DELETE, bucket, "remove").send().map(drop)
}

fn call<'a>(client: &'a Client, method: Method, bucket: &str, verb: &str) -> Call<'a> {
    client.bucket_call(method, "", bucket, format_args!("{verb} bucket {bucket}"))
}

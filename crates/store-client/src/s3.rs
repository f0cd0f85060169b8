//! Amazon S3 and compatible stores.

mod checksum;
mod credentials;
mod encryption;
mod partition;
mod profile;

use ::url::Url;
use async_trait::async_trait;
use object_store::ObjectStoreExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, S3ConditionalPut};
use object_store::path::Path;

use self::checksum::{ContentMd5, Digests};
use self::profile::Profile;
use crate::backend::{Backend, Objects};
use crate::connector::{self, Bundle};
use crate::failure::refused;
use crate::refresh::{self, EXPIRY_MARGIN};
use crate::store::Result;
use crate::transport::{Transport, no_retries};
use crate::variables::{Endpoint, Variables};

pub(crate) struct S3 {
    objects: AmazonS3,
    bucket_url: String,
    /// `None` if requests have another checksum.
    digests: Option<Digests>,
}

/// Only the variables that this module names reach the library. They count before the profile.
pub(crate) fn open(bucket: &str, variables: Variables<'_>) -> Result<S3> {
    let profile = Profile::load(variables)?;
    let region = (variables.label("AWS_REGION")?)
        .or(variables.label("AWS_DEFAULT_REGION")?)
        .or(profile.read(|settings| settings.label("region"))?)
        .unwrap_or_else(|| "us-east-1".to_owned());
    let endpoint = endpoint(variables, &profile)?;
    let url = bucket_url(bucket, &region, endpoint.as_ref(), variables, &profile)?;
    let bundle = Bundle::of(variables, "AWS_CA_BUNDLE")?
        .or(profile.read(|settings| Bundle::of(settings, "ca_bundle"))?);
    let http = connector::client(variables, &url, bundle)?;
    let builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_region(&region)
        .with_endpoint(&url)
        // Stops the library from adding the bucket to the URL.
        .with_virtual_hosted_style_request(true)
        .with_retry(no_retries())
        .with_conditional_put(S3ConditionalPut::ETagMatch)
        .with_disable_bulk_delete(true);
    let source = credentials::provider(builder.clone(), &region, variables, profile, &http)?;
    let credentials = refresh::in_background(source, EXPIRY_MARGIN);
    let builder = encryption::configure(builder, variables)?.with_credentials(credentials.clone());
    let transport = Transport::with_endpoint(http, endpoint.as_ref());
    let algorithm = checksum::algorithm(variables)?;
    let md5 = ContentMd5 { transport, credentials, region, digests: Digests::default() };
    let digests = algorithm.is_none().then(|| md5.digests.clone());
    let builder = match algorithm {
        Some(algorithm) => {
            builder.with_checksum_algorithm(algorithm).with_http_connector(md5.transport)
        }
        None => builder.with_http_connector(md5),
    };
    Ok(S3 { objects: builder.build().map_err(refused)?, bucket_url: url, digests })
}

/// `None` for Amazon's own.
fn endpoint(variables: Variables<'_>, profile: &Profile) -> Result<Option<Endpoint>> {
    let of_variable = |name| variables.endpoint(name).map(|url| (name, url));
    let in_profile = |name| profile.read(|settings| settings.endpoint(name));
    Ok(Endpoint::first([
        of_variable("AWS_ENDPOINT_URL_S3")?,
        of_variable("AWS_ENDPOINT_URL")?,
        ("s3.endpoint_url of the AWS profile", in_profile("s3.endpoint_url")?),
        ("endpoint_url of the AWS profile", in_profile("endpoint_url")?),
    ]))
}

/// The URL to which keys are appended.
fn bucket_url(
    bucket: &str,
    region: &str,
    endpoint: Option<&Endpoint>,
    variables: Variables<'_>,
    profile: &Profile,
) -> Result<String> {
    let endpoint = endpoint.map(|endpoint| endpoint.url.clone());
    let styles = &["auto", "path", "virtual"];
    let style = profile.read(|settings| settings.choice("s3.addressing_style", styles))?;
    let is_virtual_hosted = variables.flag("AWS_VIRTUAL_HOSTED_STYLE_REQUEST")?;
    if let (Some(endpoint), Some(true)) = (&endpoint, is_virtual_hosted) {
        return Ok(endpoint.clone());
    }
    let prefers_host = is_virtual_hosted.unwrap_or(match style {
        Some("virtual") => true,
        Some("path") => false,
        _ => endpoint.is_none(),
    });
    let endpoint = endpoint.unwrap_or_else(|| partition::endpoint("s3", region));
    let in_host = if prefers_host { with_bucket_in_host(&endpoint, bucket) } else { None };
    Ok(in_host.unwrap_or_else(|| format!("{endpoint}/{bucket}")))
}

/// `None` for an IP address, and for a bucket name that a wildcard certificate does not cover.
fn with_bucket_in_host(endpoint: &str, bucket: &str) -> Option<String> {
    let is_label = bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
    let mut url = Url::parse(endpoint).ok().filter(|_| is_label && !bucket.starts_with("xn--"))?;
    url.set_host(Some(&format!("{bucket}.{}", url.domain()?))).ok()?;
    Some(url.as_str().trim_end_matches('/').to_owned())
}

#[async_trait]
impl Backend for S3 {
    fn objects(&self) -> &dyn Objects {
        &self.objects
    }

    fn endpoint(&self) -> Option<&str> {
        Some(&self.bucket_url)
    }

    fn prepare(&self, body: &bytes::Bytes) {
        self.digests.iter().for_each(|digests| digests.prepare(body));
    }

    async fn delete_one(&self, path: &Path) -> object_store::Result<()> {
        self.objects.delete(path).await
    }
}

//! Amazon S3 and compatible stores.

use async_trait::async_trait;
use object_store::ObjectStoreExt;
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key, S3ConditionalPut};
use object_store::path::Path;

use crate::backend::{Backend, Objects};
use crate::connector::Pool;
use crate::failure::refused;
use crate::store::Result;
use crate::transport::{Transport, no_retries};
use crate::variables::Variables;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const ROLE: &str = "AWS_ROLE_ARN";
const WEB_TOKEN: &str = "AWS_WEB_IDENTITY_TOKEN_FILE";
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";

pub(crate) fn open(bucket: &str, variables: Variables<'_>) -> Result<AmazonS3> {
    check_credentials(variables)?;
    let transport = Transport::new(Pool::new(variables, "AWS_CA_BUNDLE")?);
    let mut builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_retry(no_retries())
        .with_conditional_put(S3ConditionalPut::ETagMatch)
        .with_disable_bulk_delete(true);
    for (key, value) in settings(variables)? {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    if builder.get_config_value(&Key::Endpoint).is_none() {
        // Amazon's certificate does not cover bucket names with dots.
        let is_host = bucket.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'));
        builder = builder.with_virtual_hosted_style_request(is_host && !bucket.starts_with("xn--"));
    }
    let source = builder.clone().with_http_connector(transport.for_credentials());
    let credentials = source.build().map_err(refused)?.credentials().clone();
    builder.with_credentials(credentials).with_http_connector(transport).build().map_err(refused)
}

/// Only these variables reach the library. Of two with the same key, the later one counts.
fn settings(variables: Variables<'_>) -> Result<Vec<(Key, Option<String>)>> {
    Ok(vec![
        (Key::Region, variables.label("AWS_DEFAULT_REGION")?),
        (Key::Region, variables.label("AWS_REGION")?),
        (Key::Endpoint, variables.endpoint("AWS_ENDPOINT_URL")?),
        (Key::Endpoint, variables.endpoint("AWS_ENDPOINT_URL_S3")?),
        (Key::AccessKeyId, variables.text(KEY_ID)?),
        (Key::SecretAccessKey, variables.text(SECRET)?),
        (Key::Token, variables.text("AWS_SESSION_TOKEN")?),
        (Key::WebIdentityTokenFile, variables.text(WEB_TOKEN)?),
        (Key::RoleArn, variables.text(ROLE)?),
        (Key::RoleSessionName, variables.text("AWS_ROLE_SESSION_NAME")?),
        (Key::StsEndpoint, variables.endpoint("AWS_ENDPOINT_URL")?),
        (Key::StsEndpoint, variables.endpoint("AWS_ENDPOINT_URL_STS")?),
        (Key::ContainerCredentialsRelativeUri, variables.text(CONTAINER_PATH)?),
        (Key::ContainerCredentialsFullUri, variables.endpoint(CONTAINER_URL)?),
        (Key::ContainerAuthorizationTokenFile, variables.text(CONTAINER_TOKEN)?),
        (Key::MetadataEndpoint, variables.endpoint("AWS_EC2_METADATA_SERVICE_ENDPOINT")?),
    ])
}

/// Checks the source of credentials that the library will choose.
fn check_credentials(variables: Variables<'_>) -> Result<()> {
    let sources = [
        (KEY_ID, SECRET),
        (SECRET, KEY_ID),
        (WEB_TOKEN, ROLE),
        (CONTAINER_PATH, CONTAINER_PATH),
        (CONTAINER_URL, CONTAINER_TOKEN),
    ];
    match sources.into_iter().find(|(name, _)| variables.is_set(name)) {
        Some((name, required)) => variables.require_with(name, required),
        None if variables.is_true("AWS_EC2_METADATA_DISABLED")? => {
            Err(refused(format!("no credentials: set {KEY_ID} and {SECRET}")))
        }
        None => Ok(()),
    }
}

#[async_trait]
impl Backend for AmazonS3 {
    fn objects(&self) -> &dyn Objects {
        self
    }

    async fn delete_one(&self, path: &Path) -> object_store::Result<()> {
        self.delete(path).await
    }
}

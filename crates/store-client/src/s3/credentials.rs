//! Chooses the source of credentials, in the order of the AWS command line: keys in variables, a
//! web identity, the profile, the container's role, the instance's role.

use std::sync::Arc;

use async_trait::async_trait;
use http::HeaderValue;
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider,
};
use object_store::{CredentialProvider, StaticCredentialProvider};
use tokio::task::spawn_blocking;

use super::partition;
use super::profile::{Location, Profile};
use crate::backend::generic;
use crate::connector::Client;
use crate::failure::refused;
use crate::store::Result;
use crate::transport::Transport;
use crate::variables::Variables;

const KEY_ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const KEYS: [&str; 3] = [KEY_ID, SECRET, "AWS_SESSION_TOKEN"];
const PROFILE_KEYS: [&str; 3] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
const WEB_IDENTITY: [&str; 3] =
    ["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN", "AWS_ROLE_SESSION_NAME"];
const PROFILE_WEB_IDENTITY: [&str; 3] =
    ["web_identity_token_file", "role_arn", "role_session_name"];
/// Settings that select an identity in a way that is not implemented.
const PROFILE_UNSUPPORTED: [&str; 5] =
    ["role_arn", "sso_session", "sso_start_url", "login_session", "credential_process"];
const CONTAINER_PATH: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
const CONTAINER_URL: &str = "AWS_CONTAINER_CREDENTIALS_FULL_URI";
const CONTAINER_TOKEN: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN";
const CONTAINER_TOKEN_FILE: &str = "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE";
/// The library uses a container's URL only with a token file. The transport adds any other token.
const EMPTY_FILE: &str = "/dev/null";

/// Settings of the library. Of two with the same key, the later one counts.
type Settings = Vec<(Key, Option<String>)>;

pub(super) fn provider(
    builder: AmazonS3Builder,
    region: &str,
    variables: Variables<'_>,
    profile: Profile,
    http: &Client,
) -> Result<AwsCredentialProvider> {
    if let Some(keys) = keys(variables, KEYS)? {
        return Ok(Arc::new(StaticCredentialProvider::new(keys)));
    }
    let identity = match web_identity(variables, WEB_IDENTITY)? {
        None => profile.read(|settings| web_identity(settings, PROFILE_WEB_IDENTITY))?,
        identity => identity,
    };
    if let Some(mut settings) = identity {
        settings.extend([
            (Key::StsEndpoint, Some(partition::endpoint("sts", region))),
            (Key::StsEndpoint, profile.read(|settings| settings.endpoint("endpoint_url"))?),
            (Key::StsEndpoint, profile.read(|settings| settings.endpoint("sts.endpoint_url"))?),
            (Key::StsEndpoint, variables.endpoint("AWS_ENDPOINT_URL")?),
            (Key::StsEndpoint, variables.endpoint("AWS_ENDPOINT_URL_STS")?),
        ]);
        return library_provider(builder, settings, &Transport::new(http.clone()));
    }
    if profile_keys(&profile)?.is_some() {
        return Ok(Arc::new(ProfileKeys(profile.location)));
    }
    profile.check_may_lack_keys()?;
    let transport =
        Transport::new(http.without_proxies()).with_authorization(container_token(variables)?);
    library_provider(builder, local_role(variables)?, &transport)
}

fn library_provider(
    mut builder: AmazonS3Builder,
    settings: Settings,
    transport: &Transport,
) -> Result<AwsCredentialProvider> {
    for (key, value) in settings {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    let source = builder.with_http_connector(transport.for_credentials());
    Ok(source.build().map_err(refused)?.credentials().clone())
}

fn keys(variables: Variables<'_>, [id, secret, token]: [&str; 3]) -> Result<Option<AwsCredential>> {
    let token = variables.text(token)?;
    let pair = variables.text(id)?.zip(variables.text(secret)?);
    variables.require_with(id, secret)?;
    variables.require_with(secret, id)?;
    Ok(pair.map(|(key_id, secret_key)| AwsCredential { key_id, secret_key, token }))
}

fn web_identity(
    variables: Variables<'_>,
    [token_file, role, session]: [&str; 3],
) -> Result<Option<Settings>> {
    if !variables.is_set(token_file) {
        return Ok(None);
    }
    variables.require_with(token_file, role)?;
    Ok(Some(vec![
        (Key::WebIdentityTokenFile, variables.text(token_file)?),
        (Key::RoleArn, variables.text(role)?),
        (Key::RoleSessionName, variables.text(session)?),
    ]))
}

/// The role of the container or the instance.
fn local_role(variables: Variables<'_>) -> Result<Settings> {
    if !variables.is_set(CONTAINER_PATH) {
        if !variables.is_set(CONTAINER_TOKEN_FILE) {
            variables.require_with(CONTAINER_URL, CONTAINER_TOKEN)?;
        }
        if !variables.is_set(CONTAINER_URL)
            && variables.flag("AWS_EC2_METADATA_DISABLED")? == Some(true)
        {
            return Err(refused(format!(
                "no credentials: set {KEY_ID} and {SECRET}, or AWS_PROFILE"
            )));
        }
    }
    // A slash at the end is a part of this URL.
    let url = variables.endpoint(CONTAINER_URL)?.and(variables.text(CONTAINER_URL)?);
    Ok(vec![
        (Key::ContainerCredentialsRelativeUri, variables.text(CONTAINER_PATH)?),
        (Key::ContainerCredentialsFullUri, url),
        (Key::ContainerAuthorizationTokenFile, Some(EMPTY_FILE.to_owned())),
        (Key::ContainerAuthorizationTokenFile, variables.text(CONTAINER_TOKEN_FILE)?),
        (Key::MetadataEndpoint, variables.endpoint("AWS_EC2_METADATA_SERVICE_ENDPOINT")?),
    ])
}

/// The token in the variable. A token file comes first, and the instance's role needs neither.
fn container_token(variables: Variables<'_>) -> Result<Option<HeaderValue>> {
    let is_container = variables.is_set(CONTAINER_PATH) || variables.is_set(CONTAINER_URL);
    if !is_container || variables.is_set(CONTAINER_TOKEN_FILE) {
        return Ok(None);
    }
    variables.parse(CONTAINER_TOKEN, "fit into a header", |token| {
        let mut value = HeaderValue::from_str(token).ok()?;
        value.set_sensitive(true);
        Some(value)
    })
}

fn profile_keys(profile: &Profile) -> Result<Option<AwsCredential>> {
    profile.read(|settings| match PROFILE_UNSUPPORTED.iter().find(|name| settings.is_set(name)) {
        Some(name) => Err(refused(format!(
            "{name} is not supported: use a profile with keys, or set the variables that \
             `aws configure export-credentials --format env` prints"
        ))),
        None => keys(settings, PROFILE_KEYS),
    })
}

/// Reads the files again each time, so that keys can be rotated.
#[derive(Debug)]
struct ProfileKeys(Location);

#[async_trait]
impl CredentialProvider for ProfileKeys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let location = self.0.clone();
        let read = spawn_blocking(move || {
            let profile = Profile::read_from(location)?;
            profile_keys(&profile)?.ok_or_else(|| profile.error("its keys have been removed"))
        });
        read.await.map_err(generic)?.map(Arc::new).map_err(generic)
    }
}

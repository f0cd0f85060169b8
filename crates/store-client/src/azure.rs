//! Azure Blob Storage.

mod namespace;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ::url::Url;
use async_trait::async_trait;
use http::Request;
use object_store::azure::{
    AzureAuthorizer, AzureConfigKey as Key, MicrosoftAzure, MicrosoftAzureBuilder,
};
use object_store::client::{HttpRequestBody, HttpService};
use object_store::path::Path;

use self::namespace::Listings;
use crate::backend::{Backend, Objects, generic};
use crate::connector::{self, Bundle};
use crate::failure::refused;
use crate::refresh::{self, EXPIRY_MARGIN};
use crate::store::Result;
use crate::transport::{Transport, no_retries};
use crate::variables::{Endpoint, Variables};

const ACCOUNT: &str = "AZURE_STORAGE_ACCOUNT";
const ACCOUNT_KEY: &str = "AZURE_STORAGE_KEY";
const ACCOUNT_KEY_ALIAS: &str = "AZURE_STORAGE_ACCOUNT_KEY";
const CONNECTION: &str = "AZURE_STORAGE_CONNECTION_STRING";
const SAS_TOKEN: &str = "AZURE_STORAGE_SAS_TOKEN";
const ENDPOINT: &str = "AZURE_STORAGE_ENDPOINT";
const CLIENT: &str = "AZURE_CLIENT_ID";
const TENANT: &str = "AZURE_TENANT_ID";
const CLIENT_SECRET: &str = "AZURE_CLIENT_SECRET";
const FEDERATED_TOKEN: &str = "AZURE_FEDERATED_TOKEN_FILE";

pub(crate) struct Azure {
    objects: MicrosoftAzure,
    transport: Transport,
    account: String,
    container: Url,
    /// Set by [`Listings`].
    is_hierarchical: Arc<AtomicBool>,
}

pub(crate) fn open(container: &str, variables: Variables<'_>) -> Result<Azure> {
    let connection = variables.text(CONNECTION)?.unwrap_or_default();
    let endpoint_setting = if variables.is_set(ENDPOINT) { ENDPOINT } else { CONNECTION };
    let variables = Variables(&|name| {
        if variables.is_set(name) { variables.0(name) } else { connection_value(&connection, name) }
    });
    for name in [CLIENT_SECRET, FEDERATED_TOKEN] {
        variables.require_with(name, CLIENT)?;
        variables.require_with(name, TENANT)?;
    }
    let account = account(variables)?;
    let chosen = Endpoint::first([(endpoint_setting, variables.endpoint(ENDPOINT)?)]);
    let default = || format!("https://{account}.blob.core.windows.net");
    let endpoint = chosen.as_ref().map_or_else(default, |chosen| chosen.url.clone());
    let http =
        connector::client(variables, &endpoint, Bundle::of(variables, "AZURE_STORAGE_CA_BUNDLE")?)?;
    let transport = Transport::with_endpoint(http.clone(), chosen.as_ref());
    let mut builder = MicrosoftAzureBuilder::new()
        .with_account(&account)
        .with_endpoint(endpoint.clone())
        .with_container_name(container)
        .with_retry(no_retries());
    for (key, value) in credential_settings(variables)? {
        if let Some(value) = value {
            builder = builder.with_config(key, value);
        }
    }
    let is_managed = !variables.is_set(CLIENT_SECRET) && !variables.is_set(FEDERATED_TOKEN);
    let tokens = Transport::new(if is_managed { http.without_proxies() } else { http });
    let source = builder.clone().with_http_connector(tokens.for_credentials()).build();
    let source = source
        .map_err(|_quotes_secret| refused(format!("invalid {ACCOUNT_KEY} or {SAS_TOKEN}")))?;
    let credentials = refresh::in_background(source.credentials().clone(), EXPIRY_MARGIN);
    let is_hierarchical = Arc::default();
    let listings = Listings {
        transport: transport.clone(),
        credentials: credentials.clone(),
        account: account.clone(),
        is_hierarchical: Arc::clone(&is_hierarchical),
    };
    let builder = builder.with_credentials(credentials).with_http_connector(listings);
    let objects = builder.build().map_err(refused)?;
    let container = format!("{endpoint}/{container}").parse().map_err(refused)?;
    Ok(Azure { objects, transport, account, container, is_hierarchical })
}

/// The name of the storage account. Empty if no request needs it, as with the connection string
/// for a shared access signature, which has only endpoints and the signature.
fn account(variables: Variables<'_>) -> Result<String> {
    let is_set = |name| variables.is_set(name);
    let has_key = is_set(ACCOUNT_KEY) || is_set(ACCOUNT_KEY_ALIAS);
    let is_needed = has_key || !is_set(SAS_TOKEN) || !is_set(ENDPOINT);
    match variables.label(ACCOUNT)?.or(variables.label("AZURE_STORAGE_ACCOUNT_NAME")?) {
        None if is_needed => Err(refused(format!(
            "no storage account: set {ACCOUNT}, or a {CONNECTION} with AccountName, or with \
             BlobEndpoint and SharedAccessSignature"
        ))),
        account => Ok(account.unwrap_or_default()),
    }
}

/// What a connection string has in place of a variable.
fn connection_value(connection: &str, variable: &str) -> Option<String> {
    let field = |name: &str| {
        let mut fields = connection.split(';').filter_map(|field| field.trim().split_once('='));
        fields.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.to_owned())
    };
    match variable {
        ACCOUNT => field("AccountName"),
        ACCOUNT_KEY => field("AccountKey"),
        SAS_TOKEN => field("SharedAccessSignature"),
        ENDPOINT => field("BlobEndpoint").or_else(|| {
            Some(format!("https://{}.blob.{}", field("AccountName")?, field("EndpointSuffix")?))
        }),
        _ => None,
    }
}

/// Of two variables with the same key, the later one counts.
fn credential_settings(variables: Variables<'_>) -> Result<Vec<(Key, Option<String>)>> {
    Ok(vec![
        (Key::AccessKey, variables.text(ACCOUNT_KEY_ALIAS)?),
        (Key::AccessKey, variables.text(ACCOUNT_KEY)?),
        (Key::SasKey, variables.text(SAS_TOKEN)?),
        (Key::ClientId, variables.text(CLIENT)?),
        (Key::AuthorityId, variables.label(TENANT)?),
        (Key::ClientSecret, variables.text(CLIENT_SECRET)?),
        (Key::FederatedTokenFile, variables.text(FEDERATED_TOKEN)?),
        (Key::AuthorityHost, variables.endpoint("AZURE_AUTHORITY_HOST")?),
        (Key::MsiEndpoint, variables.endpoint("IDENTITY_ENDPOINT")?),
    ])
}

#[async_trait]
impl Backend for Azure {
    fn objects(&self) -> &dyn Objects {
        &self.objects
    }

    fn endpoint(&self) -> Option<&str> {
        Some(self.container.as_str())
    }

    fn has_directories(&self) -> bool {
        self.is_hierarchical.load(Ordering::Relaxed)
    }

    /// Azure begins at the offset itself. With soft delete, it would scan each earlier content of
    /// `key`, of which a heartbeat has 72,000 a day. No character of a key sorts before a hyphen.
    fn offset_after(&self, key: String) -> String {
        key + "-"
    }

    /// The library only deletes in batches, whose responses have their statuses in the body.
    async fn delete_one(&self, path: &Path) -> object_store::Result<()> {
        let mut url = self.container.clone();
        url.path_segments_mut().expect("an HTTP URL has a path").extend(path.parts());
        let mut request =
            Request::delete(url.as_str()).body(HttpRequestBody::empty()).map_err(generic)?;
        let credential = self.objects.credentials().get_credential().await?;
        AzureAuthorizer::new(&credential, &self.account).try_authorize(&mut request)?;
        self.transport.call(request).await.map(drop).map_err(generic)
    }
}

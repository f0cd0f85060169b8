//! Google Cloud Storage.

mod metadata;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use headwater_connector::{causes, root_cause};
use object_store::gcp::{
    GcpCredential, GcpCredentialProvider, GoogleCloudStorage, GoogleCloudStorageBuilder,
    GoogleConfigKey as Key,
};
use object_store::path::Path;
use object_store::{ObjectStoreExt, StaticCredentialProvider};

use self::metadata::MetadataServer;
use crate::backend::{Backend, Objects};
use crate::connector;
use crate::failure::refused;
use crate::refresh;
use crate::store::Result;
use crate::transport::{Transport, no_retries};
use crate::variables::{Endpoint, Variables};

/// How long before its expiry a token is replaced. The metadata server has no new one earlier.
const EXPIRY_MARGIN: Duration = Duration::from_mins(4);
const EMULATOR: &str = "STORAGE_EMULATOR_HOST";
const BASE_URL: &str = "GOOGLE_BASE_URL";
const DEFAULT_ENDPOINT: &str = "https://storage.googleapis.com";
const ACCOUNT_KEY: &str = "GOOGLE_SERVICE_ACCOUNT_KEY";
const CREDENTIAL_FILES: [(&str, Key); 3] = [
    ("GOOGLE_SERVICE_ACCOUNT", Key::ServiceAccount),
    ("GOOGLE_SERVICE_ACCOUNT_PATH", Key::ServiceAccount),
    ("GOOGLE_APPLICATION_CREDENTIALS", Key::ApplicationCredentials),
];

/// Credentials in JSON, or the path of a file with them.
struct Account {
    /// The variable or the file, for messages.
    origin: String,
    key: Key,
    value: String,
}

pub(crate) fn open(bucket: &str, variables: Variables<'_>) -> Result<GoogleCloudStorage> {
    let emulator = variables.host(EMULATOR)?;
    let endpoint =
        Endpoint::first([(EMULATOR, emulator.clone()), (BASE_URL, variables.endpoint(BASE_URL)?)]);
    let url = endpoint.as_ref().map_or(DEFAULT_ENDPOINT, |endpoint| &endpoint.url);
    let http = connector::client(variables, url, None)?;
    let transport = Transport::with_endpoint(http.clone(), endpoint.as_ref());
    let mut builder =
        GoogleCloudStorageBuilder::new().with_bucket_name(bucket).with_retry(no_retries());
    // From version 0.14.3 on, the library would delete each object by a batch of the JSON API,
    // which emulators lack. Earlier versions do not know this key.
    if let Ok(key) = "disable_bulk_delete".parse() {
        builder = builder.with_config(key, "true");
    }
    if let Some(endpoint) = &endpoint {
        builder = builder.with_base_url(&endpoint.url);
    }
    let account = match account_in_variables(variables)? {
        None if emulator.is_none() => account_of_gcloud(variables)?,
        account => account,
    };
    let source: GcpCredentialProvider = match account {
        Some(Account { origin, key, value }) => {
            builder = builder.with_config(key, value);
            let source = builder.clone().with_http_connector(transport.for_credentials()).build();
            source.map_err(|error| invalid(&origin, &error))?.credentials().clone()
        }
        None if emulator.is_some() => {
            Arc::new(StaticCredentialProvider::new(GcpCredential { bearer: String::new() }))
        }
        None => Arc::new(MetadataServer::new(variables, &http)?),
    };
    let credentials = refresh::in_background(source, EXPIRY_MARGIN);
    builder.with_credentials(credentials).with_http_connector(transport).build().map_err(refused)
}

fn account_in_variables(variables: Variables<'_>) -> Result<Option<Account>> {
    // JSON may have line breaks, which `Variables::text` refuses.
    if let Some(value) = variables.0(ACCOUNT_KEY).filter(|value| !value.trim().is_empty()) {
        return Ok(Some(Account {
            origin: ACCOUNT_KEY.into(),
            key: Key::ServiceAccountKey,
            value,
        }));
    }
    for (name, key) in CREDENTIAL_FILES {
        if let Some(value) = variables.text(name)? {
            return Ok(Some(Account { origin: name.into(), key, value }));
        }
    }
    Ok(None)
}

/// The file that `gcloud auth application-default login` writes.
fn account_of_gcloud(variables: Variables<'_>) -> Result<Option<Account>> {
    let in_home = variables.text("HOME")?.map(|home| format!("{home}/.config/gcloud"));
    let directory = variables.text("CLOUDSDK_CONFIG")?.or(in_home);
    let file =
        directory.map(|directory| format!("{directory}/application_default_credentials.json"));
    let file = file.filter(|file| PathBuf::from(file).exists());
    Ok(file.map(|value| Account { origin: value.clone(), key: Key::ApplicationCredentials, value }))
}

/// Shows only errors of the file system. Those of the parser can quote the key.
fn invalid(origin: &str, error: &object_store::Error) -> crate::store::Error {
    let cause = root_cause(error);
    let is_of_file_system = causes(error).any(|cause| {
        cause.downcast_ref().and_then(std::io::Error::raw_os_error).is_some()
            || cause.downcast_ref().is_some_and(serde_json::Error::is_io)
    });
    let reason = if is_of_file_system {
        &cause
    } else {
        "use the JSON key of a service account, or a user's credentials from gcloud; \
         external accounts and impersonation are not supported"
    };
    refused(format!("{origin}: {reason}"))
}

#[async_trait]
impl Backend for GoogleCloudStorage {
    fn objects(&self) -> &dyn Objects {
        self
    }

    async fn delete_one(&self, path: &Path) -> object_store::Result<()> {
        self.delete(path).await
    }
}

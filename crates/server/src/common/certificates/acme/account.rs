//! The ACME account, which is created once and stored beside the certificate.

use std::path::Path;
use std::{fs, io};

use instant_acme::{Account, AccountCredentials, Error, NewAccount};

use super::{Acme, http};
use crate::common::certificates::file_store;

/// The errors of the CA for an unknown or deactivated account.
const GONE: [&str; 2] =
    ["urn:ietf:params:acme:error:accountDoesNotExist", "urn:ietf:params:acme:error:unauthorized"];

/// The account stored beside `certificate`. Creates a new one if there is none, or if the CA no
/// longer accepts it.
pub(super) async fn open(
    acme: &Acme,
    certificate: &Path,
    http: &http::AcmeHttp,
) -> Result<Account, Error> {
    let file = certificate.with_file_name("account.json");
    let contacts: Vec<String> = acme.contacts.iter().map(|to| format!("mailto:{to}")).collect();
    let contacts: Vec<&str> = contacts.iter().map(String::as_str).collect();
    let kept = match fs::read(&file) {
        Ok(kept) => Some(serde_json::from_slice::<AccountCredentials>(&kept)?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => return Err(Error::Other(error.into())),
    };
    let builder = || Account::builder_with_http(Box::new(http.clone()));
    if let Some(kept) = kept {
        let account = builder().from_credentials(kept).await?;
        // This also checks whether the account still exists.
        match account.update_contacts(&contacts).await {
            Err(Error::Api(problem))
                if problem.r#type.as_deref().is_some_and(|what| GONE.contains(&what)) => {}
            result => return result.map(|()| account),
        }
    }
    let new = NewAccount {
        contact: &contacts,
        terms_of_service_agreed: true,
        only_return_existing: false,
    };
    let (account, credentials) = builder().create(&new, acme.directory.clone(), None).await?;
    let text = serde_json::to_string(&credentials)?;
    file_store::write(&file, &text).map_err(|error| Error::Other(error.into()))?;
    Ok(account)
}

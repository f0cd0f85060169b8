//! Variables and sources of credentials.

use std::sync::Arc;

use headwater_store_client::ErrorKind::{Refused, Transient};
use headwater_store_client::Result;

use crate::LONG;
use crate::mock::{Mock, Store, failure, file, response};

const ROLE_JSON: &str = r#"{"AccessKeyId": "role-id", "SecretAccessKey": "hidden",
    "Token": "role-token", "Expiration": "2100-01-01T00:00:00Z"}"#;
const ROLE_XML: &str = "<Response><AssumeRoleWithWebIdentityResult><Credentials>\
    <AccessKeyId>role-id</AccessKeyId><SecretAccessKey>hidden</SecretAccessKey>\
    <SessionToken>role-token</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration>\
    </Credentials></AssumeRoleWithWebIdentityResult></Response>";
const TOKEN_JSON: &str =
    r#"{"access_token": "role-token", "expires_in": 3600, "expires_on": "4000000000"}"#;

/// A store that is also each service for credentials.
pub(crate) fn role_service() -> Arc<Mock> {
    Mock::with(|head| match head.split(' ').nth(1).unwrap() {
        "/latest/meta-data/iam/security-credentials/name" | "/pod" | "/pod/" => {
            response(200, ROLE_JSON)
        }
        path if path.contains("WebIdentityToken=jwt") => response(200, ROLE_XML),
        path if path.starts_with("/latest/") => response(200, "name"),
        path if path.contains("/bucket/") => response(200, ""),
        _ => response(200, TOKEN_JSON),
    })
}

pub(crate) fn without_keys(mock: &Mock, scheme: &str, variables: &[(&str, &str)]) -> Result<Store> {
    let keys = [
        "AWS_ACCESS_KEY_ID",
        "AWS_SECRET_ACCESS_KEY",
        "AZURE_STORAGE_KEY",
        "STORAGE_EMULATOR_HOST",
    ];
    mock.connect(scheme, &[variables, &keys.map(|name| (name, ""))].concat())
}

#[test]
fn variables_shape_the_request() {
    let mock = Mock::always(response(200, ""));
    for (variables, part) in [
        (&[("AWS_ACCESS_KEY_ID", "id\n")][..], "Credential=id/"),
        (&[("AWS_SESSION_TOKEN", "t")], "x-amz-security-token: t\r"),
        (&[("AWS_REGION", "")], "/us-east-1/s3/"),
        (&[("AWS_DEFAULT_REGION", "one")], "/one/s3/"),
        (&[("AWS_DEFAULT_REGION", "one"), ("AWS_REGION", "two")], "/two/s3/"),
        (&[("AWS_ENDPOINT_URL_S3", &format!("{}/s3/", mock.url))], "PUT /s3/bucket/a/k "),
        (&[("AWS_CONDITIONAL_PUT", "disabled")], "if-none-match: *"),
    ] {
        mock.connect("s3", variables).unwrap().create("k", "x".into(), LONG).unwrap();
        mock.assert_last_has(part);
    }
}

#[test]
fn an_invalid_variable_is_named_but_not_shown() {
    let mock = Mock::always(response(200, ""));
    for (scheme, name, value) in [
        ("s3", "AWS_ACCESS_KEY_ID", "hidden"),
        ("s3", "AWS_SECRET_ACCESS_KEY", "hidden"),
        ("s3", "AWS_SESSION_TOKEN", "hidden\nline"),
        ("s3", "AWS_REGION", "a b"),
        ("s3", "AWS_ENDPOINT_URL", "localhost:9000"),
        ("s3", "AWS_ENDPOINT_URL", &mock.url.replace("//", "//user:hidden@")),
        ("s3", "AWS_CA_BUNDLE", &file("empty", "")),
        ("s3", "SSL_CERT_FILE", &file("empty", "")),
        ("s3", "AWS_EC2_METADATA_DISABLED", "perhaps"),
        ("s3", "AWS_CONTAINER_CREDENTIALS_FULL_URI", &mock.url),
        ("az", "AZURE_STORAGE_ACCOUNT", ""),
        ("az", "AZURE_STORAGE_KEY", "hidden!"),
        ("az", "AZURE_CLIENT_SECRET", "hidden"),
    ] {
        let error = without_keys(&mock, scheme, &[(name, value)]).err().expect(name);
        assert_eq!(error.kind, Refused);
        assert!(error.message.contains(name) && !error.message.contains("hidden"), "{error}");
    }
}

#[test]
fn an_error_names_the_setting_that_has_chosen_the_endpoint() {
    let mock = Mock::always(failure(404, "NoSuchBucket"));
    let url = mock.url.as_str();
    let host = url.replace("http://", "");
    let config = file("endpoint-config", &format!("[default]\nendpoint_url = {url}\n"));
    let connection = format!("BlobEndpoint={url}");
    let in_profile = [("AWS_ENDPOINT_URL", ""), ("AWS_CONFIG_FILE", &config)];
    let in_connection =
        [("AZURE_STORAGE_ENDPOINT", ""), ("AZURE_STORAGE_CONNECTION_STRING", &connection)];
    for (scheme, variables, setting) in [
        ("s3", &[][..], "AWS_ENDPOINT_URL"),
        ("s3", &[("AWS_ENDPOINT_URL_S3", url)], "AWS_ENDPOINT_URL_S3"),
        ("s3", &in_profile, "endpoint_url of the AWS profile"),
        ("gs", &[], "STORAGE_EMULATOR_HOST"),
        ("az", &[], "AZURE_STORAGE_ENDPOINT"),
        ("az", &in_connection, "AZURE_STORAGE_CONNECTION_STRING"),
    ] {
        let error = mock.connect(scheme, variables).unwrap().get("k", None, LONG).unwrap_err();
        assert!(error.message.contains(&format!("{host} (from {setting}): ")), "{error}");
    }
}

/// Fly.io sets `AWS_ENDPOINT_URL_S3` to an endpoint without the name of the bucket.
#[test]
fn the_settings_of_the_manual_for_tigris_replace_the_endpoint_of_fly_io() {
    let manual = include_str!("../../../../docs/stores.md");
    let row = manual.lines().find(|line| line.starts_with("| Tigris | yes")).unwrap();
    let own = Mock::always(response(200, ""));
    let shared = Mock::always(failure(404, "NoSuchBucket"));
    let mut variables: Vec<_> = (row.split('`').filter(|code| code.starts_with("AWS_")))
        .filter_map(|code| code.split_once('='))
        .map(|(name, value)| (name, if value.contains("//NAME.") { &own.url } else { value }))
        .collect();
    assert!(variables.iter().all(|(_, value)| !value.starts_with("https:")), "{row}");
    variables.push(("AWS_ENDPOINT_URL_S3", &shared.url));
    own.connect("s3", &variables).unwrap().create("k", "x".into(), LONG).unwrap();
    own.assert_last_has("PUT /a/k ");
}

/// No request is sent.
#[test]
fn an_endpoint_that_is_known_for_stale_reads_has_a_warning() {
    let mock = Mock::always(response(200, ""));
    for (scheme, host, subject) in [
        ("s3", "t3.storage.dev", Some("Tigris")),
        ("s3", "t3.storageapi.dev", Some("Tigris")),
        ("s3", "bucket.Fly.Storage.Tigris.dev.:443", Some("Tigris")),
        ("s3", "alias.mrap.accesspoint.s3-global.amazonaws.com", Some("Access Point")),
        ("az", "account-secondary.blob.core.windows.net", Some("secondary")),
        ("az", "account.blob.core.windows.net", None),
        ("s3", "s3.eu-central-1.amazonaws.com", None),
        ("s3", "mystorage.dev/t3.storage.dev", None),
    ] {
        let url = format!("https://{host}");
        let endpoints = [("AWS_ENDPOINT_URL", &*url), ("AZURE_STORAGE_ENDPOINT", &url)];
        let warning = mock.connect(scheme, &endpoints).unwrap().consistency_warning();
        assert_eq!(warning.is_some(), subject.is_some(), "{host}");
        assert!(warning.unwrap_or("").contains(subject.unwrap_or("")), "{host}");
    }
}

#[test]
fn instance_metadata_can_be_disabled() {
    let mock = Mock::always(response(200, ""));
    let error = without_keys(&mock, "s3", &[("AWS_EC2_METADATA_DISABLED", "True")]).err().unwrap();
    assert!(error.message.starts_with("no credentials"), "{error}");
}

#[test]
fn the_credentials_of_a_role_are_fetched_once_by_the_first_call() {
    let mock = role_service();
    let (token, pod) = (file("token", "jwt"), format!("{}/pod", mock.url));
    let web = [("AWS_WEB_IDENTITY_TOKEN_FILE", &*token), ("AWS_ROLE_ARN", "arn")];
    let container = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*pod),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", &token),
    ];
    for (variables, requests) in [(&[][..], 3), (&web, 1), (&container, 1)] {
        let before = mock.requests();
        let store = without_keys(&mock, "s3", variables).unwrap();
        assert_eq!(mock.requests(), before);
        store.delete("k", LONG).unwrap();
        store.delete("k", LONG).unwrap();
        assert_eq!(mock.requests(), before + requests + 2);
        mock.assert_last_has("Credential=role-id/");
        mock.assert_last_has("x-amz-security-token: role-token");
    }
}

#[test]
fn the_token_of_a_container_is_sent_only_to_its_url_and_a_file_comes_first() {
    let in_file = file("container-token", "from-file");
    for (token_file, expected) in [("", "from-variable"), (&*in_file, "from-file")] {
        let mock = role_service();
        let variables = [
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", &*format!("{}/pod/", mock.url)),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "from-variable"),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token_file),
        ];
        without_keys(&mock, "s3", &variables).unwrap().delete("k", LONG).unwrap();
        let [fetch, delete] = &mock.heads()[..] else { panic!("{:?}", mock.heads()) };
        assert!(fetch.starts_with("GET /pod/ "), "{fetch}");
        assert!(fetch.contains(&format!("authorization: {expected}\r")), "{fetch}");
        assert!(delete.contains("Credential=role-id/") && !delete.contains(expected), "{delete}");
    }
    let mock = role_service();
    let store = without_keys(&mock, "s3", &[("AWS_CONTAINER_AUTHORIZATION_TOKEN", "unused")]);
    store.unwrap().delete("k", LONG).unwrap();
    assert!(!mock.heads().concat().contains("unused"));
}

#[test]
fn azure_accepts_tokens_and_identities() {
    let json = r#"{"access_token": "t", "expires_in": 3600, "expires_on": "4000000000"}"#;
    let mock =
        Mock::with(move |head| response(200, if head.starts_with("DELETE") { "" } else { json }));
    let (client, tenant) = (("AZURE_CLIENT_ID", "c"), ("AZURE_TENANT_ID", "t"));
    for (variables, part) in [
        (&[("AZURE_STORAGE_SAS_TOKEN", "?sv=1&sig=s")][..], "/bucket/a/k?sv=1&sig=s "),
        (&[("AZURE_STORAGE_CONNECTION_STRING", "A=b;AccountKey=aw==;")], "SharedKey account:"),
        (&[], "Bearer t"),
        (&[client, tenant, ("AZURE_CLIENT_SECRET", "s")], "Bearer t"),
        (&[client, tenant, ("AZURE_FEDERATED_TOKEN_FILE", &file("federated", "j"))], "Bearer t"),
    ] {
        without_keys(&mock, "az", variables).unwrap().delete("k", LONG).unwrap();
        mock.assert_last_has(part);
    }
}

#[test]
fn a_failed_request_for_credentials_is_not_taken_for_the_state_of_the_object() {
    let web = [("AWS_WEB_IDENTITY_TOKEN_FILE", &*file("secret", "hidden")), ("AWS_ROLE_ARN", "a")];
    for (status, code, kind) in [
        (403, "AccessDenied", Refused),
        (404, "NoSuchKey", Transient),
        (412, "PreconditionFailed", Transient),
        (503, "", Transient),
        (200, "", Transient),
    ] {
        let store = without_keys(&Mock::always(failure(status, code)), "s3", &web).unwrap();
        let error = store.get("k", None, LONG).unwrap_err();
        assert_eq!(error.kind, kind);
        assert!(error.message.starts_with("credentials") && !error.message.contains("hidden"));
        assert_eq!(store.create("k", "x".into(), LONG), Err(error));
    }
}

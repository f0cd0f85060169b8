//! Profiles in `~/.aws`.

use std::fs;

use headwater_store_client::ErrorKind::Refused;
use headwater_store_client::Result;

use crate::mock::{Mock, Store, file, response};
use crate::settings::{role_service, without_keys};
use crate::{LONG, wait_until};

const WORK: (&str, &str) = ("AWS_PROFILE", "work");

fn keys(section: &str, id: &str) -> String {
    format!("[{section}]\naws_access_key_id = {id}\naws_secret_access_key = hidden\n")
}

/// A client with the files `credentials` and `config` in the home directory of `user`.
fn open(mock: &Mock, user: &str, files: [&str; 2], variables: &[(&str, &str)]) -> Result<Store> {
    let home = format!("{}/objects-{user}", env!("CARGO_TARGET_TMPDIR"));
    fs::create_dir_all(format!("{home}/.aws")).unwrap();
    file(&format!("{user}/.aws/credentials"), files[0]);
    file(&format!("{user}/.aws/config"), files[1]);
    without_keys(mock, "s3", &[variables, &[("HOME", &home)]].concat())
}

#[test]
fn variables_override_the_credentials_file_which_overrides_the_config_file() {
    let mock = role_service();
    let credentials = keys("default", "first") + &keys("work", "second");
    let config = keys("profile work", "third")
        + "aws_session_token = stale\nregion = north\n"
        + &keys("profile other", "fourth")
        + "[profile keyless]\nregion = south\n[default]\nregion = east";
    let elsewhere = file("elsewhere", &keys("default", "fifth"));
    let own_keys = [WORK, ("AWS_ACCESS_KEY_ID", "sixth"), ("AWS_SECRET_ACCESS_KEY", "s")];
    for (variables, id, region) in [
        (&[][..], "first", "east"),
        (&[WORK, ("AWS_SESSION_TOKEN", "stale")], "second", "north"),
        (&[WORK, ("AWS_DEFAULT_REGION", "west")], "second", "west"),
        (&[("AWS_PROFILE", "other")], "fourth", "us-east-1"),
        (&[("AWS_SHARED_CREDENTIALS_FILE", &elsewhere)], "fifth", "east"),
        (&own_keys, "sixth", "north"),
        (&[("AWS_PROFILE", "keyless")], "role-id", "south"),
    ] {
        open(&mock, "order", [&credentials, &config], variables)
            .unwrap()
            .delete("k", LONG)
            .unwrap();
        mock.assert_last_has(&format!("Credential={id}/"));
        mock.assert_last_has(&format!("/{region}/s3/"));
        assert!(!mock.heads().concat().contains("stale"));
    }
}

#[test]
fn files_are_read_as_editors_save_them() {
    let mock = Mock::always(response(200, ""));
    for config in [
        "\u{feff}[profile work]\r\naws_access_key_id=id\r\naws_secret_access_key=s\r\n\
         aws_session_token=a#b;c==\r\n",
        "# one\n[ profile  \"work\" ] ; two\n  AWS_ACCESS_KEY_ID = id # three\n\n  ; four\n  \
         aws_secret_access_key = s\n  aws_session_token = a#b;c==\t; five",
        "[profile work]\ns3 =\n  aws_access_key_id = nested\naws_access_key_id = id\n \
         aws_secret_access_key = s\n[profile Work]\naws_access_key_id = other\n\
         [profile work]\naws_session_token = a#b;c==",
    ] {
        open(&mock, "editors", ["", config], &[WORK]).unwrap().delete("k", LONG).unwrap();
        mock.assert_last_has("Credential=id/");
        mock.assert_last_has("x-amz-security-token: a#b;c==\r");
    }
}

#[test]
fn a_profile_gives_the_endpoint_unless_a_variable_does() {
    let mock = Mock::always(response(200, ""));
    let general = format!("[default]\nendpoint_url = {}/general\n", mock.url);
    let nested = format!("s3 =\n  endpoint_url = {}/nested\n", mock.url);
    for (config, variable, path) in [
        (general.clone(), "", "/general/bucket"),
        (format!("{general}{nested}"), "", "/nested/bucket"),
        (format!("{general}services = own\n[services own]\n{nested}"), "", "/nested/bucket"),
        (format!("{general}{nested}"), &mock.url, " /bucket"),
    ] {
        // The proxy would get a request for the default endpoint.
        let variables = [("AWS_ENDPOINT_URL", variable), ("HTTPS_PROXY", &mock.url)];
        let store = open(&mock, "endpoint", [&keys("default", "id"), &config], &variables);
        store.unwrap().delete("k", LONG).unwrap();
        mock.assert_last_has(path);
    }
}

#[test]
fn a_profile_may_have_a_web_identity() {
    let (mock, token) = (role_service(), file("profile-token", "jwt"));
    let config = format!("[default]\nrole_arn = arn\nweb_identity_token_file = {token}");
    open(&mock, "web", ["", &config], &[]).unwrap().delete("k", LONG).unwrap();
    assert!(mock.heads()[0].contains("RoleArn=arn"));
    mock.assert_last_has("Credential=role-id/");
}

#[test]
fn a_file_in_utf_16_is_read_in_both_byte_orders() {
    let mock = Mock::always(response(200, ""));
    let (path, text) = (file("utf-16", ""), format!("\u{feff}{}", keys("default", "wide")));
    for order in [u16::to_le_bytes, u16::to_be_bytes] {
        fs::write(&path, text.encode_utf16().flat_map(order).collect::<Vec<_>>()).unwrap();
        let store = open(&mock, "wide", ["", ""], &[("AWS_SHARED_CREDENTIALS_FILE", &path)]);
        store.unwrap().delete("k", LONG).unwrap();
        mock.assert_last_has("Credential=wide/");
    }
}

#[test]
fn an_unusable_profile_is_refused_and_selects_no_other_identity() {
    let (mock, default, work) = (role_service(), keys("default", "id"), keys("work", "id"));
    let missing = ("AWS_SHARED_CREDENTIALS_FILE", "~/missing");
    for (files, variables, part) in [
        ([&*default, ""], &[WORK][..], "work: not found"),
        (["", &work], &[WORK], "[profile work]"),
        ([&default, ""], &[missing], missing.0),
        (["[work]\naws_access_key_id = id", ""], &[WORK], "aws_secret_access_key is not"),
        (["[work]\naccess_key = hidden", ""], &[WORK], "no aws_access_key_id"),
        ([&work, "[profile work]\nrole_arn = a\nsource_profile = work"], &[WORK], "role_arn"),
        (["", "[default]\nsso_session = a"], &[], "sso_session is not supported"),
        (["", "[default]\ncredential_process = hidden"], &[], "export-credentials"),
        ([&default, "[default]\nregion = a b"], &[], "default: region must"),
        ([&default, "[default]\nservices = a"], &[], "[services a]"),
        (["[default\nhidden", ""], &[], "credentials: line 1"),
        (["[\0d\0", ""], &[], "UTF-8"),
    ] {
        let error = open(&mock, "unusable", files, variables).err().expect(part);
        assert!(error.kind == Refused && error.message.contains(part), "{error}");
        assert!(!error.message.contains("hidden"), "{error}");
    }
}

#[test]
fn rotated_keys_are_used_without_a_restart() {
    let mock = Mock::always(response(200, ""));
    let store = open(&mock, "rotation", [&keys("default", "old"), ""], &[]).unwrap();
    store.delete("k", LONG).unwrap();
    mock.assert_last_has("Credential=old/");
    file("rotation/.aws/credentials", &keys("default", "new"));
    wait_until(|| {
        store.delete("k", LONG).unwrap();
        mock.heads().pop().unwrap().contains("Credential=new/")
    });
}

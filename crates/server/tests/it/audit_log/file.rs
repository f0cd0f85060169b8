//! The copy of the records in the file of `--audit-log`.

use std::fs;
use std::path::Path;

use headwater_server::Server;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{actions, as_root, records};
use crate::auth::{ROOT, bearer, rules, token};
use crate::support::{Headwater, delete, eventually, put, request};

fn server(file: &Path) -> Headwater {
    Headwater::with(|config| {
        config.auth = Some(rules());
        config.webhooks.loopback = Some(true);
        config.audit_log.file = Some(file.into());
    })
}

/// Waits until the file has `count` lines.
fn lines(file: &Path, count: usize) -> Vec<Value> {
    let text = || fs::read_to_string(file).unwrap_or_default();
    eventually("the lines of the file", || text().matches('\n').count() >= count);
    text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn the_file_has_the_stored_records_with_names_and_begins_anew_after_a_rename() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("audit.jsonl");
    let server = server(&file);
    as_root(&server, put("/demo/a%0A%22b"));
    as_root(&server, delete("/demo/a%0A%22b"));
    server.send(delete("/demo/c")).expect(401);
    let mut expected = records(&server, "");
    (expected[1]["stream"], expected[2]["stream"]) = (json!("a\n\"b"), json!("c"));
    assert_eq!(lines(&file, 3), expected);

    fs::rename(&file, folder.path().join("rotated")).unwrap();
    token(&server, &["demo/ada:read"]);
    assert_eq!(lines(&file, 1)[0]["details"]["scopes"], json!(["demo/ada:read"]));
}

#[test]
fn no_record_has_a_secret() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("audit.jsonl");
    let (server, path) = (server(&file), "/-/subscriptions/demo/hook");
    let key = token(&server, &["*:admin"]);
    // It links no stream, so nothing is sent.
    let webhook = json!({ "url": "http://127.0.0.1:9/hidden-path?hidden-query" });
    let create = json!({ "type": "webhook", "pattern": "none", "webhook": webhook });
    let update = json!({ "webhook": { "url": "http://127.0.0.1:9/hidden-too" } });
    as_root(&server, put(path).json(create.to_string()));
    as_root(&server, request("PATCH", path).json(update.to_string()));
    server.send(bearer(delete(format!("/-/keys/{key}")), &key)).expect(404);
    server.send(delete("/demo/s?token=hwl_hidden")).expect(401);
    server.send(bearer(delete("/demo/s"), "hidden-credential")).expect(401);

    let (stored, copied) = (records(&server, ""), lines(&file, 8));
    assert_eq!(actions(&stored), actions(&copied));
    assert_eq!(
        actions(&stored)[2..5],
        ["create_webhook_key", "create_subscription", "update_subscription"]
    );
    assert_eq!(stored[4]["details"], json!({ "webhook_host": "127.0.0.1:9" }));
    let text = json!([stored, copied]).to_string();
    for secret in ["hidden", ROOT, &key[key.len() - 20..]] {
        assert!(!text.contains(secret), "{secret} in {text}");
    }
}

#[test]
fn a_file_in_the_data_directory_or_in_a_missing_folder_ends_the_start() {
    let (folder, mut config) = (TempDir::new().unwrap(), Headwater::start().config());
    config.data_dir = folder.path().join("data");
    for (file, reason) in
        [("data/audit", "outside the data directory"), ("no/audit", "cannot open")]
    {
        config.audit_log.file = Some(folder.path().join(file));
        let error = Server::start(config.clone()).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

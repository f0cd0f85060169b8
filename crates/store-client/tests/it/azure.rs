//! Azure's connection strings, and a mock of an account with a hierarchical namespace.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::sync::Arc;

use headwater_store_client::ErrorKind::Transient;
use headwater_store_client::{Listed, PAGE_OBJECTS_MAX};
use parking_lot::Mutex;
use url::Url;

use crate::LONG;
use crate::mock::{Mock, Store, failure, response};
use crate::settings::without_keys;

/// The `ResourceType` of each path in the container.
type Paths = Arc<Mutex<BTreeMap<String, &'static str>>>;

/// An upload creates its directories. They are listed, and can be deleted only while empty.
fn hierarchical_account() -> (Arc<Mock>, Paths) {
    let shared = Paths::default();
    let paths = Arc::clone(&shared);
    let mock = Mock::with(move |head| {
        let (method, rest) = head.split_once(' ').unwrap();
        let url = Url::parse(&format!("http://mock{}", rest.split(' ').next().unwrap())).unwrap();
        let path = url.path().trim_start_matches("/bucket/");
        let mut paths = paths.lock();
        match method {
            "PUT" => {
                paths.extend(path.match_indices('/').map(|it| (path[..it.0].into(), "directory")));
                paths.insert(path.into(), "file");
                response(201, "")
            }
            "DELETE" if paths.keys().any(|it| it.starts_with(&format!("{path}/"))) => {
                failure(409, "DirectoryIsNotEmpty")
            }
            "DELETE" if paths.remove(path).is_some() => response(202, ""),
            "DELETE" => failure(404, "BlobNotFound"),
            _ => response(200, &listing(&paths, &url)),
        }
    });
    (mock, shared)
}

/// A page has one entry, so that few directories fill many pages.
fn listing(paths: &BTreeMap<String, &str>, url: &Url) -> String {
    let query: BTreeMap<_, _> = url.query_pairs().collect();
    let get = |name: &str| query.get(name).map_or("", |value| &**value);
    let mut entries = paths.iter().filter(|(path, kind)| {
        path.starts_with(get("prefix"))
            && path.as_str() >= get("marker").max(get("startFrom"))
            && (get("showonly") != "files" || **kind == "file")
    });
    let mut page = "<EnumerationResults><Blobs>".to_owned();
    if let Some((path, kind)) = entries.next() {
        write!(
            page,
            "<Blob><Name>{path}</Name><Properties><ResourceType>{kind}</ResourceType>\
             <Last-Modified>Wed, 01 Jan 2025 00:00:00 GMT</Last-Modified>\
             <Content-Length>1</Content-Length><Content-Type>text/plain</Content-Type>\
             </Properties></Blob>"
        )
        .unwrap();
    }
    let marker = entries.next().map_or("", |(path, _)| path);
    format!("{page}</Blobs><NextMarker>{marker}</NextMarker></EnumerationResults>")
}

fn put(store: &Store, key: &str) {
    store.put(key, "x".into(), LONG).unwrap();
}

#[test]
fn the_last_delete_in_a_directory_removes_it() {
    let (mock, paths) = hierarchical_account();
    let store = mock.connect("az", &[]).unwrap();
    let left = || paths.lock().keys().cloned().collect::<Vec<_>>();
    for key in ["file/1/0", "file/1/1", "file/2/0"] {
        put(&store, key);
    }
    store.list("file/", "", LONG).unwrap();
    store.delete("file/1/0", LONG).unwrap();
    store.delete("file/2/0", LONG).unwrap();
    assert_eq!(left(), ["a", "a/file", "a/file/1", "a/file/1/1"]);
    // As after an attempt that has deleted only the object.
    paths.lock().remove("a/file/1/1");
    store.delete("file/1/1", LONG).unwrap();
    assert_eq!(left(), ["a"]);
}

#[test]
fn a_delete_fails_if_the_store_is_busy_for_the_directory() {
    let page = "<EnumerationResults><Blobs/><ResourceType></ResourceType></EnumerationResults>";
    let mock = Mock::with(move |head| match head.split(' ').nth(1).unwrap() {
        "/bucket/a/file/0" => response(202, ""),
        "/bucket/a/file" => failure(503, "ServerBusy"),
        _ => response(200, page),
    });
    let store = mock.connect("az", &[]).unwrap();
    store.list("file/", "", LONG).unwrap();
    assert_eq!(store.delete("file/0", LONG).unwrap_err().kind, Transient);
}

#[test]
fn a_listing_passes_over_empty_directories_with_each_kind_of_credential() {
    let (mock, paths) = hierarchical_account();
    let with_key = mock.connect("az", &[]).unwrap();
    let with_token = without_keys(&mock, "az", &[("AZURE_STORAGE_SAS_TOKEN", "sig=s")]).unwrap();
    put(&with_key, "file/z/0");
    let empty = (0..=PAGE_OBJECTS_MAX).map(|number| (format!("a/file/{number}"), "directory"));
    paths.lock().extend(empty);
    for (store, credential) in [(with_key, "SharedKey"), (with_token, "sig=s")] {
        let listed = store.list("file/", "", LONG);
        assert_eq!(listed, Ok(vec![Listed { key: "file/z/0".into(), len: 1 }]));
        assert_eq!(mock.heads().pop().unwrap().matches(credential).count(), 1);
    }
}

#[test]
fn a_flat_account_gets_no_requests_for_directories() {
    let page = "<EnumerationResults><Blobs/></EnumerationResults>";
    let mock =
        Mock::with(move |head| response(200, if head.starts_with("GET") { page } else { "" }));
    let store = mock.connect("az", &[]).unwrap();
    for _ in 0..2 {
        store.list("file/", "", LONG).unwrap();
        store.delete("file/1/0", LONG).unwrap();
    }
    assert_eq!(mock.requests(), 4);
    assert!(!mock.heads().concat().contains("showonly"));
}

#[test]
fn a_connection_string_needs_an_account_unless_it_has_an_endpoint_and_a_signature() {
    let mock = Mock::always(response(202, ""));
    let connect = |text: &str| {
        let others = [("AZURE_STORAGE_ACCOUNT", ""), ("AZURE_STORAGE_ENDPOINT", "")];
        let connection = [("AZURE_STORAGE_CONNECTION_STRING", text)];
        without_keys(&mock, "az", &[&others[..], &connection].concat())
    };
    let endpoints = format!("BlobEndpoint={0}/;QueueEndpoint={0}/queue", mock.url);
    let signature = "SharedAccessSignature=sv=2024-11-04&sig=a%2Bb%3D";
    connect(&format!("{endpoints};{signature}")).unwrap().delete("k", LONG).unwrap();
    mock.assert_last_has("DELETE /bucket/a/k?sv=2024-11-04&sig=a%2Bb%3D ");
    for text in [signature, &format!("{endpoints};{signature};AccountKey=aw==")] {
        let error = connect(text).err().unwrap();
        assert!(error.message.contains("AccountName"), "{error}");
    }
}

#[test]
fn a_listing_begins_beyond_its_key_because_azure_would_scan_the_deleted_contents_of_that() {
    let (mock, _paths) = hierarchical_account();
    let store = mock.connect("az", &[]).unwrap();
    for key in ["node/1", "node/1-a", "node/10"] {
        put(&store, key);
    }
    for (after, next) in [("node/1", "node/1-a"), ("node/1-a", "node/10")] {
        let before = mock.requests();
        let listed = store.list("node/", after, LONG);
        assert_eq!(listed, Ok(vec![Listed { key: next.into(), len: 1 }]));
        assert_eq!(mock.requests(), before + 1, "a page has been spent on {after}");
    }
}

//! What the client makes of each response.

use headwater_objects::ErrorKind::{Refused, Transient, Unsupported};
use headwater_objects::{Created, Listed};

use crate::LONG;
use crate::mock::{Mock, failure, response};

#[test]
fn each_call_classifies_failures_and_makes_one_attempt() {
    for (status, code, kind) in [
        (301, "PermanentRedirect", Refused),
        (400, "ExpiredToken", Refused),
        (400, "RequestTimeout", Transient),
        (403, "AccessDenied", Refused),
        (403, "\x1b[2J\nhidden", Refused),
        (404, "NoSuchBucket", Refused),
        (404, "ContainerNotFound", Refused),
        (404, "", Refused),
        (408, "", Transient),
        (409, "ContainerBeingDeleted", Refused),
        (429, "", Transient),
        (500, "NoSuchKey", Transient),
        (501, "", Unsupported),
        (503, "SlowDown", Transient),
    ] {
        let mock = Mock::always(failure(status, code));
        for store in [mock.s3(), mock.connect("az", &[]).unwrap()] {
            for error in [
                store.create("k", "x".into(), LONG).unwrap_err(),
                store.put("k", "x".into(), LONG).unwrap_err(),
                store.get("k", None, LONG).unwrap_err(),
                store.delete("k", LONG).unwrap_err(),
                store.list("k/", "", LONG).unwrap_err(),
            ] {
                assert_eq!(error.kind, kind, "{error}");
                let shown = if code.contains('\n') { "" } else { code };
                assert!(error.message.contains(&format!("status {status} {shown}")), "{error}");
                assert!(!error.message.contains("hidden"), "{error}");
            }
        }
        assert_eq!(mock.requests(), 10);
    }
}

#[test]
fn a_conflict_is_a_result_only_for_create() {
    for (status, code) in [(412, "PreconditionFailed"), (409, "ConditionalRequestConflict")] {
        let store = Mock::always(failure(status, code)).s3();
        assert_eq!(store.create("k", "x".into(), LONG), Ok(Created::Exists));
        assert_eq!(store.put("k", "x".into(), LONG).unwrap_err().kind, Transient);
    }
}

#[test]
fn a_missing_key_is_no_error() {
    for (scheme, code) in [("s3", "NoSuchKey"), ("az", "BlobNotFound")] {
        let mock = Mock::always(failure(404, code));
        let store = mock.connect(scheme, &[]).unwrap();
        assert_eq!(store.get("k", None, LONG), Ok(None));
        assert_eq!(store.delete("k", LONG), Ok(()));
        mock.assert_last_has("DELETE /bucket/a/k HTTP");
    }
}

#[test]
fn an_ignored_range_is_unsupported() {
    let store = Mock::always(response(200, "whole")).s3();
    assert_eq!(store.get("k", Some(1..3), LONG).unwrap_err().kind, Unsupported);
}

#[test]
fn responses_are_bounded() {
    let announced = Mock::always("HTTP/1.1 200 \r\ncontent-length: 99999999999\r\n\r\n".into());
    let unannounced = Mock::always(format!("HTTP/1.1 200 \r\n\r\n{}", "x".repeat(9 << 20)));
    for error in [
        announced.s3().get("k", None, LONG).unwrap_err(),
        unannounced.s3().list("k/", "", LONG).unwrap_err(),
    ] {
        assert!(error.message.contains("is longer than"), "{error}");
    }
}

#[test]
fn a_listing_continues_after_an_empty_page() {
    let mock = Mock::with(|head| {
        let page = if head.contains("continuation-token=next") {
            "<Contents><Key>a/k/2</Key><Size>7</Size>\
             <LastModified>2020-01-01T00:00:00Z</LastModified></Contents>"
        } else {
            "<NextContinuationToken>next</NextContinuationToken>"
        };
        response(200, &format!("<ListBucketResult>{page}</ListBucketResult>"))
    });
    assert_eq!(mock.s3().list("k/", "k/1", LONG), Ok(vec![Listed { key: "k/2".into(), len: 7 }]));
    mock.assert_last_has("start-after=a%2Fk%2F1");
}

#[test]
fn a_web_page_is_no_empty_listing() {
    let store = Mock::always(response(200, "<html><body>Welcome</body></html>")).s3();
    assert_eq!(store.list("k/", "", LONG).unwrap_err().kind, Transient);
}

#[test]
fn invalid_keys_are_not_sent() {
    let mock = Mock::always(response(200, ""));
    for key in ["", "/k", "k/", "k//l", "../k", "k\n", &"k".repeat(2_000)] {
        assert_eq!(mock.s3().delete(key, LONG).unwrap_err().kind, Refused, "{key}");
    }
    assert_eq!(mock.requests(), 0);
}

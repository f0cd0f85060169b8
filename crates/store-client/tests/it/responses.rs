//! What the client makes of each response.

use headwater_store_client::ErrorKind::{Refused, Transient, Unsupported};
use headwater_store_client::{Created, Error, Listed, ObjectStore};

use crate::LONG;
use crate::mock::{Mock, failure, response, with_headers};

const NAMES: [&str; 6] = ["conditional PUT", "PUT", "GET", "ranged GET", "DELETE", "LIST"];

/// The error of each kind of request, in the order of `NAMES`.
fn errors(store: &dyn ObjectStore) -> [Option<Error>; 6] {
    [
        store.create("k", "x".into(), LONG).err(),
        store.put("k", "x".into(), LONG).err(),
        store.get("k", None, LONG).err(),
        store.get("k", Some(1..3), LONG).err(),
        store.delete("k", LONG).err(),
        store.list("k/", "", LONG).err(),
    ]
}

fn explained(status: u16, code: &str, message: &str) -> String {
    response(status, &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
}

#[test]
fn each_call_classifies_failures_and_makes_one_attempt() {
    for (status, code, kind) in [
        (301, "PermanentRedirect", Refused),
        (302, "", Transient),
        (307, "TemporaryRedirect", Transient),
        (400, "", Transient),
        (400, "BadDigest", Transient),
        (400, "EntityTooLarge", Refused),
        (400, "ExpiredToken", Transient),
        (400, "InvalidToken", Refused),
        (400, "KMS.DisabledException", Refused),
        (400, "KMS.ThrottlingException", Transient),
        (400, "RequestTimeout", Transient),
        (400, "XAmzContentSHA256Mismatch", Transient),
        (403, "AccessDenied", Refused),
        (403, "InvalidAccessKeyId", Refused),
        (403, "RequestTimeTooSkewed", Transient),
        (403, "\x1b[2J\nhidden", Transient),
        (404, "NoSuchBucket", Refused),
        (404, "ContainerNotFound", Refused),
        (404, "", Transient),
        (408, "", Transient),
        (409, "BlobImmutableDueToPolicy", Refused),
        (409, "ContainerBeingDeleted", Refused),
        (409, "OperationAborted", Transient),
        (411, "", Refused),
        (413, "", Refused),
        (429, "", Transient),
        (500, "NoSuchKey", Transient),
        (501, "NotImplemented", Unsupported),
        (503, "SlowDown", Transient),
        (507, "XMinioStorageFull", Transient),
    ] {
        let mock = Mock::always(failure(status, code));
        for store in [mock.s3(), mock.connect("az", &[]).unwrap()] {
            for (error, name) in errors(&*store).map(Option::unwrap).iter().zip(NAMES) {
                assert_eq!(error.kind, kind, "{error}");
                let shown = if code.contains('\n') { "" } else { code };
                assert!(error.message.contains(&format!("status {status} {shown}")), "{error}");
                assert!(error.message.contains(&format!(": {name}")), "{error}");
                assert!(!error.message.contains("hidden"), "{error}");
            }
        }
        assert_eq!(mock.requests(), 12);
    }
}

#[test]
fn an_error_names_the_setting_to_change() {
    let region = "<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-2</Region></Error>";
    for (response, kind, advice) in [
        (with_headers(301, "x-amz-bucket-region: eu-1\r\n", ""), Refused, "AWS_REGION=eu-1"),
        (response(400, region), Refused, "AWS_REGION=eu-2"),
        (failure(403, "RequestTimeTooSkewed"), Transient, "clock"),
        (explained(403, "AuthenticationFailed", "Request date header too old"), Transient, "clock"),
        (explained(403, "AccessDenied", "storage cap exceeded"), Transient, "spending cap"),
        (explained(403, "AccessDenied", "may not kms:Decrypt"), Refused, "kms:GenerateDataKey"),
        (explained(403, "AccessDenied", "has blocked uploads (SSE-C)"), Refused, "blocks SSE-C"),
        (explained(501, "NotImplemented", "KMS is not configured"), Refused, "AWS_SSE_KMS_KEY_ID"),
        (explained(400, "InvalidRequest", "for Object Lock"), Refused, "AWS_CHECKSUM_ALGORITHM"),
        (failure(403, "SecondLevelDomainForbidden"), Refused, "AWS_VIRTUAL_HOSTED_STYLE_REQUEST"),
        (failure(400, "EntityTooLarge"), Refused, "PUT of 3 bytes"),
    ] {
        let error = Mock::always(response).s3().create("k", "xyz".into(), LONG).unwrap_err();
        assert!(error.kind == kind && error.message.contains(advice), "{error}");
    }
}

#[test]
fn a_denied_request_names_its_permission() {
    let denied = "<Error><Code>AccessDenied</Code></Error>";
    for (headers, permissions) in [
        ("", ["s3:PutObject", "s3:GetObject, and s3:ListBucket", "s3:DeleteObject", "s3:List"]),
        ("x-guploader-uploadid: 1\r\n", ["s.create", "s.get", "s.delete", "objects.list"]),
        (
            "x-ms-error-code: AuthorizationPermissionMismatch\r\n",
            ["/write", "/read", "/del", "list"],
        ),
    ] {
        let [write, read, delete, list] = permissions;
        let errors = errors(&*Mock::always(with_headers(403, headers, denied)).s3());
        for (error, name) in errors.into_iter().zip([write, write, read, read, delete, list]) {
            let error = error.unwrap();
            assert!(error.message.contains(name), "{error}");
        }
    }
}

#[test]
fn a_store_without_conditional_writes_is_unsupported_only_for_create() {
    for (response, other) in [
        (with_headers(405, "", ""), Transient),
        (with_headers(501, "", ""), Transient),
        (failure(400, "InvalidArgument"), Refused),
        (explained(400, "BadRequest", "If-None-Match is not supported"), Refused),
    ] {
        let kinds = errors(&*Mock::always(response).s3()).map(|error| error.unwrap().kind);
        assert_eq!(kinds, [Unsupported, other, other, other, other, other]);
    }
}

#[test]
fn an_error_page_of_a_proxy_is_transient_for_each_request() {
    let file = "etag: \"1\"\r\nlast-modified: Wed, 01 Jan 2025 00:00:00 GMT\r\n\
                accept-ranges: bytes\r\n";
    let html = format!("{file}content-type: text/html\r\n");
    for page in [
        with_headers(200, "", ""),
        with_headers(200, "", "OK"),
        with_headers(202, "", ""),
        with_headers(200, "etag: \"1\"\r\ncontent-type: application/json\r\n", "{}"),
        with_headers(200, &html, "<html><ListBucketResult/></html>"),
        with_headers(200, &html, ""),
        with_headers(206, &format!("{html}content-range: bytes 1-2/9\r\n"), "ht"),
        with_headers(200, "x-amz-request-id: 1\r\n", "<Error><Code>InternalError</Code></Error>"),
        with_headers(304, file, ""),
        with_headers(409, &html, "<html></html>"),
        with_headers(412, "", ""),
        with_headers(416, &html, "<html></html>"),
    ] {
        let mock = Mock::always(page.clone());
        for store in [mock.s3(), mock.connect("az", &[]).unwrap()] {
            let kinds = errors(&*store).map(|error| error.map(|error| error.kind));
            assert_eq!(kinds, [Some(Transient); 6], "{page}");
        }
    }
    // Only its content tells such a file from an object.
    for page in [with_headers(200, file, ""), response(200, "Back soon")] {
        let kinds = errors(&*Mock::always(page).s3()).map(|it| it.map(|it| it.kind == Transient));
        assert_eq!(kinds, [Some(true), Some(true), None, Some(true), Some(true), Some(true)]);
    }
}

#[test]
fn a_store_may_label_its_responses_as_html() {
    let headers = "etag: \"1\"\r\ncontent-type: text/html\r\nx-guploader-uploadid: 1\r\n";
    let store = Mock::always(with_headers(200, headers, "")).s3();
    assert_eq!(store.put("k", "x".into(), LONG), Ok(()));
    assert_eq!(store.get("k", None, LONG), Ok(Some("".into())));
    assert_eq!(store.delete("k", LONG), Ok(()));
}

#[test]
fn a_range_over_a_whole_object_may_get_200() {
    let headers = "etag: \"1\"\r\nlast-modified: Wed, 01 Jan 2025 00:00:00 GMT\r\n";
    for scheme in ["s3", "gs", "az"] {
        let get = |headers: &str, body, range| {
            let store =
                Mock::always(with_headers(200, headers, body)).connect(scheme, &[]).unwrap();
            store.get("k", Some(range), LONG).map_err(|error| error.kind)
        };
        for range in [0..4, 0..5, 0..u64::MAX] {
            assert_eq!(get(headers, "seal", range), Ok(Some("seal".into())));
        }
        for (body, range) in [("seal", 0..3), ("seal", 1..9), ("", 0..1)] {
            assert_eq!(get(headers, body, range), Err(Transient));
        }
        let part = format!("{headers}content-range: bytes 0-3/9\r\n");
        assert_eq!(get(&part, "seal", 0..5), Err(Transient));
    }
}

#[test]
fn a_conflict_is_a_result_only_for_create() {
    for (status, code) in [
        (412, "PreconditionFailed"),
        (409, "ConditionalRequestConflict"),
        (409, "BlobAlreadyExists"),
    ] {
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
fn invalid_keys_are_not_sent() {
    let mock = Mock::always(response(200, ""));
    for key in ["", "/k", "k/", "k//l", "../k", "k\n", &"k".repeat(2_000)] {
        assert_eq!(mock.s3().delete(key, LONG).unwrap_err().kind, Refused, "{key}");
    }
    assert_eq!(mock.requests(), 0);
}

//! Stores that keep deleted objects.

use headwater_store_client::{Deletion, probe_deletion};

use crate::LONG;
use crate::mock::{Mock, response, with_headers};

#[test]
fn the_response_to_a_delete_shows_whether_the_store_keeps_the_object() {
    for (scheme, status, header, expected) in [
        ("s3", 204, "x-amz-request-id: 1", Deletion::Final),
        ("s3", 204, "x-amz-delete-marker: false", Deletion::Final),
        ("s3", 204, "x-amz-delete-marker: true", Deletion::Versioned),
        ("s3", 204, "x-guploader-uploadid: 1", Deletion::MaybeSoft),
        ("gs", 204, "server: emulator", Deletion::MaybeSoft),
        ("az", 202, "x-ms-delete-type-permanent: true", Deletion::Final),
        ("az", 202, "x-ms-delete-type-permanent: false", Deletion::Soft),
    ] {
        let mock = Mock::always(with_headers(status, &format!("{header}\r\n"), ""));
        let store = mock.connect(scheme, &[]).unwrap();
        store.delete("k", LONG).unwrap();
        assert_eq!(store.deletion(), Some(expected), "{scheme} {header}");
    }
}

#[test]
fn one_probe_finds_it_out_and_a_later_response_does_not_undo_that() {
    let mock = Mock::with(|head| match head.split_once(' ').unwrap() {
        ("DELETE", rest) if rest.contains("/probe/") => {
            with_headers(204, "x-amz-delete-marker: true\r\n", "")
        }
        _ => response(200, ""),
    });
    let store = mock.s3();
    assert_eq!(store.deletion(), None);
    (0..2).for_each(|id| probe_deletion(&*store, id).unwrap());
    store.delete("k", LONG).unwrap();
    assert_eq!((store.deletion(), mock.requests()), (Some(Deletion::Versioned), 3));
}

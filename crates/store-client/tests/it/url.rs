//! Parsing of store URLs.

use headwater_store_client::StoreUrl;

#[test]
fn a_trailing_slash_is_ignored() {
    for text in ["s3://bucket", "s3://my.bucket/a/B_c-1.2", "gs://b/a", "az://container/a"] {
        let url: StoreUrl = text.parse().unwrap();
        assert_eq!(url.to_string(), text);
        assert_eq!(format!("{text}/").parse(), Ok(url));
    }
}

#[test]
fn an_invalid_url_is_explained() {
    for (text, part) in [
        ("oss://b", "oss:// is not supported"),
        ("file:///b", "file:// is not supported"),
        ("https://b", "AWS_ENDPOINT_URL"),
        ("b/a", "no scheme"),
        ("s3://", "the store"),
        ("s3://id:secret@b", "the store"),
        ("s3://b--use1-az4--x-s3", "directory buckets"),
        ("s3://b//", "the prefix"),
        ("s3://b/a/../c", "the prefix"),
        ("s3://b/a c", "the prefix"),
        ("s3://b/ä", "the prefix"),
        ("s3://b/a?region=r", "the prefix"),
        (&format!("s3://b/{}", "a".repeat(513)), "longer than 512"),
    ] {
        let error = text.parse::<StoreUrl>().unwrap_err();
        assert!(error.contains(part), "{text}: {error}");
    }
}

#[test]
fn siblings_share_a_bucket_and_no_folder() {
    for (one, other, refusal) in [
        ("s3://b/a", "s3://b/ab", None),
        ("s3://b", "s3://b/logs", None),
        ("s3://b/a", "s3://b/log", None),
        ("s3://b/a", "s3://c/b", Some("only in the prefix")),
        ("s3://b/a", "gs://b/b", Some("only in the prefix")),
        ("s3://b/a", "s3://b/a/", Some("both clusters")),
        ("s3://b", "s3://b/log", Some("among the objects")),
        ("s3://b/a", "s3://b/a/blob/x", Some("among the objects")),
    ] {
        let [one, other] = [one, other].map(|text| text.parse::<StoreUrl>().unwrap());
        for result in [one.check_sibling(&other), other.check_sibling(&one)] {
            match refusal {
                Some(part) => assert!(result.unwrap_err().contains(part), "{one}, {other}"),
                None => assert_eq!(result, Ok(())),
            }
        }
    }
}

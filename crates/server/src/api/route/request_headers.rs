//! The request headers that several routes use. See [`super::Route::request_headers`].

pub(crate) const APPENDS: &[&str] = &[
    "stream-closed",
    "stream-seq",
    "stream-record-match",
    "stream-expected-offset",
    "if-match",
    "producer-id",
    "producer-epoch",
    "producer-seq",
    "stream-lease",
];

pub(crate) const CONDITIONS: &[&str] = &["if-match", "stream-expected-offset", "stream-lease"];

pub(crate) const PUBLISHES: &[&str] = &[
    "stream-snapshot-match",
    "if-match",
    "if-none-match",
    "stream-expected-offset",
    "stream-lease",
];

pub(crate) const CREATES: &[&str] = &[
    "stream-ttl",
    "stream-expires-at",
    "stream-closed",
    "stream-seq",
    "stream-forked-from",
    "stream-fork-offset",
    "stream-fork-sub-offset",
    "stream-attrs",
    "if-none-match",
    "if-match",
    "stream-expected-offset",
    "stream-record-match",
    "producer-id",
    "producer-epoch",
    "producer-seq",
    "stream-retention",
    "stream-start-offset",
    "stream-start-record",
    "stream-imported",
    "stream-copy-of",
    "stream-lease",
];

//! The requirements of the `/ds` surface, each followed by its tests.
//!
//! - `bucket_id` MUST match `^[a-z0-9_-]{4,64}$`:
//!   `a_bucket_id_matches_its_pattern`
//! - `stream_id` MUST NOT exceed 122 bytes, nor contain `/`, NUL, `..`; with its bucket
//!   MUST NOT exceed 122:
//!   `a_stream_id_keeps_its_limits`
//! - `streams` is reserved:
//!   `the_stream_id_streams_is_reserved`
//! - buckets MUST be created explicitly; a stream MUST NOT create one; 201, 400, 409:
//!   `buckets_are_created_explicitly`
//! - metadata: `bucket_id`, `streams`; 200, 400, 404:
//!   `bucket_metadata_has_the_stream_count`
//! - prefix, after (exclusive), limit; the body; sorted:
//!   `a_listing_is_sorted_filtered_and_paged`
//! - 400, 404:
//!   `a_listing_refuses_bad_parameters_and_missing_buckets`
//! - MUST be empty; 204, 400, 404, 409:
//!   `only_an_empty_bucket_is_deleted`
//! - all operations apply; a missing bucket MUST be 404:
//!   `all_stream_operations_work_in_a_bucket`
//!   `every_operation_in_a_missing_bucket_is_404`
//! - MUST use one boundary model:
//!   `reads_snapshots_and_bootstrap_share_their_boundaries`
//! - content type MUST be stored and returned; the default:
//!   `the_content_type_of_a_snapshot_is_kept`
//! - 204, 400, 404, 409, 410, 413:
//!   `publish_returns_the_specified_status_codes`
//! - the offset MUST become the earliest retained; below, `-1` included, MUST be 410:
//!   `publishing_advances_retention`
//! - it replaces the visible snapshot at once:
//!   `a_newer_snapshot_replaces_the_older_at_once`
//! - MUST NOT block appends; later updates MUST NOT be folded in:
//!   `publishing_does_not_block_appends`
//! - 307 or 404:
//!   `the_latest_snapshot_is_a_redirect`
//! - HEAD SHOULD name it; absence means none; MUST be what the redirect names:
//!   `head_names_the_snapshot_that_the_redirect_leads_to`
//! - the headers; 200, 404:
//!   `a_snapshot_is_read_with_its_headers`
//! - 404, 409:
//!   `the_visible_snapshot_cannot_be_deleted`
//! - SHOULD reject `live` with 400:
//!   `bootstrap_takes_no_live_parameter`
//! - the headers; the parts; MUST NOT wrap or reframe:
//!   `bootstrap_is_the_snapshot_and_one_part_a_message`
//! - without a snapshot: an empty part, `-1`:
//!   `bootstrap_without_a_snapshot_begins_with_an_empty_part`
//! - 404:
//!   `bootstrap_of_a_missing_stream_is_404`
//! - clients MUST go on from `Stream-Next-Offset`:
//!   `live_reads_continue_from_the_next_offset_of_bootstrap`
//! - reads MUST NOT return snapshot bytes:
//!   `an_ordinary_read_never_returns_snapshot_bytes`
//! - where reads are 410, bootstrap MUST cover it:
//!   `bootstrap_covers_the_range_for_which_reads_are_410`
//! - binary SSE is base64 and MUST say so:
//!   `binary_sse_is_base64_with_the_data_encoding_header`
//! - offsets in paths MUST be decoded:
//!   `an_offset_in_a_path_is_percent_decoded`

mod bootstrap;
mod buckets;
mod snapshots;

#[test]
fn requirements_and_tests_match() {
    let tests = concat!(
        include_str!("ds_surface/bootstrap.rs"),
        include_str!("ds_surface/buckets.rs"),
        include_str!("ds_surface/snapshots.rs"),
    );
    crate::support::check_table(include_str!("ds_surface.rs"), tests);
}

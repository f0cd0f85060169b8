//! Framing of bootstraps: a `multipart/mixed` parser must find the parts that were written.

use bytes::BytesMut;
use headwater_core::content::ContentType;
use headwater_core::wire::batch;
use headwater_core::wire::multipart::{Boundary, PART_TAIL};
use headwater_testkit::multipart::{self, Part};

use crate::input::Input;

/// Input: parts, each with a content type and a body, both after their lengths. It is also the
/// body of a batch.
pub(crate) fn run(data: &[u8]) {
    split_batch(data);
    let mut input = Input::new(data);
    let boundary = Boundary::new(u128::from(input.short()) << 96 | u128::from(input.short()));
    let (mut out, mut parts) = (BytesMut::new(), Vec::new());
    let token = boundary.content_type();
    let token = token.strip_prefix("multipart/mixed; boundary=").expect("it is how we write it");
    while !input.is_empty() {
        let kind =
            std::str::from_utf8(input.piece()).ok().and_then(|it| ContentType::parse(it).ok());
        let (kind, body) = (kind.unwrap_or_default(), input.piece());
        // The server's boundary is random, but a fuzzer can see this one.
        if !memory_has(body, token.as_bytes()) {
            boundary.begin_part(&mut out, kind.as_str());
            out.extend_from_slice(body);
            out.extend_from_slice(PART_TAIL);
            parts.push(Part::new(kind.as_str(), body));
        }
    }
    boundary.close(&mut out);
    assert_eq!(multipart::parse(&boundary.content_type(), &out), parts);
}

/// The frames of an accepted batch are the whole body.
fn split_batch(body: &[u8]) {
    let Ok(frames) = batch::frames(body.to_vec().into()) else { return };
    let length = |frame: &[u8]| u32::try_from(frame.len()).expect("inputs are short").to_be_bytes();
    assert!(frames.iter().all(|frame| !frame.is_empty()));
    assert_eq!(
        frames.iter().flat_map(|it| [&length(it)[..], it].concat()).collect::<Vec<_>>(),
        body
    );
}

fn memory_has(bytes: &[u8], what: &[u8]) -> bool {
    bytes.windows(what.len()).any(|window| window == what)
}

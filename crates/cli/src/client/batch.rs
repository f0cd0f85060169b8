//! Encodes and splits batches: many appends in one request (`protocol.md` §19).

use headwater_client::internal::push_frame;
use headwater_contract::FrameResult;
use http::StatusCode;

use crate::failure::problem::Problem;

/// Maximum frames per batch.
pub(crate) const FRAMES_MAX: usize = 4096;
/// Maximum bytes per batch, far below the server's default limit.
pub(crate) const BYTES_MAX: usize = 4 << 20;

/// The length before each frame.
pub(crate) const PREFIX_BYTES: usize = 4;
/// The most bytes that a request has before the frames of its messages.
const HEAD_BYTES_MAX: usize = 8192;

/// The messages for one request of a copy. The first batch has at most [`FRAMES_MAX`], so that the
/// server can begin early, and a small bucket is not filled far beyond its limit.
#[derive(Default)]
pub(crate) struct Batch {
    frames: Vec<u8>,
    count: usize,
    is_later: bool,
}

impl Batch {
    /// Adds `message`. If that does not fit, it begins a new batch, and the full one is returned.
    pub(crate) fn push(&mut self, message: &[u8]) -> Option<Self> {
        let len = HEAD_BYTES_MAX + self.frames.len() + PREFIX_BYTES + message.len();
        let is_full =
            (len > BYTES_MAX && self.count > 0) || (self.count == FRAMES_MAX && !self.is_later);
        let next = || Self { frames: Vec::with_capacity(BYTES_MAX), count: 0, is_later: true };
        let full = is_full.then(|| std::mem::replace(self, next()));
        push_frame(&mut self.frames, message);
        self.count += 1;
        full
    }

    pub(crate) fn messages(&self) -> Vec<&[u8]> {
        let mut frames = self.frames.as_slice();
        std::iter::from_fn(|| take_frame(&mut frames)).collect()
    }
}

/// The first of `lines` that fit into the limits as frames. A larger line is sent alone.
pub(crate) fn first<'a>(
    lines: &'a [&'a [u8]],
    count_max: usize,
    bytes_max: usize,
) -> &'a [&'a [u8]] {
    let mut bytes = 0;
    let fits = |line: &&&[u8]| {
        bytes += PREFIX_BYTES + line.len();
        bytes <= bytes_max
    };
    let count = lines.iter().take(count_max).take_while(fits).count();
    &lines[..count.max(1).min(lines.len())]
}

/// Removes the first frame from `frames` if it is complete, and returns its message.
pub(crate) fn take_frame<'a>(frames: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (len, rest) = frames.split_first_chunk::<PREFIX_BYTES>()?;
    let (message, rest) = rest.split_at_checked(u32::from_be_bytes(*len) as usize)?;
    *frames = rest;
    Some(message)
}

/// The body of a batch: each line after its length as a big-endian u32.
pub(crate) fn frames(lines: &[&[u8]]) -> Vec<u8> {
    let mut body = Vec::with_capacity(lines.iter().map(|line| PREFIX_BYTES + line.len()).sum());
    for line in lines {
        push_frame(&mut body, line);
    }
    body
}

/// The HTTP status of one result, if present.
pub(crate) fn status(result: &FrameResult) -> Option<StatusCode> {
    StatusCode::from_u16(result.status).ok()
}

/// Why the frame of one result was refused.
pub(crate) fn problem(result: &FrameResult) -> Problem {
    Problem { code: result.code.clone(), detail: result.error.clone(), ..Problem::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_a_big_endian_length_and_the_line() {
        assert_eq!(frames(&[b"a\n", b""]), b"\0\0\0\x02a\n\0\0\0\0");
        let long = vec![b'x'; 0x0102];
        assert_eq!(frames(&[&long])[..4], [0, 0, 1, 2]);
    }

    #[test]
    fn batches_keep_order_and_limits() {
        let small: Vec<&[u8]> = vec![b"x"; FRAMES_MAX + 1];
        assert_eq!(first(&small, FRAMES_MAX, BYTES_MAX).len(), FRAMES_MAX);

        let large = vec![b'x'; BYTES_MAX];
        let half = vec![b'x'; BYTES_MAX / 2];
        let lines: Vec<&[u8]> = vec![b"a", &large, &half, b"b", &half, b"c"];
        let sizes = [0, 1, 2, 4, 6].map(|at| first(&lines[at..], FRAMES_MAX, BYTES_MAX).len());
        assert_eq!(sizes, [1, 1, 2, 2, 0]);

        let mut last = Batch::default();
        let full: Vec<Batch> = lines.iter().filter_map(|line| last.push(line)).collect();
        let batches: Vec<_> = full.iter().chain([&last]).map(Batch::messages).collect();
        assert!(batches == [&lines[..1], &lines[1..2], &lines[2..4], &lines[4..]]);
    }
}

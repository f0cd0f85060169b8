//! Finds the frames of a log file, which a server may still be writing.

use std::sync::Arc;

use bytes::Bytes;
use headwater_format::disk::DiskFile;
use headwater_format::error::{Error, Result};
use headwater_format::footer::Table;
use headwater_format::frame::{self, Frame, HEADER_LEN};
use headwater_format::log_file::{self, FileNo, HEADER_BYTES, Header};
use memchr::memmem;

use super::window::Window;

pub(super) struct Gap {
    pub(super) next_frame: Option<u64>,
    /// The last byte before that frame that is not zero.
    pub(super) last_byte: Option<u64>,
}

/// Looks for the next valid frame of the log after `at`.
pub(super) fn find_frame(window: &mut Window, log_id: u128, at: u64, end: u64) -> Result<Gap> {
    let (mut from, mut last) = (at, None);
    while from < end {
        let bytes = window.rest(from)?;
        let len = usize::try_from(end - from).unwrap_or(usize::MAX).min(bytes.len());
        let used_len = without_zeros(&bytes[..len]).len();
        if used_len > 0 {
            last = Some(from + used_len as u64 - 1);
        }
        for index in memmem::find_iter(&bytes[..used_len], &frame::MAGIC) {
            let candidate = from + index as u64;
            if candidate > at && frame_at(window, log_id, candidate)?.is_some() {
                return Ok(Gap { next_frame: Some(candidate), last_byte: last });
            }
        }
        // The magic bytes may extend over the border of two windows.
        from += (len.saturating_sub(frame::MAGIC.len() - 1)).max(1) as u64;
        if len < frame::MAGIC.len() {
            break;
        }
    }
    Ok(Gap { next_frame: None, last_byte: last })
}

/// `bytes` without the zeros at their end. Most of a log file can be zeros, so they are compared a
/// block at a time.
fn without_zeros(mut bytes: &[u8]) -> &[u8] {
    for zeros in [&[0; 4096][..], &[0]] {
        while let Some(rest) = bytes.strip_suffix(zeros) {
            bytes = rest;
        }
    }
    bytes
}

/// The bytes that a frame header of the log at `at` claims. They are not verified.
pub(super) fn frame_bytes(window: &mut Window, log_id: u128, at: u64) -> Result<Option<Bytes>> {
    let len = window.get(at, HEADER_LEN)?.and_then(|head| frame::peek_len(&head, Some(log_id)));
    len.map_or(Ok(None), |len| window.get(at, len))
}

/// The valid frame at `at`, if there is one.
pub(crate) fn frame_at(
    window: &mut Window,
    log_id: u128,
    at: u64,
) -> Result<Option<(Bytes, Frame)>> {
    let Some(bytes) = frame_bytes(window, log_id, at)? else { return Ok(None) };
    Ok(frame::parse(&bytes, log_id).ok().map(|frame| (bytes, frame)))
}

/// The first frame of a file, of whatever log.
pub(super) fn first_frame(window: &mut Window) -> Result<Option<Frame>> {
    let len = window.get(HEADER_BYTES, HEADER_LEN)?.and_then(|head| frame::peek_len(&head, None));
    let bytes = len.map(|len| window.get(HEADER_BYTES, len)).transpose()?.flatten();
    Ok(bytes.and_then(|bytes| frame::parse_any(&bytes).ok()))
}

/// The header of log file `no`, if it is valid.
pub(crate) fn read_header(no: FileNo, window: &mut Window) -> Result<Option<Header>> {
    window.get(0, log_file::HEADER_LEN)?.map_or(Ok(None), |bytes| Header::parse(no, &bytes))
}

/// Checks that no valid frame follows invalid bytes at `at`, or an invalid header. A concurrent
/// writer does not cause that, because it completes each part before it begins the next. So the
/// invalid part is read once more at the end.
///
/// # Errors
/// `Corrupt` if one does, `Format` for another version, or `Io`.
pub(crate) fn check_end(no: FileNo, handle: &Arc<dyn DiskFile>, at: u64) -> Result<()> {
    let path = log_file::path(no);
    let read_anew = || Window::new(Arc::clone(handle), &path);
    let mut window = read_anew()?;
    let Some(header) = read_header(no, &mut window)? else {
        if first_frame(&mut window)?.is_some() && read_header(no, &mut read_anew()?)?.is_none() {
            return Err(Error::corrupt(&path, 0, "the header is damaged"));
        }
        return Ok(());
    };
    let frames_end = match Table::load(no, &**handle) {
        Err(error) if error.is_about_content() => None,
        table => Some(table?.trailer.summary.frames_end),
    };
    let end = frames_end.unwrap_or(window.len());
    let next = find_frame(&mut window, header.log_id, at, end)?;
    let goes_on = next.next_frame.is_some() || frames_end.is_some_and(|end| at < end);
    if goes_on && frame_at(&mut read_anew()?, header.log_id, at)?.is_none() {
        let detail = "a frame is damaged, but the log continues after it";
        return Err(Error::corrupt(&path, at, detail));
    }
    Ok(())
}

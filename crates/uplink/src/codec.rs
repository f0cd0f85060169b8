//! The bytes of messages: a length of four bytes, big-endian, and the message in the format of
//! `postcard`.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio_util::codec::LengthDelimitedCodec;

/// The longest [`crate::wire::Hello`], in bytes. Its sender is not known yet.
pub const HELLO_BYTES_MAX: usize = 4 << 10;

/// The longest body of a request whose appends are sent over an uplink, in bytes.
pub const BODY_BYTES_MAX: u64 = 1 << 20;

/// The longest later message of a standby, in bytes. It has room for the appends of any such body.
pub const TO_OWNER_BYTES_MAX: usize = 8 << 20;

/// The longest message of the owner, in bytes. Only that with all keys and buckets is long.
pub const TO_STANDBY_BYTES_MAX: usize = 512 << 20;

const LENGTH_BYTES: usize = 4;

/// Splits input into the frames that [`decode`] takes.
pub fn frames(bytes_max: usize) -> LengthDelimitedCodec {
    LengthDelimitedCodec::builder().max_frame_length(bytes_max).new_codec()
}

/// Adds a message with its length to `out`. After an error, `out` is empty.
pub fn encode(message: &impl Serialize, out: &mut Vec<u8>) -> io::Result<()> {
    let start = out.len();
    out.extend_from_slice(&[0; LENGTH_BYTES]);
    let mut all = postcard::to_extend(message, std::mem::take(out)).map_err(io::Error::other)?;
    let len = u32::try_from(all.len() - start - LENGTH_BYTES).map_err(io::Error::other)?;
    all[start..start + LENGTH_BYTES].copy_from_slice(&len.to_be_bytes());
    *out = all;
    Ok(())
}

/// Decodes a frame.
pub fn decode<T: DeserializeOwned>(frame: &[u8]) -> io::Result<T> {
    match postcard::take_from_bytes(frame) {
        Ok((message, [])) => Ok(message),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, "a message is not understood")),
    }
}

//! The names and headers of log files.

use crate::codec::{self, Cursor};
use crate::error::{Error, Result};
use crate::names;

/// The directory of the log files.
pub const DIR: &str = names::LOG;

/// The length of the header, which is followed by the first frame.
pub const HEADER_BYTES: u64 = HEADER_LEN as u64;
/// The same as a `usize`, for buffers.
pub const HEADER_LEN: usize = 60;

const MAGIC: [u8; 8] = *b"HWATRLOG";
const VERSION: u32 = 1;

const _: () = assert!(HEADER_LEN == 8 + 4 + 4 + 16 + 16 + 8 + 4);

/// The number of a log file. It always increases, across logs and restarts. 0 means no file.
pub type FileNo = u32;

/// The header of a log file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header {
    /// The number of the file.
    pub no: FileNo,
    /// The log that it belongs to.
    pub log_id: u128,
    /// The data directory that it belongs to.
    pub directory_id: u128,
    /// The allocated length. Only files with a footer are shorter.
    pub size: u64,
}

/// `log/0000000007.log`
pub fn path(no: FileNo) -> String {
    format!("{DIR}/{no:010}.log")
}

/// The log file number in a file name. `None` for other file names.
pub fn parse_name(name: &str) -> Option<FileNo> {
    let no = codec::digits(name.strip_suffix(".log")?, 10)?;
    // 0 and the maximum are excluded, so there is always a number before and after.
    FileNo::try_from(no).ok().filter(|no| (1..FileNo::MAX).contains(no))
}

impl Header {
    /// Encodes the header.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.extend_from_slice(&VERSION.to_le_bytes());
        out.extend_from_slice(&self.no.to_le_bytes());
        out.extend_from_slice(&self.log_id.to_le_bytes());
        out.extend_from_slice(&self.directory_id.to_le_bytes());
        out.extend_from_slice(&self.size.to_le_bytes());
        codec::put_crc(&mut out);
        assert_eq!(out.len(), HEADER_LEN, "the layout in docs/format.md");
        out
    }

    /// Decodes the header at the start of file `no`. `None` if it is missing or damaged.
    ///
    /// # Errors
    /// `Format` for another version.
    pub fn parse(no: FileNo, bytes: &[u8]) -> Result<Option<Self>> {
        let mut cursor = Cursor::new(bytes);
        if cursor.array() != Some(MAGIC) {
            return Ok(None);
        }
        let Some(version) = cursor.u32() else { return Ok(None) };
        // Version 0 means that a crash interrupted the writing of the header.
        if version != VERSION && version != 0 {
            let detail = format!("log file version {version}, this program supports {VERSION}");
            return Err(Error::format(&path(no), detail));
        }
        let Some(intact) = bytes.get(..HEADER_LEN).and_then(codec::check_crc) else {
            return Ok(None);
        };
        Ok(Self::parse_intact(intact).filter(|header| header.no == no))
    }

    fn parse_intact(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        cursor.take(12)?;
        let no = cursor.u32()?;
        let log_id = cursor.u128()?;
        let directory_id = cursor.u128()?;
        let size = cursor.u64()?;
        Some(Self { no, log_id, directory_id, size })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_log_file_names_are_parsed() {
        assert_eq!(parse_name("0000000007.log"), Some(7));
        assert_eq!(path(7), "log/0000000007.log");
        for other in [
            "7.log",
            "0000000000.log",
            "+000000007.log",
            "4294967295.log",
            "9999999999.log",
            "LOCK",
            "",
        ] {
            assert_eq!(parse_name(other), None, "{other}");
        }
    }

    #[test]
    fn a_header_round_trips_and_a_flipped_bit_is_detected() {
        let header = Header { no: 7, log_id: 1, directory_id: 2, size: 3 };
        let good = header.encode();
        assert_eq!(Header::parse(7, &good).unwrap(), Some(header));
        assert_eq!(Header::parse(8, &good).unwrap(), None);
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(!matches!(Header::parse(7, &bad), Ok(Some(_))), "bit {bit}");
        }
    }
}

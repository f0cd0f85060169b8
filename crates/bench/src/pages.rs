//! Reads a whole stream, page by page from its beginning until it is up to date.

use std::io;

use crate::connection::Connection;
use crate::target::Target;

/// Reads `stream`. `on_piece` gets each piece of the bodies. Returns their total length.
pub(crate) async fn read_whole(
    target: &Target,
    stream: &str,
    connection: &mut Connection,
    mut on_piece: impl FnMut(&[u8]),
) -> io::Result<u64> {
    let mut bytes = 0;
    let mut offset = "-1".to_owned();
    loop {
        connection.send(&target.request("GET", &format!("{stream}?offset={offset}"))).await?;
        let count = |piece: &[u8]| {
            bytes += piece.len() as u64;
            on_piece(piece);
        };
        let head = connection.answer_to(count).await?;
        if !head.is_success() {
            return Err(head.unexpected());
        }
        match head.next_offset {
            _ if head.up_to_date => return Ok(bytes),
            Some(next) if next != offset => offset = next,
            Some(_) => return Err(io::Error::other("the server returned no progress")),
            None => return Err(io::Error::other("the response has no Stream-Next-Offset header")),
        }
    }
}

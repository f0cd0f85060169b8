//! Reads like a client: a whole stream, page by page from its beginning until it is up to date, or
//! a single response. It can accept gzip, and counts the bytes that the server has sent.

use std::cell::Cell;
use std::io::{self, Write as _};
use std::rc::Rc;

use flate2::write::GzDecoder;

use crate::connection::Connection;
use crate::report::{Report, per};
use crate::target::Target;
use crate::wire::Head;

/// A reader that wants gzip asks for pages, since Headwater compresses a longer read only if it is
/// JSON.
const COMPRESSED_PAGES: &str = "&max_bytes=4194304";

/// The headers of reads.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct ReadHeaders {
    /// Send `Accept-Encoding: gzip`, as browsers and most HTTP libraries do.
    #[arg(long)]
    gzip: bool,

    /// Send `Via` like a proxy, so that Headwater compresses even on loopback.
    #[arg(long, requires = "gzip")]
    proxied: bool,
}

/// The reads of a benchmark.
pub(crate) struct Reads {
    target: Rc<Target>,
    headers: ReadHeaders,
    /// The length of all bodies before decompression.
    sent_bytes: Cell<u64>,
}

impl Reads {
    pub(crate) fn new(target: &Rc<Target>, headers: ReadHeaders) -> Rc<Self> {
        Rc::new(Self { target: Rc::clone(target), headers, sent_bytes: Cell::new(0) })
    }

    /// Reads `stream`. `on_piece` gets each piece of the bodies. Returns their total length.
    pub(crate) async fn whole_stream(
        &self,
        stream: &str,
        connection: &mut Connection,
        mut on_piece: impl FnMut(&[u8]),
    ) -> io::Result<u64> {
        let mut bytes = 0;
        let mut offset = "-1".to_owned();
        let page_size = if self.headers.gzip { COMPRESSED_PAGES } else { "" };
        loop {
            let count = |piece: &[u8]| {
                bytes += piece.len() as u64;
                on_piece(piece);
            };
            let path = format!("{stream}?offset={offset}{page_size}");
            let head = self.get(&path, connection, count).await?;
            match head.next_offset {
                _ if head.up_to_date => return Ok(bytes),
                Some(next) if next != offset => offset = next,
                Some(_) => return Err(io::Error::other("the server returned no progress")),
                None => {
                    return Err(io::Error::other("the response has no Stream-Next-Offset header"));
                }
            }
        }
    }

    /// Reads one successful response. `on_piece` gets each piece of the decompressed body.
    pub(crate) async fn get(
        &self,
        path: &str,
        connection: &mut Connection,
        mut on_piece: impl FnMut(&[u8]),
    ) -> io::Result<Head> {
        let head = self.begin(path, connection).await?;
        if !head.is_gzip {
            return self.finish(head, connection, on_piece).await;
        }
        let mut decoder = GzDecoder::new(Vec::new());
        let mut decoded = Ok(());
        let decode = |piece: &[u8]| {
            if decoded.is_ok() {
                decoded = decoder.write_all(piece);
                on_piece(decoder.get_ref());
                decoder.get_mut().clear();
            }
        };
        let head = self.finish(head, connection, decode).await?;
        decoded?;
        on_piece(&decoder.finish()?);
        Ok(head)
    }

    /// Like [`Self::get`], without decompression.
    pub(crate) async fn get_as_sent(
        &self,
        path: &str,
        connection: &mut Connection,
        on_piece: impl FnMut(&[u8]),
    ) -> io::Result<Head> {
        let head = self.begin(path, connection).await?;
        self.finish(head, connection, on_piece).await
    }

    /// Adds the bytes that the server has sent for each of `count` reads.
    pub(crate) fn add_to(&self, report: &mut Report, count: u64) {
        report.number("sent_kb_per_read", per(self.sent_bytes.get() as f64 / 1e3, count), 1);
    }

    async fn begin(&self, path: &str, connection: &mut Connection) -> io::Result<Head> {
        let mut request = self.target.head("GET", path);
        if self.headers.gzip {
            request.push_str("Accept-Encoding: gzip\r\n");
        }
        if self.headers.proxied {
            request.push_str("Via: 1.1 headwater-bench\r\n");
        }
        request.push_str("\r\n");
        connection.send(request.as_bytes()).await?;
        connection.head().await
    }

    async fn finish(
        &self,
        head: Head,
        connection: &mut Connection,
        mut on_piece: impl FnMut(&[u8]),
    ) -> io::Result<Head> {
        let count = |piece: &[u8]| {
            self.sent_bytes.set(self.sent_bytes.get() + piece.len() as u64);
            on_piece(piece);
        };
        let head = connection.body_to(head, count).await?;
        if head.is_success() { Ok(head) } else { Err(head.unexpected()) }
    }
}

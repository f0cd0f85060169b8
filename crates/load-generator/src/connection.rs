//! A keep-alive connection with one request in flight.

use std::io::{self, ErrorKind::UnexpectedEof};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::endpoint::{Endpoint, Socket};
use crate::redis::Reply;
use crate::wire::{Framing, Head, Step};

/// For responses with a small body.
pub(crate) const SMALL_BUFFER: usize = 8 * 1024;
/// For bodies of megabytes: few system calls, and small enough for the CPU cache.
pub(crate) const LARGE_BUFFER: usize = 256 * 1024;
/// Only the beginning of a longer refusal is kept.
const PROBLEM_BYTES_MAX: usize = 4096;

/// A connection to the server, with received bytes that were not parsed yet.
#[derive(Debug)]
pub(crate) struct Connection {
    endpoint: Endpoint,
    stream: Box<dyn Socket>,
    /// `buffer[start..end]` has the received bytes.
    buffer: Vec<u8>,
    start: usize,
    end: usize,
}

impl Connection {
    /// Opens a connection that reads up to `buffer` bytes at a time.
    pub(crate) async fn open(endpoint: &Endpoint, buffer: usize) -> io::Result<Self> {
        let (endpoint, stream) = (endpoint.clone(), endpoint.connect().await?);
        Ok(Self { endpoint, stream, buffer: vec![0; buffer], start: 0, end: 0 })
    }

    /// Replaces the connection with a new one.
    pub(crate) async fn reopen(&mut self) -> io::Result<()> {
        self.stream = self.endpoint.connect().await?;
        (self.start, self.end) = (0, 0);
        Ok(())
    }

    /// Sends a request, or a part of one.
    pub(crate) async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes).await?;
        self.stream.flush().await
    }

    /// Reads the head of the next response. 1xx responses are skipped.
    pub(crate) async fn head(&mut self) -> io::Result<Head> {
        loop {
            let head = self.next(|bytes| Ok(Head::parse(bytes)?)).await?;
            if head.status >= 200 {
                return Ok(head);
            }
        }
    }

    /// Reads until `parse` finds a complete item, and its length.
    pub(crate) async fn next<T>(
        &mut self,
        parse: impl Fn(&[u8]) -> io::Result<Option<(T, usize)>>,
    ) -> io::Result<T> {
        loop {
            if let Some((item, len)) = parse(&self.buffer[self.start..self.end])? {
                self.start += len;
                return Ok(item);
            }
            self.fill().await?;
        }
    }

    /// Sends a command to Redis and reads the reply.
    pub(crate) async fn command(&mut self, command: &[u8]) -> io::Result<Reply> {
        self.send(command).await?;
        self.next(Reply::parse).await
    }

    /// Reads the next piece of a body; `None` at its end.
    pub(crate) async fn piece(&mut self, framing: &mut Framing) -> io::Result<Option<&[u8]>> {
        loop {
            match framing.step(&self.buffer[self.start..self.end])? {
                Step::More => match self.fill().await {
                    Err(error)
                        if error.kind() == UnexpectedEof && *framing == Framing::UntilClose =>
                    {
                        *framing = Framing::Done;
                    }
                    filled => filled?,
                },
                Step::Skip(len) => self.start += len,
                Step::Data(len) => {
                    let from = self.start;
                    self.start += len;
                    return Ok(Some(&self.buffer[from..self.start]));
                }
                Step::Done => return Ok(None),
            }
        }
    }

    /// Sends a request and reads the response. Returns its head and the length of its body.
    pub(crate) async fn exchange(&mut self, request: &[u8]) -> io::Result<(Head, u64)> {
        self.send(request).await?;
        self.answer().await
    }

    /// Reads the response to a request that was already sent, like [`Self::exchange`].
    pub(crate) async fn answer(&mut self) -> io::Result<(Head, u64)> {
        let mut len = 0;
        let head = self.answer_to(|piece| len += piece.len() as u64).await?;
        Ok((head, len))
    }

    /// Like [`Self::answer`], and keeps the body.
    pub(crate) async fn whole_answer(&mut self) -> io::Result<(Head, Vec<u8>)> {
        let mut body = Vec::new();
        let head = self.answer_to(|piece| body.extend_from_slice(piece)).await?;
        Ok((head, body))
    }

    /// Like [`Self::answer`], and passes each piece of the body to `on_piece`.
    pub(crate) async fn answer_to(&mut self, on_piece: impl FnMut(&[u8])) -> io::Result<Head> {
        let head = self.head().await?;
        self.body_to(head, on_piece).await
    }

    /// Reads the body that follows `head`, and passes each piece to `on_piece`.
    pub(crate) async fn body_to(
        &mut self,
        mut head: Head,
        mut on_piece: impl FnMut(&[u8]),
    ) -> io::Result<Head> {
        let mut problem = Vec::new();
        while let Some(piece) = self.piece(&mut head.framing).await? {
            if head.status >= 400 && problem.len() < PROBLEM_BYTES_MAX {
                problem.extend_from_slice(piece);
            }
            on_piece(piece);
        }
        if !problem.is_empty() {
            let problem: serde_json::Value = serde_json::from_slice(&problem).unwrap_or_default();
            head.detail = problem["detail"].as_str().map(Box::from);
        }
        if !head.keep_alive {
            self.reopen().await?;
        }
        Ok(head)
    }

    async fn fill(&mut self) -> io::Result<()> {
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
        } else if self.end == self.buffer.len() {
            if self.start == 0 {
                self.buffer.resize(self.buffer.len() * 2, 0);
            } else {
                self.buffer.copy_within(self.start..self.end, 0);
                (self.start, self.end) = (0, self.end - self.start);
            }
        }
        match self.stream.read(&mut self.buffer[self.end..]).await? {
            0 => Err(UnexpectedEof.into()),
            len => {
                self.end += len;
                Ok(())
            }
        }
    }
}

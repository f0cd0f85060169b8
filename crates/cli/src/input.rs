//! Reads input from the command line or stdin, as a whole, by lines, or as it arrives.

mod buffer;
pub(crate) mod charset;
mod mistakes;
mod read_ahead;

use std::borrow::Cow;
use std::fs::{File, FileType};
use std::io::{self, Cursor, IsTerminal as _, Read, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;

use headwater_os::stdio;

pub(crate) use self::buffer::Buffer;
pub(crate) use self::mistakes::check_argument;
pub(crate) use self::read_ahead::{InputControl, ReadAhead};
use crate::failure::{Exit, Failure, Outcome};
use crate::json;
use crate::output::screen::say;

/// Maximum line, and maximum input of a single append. Far above the server's default limits; it
/// keeps endless input from filling the memory.
const INPUT_BYTES_MAX: usize = 256 << 20;
/// Bytes per read. A block has about this many, unless one line is longer.
const CHUNK_BYTES: usize = 4 << 20;

/// Returns `data`, or all of stdin if it is absent or `-`.
pub(crate) fn whole(data: Option<&str>) -> Result<Vec<u8>, Failure> {
    let (mut bytes, limit) = (Vec::new(), INPUT_BYTES_MAX as u64 + 1);
    open(data).take(limit).read_to_end(&mut bytes).map_err(|error| unreadable(&error))?;
    if bytes.len() > INPUT_BYTES_MAX {
        return Err(too_large("the input"));
    }
    Ok(bytes)
}

/// The body that stores all of the input in a stream of `content_type`. `what` completes
/// "cannot …".
pub(crate) fn body<'a>(
    input: &'a [u8],
    content_type: &str,
    keep_arrays: bool,
    what: &str,
) -> Result<Cow<'a, [u8]>, Failure> {
    charset::check_beginning(input, content_type, what)?;
    if !json::is_json(content_type) {
        return Ok(input.into());
    }
    let text = json::without_mark(input);
    json::body(text, keep_arrays).map_err(|json::BadValue { line, error }| {
        let what = format!("cannot {what}: the value that begins in line {line} is not JSON");
        if error.is_eof() {
            return Failure::new(Exit::Failed, what).causes(["the input ends inside of it"]);
        }
        Failure::because(Exit::Failed, what, &error)
    })
}

/// Returns the lines of `data`, or of stdin if it is absent or `-`.
pub(crate) fn lines(data: Option<&str>) -> Lines<ReadAhead> {
    Lines::new(ReadAhead::new(open(data)))
}

/// Starts to read `data`, or stdin if it is absent or `-`.
pub(crate) fn buffer(data: Option<&str>) -> Buffer {
    Buffer::new(open(data), has_writer(data))
}

/// Whether the input is stdin, and another program writes it.
pub(crate) fn has_writer(data: Option<&str>) -> bool {
    data.is_none_or(|data| data == "-") && is_stdin_piped()
}

/// Whether stdin comes from another program. Some runtimes start their children with sockets.
fn is_stdin_piped() -> bool {
    stdin_type().is_ok_and(|kind| kind.is_fifo() || kind.is_socket())
}

fn stdin_type() -> io::Result<FileType> {
    let stdin = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    Ok(stdin.metadata()?.file_type())
}

/// If stdin is a file, lets `read` read all of it, then seeks back to the start.
pub(crate) fn look_ahead(read: impl FnOnce(&mut Lines<File>) -> Outcome) -> Outcome {
    let Ok(stdin) = io::stdin().as_fd().try_clone_to_owned() else { return Ok(()) };
    let mut file = File::from(stdin);
    let begin = match (file.metadata(), file.stream_position()) {
        (Ok(found), Ok(begin)) if found.is_file() => begin,
        _ => return Ok(()),
    };
    let outcome = read(&mut Lines::new(file.try_clone().map_err(|error| unreadable(&error))?));
    file.seek(SeekFrom::Start(begin)).map_err(|error| unreadable(&error))?;
    outcome
}

/// Returns complete lines as soon as they arrive, without waiting for more.
#[derive(Debug)]
pub(crate) struct Lines<R> {
    input: R,
    buffer: Vec<u8>,
    /// Where the buffer has the beginning of an incomplete line.
    rest: Range<usize>,
}

impl<R: Read> Lines<R> {
    fn new(input: R) -> Self {
        Self { input, buffer: vec![0; CHUNK_BYTES], rest: 0..0 }
    }

    /// Returns one or more complete lines with their line ends. The last line of the input may lack
    /// one. `None` at the end.
    pub(crate) fn next_block(&mut self) -> Result<Option<&[u8]>, Failure> {
        let mut had = self.rest.len();
        self.buffer.copy_within(std::mem::take(&mut self.rest), 0);
        loop {
            if had == self.buffer.len() {
                self.buffer.resize(had + CHUNK_BYTES, 0);
            }
            let room = had..self.buffer.len().min(had + CHUNK_BYTES);
            let end = match self.input.read(&mut self.buffer[room]) {
                Ok(0) => return Ok((had > 0).then(|| &self.buffer[..had])),
                Ok(len) => had + len,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(unreadable(&error)),
            };
            if let Some(at) = memchr::memrchr(b'\n', &self.buffer[had..end]) {
                self.rest = had + at + 1..end;
                return Ok(Some(&self.buffer[..self.rest.start]));
            }
            if end > INPUT_BYTES_MAX {
                return Err(too_large("a line"));
            }
            had = end;
        }
    }
}

/// The lines of `block`, with their line ends.
pub(crate) fn split_lines(mut block: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = memchr::memchr(b'\n', block).map_or(block.len(), |at| at + 1);
        block.split_off(..len).filter(|line| !line.is_empty())
    })
}

impl Lines<ReadAhead> {
    pub(crate) fn control(&self) -> InputControl {
        self.input.control()
    }
}

/// Appends the result of one read of up to `len_max` bytes to `buffer`. Returns 0 at the end.
pub(crate) fn read_more(
    input: &mut impl Read,
    buffer: &mut Vec<u8>,
    len_max: usize,
) -> io::Result<usize> {
    let had = buffer.len();
    loop {
        buffer.resize(had + len_max, 0);
        let read = input.read(&mut buffer[had..]);
        buffer.truncate(had + *read.as_ref().unwrap_or(&0));
        if !read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Interrupted) {
            return read;
        }
    }
}

fn open(data: Option<&str>) -> Box<dyn Read + Send> {
    match data {
        Some(text) if text != "-" => Box::new(Cursor::new(text.as_bytes().to_vec())),
        _ => {
            if io::stdin().is_terminal() {
                say("reading from the terminal; Ctrl-D on an empty line ends the input");
            }
            Box::new(Stdin)
        }
    }
}

/// Stdin, on which the end of a pseudo-terminal is not an error.
struct Stdin;

impl Read for Stdin {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match io::stdin().read(buffer) {
            Err(error) if stdio::is_end_of_stdin(&error) => Ok(0),
            read => read,
        }
    }
}

fn unreadable(error: &io::Error) -> Failure {
    Failure::because(Exit::Failed, "cannot read the input", error)
}

fn too_large(what: &str) -> Failure {
    Failure::new(Exit::Failed, format!("{what} is larger than {} MiB", INPUT_BYTES_MAX >> 20))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Gives out one piece a read, as a pipe does.
    struct Pieces(Vec<&'static str>);

    impl Read for Pieces {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            if self.0.is_empty() {
                return Ok(0);
            }
            let piece = self.0.remove(0).as_bytes();
            buffer[..piece.len()].copy_from_slice(piece);
            Ok(piece.len())
        }
    }

    fn blocks(pieces: &[&'static str]) -> Vec<String> {
        let mut lines = Lines::new(Pieces(pieces.to_vec()));
        let text = |block: &[u8]| str::from_utf8(block).expect("UTF-8").to_owned();
        std::iter::from_fn(|| lines.next_block().expect("readable").map(text)).collect()
    }

    #[test]
    fn a_block_is_the_whole_lines_that_have_arrived() {
        assert_eq!(blocks(&["a\nb\nc", "d\n", "e"]), ["a\nb\n", "cd\n", "e"]);
        assert_eq!(blocks(&["a", "b", "\n"]), ["ab\n"]);
        assert_eq!(blocks(&["a\n"]), ["a\n"]);
        assert_eq!(blocks(&["\n\n"]), ["\n\n"]);
        assert_eq!(blocks(&[]), [""; 0]);
    }

    #[test]
    fn a_long_line_is_kept_whole() {
        let long = "x".repeat(3 * CHUNK_BYTES);
        let mut lines = Lines::new(Cursor::new(format!("{long}\ny")));
        let first = lines.next_block().expect("readable").expect("a line");
        assert_eq!(first.len(), long.len() + 1);
        assert_eq!(lines.next_block().expect("readable"), Some(&b"y"[..]));
        assert_eq!(lines.next_block().expect("readable"), None);
    }
}

//! The commands and replies of Redis (RESP 2), as pure functions over bytes. Like `wire`, this is
//! minimal, so that the client costs both servers of a comparison the same.

use std::io;

use memchr::memmem;

/// A reply other than an error.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Reply {
    Nil,
    Integer(u64),
    Text(Vec<u8>),
    List(Vec<Reply>),
}

/// The id of an entry of a stream: milliseconds and a sequence number. Later ones are greater.
pub(crate) type EntryId = (u64, u64);

/// The reply to XREAD is the deepest one: streams, stream, entries, entry, fields.
const DEPTH_MAX: usize = 5;
/// The longest line that is no string with a length, such as an error.
const LINE_BYTES_MAX: usize = 8 * 1024;

/// Encodes a command with its arguments.
pub(crate) fn command(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// Appends an entry with one field.
pub(crate) fn xadd(stream: &str, message: &[u8]) -> Vec<u8> {
    command(&[b"XADD", stream.as_bytes(), b"*", b"m", message])
}

/// Waits for the entries after the id `after`.
pub(crate) fn xread(stream: &str, after: &[u8]) -> Vec<u8> {
    command(&[b"XREAD", b"BLOCK", b"0", b"STREAMS", stream.as_bytes(), after])
}

impl Reply {
    /// Parses the reply at the beginning of `bytes`. Returns it with its length, or `None` while it
    /// is incomplete.
    pub(crate) fn parse(bytes: &[u8]) -> io::Result<Option<(Self, usize)>> {
        let mut rest = bytes;
        Ok(Self::take(&mut rest, DEPTH_MAX)?.map(|reply| (reply, bytes.len() - rest.len())))
    }

    fn take(rest: &mut &[u8], depth: usize) -> io::Result<Option<Self>> {
        let Some(end) = memmem::find(rest, b"\r\n") else {
            return if rest.len() > LINE_BYTES_MAX { Err(unexpected()) } else { Ok(None) };
        };
        let line = &rest[..end];
        *rest = &rest[end + 2..];
        Ok(Some(match line {
            b"$-1" | b"*-1" => Self::Nil,
            [b'+', text @ ..] => Self::Text(text.to_vec()),
            [b':', digits @ ..] => Self::Integer(number(digits)?),
            [b'$', digits @ ..] => {
                let Some((text, [_, _, after @ ..])) = rest.split_at_checked(number(digits)?)
                else {
                    return Ok(None);
                };
                *rest = after;
                Self::Text(text.to_vec())
            }
            [b'*', digits @ ..] if depth > 0 => {
                let items = (0..number::<usize>(digits)?).map(|_| Self::take(rest, depth - 1));
                return Ok(items.collect::<io::Result<Option<_>>>()?.map(Self::List));
            }
            [b'-', text @ ..] => {
                let text = String::from_utf8_lossy(text);
                return Err(io::Error::other(format!("the server answered {text}")));
            }
            _ => return Err(unexpected()),
        }))
    }

    /// The reply to XADD.
    pub(crate) fn entry_id(&self) -> io::Result<EntryId> {
        let text = self.text()?;
        let dash = memchr::memchr(b'-', text).ok_or_else(unexpected)?;
        Ok((number(&text[..dash])?, number(&text[dash + 1..])?))
    }

    /// The reply to [`xread`]: the id and the message of each entry.
    pub(crate) fn entries(&self) -> io::Result<Vec<(&[u8], &[u8])>> {
        let [stream] = self.items()?;
        let [_name, Self::List(entries)] = stream.items()? else { return Err(unexpected()) };
        entries.iter().map(Self::entry).collect()
    }

    fn entry(&self) -> io::Result<(&[u8], &[u8])> {
        let [id, fields] = self.items()?;
        let [_field, message] = fields.items()?;
        Ok((id.text()?, message.text()?))
    }

    pub(crate) fn integer(&self) -> io::Result<u64> {
        if let Self::Integer(number) = self { Ok(*number) } else { Err(unexpected()) }
    }

    fn text(&self) -> io::Result<&[u8]> {
        if let Self::Text(text) = self { Ok(text) } else { Err(unexpected()) }
    }

    fn items<const N: usize>(&self) -> io::Result<&[Self; N]> {
        let Self::List(items) = self else { return Err(unexpected()) };
        items.as_array().ok_or_else(unexpected)
    }
}

fn number<T: std::str::FromStr>(digits: &[u8]) -> io::Result<T> {
    str::from_utf8(digits).ok().and_then(|text| text.parse().ok()).ok_or_else(unexpected)
}

fn unexpected() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the server's reply is not what Redis would send")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> io::Result<Reply> {
        Ok(Reply::parse(text.as_bytes())?.expect("it is complete").0)
    }

    #[test]
    fn a_command_is_a_list_of_strings_with_their_lengths() {
        let expected = "*5\r\n$4\r\nXADD\r\n$1\r\ns\r\n$1\r\n*\r\n$1\r\nm\r\n$2\r\n\r\n\r\n";
        assert_eq!(xadd("s", b"\r\n"), expected.as_bytes());
    }

    #[test]
    fn a_reply_is_complete_only_with_its_last_byte() {
        let entry = |id| format!("*2\r\n$3\r\n{id}\r\n*2\r\n$1\r\nm\r\n$4\r\na\r\nb\r\n");
        let text = format!("*1\r\n*2\r\n$1\r\ns\r\n*2\r\n{}{}", entry("1-0"), entry("1-1"));
        for cut in 0..text.len() {
            assert_eq!(Reply::parse(&text.as_bytes()[..cut]).unwrap(), None, "{cut}");
        }
        let (reply, len) = Reply::parse(format!("{text}:1\r\n").as_bytes()).unwrap().unwrap();
        assert_eq!(len, text.len());
        let message = &b"a\r\nb"[..];
        assert_eq!(reply.entries().unwrap(), [(&b"1-0"[..], message), (b"1-1", message)]);
    }

    #[test]
    fn errors_and_replies_of_another_form_are_refused() {
        assert_eq!(parsed("$4\r\n17-2\r\n").unwrap().entry_id().unwrap(), (17, 2));
        assert_eq!(
            parsed("-OOM full\r\n").unwrap_err().to_string(),
            "the server answered OOM full"
        );
        for text in ["HTTP/1.1 400 Bad Request\r\n", "$x\r\n", &"*1\r\n".repeat(DEPTH_MAX + 1)] {
            assert!(parsed(text).is_err(), "{text}");
        }
        for text in ["+OK\r\n", "$-1\r\n", "*0\r\n"] {
            let reply = parsed(text).unwrap();
            assert!(reply.entry_id().is_err() && reply.entries().is_err(), "{text}");
        }
    }
}

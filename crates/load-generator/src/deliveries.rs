//! Records the messages that a reader received: losses, duplicates, order and delay.
//!
//! Each message contains a mark: `@` sequence number `.` time `@`, with two numbers of 16
//! hexadecimal digits. Readers find marks in the `data:` lines of SSE responses, independent of the
//! text around them. Control events have the next offset.

use std::time::Duration;

use memchr::{memchr, memmem};

/// The messages that one reader received.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    /// Whether message n was received.
    seen: Vec<bool>,
    pub(crate) distinct: u64,
    pub(crate) doubled: u64,
    /// Number of messages that first arrived after a later one.
    pub(crate) reordered: u64,
    next: u64,
    /// The beginning of an incomplete line.
    line: Vec<u8>,
    offset: Option<String>,
    /// Messages since the last offset, if pages are recorded.
    page: Option<Page>,
    pages: Vec<Page>,
}

/// The messages between two offsets of control events.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Page {
    /// `None` at the beginning of the stream.
    pub(crate) from: Option<String>,
    pub(crate) to: String,
    pub(crate) messages: Vec<u64>,
}

/// The content of a mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) sequence: u64,
    /// Scheduled time of the append, since the run began.
    pub(crate) due: Duration,
}

const DIGITS: usize = 16;
/// Two numbers, `@`, `.` and `@`.
pub(crate) const MARK_BYTES: usize = 2 * DIGITS + 3;
/// Upper limit for sequence numbers. One writer does not send more messages.
const MESSAGES_MAX: u64 = 100_000_000;

impl Mark {
    /// The mark as text.
    pub(crate) fn text(self) -> String {
        let due = u64::try_from(self.due.as_nanos()).unwrap_or(u64::MAX);
        format!("@{:016x}.{due:016x}@", self.sequence)
    }

    /// The mark at the beginning of `bytes`.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(bytes.get(..MARK_BYTES)?).ok()?;
        let (sequence, due) = text.strip_prefix('@')?.strip_suffix('@')?.split_once('.')?;
        let number = |digits: &str| {
            let is_whole = digits.len() == DIGITS && !digits.starts_with('+');
            is_whole.then(|| u64::from_str_radix(digits, 16).ok())?
        };
        let sequence = number(sequence).filter(|sequence| *sequence < MESSAGES_MAX)?;
        Some(Self { sequence, due: Duration::from_nanos(number(due)?) })
    }
}

impl Deliveries {
    /// Parses the next bytes of the response. `on_first` is called for every new message.
    pub(crate) fn take(&mut self, mut bytes: &[u8], mut on_first: impl FnMut(Mark)) {
        while let Some(end) = memchr(b'\n', bytes) {
            let (head, rest) = bytes.split_at(end + 1);
            if self.line.is_empty() {
                self.take_line(head, &mut on_first);
            } else {
                let mut line = std::mem::take(&mut self.line);
                line.extend_from_slice(head);
                self.take_line(&line, &mut on_first);
                // Reuses the memory for the next line.
                line.clear();
                self.line = line;
            }
            bytes = rest;
        }
        self.line.extend_from_slice(bytes);
    }

    /// Like [`Self::take`], for an entry of a Redis stream. Its id is the next offset.
    pub(crate) fn take_entry(&mut self, id: &[u8], message: &[u8], mut on_first: impl FnMut(Mark)) {
        self.take_marks(message, &mut on_first);
        self.offset = Some(String::from_utf8_lossy(id).into_owned());
    }

    /// Also records pages, for [`Self::pages`].
    pub(crate) fn in_pages() -> Self {
        Self { page: Some(Page::default()), ..Self::default() }
    }

    /// Returns the pages since the last call.
    pub(crate) fn pages(&mut self) -> impl Iterator<Item = Page> {
        self.pages.drain(..)
    }

    /// Handles the end of a response: discards an incomplete line, and messages without an offset.
    pub(crate) fn break_off(&mut self) {
        self.line.clear();
        if let Some(page) = &mut self.page {
            page.messages.clear();
        }
    }

    /// The offset for the next request; `None` before the first control event.
    pub(crate) fn offset(&self) -> Option<&str> {
        self.offset.as_deref()
    }

    /// Number of missing messages among the first `written`.
    pub(crate) fn lost(&self, written: u64) -> u64 {
        let written = usize::try_from(written).unwrap_or(usize::MAX);
        let came = self.seen.iter().take(written).filter(|came| **came).count();
        (written - came) as u64
    }

    fn take_line(&mut self, line: &[u8], on_first: &mut impl FnMut(Mark)) {
        let Some(data) = line.strip_prefix(b"data:") else {
            return;
        };
        if let Some(offset) = next_offset(data) {
            if let Some(page) = &mut self.page {
                let from = Some(offset.clone());
                let next = Page { from, ..Page::default() };
                self.pages.push(Page { to: offset.clone(), ..std::mem::replace(page, next) });
            }
            self.offset = Some(offset);
            return;
        }
        self.take_marks(data, on_first);
    }

    fn take_marks(&mut self, mut data: &[u8], on_first: &mut impl FnMut(Mark)) {
        while let Some(at) = memchr(b'@', data) {
            data = &data[at..];
            match Mark::parse(data) {
                Some(mark) => {
                    if let Some(page) = &mut self.page {
                        page.messages.push(mark.sequence);
                    }
                    if self.note(mark.sequence) {
                        on_first(mark);
                    }
                    data = &data[MARK_BYTES..];
                }
                None => data = &data[1..],
            }
        }
    }

    /// Whether the message is new.
    fn note(&mut self, sequence: u64) -> bool {
        let index = usize::try_from(sequence).expect("below the most messages");
        if self.seen.len() <= index {
            self.seen.resize(index + 1, false);
        }
        if self.seen[index] {
            self.doubled += 1;
            return false;
        }
        self.seen[index] = true;
        self.distinct += 1;
        if sequence < self.next {
            self.reordered += 1;
        } else {
            self.next = sequence + 1;
        }
        true
    }
}

/// `streamNextOffset` of a control event.
fn next_offset(data: &[u8]) -> Option<String> {
    const NAME: &[u8] = b"\"streamNextOffset\":";
    let rest = &data[memmem::find(data, NAME)? + NAME.len()..];
    let text = rest.trim_ascii_start().strip_prefix(b"\"")?;
    let end = memchr(b'"', text)?;
    Some(String::from_utf8_lossy(&text[..end]).into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(sequence: u64) -> Mark {
        Mark { sequence, due: Duration::from_nanos(sequence * 1000) }
    }

    /// An answer with an event for each of `messages`, as the protocol frames JSON.
    fn answer(messages: &[u64]) -> String {
        let event = |n: &u64| {
            let text = mark(*n).text();
            format!(
                "event: data\ndata:[{{\"m\":\"{text}xx\"}}]\n\n\
                 event: control\ndata: {{\"streamNextOffset\": \"{n:04}\",\"upToDate\":true}}\n\n"
            )
        };
        messages.iter().map(event).collect()
    }

    fn deliver(messages: &[u64]) -> Deliveries {
        let mut deliveries = Deliveries::default();
        deliveries.take(answer(messages).as_bytes(), |_| {});
        deliveries
    }

    #[test]
    fn a_complete_delivery_has_no_losses_or_duplicates() {
        let deliveries = deliver(&[0, 1, 2]);
        assert_eq!((deliveries.lost(3), deliveries.doubled, deliveries.reordered), (0, 0, 0));
        assert_eq!(deliveries.distinct, 3);
        assert_eq!(deliveries.offset(), Some("0002"));
        assert_eq!(Deliveries::default().offset(), None);
    }

    #[test]
    fn lost_messages_are_found_at_the_beginning_between_and_at_the_end() {
        for (messages, lost) in [(&[1, 2, 3][..], 1), (&[0, 3], 2), (&[0, 1], 2), (&[], 4)] {
            assert_eq!(deliver(messages).lost(4), lost, "{messages:?}");
        }
    }

    #[test]
    fn doubled_messages_are_found_next_to_each_other_and_far_apart() {
        for (messages, doubled) in
            [(&[0, 0, 1, 2][..], 1), (&[0, 1, 2, 0], 1), (&[0, 1, 2, 1, 2, 2], 3)]
        {
            let deliveries = deliver(messages);
            assert_eq!((deliveries.doubled, deliveries.lost(3)), (doubled, 0), "{messages:?}");
        }
    }

    #[test]
    fn a_late_message_is_out_of_order_and_not_lost() {
        let deliveries = deliver(&[0, 2, 1, 3]);
        assert_eq!((deliveries.lost(4), deliveries.doubled, deliveries.reordered), (0, 0, 1));
    }

    #[test]
    fn each_message_is_delivered_once_for_any_chunk_size() {
        let text = answer(&[0, 1, 1, 2]);
        for piece in 1..=text.len() {
            let (mut deliveries, mut seen) = (Deliveries::default(), Vec::new());
            for piece in text.as_bytes().chunks(piece) {
                deliveries.take(piece, |mark| seen.push(mark));
            }
            assert_eq!(seen, [mark(0), mark(1), mark(2)], "{piece}");
            assert_eq!((deliveries.doubled, deliveries.offset()), (1, Some("0002")), "{piece}");
        }
    }

    #[test]
    fn several_marks_in_a_line_are_counted_and_a_truncated_mark_is_ignored() {
        let (a, b) = (mark(0).text(), mark(1).text());
        let mut deliveries = Deliveries::default();
        deliveries.take(format!("data: [\"@{a}\",\"{b}\"]\r\n: {b}\n").as_bytes(), |_| {});
        assert_eq!((deliveries.distinct, deliveries.doubled), (2, 0));
        deliveries.take(&b"data: "[..], |_| {});
        deliveries.take(&a.as_bytes()[..20], |_| {});
        deliveries.break_off();
        deliveries.take(answer(&[2]).as_bytes(), |_| {});
        assert_eq!((deliveries.distinct, deliveries.doubled), (3, 0));
    }

    #[test]
    fn pages_span_two_offsets_and_an_incomplete_page_is_dropped() {
        let mut deliveries = Deliveries::in_pages();
        deliveries.take(answer(&[0, 1]).as_bytes(), |_| {});
        let half = answer(&[2]);
        deliveries
            .take(&half.as_bytes()[..half.find("event: control").expect("it has one")], |_| {});
        deliveries.break_off();
        deliveries.take(answer(&[2]).as_bytes(), |_| {});
        let seen = |from: Option<&str>, to: &str, message| Page {
            from: from.map(str::to_owned),
            to: to.to_owned(),
            messages: vec![message],
        };
        let expected =
            [seen(None, "0000", 0), seen(Some("0000"), "0001", 1), seen(Some("0001"), "0002", 2)];
        assert!(deliveries.pages().eq(expected));
        assert_eq!(deliveries.pages().count(), 0);
    }

    #[test]
    fn malformed_marks_are_not_parsed() {
        for text in ["@", "@@", "@+00000000000000.0000000000000000@", &"@".repeat(80)] {
            assert_eq!(Mark::parse(text.as_bytes()), None, "{text}");
        }
        let huge = "@ffffffffffffffff.0000000000000000@";
        assert_eq!(Mark::parse(huge.as_bytes()), None, "no memory for a number out of bounds");
    }
}

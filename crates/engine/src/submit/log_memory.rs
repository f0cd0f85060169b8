//! The memory that the entries of a multi-stream append take on their way to the log.

use headwater_core::command::Logged;
use headwater_core::entry::Entry;
use headwater_core::refusal::Refusal;

/// The bytes of messages and attributes that a request logs. They can be far more than its body,
/// since each change of attributes logs all attributes of its stream.
#[derive(Debug, Clone, Copy, Default)]
pub struct LoggedBytes {
    /// The bytes of the groups that are queued already.
    pub queued: usize,
    /// The bytes of the group that is being decided, so far.
    pub group: usize,
}

/// Makes sure that a request holds memory for these bytes until they are durable, or refuses it.
pub type ReserveMemory<'a> = &'a mut (dyn FnMut(LoggedBytes) -> Result<(), Refusal> + Send);

/// Reserves memory for each append as it is decided, so that a refusal comes before the memory for
/// the whole group is spent.
pub(super) struct LogMemory<'a> {
    reserve: ReserveMemory<'a>,
    logged: LoggedBytes,
    /// Why the current decision lacks memory.
    pub(super) refusal: Option<Refusal>,
}

impl<'a> LogMemory<'a> {
    pub(super) fn new(reserve: ReserveMemory<'a>) -> Self {
        Self { reserve, logged: LoggedBytes::default(), refusal: None }
    }

    /// Forgets an earlier decision of the same group.
    pub(super) fn begin_decision(&mut self) {
        (self.logged.group, self.refusal) = (0, None);
    }

    /// Reserves memory for the entries of one append, or returns the refusal.
    pub(super) fn add(&mut self, entries: &[Logged]) -> Option<Refusal> {
        self.logged.group += entries.iter().map(user_bytes).sum::<usize>();
        if self.refusal.is_none() {
            self.refusal = (self.reserve)(self.logged).err();
        }
        self.refusal.clone()
    }

    pub(super) fn end_group(&mut self) {
        self.logged.queued += std::mem::take(&mut self.logged.group);
    }
}

/// The bytes of messages and attributes in an entry.
fn user_bytes(logged: &Logged) -> usize {
    let attributes = match &logged.entry {
        Entry::AttributesSet { json, .. } => json.as_deref(),
        Entry::Created(created) => created.attributes.as_deref(),
        _ => None,
    };
    attributes.map_or(0, <[u8]>::len)
        + logged.data.as_ref().map_or(0, |data| data.messages.bytes.len())
}

//! The producer that numbers the appends, so that the server stores a repeated request once.

use std::time::Instant;

use headwater_contract::ProducerStamp;
use headwater_os::random;

use crate::client::Call;

/// The server can forget an idle producer with this prefix (`protocol.md` §8).
const TEMPORARY_PREFIX: &str = "hw-tmp-";

/// Producer numbers, which make retries idempotent.
#[derive(Debug, clap::Args)]
pub(super) struct ProducerArgs {
    /// Producer ID. An append that is retried with the same epoch and sequence number is stored
    /// once.
    #[arg(long = "producer-id", value_name = "ID", requires = "seq")]
    id: Option<String>,

    /// Producer epoch. A higher epoch fences off lower ones.
    #[arg(
        id = "epoch",
        long = "producer-epoch",
        value_name = "N",
        requires = "id",
        default_value_t = 0
    )]
    epoch: u64,

    /// Sequence number of the first append. --lines and --batch increment it. If an earlier run
    /// has used these numbers, they skip its lines on a JSON stream, and fail for other input.
    #[arg(id = "seq", long = "producer-seq", value_name = "N", requires = "id")]
    seq: Option<u64>,
}

pub(super) struct Producer {
    pub(super) id: String,
    pub(super) epoch: u64,
    /// The sequence number of the next append.
    pub(super) next_seq: u64,
    /// Whether the command has chosen it, and not the user.
    pub(super) is_temporary: bool,
    /// The start of the first request whose result is unknown. The server needs its age to tell if
    /// it may have forgotten a temporary producer since.
    pub(super) unconfirmed_since: Option<Instant>,
}

impl Producer {
    pub(super) fn of(args: &ProducerArgs) -> Option<Self> {
        Some(Self {
            id: args.id.clone()?,
            epoch: args.epoch,
            next_seq: args.seq?,
            is_temporary: false,
            unconfirmed_since: None,
        })
    }

    pub(super) fn temporary() -> Self {
        Self {
            id: format!("{TEMPORARY_PREFIX}{:032x}", random::id()),
            epoch: 0,
            next_seq: 0,
            is_temporary: true,
            unconfirmed_since: None,
        }
    }

    /// Numbers a request, whose first append has the sequence number `seq`.
    pub(super) fn number<'a>(&self, call: Call<'a>, seq: u64) -> Call<'a> {
        call.header("producer-id", &self.id)
            .header("producer-epoch", self.epoch)
            .header("producer-seq", seq)
            .query_if("retry_age_ms", self.retry_age_ms())
    }

    /// The member `producer` of the append at `index` in an atomic request.
    pub(super) fn stamp(&self, index: u64) -> ProducerStamp {
        let (id, seq) = (self.id.clone(), self.next_seq.saturating_add(index));
        ProducerStamp { id, epoch: self.epoch, seq, retry_age_ms: self.retry_age_ms() }
    }

    fn retry_age_ms(&self) -> Option<u64> {
        let since = self.unconfirmed_since.filter(|_| self.is_temporary)?;
        Some(u64::try_from(since.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

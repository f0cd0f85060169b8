//! Usage cases: limits and counters, with restores of streams and of the whole server. They have no
//! live reads, so the model also knows `read_bytes`.

use super::case::{Case, Saved};
use super::host::Stop;
use crate::ask::{Ask, Expect};
use crate::generate::usage::{ask, on_bucket};
use crate::rng::Rng;

pub(super) fn step(case: &mut Case, rng: &mut Rng<'_>) -> Result<(), String> {
    case.model.read_bytes.get_or_insert_default();
    match rng.below(50) {
        0 => case.restart(rng.pick(&[Stop::Clean, Stop::Crash]))?,
        1 => case.back_up(),
        2 => case.restore()?,
        3..12 => case.pass(100 * rng.below(30))?,
        _ => {}
    }
    case.exchange(&ask(rng, &case.model))?;
    case.check_deliveries()
}

impl Case {
    /// Compares the usage of each bucket with the model's.
    pub(super) fn check_usage(&mut self) -> Result<(), String> {
        for bucket in self.model.bucket_ids() {
            self.exchange(&on_bucket("GET", &bucket, "usage"))?;
        }
        Ok(())
    }

    pub(super) fn back_up(&mut self) {
        self.saved = Some(Saved { disk: self.host.backup(), model: self.model.clone() });
    }

    /// Replaces the server by one on the last backup, if there is one.
    pub(super) fn restore(&mut self) -> Result<(), String> {
        let Some(Saved { disk, model }) = self.saved.take() else { return Ok(()) };
        self.note(format_args!("restore"));
        self.connection = None;
        self.host.restore(&disk);
        self.model.restore(model);
        for key in self.model.streams.keys().cloned().collect::<Vec<_>>() {
            let head = Ask { method: "HEAD", ..Ask::of_key(&key) };
            if let Some(text) = self.send(&head, &Expect::empty(200))?.header("stream-incarnation")
            {
                self.model.learn_incarnation(&key, text)?;
            }
        }
        self.pass(0)
    }
}

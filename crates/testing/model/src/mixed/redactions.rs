//! Redaction cases: mixed cases with many forks and redactions. Every form of read comes before a
//! redaction, which fills the server's caches, and again after it.

use serde_json::Value;

use super::case::Case;
use crate::generate::redaction;
use crate::model::Key;
use crate::rng::Rng;

impl Case {
    /// Does what a redaction case does before an ordinary step.
    pub(super) fn write_or_redact(&mut self, rng: &mut Rng<'_>) -> Result<(), String> {
        match rng.below(10) {
            0..3 => drop(self.exchange(&redaction::write(rng, &self.model, &self.scope))?),
            3 => {
                let Some(ask) = redaction::publish_or_discard(rng, &self.model) else {
                    return Ok(());
                };
                self.exchange(&ask)?;
            }
            4 => self.redact_between_reads(rng)?,
            _ => return Ok(()),
        }
        self.check_deliveries()
    }

    fn redact_between_reads(&mut self, rng: &mut Rng<'_>) -> Result<(), String> {
        let Some(ask) = redaction::ask(rng, &self.model) else { return Ok(()) };
        let body: Value = serde_json::from_slice(&ask.body).unwrap_or_default();
        let at = body["ranges"][0]["offset"].as_u64().unwrap_or(0);
        let mut after = self.model.clone();
        after.answer(&ask);
        let changed = after.streams.into_iter().filter(|(key, stream)| {
            stream.earlier_incarnations() != self.model.streams[key].earlier_incarnations()
        });
        let changed: Vec<_> = changed.map(|(key, _)| key).collect();
        if changed.is_empty() {
            return self.exchange(&ask).map(drop);
        }
        self.read_in_every_form(&changed, at)?;
        self.exchange(&ask)?;
        self.read_in_every_form(&changed, at)
    }

    fn read_in_every_form(&mut self, keys: &[Key], at: u64) -> Result<(), String> {
        let reads = redaction::every_read(&self.model, &self.scope, keys, at);
        reads.iter().try_for_each(|read| self.exchange(read).map(drop))
    }
}

//! Prepares a restored data directory for clients that have seen a later state.

mod activity;

use headwater_core::audit_log::AuditRecord;
use headwater_core::command::Command;
use headwater_core::ids::{ShardNo, SubscriptionName};
use headwater_core::state::State;
use headwater_core::subscription::{Quota, SubscriptionCommand, Verb};
use headwater_core::values::Subscription;

pub use self::activity::Activity;
use crate::{Engine, EngineError};

const ACTION: &str = "restore";

impl Engine {
    /// Records the restore in the audit log, and ends all leases. No server may use the engine.
    pub fn mark_restored(&self) -> Result<(), EngineError> {
        drop(self.writer.write_audit_record(&AuditRecord::local(ACTION))?);
        for shard in ShardNo::all() {
            for record in self.with_state(shard, |state| self.totals(state)) {
                drop(self.writer.write_audit_record(&record)?);
            }
            // Their workers could acknowledge offsets that the restored streams give to new
            // messages.
            for (name, verb) in self.with_state(shard, ends_of_leases) {
                let unused = Quota { used: 0, limit: 0 };
                drop(self.submit(&Command::Subscription(Box::new(SubscriptionCommand {
                    name,
                    verb,
                    random: 0,
                    subscriptions: unused,
                    links: unused,
                })))?);
            }
            self.commit()?;
        }
        Ok(())
    }

    /// A record for each bucket, with the totals from which its next bill counts.
    fn totals(&self, state: &State) -> Vec<AuditRecord> {
        let records = state.buckets_after("").map(|(id, bucket)| {
            let appended = self.usage.counters(id.as_str()).map_or(0, |it| it.appended_bytes());
            let mut record = AuditRecord::local(ACTION);
            record.add_totals(id.clone(), appended, bucket.usage.read_bytes);
            record
        });
        records.collect()
    }
}

/// The subscriptions that have leases, each with the command that ends them.
fn ends_of_leases(state: &State) -> Vec<(SubscriptionName, Verb)> {
    let with_end = |name: SubscriptionName| {
        let Subscription { progress, leases, .. } = state.subscription(&name).ok()?;
        let verb = if leases.count() > 0 {
            Verb::EndLeases(leases.all().map(|lease| lease.generation).collect())
        } else {
            progress.lease_until().map(|_| Verb::Cancel)?
        };
        Some((name, verb))
    };
    state.subscription_names().filter_map(with_end).collect()
}

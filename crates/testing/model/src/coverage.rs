//! Counts the situations in which features meet, to show that random cases reach them.

use std::collections::BTreeMap;

/// How often each situation has occurred.
#[derive(Debug, Clone, Default)]
pub struct Coverage(pub BTreeMap<&'static str, u64>);

impl Coverage {
    /// Lists a situation, and counts it if it `occurs`.
    pub fn count(&mut self, situation: &'static str, occurs: bool) {
        *self.0.entry(situation).or_default() += u64::from(occurs);
    }

    /// Counts one for each situation that has occurred in `case`.
    pub fn add_case(&mut self, case: &Self) {
        for (situation, count) in &case.0 {
            self.count(situation, *count > 0);
        }
    }
}

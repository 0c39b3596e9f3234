//! Tracks which rules have filled their columns, so that a misspelled source can be reported.

use super::row::Row;
use super::rule::{Rule, Source};

/// The effect of the rules of one [`Stage`](super::Stage) on a sequence of records.
#[derive(Clone, Debug, Default)]
pub struct UsedRules(Vec<bool>);

impl UsedRules {
    /// For each rule of the options, whether it has filled its column or need not do so. Empty before the first row.
    pub fn flags(&self) -> &[bool] {
        &self.0
    }

    pub(super) fn add(&mut self, rules: &[Rule], row: &Row<'_>) {
        self.0.resize(rules.len(), false);
        for (rule, is_used) in rules.iter().zip(&mut self.0) {
            *is_used = *is_used || rule.is_optional || rule.source == Source::Nothing || row.fills(&rule.column);
        }
    }
}

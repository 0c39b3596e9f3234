//! Groups rows into as few statements as the table allows. Pure.
//!
//! Holds: if all statements succeed, the table is the same as after one statement per row, in the order of the records.
//! Only the values that defaults draw from sequences may differ.

use std::collections::BTreeMap;

/// The kind of statement that a row needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Action {
    Delete,
    /// Inserts the row, or replaces the row with the same key.
    Upsert,
    /// Changes some columns of a row that must exist.
    Update,
}

/// How the rows of a table affect each other.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Coupling {
    /// Rows of different keys can conflict, for example in a second unique index.
    pub(crate) has_conflicts: bool,
    /// A delete can cascade into other tables, or fail because of them.
    pub(crate) is_referenced: bool,
}

/// What the grouping needs to know about a row. Keys and versions are ranks among the rows of one call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Change {
    pub(crate) action: Action,
    /// Below the number of rows, and equal for keys that the server considers equal.
    pub(crate) key: usize,
    /// Equal for keys with the same text. A row keeps the spelling with which it was inserted.
    pub(crate) spelling: usize,
    /// The value of `--newer`.
    pub(crate) version: usize,
    /// Equal for rows that have values for the same identity columns.
    pub(crate) shape: usize,
    /// False if its record has further rows, which depend on whether the server accepts this one.
    pub(crate) may_omit: bool,
}

impl Change {
    /// Whether this change leaves no trace of the preceding change of its key.
    fn overwrites(&self, earlier: &Change) -> bool {
        let deletes = self.action == Action::Delete && earlier.action != Action::Update;
        self.version >= earlier.version && (deletes || self.upserts_like(earlier))
    }

    fn upserts_like(&self, other: &Change) -> bool {
        [self.action, other.action] == [Action::Upsert; 2]
            && self.spelling == other.spelling
            && self.shape == other.shape
    }
}

/// The indexes of the rows of each statement.
pub(crate) fn group(changes: &[Change], coupling: Coupling) -> Vec<Vec<usize>> {
    let is_barrier = |at: usize| coupling.is_referenced && changes[at].action == Action::Delete;
    let mut order: Vec<usize> = (0..changes.len()).collect();
    if !coupling.has_conflicts {
        let segments = order.chunk_by(|one, next| !is_barrier(*one) && !is_barrier(*next));
        order = segments.flat_map(|segment| compact(changes, segment)).collect();
    }
    let mut groups: Vec<Vec<usize>> = Vec::new();
    // For each key, the number of the last group that contains it, from 1.
    let mut last_group = vec![0; changes.len()];
    for at in order {
        let Change { action, key, shape, .. } = changes[at];
        let may_join = action != Action::Update && !is_barrier(at) && last_group[key] != groups.len();
        match groups.last_mut() {
            Some(group) if may_join && changes[group[0]].action == action && changes[group[0]].shape == shape => {
                group.push(at);
            }
            _ => groups.push(vec![at]),
        }
        last_group[key] = groups.len();
    }
    groups
}

/// Omits the changes that have no lasting effect. Returns the first remaining change of each key, then the second, and so on.
fn compact(changes: &[Change], segment: &[usize]) -> Vec<usize> {
    let mut by_key: BTreeMap<usize, Vec<usize>> = BTreeMap::new();
    for &at in segment {
        let change = &changes[at];
        let kept = by_key.entry(change.key).or_default();
        while kept.pop_if(|last| changes[*last].may_omit && change.overwrites(&changes[*last])).is_some() {}
        let is_stale = |last: &usize| change.version < changes[*last].version && change.upserts_like(&changes[*last]);
        if !(change.may_omit && kept.last().is_some_and(is_stale)) {
            kept.push(at);
        }
    }
    let mut rounds: Vec<(usize, usize)> = by_key.into_values().flat_map(|kept| kept.into_iter().enumerate()).collect();
    rounds.sort_unstable_by_key(|&(round, at)| (round, changes[at].action, at));
    rounds.into_iter().map(|(_, at)| at).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const INDEPENDENT: Coupling = Coupling { has_conflicts: false, is_referenced: false };

    /// Each value is the index of the change that wrote it.
    #[derive(Clone, Copy, Debug, Default, PartialEq)]
    struct ModelRow {
        is_original: bool,
        spelling: usize,
        version: usize,
        value: Option<usize>,
        unchanged_by_updates: Option<usize>,
        identity: Option<usize>,
    }

    fn table_after(changes: &[Change], order: impl Iterator<Item = usize>) -> BTreeMap<usize, ModelRow> {
        let mut table = BTreeMap::from([(0, ModelRow { is_original: true, version: 1, ..ModelRow::default() })]);
        for at in order {
            let Change { action, key, spelling, version, shape, .. } = changes[at];
            if table.get(&key).map_or(action == Action::Update, |row| row.version > version) {
                continue;
            }
            let row = table.entry(key).or_insert(ModelRow { spelling, ..ModelRow::default() });
            *row = ModelRow { version, value: Some(at), identity: (shape > 0).then_some(at).or(row.identity), ..*row };
            match action {
                Action::Delete => table.retain(|other, _| *other != key),
                Action::Upsert => row.unchanged_by_updates = Some(at),
                Action::Update => {}
            }
        }
        table
    }

    prop_compose! {
        fn change()(
            action in prop::sample::select(vec![Action::Delete, Action::Upsert, Action::Upsert, Action::Upsert, Action::Update]),
            key in 0..2_usize, spelling in 0..4_usize, version in 0..3_usize, shape in 0..4_usize,
            may_omit in prop::bool::weighted(0.9),
        ) -> Change {
            Change { action, key, spelling: spelling / 3, version, shape: shape / 3, may_omit }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(5_000))]

        #[test]
        fn the_statements_have_the_effect_of_the_valid_changes_in_order(
            changes in prop::collection::vec(change(), 2..14), invalid in 0..14_usize, has_conflicts: bool, is_referenced: bool,
        ) {
            let groups = group(&changes, Coupling { has_conflicts, is_referenced });
            for group in &groups {
                prop_assert_eq!(group.iter().map(|at| changes[*at].key).collect::<BTreeSet<_>>().len(), group.len());
            }
            let order = groups.concat();
            prop_assert!((0..changes.len()).all(|at| changes[at].may_omit || order.contains(&at)));
            // An omitted upsert must not matter, whether or not the server would have refused it.
            let is_valid = |at: &usize| *at != invalid || order.contains(at) || changes[*at].action == Action::Delete;
            let expected = table_after(&changes, (0..changes.len()).filter(is_valid));
            prop_assert_eq!(table_after(&changes, order.iter().copied()), expected);
        }
    }

    #[test]
    fn independent_rows_need_two_statements_however_often_their_keys_repeat() {
        let change = |at: usize| {
            let action = if at.is_multiple_of(3) { Action::Delete } else { Action::Upsert };
            Change { action, key: at % 50, spelling: 0, version: 0, shape: 0, may_omit: true }
        };
        assert_eq!(group(&(0..1_000).map(change).collect::<Vec<_>>(), INDEPENDENT).len(), 2);
    }
}

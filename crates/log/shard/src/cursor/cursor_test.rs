//! The rules of cursors, for any order of owners, acknowledgements, seeks and deletions.

use proptest::collection::vec;
use proptest::prelude::*;
use thalweg_types::{ReaderError, Tally, UnixMillis};

use super::*;

/// Few groups and small numbers, so that changes meet.
pub(crate) fn any_change() -> impl Strategy<Value = CursorChange> {
    let group = || (0u8..2).prop_map(|group| format!("group{group}"));
    let done = proptest::option::of((0u64..9, 0u32..3))
        .prop_map(|done| done.map(|(index, record)| DonePosition { index, record, arrived_secs: index }));
    let cursor = (0u64..3, 0u64..6, done, any::<bool>(), any::<bool>(), 0u64..5).prop_map(
        |(generation, token, done, released, finished, note)| {
            // A token has one owner and one generation, because a leader never gives it twice.
            let (token, owner) = (generation * 10 + token, format!("member{token}"));
            // A leader numbers the notes of a generation.
            let text = if note == 0 { Bytes::new() } else { Bytes::from(vec![note as u8; generation as usize + 1]) };
            let note = Note { number: note, text, destination: note / 2 };
            Cursor { generation, token, owner, released, done, finished, note }
        },
    );
    let reader = || (group(), 0u64..2).prop_map(|(group, generation)| ReaderKey { group, generation });
    let counts = (any::<[u8; 5]>(), proptest::option::of("[aé]{0,3}")).prop_map(|(records, error)| {
        let tallies = records.map(|records| Tally::new(records.into(), UnixMillis(7)));
        ReaderCounts::from_parts(tallies, error.map(|text| ReaderError::new(&text, UnixMillis(8))))
    });
    let commit = || {
        (
            0u16..3,
            (any::<u64>(), "[aé]{0,3}", any::<Option<u32>>()).prop_map(|(offset, metadata, leader_epoch)| Commit {
                offset,
                metadata,
                leader_epoch,
            }),
        )
    };
    prop_oneof![
        1 => (reader(), commit()).prop_map(|(reader, (partition, commit))| CursorChange::Commit { reader, partition, commit }),
        1 => (reader(), vec(commit(), 0..3)).prop_map(|(reader, commits)| CursorChange::Commits { reader, commits }),
        3 => (reader(), counts).prop_map(|(reader, counts)| CursorChange::Count { reader, counts }),
        1 => reader().prop_map(|reader| CursorChange::DropCounts { reader }),
        9 => (group(), cursor).prop_map(|(group, cursor)| CursorChange::Set { group, cursor }),
        1 => (group(), 0u64..3).prop_map(|(group, generation)| CursorChange::Remove { group, generation }),
    ]
}

fn without_removals(changes: Vec<CursorChange>) -> Vec<CursorChange> {
    changes.into_iter().filter(|change| matches!(change, CursorChange::Set { .. })).collect()
}

fn applied(mut cursors: CursorTable, changes: &[CursorChange]) -> CursorTable {
    changes.iter().for_each(|change| cursors.apply(change));
    cursors
}

proptest! {
    #[test]
    fn entries_that_are_applied_again_after_a_snapshot_lead_to_the_same_cursors(
        changes in vec(any_change(), 0..40), from: prop::sample::Index,
    ) {
        let all = applied(CursorTable::default(), &changes);
        let again = &changes[from.index(changes.len() + 1).min(changes.len())..];
        prop_assert_eq!(applied(all.clone(), again), all);
    }

    #[test]
    fn generations_and_tokens_never_fall_and_done_records_stay_done(changes in vec(any_change(), 0..40)) {
        let mut cursors = CursorTable::default();
        for change in without_removals(changes) {
            let before = cursors.clone();
            cursors.apply(&change);
            for (group, old) in before.iter() {
                let new = cursors.get(group).unwrap();
                prop_assert!((new.generation, new.token) >= (old.generation, old.token));
                prop_assert!(new.token >= old.token);
                if new.generation == old.generation {
                    prop_assert!(new.done >= old.done && new.finished >= old.finished);
                }
            }
        }
    }

    #[test]
    fn only_the_owner_with_the_newest_token_moves_a_cursor(changes in vec(any_change(), 0..40), late in any_change()) {
        let cursors = applied(CursorTable::default(), &changes);
        let CursorChange::Set { group, cursor: late } = late else { return Ok(()) };
        let Some(current) = cursors.get(&group) else { return Ok(()) };
        if (late.generation, late.token) < (current.generation, current.token) {
            prop_assert_eq!(&applied(cursors.clone(), &[CursorChange::Set { group, cursor: late }]), &cursors);
        }
    }
}

#[test]
fn a_group_that_was_created_again_keeps_its_cursor_when_the_old_one_is_removed() {
    let cursor = |generation, token| Cursor { generation, token, ..Cursor::default() };
    let set = |cursor| CursorChange::Set { group: "billing".to_owned(), cursor };
    let remove = |generation| CursorChange::Remove { group: "billing".to_owned(), generation };
    let again = applied(CursorTable::default(), &[set(cursor(1, 10)), set(cursor(5, 20)), remove(4)]);
    assert_eq!(again.get("billing"), Some(&cursor(5, 20)));
    assert!(applied(again, &[remove(5)]).is_empty());
}

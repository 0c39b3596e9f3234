//! The encoding of shard commands.

use proptest::prelude::*;

use super::*;
use crate::cursor::cursor_test::any_change;

fn any_tier_change() -> impl Strategy<Value = TierChange> {
    let facts = |(index, arrived, record_count)| EntryFacts { index, arrived: UnixMillis(arrived), record_count };
    let batch = || (1..u64::MAX, any::<u64>(), any::<u32>()).prop_map(facts);
    prop_oneof![
        (any::<[u64; 3]>(), batch(), 0..3_u32).prop_map(|([from, records, bytes], last, generation)| {
            TierChange::Cut { from, last, records, bytes, generation }
        }),
        any::<u64>().prop_map(|bytes| TierChange::Expire { bytes }),
        any::<u32>().prop_map(|generation| TierChange::Relocate { generation }),
        batch().prop_map(|last| TierChange::Hide { last }),
        proptest::option::of(batch()).prop_map(|last| TierChange::Recall { last }),
    ]
}

fn any_command() -> impl Strategy<Value = ShardCommand> {
    let numbering = prop_oneof![
        Just(Numbering::Consecutive),
        any::<bool>().prop_map(|is_retry| Numbering::Rising { is_retry }),
        any::<u64>().prop_map(|previous| Numbering::After { previous })
    ];
    let tag = proptest::option::of(
        (any::<u128>(), any::<u64>(), numbering).prop_map(|(id, sequence, numbering)| ProducerTag {
            producer: ProducerId(id),
            sequence,
            numbering,
        }),
    );
    let time = || any::<u64>().prop_map(UnixMillis);
    prop_oneof![
        (time(), any::<u32>(), tag).prop_map(|(arrived, record_count, tag)| ShardCommand::Append {
            arrived,
            record_count,
            tag
        }),
        time().prop_map(|at| ShardCommand::Base { at }),
        time().prop_map(|at| ShardCommand::Tables { at }),
        (any::<u64>(), time()).prop_map(|(reshard, at)| ShardCommand::Seal { reshard, at }),
        (any::<u64>(), time()).prop_map(|(placement, at)| ShardCommand::Place { placement, at }),
        (any::<u64>(), time()).prop_map(|(through, at)| ShardCommand::ExpireProducers { through, at }),
        (any::<u64>(), time()).prop_map(|(epoch, at)| ShardCommand::KeyFence { epoch, at }),
        (proptest::collection::vec(any_change(), 0..4), time())
            .prop_map(|(changes, at)| ShardCommand::Cursors { changes, at }),
        (queue::queue_test::any_change(), time()).prop_map(|(change, at)| ShardCommand::Queues { change, at }),
        (any::<u64>(), time(), any::<u32>(), time()).prop_map(|(index, arrived, record_count, at)| {
            ShardCommand::Trim { last: EntryFacts { index, arrived, record_count }, at }
        }),
        (any::<Vec<(u16, u64)>>(), time())
            .prop_map(|(starts, at)| ShardCommand::DeleteRecords { starts: starts.into_iter().collect(), at }),
        (any::<(u64, Vec<u8>)>(), time()).prop_map(|((after, state), at)| ShardCommand::Reconcile {
            after,
            state: state.into(),
            at
        }),
        (any::<u64>(), time())
            .prop_map(|(index, at)| ShardCommand::Agreement { change: AgreementChange::Copied(index), at }),
        (any_tier_change(), time()).prop_map(|(change, at)| ShardCommand::Tier { change, at }),
    ]
}

proptest! {
    #[test]
    fn commands_read_back(command in any_command()) {
        prop_assert_eq!(ShardCommand::decode(&command.encode()), Ok(command));
    }

    #[test]
    fn arbitrary_heads_never_panic(head: Vec<u8>) {
        let _ = ShardCommand::decode(&head);
    }
}

#[test]
fn a_command_becomes_an_entry_from_the_level_that_introduced_it() {
    let at = UnixMillis(1);
    let tag = |numbering| Some(ProducerTag { producer: ProducerId(1), sequence: 1, numbering });
    let append = |tag| ShardCommand::Append { arrived: at, record_count: 1, tag };
    let set = |note| CursorChange::Set { group: "g".to_owned(), cursor: Cursor { note, ..Cursor::default() } };
    let cursors = |changes| ShardCommand::Cursors { changes, at };
    // A note that was cleared keeps its number, and is still written.
    let cleared = Note { number: 2, ..Note::default() };
    for (command, since) in [
        (append(None), 1),
        (append(tag(Numbering::Consecutive)), 1),
        (ShardCommand::Base { at }, 5),
        (ShardCommand::ExpireProducers { through: 1, at }, 6),
        (ShardCommand::KeyFence { epoch: 1, at }, 5),
        (ShardCommand::Agreement { change: AgreementChange::Vouch, at }, 7),
        (ShardCommand::Reconcile { after: 1, state: Bytes::new(), at }, 7),
        (ShardCommand::Tables { at }, 3),
        (ShardCommand::Seal { reshard: 1, at }, 1),
        (ShardCommand::Trim { last: EntryFacts { index: 2, arrived: at, record_count: 1 }, at }, 1),
        (ShardCommand::Place { placement: 1, at }, 1),
        (ShardCommand::Tier { change: TierChange::Expire { bytes: 1 }, at }, 4),
        (ShardCommand::Tier { change: TierChange::Relocate { generation: 1 }, at }, 5),
        (ShardCommand::Tier { change: TierChange::Recall { last: None }, at }, 5),
        (ShardCommand::DeleteRecords { starts: StartOffsets::default(), at }, 5),
        (cursors(vec![CursorChange::Commits { reader: crate::cursor::ReaderKey::of_queue(1), commits: vec![] }]), 5),
        (append(tag(Numbering::Rising { is_retry: false })), 2),
        (append(tag(Numbering::After { previous: 0 })), 6),
        (cursors(vec![]), 2),
        (cursors(vec![set(Note::default())]), 2),
        (cursors(vec![CursorChange::Remove { group: "g".to_owned(), generation: 1 }]), 2),
        (cursors(vec![CursorChange::DropCounts { reader: crate::cursor::ReaderKey::of_queue(1) }]), 4),
        (cursors(vec![set(Note::default()), set(cleared), set(Note::default())]), 3),
        (ShardCommand::Queues { change: QueueChange::Forget(Default::default()), at }, 3),
    ] {
        for level in 1..=FeatureLevel::CURRENT.0 {
            let payload = command.to_payload(Bytes::new(), FeatureLevel(level));
            assert_eq!(payload.is_ok(), level >= since, "level {level}: {command:?}");
        }
    }
}

#[test]
fn the_layout_of_version_1_is_fixed() {
    let tag = Some(ProducerTag::consecutive(ProducerId(0x0102), 7));
    let head = ShardCommand::Append { arrived: UnixMillis(0x0a0b), record_count: 3, tag }.encode();
    let expected = [
        &[1, 1, 0, 0, 3, 0, 0, 0, 0x0b, 0x0a, 0, 0, 0, 0, 0, 0][..],
        &[2, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0][..],
        &[7, 0, 0, 0, 0, 0, 0, 0][..],
    ];
    assert_eq!(head, expected.concat());
}

//! Messages read back as they were written, and damaged ones are refused.

use openraft::EntryPayload;
use openraft::entry::RaftEntry;
use proptest::prelude::*;

use super::*;
use crate::Payload;
use crate::adapter::codec::{Entry, log_id};

proptest! {
    #[test]
    fn appends_read_back(number: u64, group: u64, prev in 0u64..99, bodies in proptest::collection::vec((any::<Vec<u8>>(), any::<Vec<u8>>()), 0..5)) {
        let entry = |(i, (head, body)): (usize, (Vec<u8>, Vec<u8>))| {
            let payload = Payload { head: head.into(), body: body.into() };
            Entry::new(log_id(3, prev + 1 + i as u64), EntryPayload::Normal(payload))
        };
        let append = AppendEntriesRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(log_id(2, prev)),
            entries: bodies.into_iter().enumerate().map(entry).collect(),
            leader_commit: None,
        };
        let frame = Request::Append(GroupId(group), append.clone()).encode(number);
        let (read_number, read) = Request::decode(frame).unwrap();
        prop_assert_eq!(read_number, number);
        let Request::Append(read_group, read) = read else { panic!("not an append") };
        prop_assert_eq!((read_group, read.entries, read.prev_log_id), (GroupId(group), append.entries, append.prev_log_id));
    }

    #[test]
    fn fetched_entries_read_back_and_no_changed_byte_passes(
        index: u64, term: u64, head: Vec<u8>, body: Vec<u8>, at: prop::sample::Index, bit in 0u8..8,
    ) {
        let head_and_body = head.len() + body.len();
        let entry = LogEntry { index, term, head: head.into(), body: body.into() };
        let frame = Reply::Entry(entry.clone()).encode(7).into_bytes();
        let Ok((7, Reply::Entry(read))) = Reply::decode(frame.clone()) else { panic!("not an entry") };
        prop_assert_eq!(read, entry);
        if head_and_body > 0 {
            let mut changed = frame.to_vec();
            let at = frame.len() - 1 - at.index(head_and_body);
            changed[at] ^= 1 << bit;
            prop_assert!(Reply::decode(changed.into()).is_err());
        }
    }

    #[test]
    fn a_snapshot_in_place_of_an_entry_reads_back_and_no_changed_byte_passes(
        term in 1u64..99, index: u64, data: Vec<u8>, at: prop::sample::Index, bit in 0u8..8,
    ) {
        let meta = SnapshotMeta { last_log_id: Some(log_id(term, index)), last_membership: StoredMembers::default() };
        let frame = Reply::Trimmed(meta.clone(), data.clone().into()).encode(7).into_bytes();
        let Ok((7, Reply::Trimmed(read, bytes))) = Reply::decode(frame.clone()) else { panic!("not given up") };
        prop_assert_eq!((read, bytes.to_vec()), (meta, data));
        let mut changed = frame.to_vec();
        let at = 9 + at.index(frame.len() - 9);
        changed[at] ^= 1 << bit;
        prop_assert!(Reply::decode(changed.into()).is_err());
    }

    #[test]
    fn a_fetch_reads_back_also_from_versions_that_know_no_snapshots(index: u64, term: u64, or_snapshot: bool) {
        let frame = Request::Fetch(GroupId(3), index, term, or_snapshot).encode(7).into_bytes();
        let Ok((7, Request::Fetch(GroupId(3), i, t, s))) = Request::decode(Frame::whole(frame.clone())) else {
            panic!("not a fetch")
        };
        prop_assert_eq!((i, t, s), (index, term, or_snapshot));
        let older = Request::decode(Frame::whole(frame.slice(..frame.len() - 1)));
        prop_assert!(matches!(older, Ok((7, Request::Fetch(_, _, _, false)))));
    }

    #[test]
    fn the_answer_to_a_ping_is_readable_by_versions_that_know_less_of_it(
        number: u64, now: u64, disk_full: bool, block: u64,
    ) {
        let answer = PingAnswer { now: UnixMillis(now), disk_full, durable_block: Some(block) };
        let read = |frame: Bytes| match Reply::decode(frame) {
            Ok((read, Reply::Alive(answer))) if read == number => answer,
            other => panic!("no answer to a ping: {other:?}"),
        };
        let frame = Reply::Alive(answer).encode(number).into_bytes();
        prop_assert_eq!(read(frame.clone()), answer);
        let without_block = frame.slice(..frame.len() - 8);
        prop_assert_eq!(read(without_block.clone()), PingAnswer { durable_block: None, ..answer });
        let time_only = without_block.slice(..without_block.len() - 1);
        prop_assert_eq!(read(time_only), PingAnswer { durable_block: None, disk_full: false, ..answer });
        let yes = Reply::Yes.encode(number).into_bytes();
        prop_assert!(frame.starts_with(&yes));
        prop_assert!(matches!(Reply::decode(yes), Ok((_, Reply::Yes))));
    }

    #[test]
    fn a_checkup_extends_a_ping_and_its_answer_reads_back(reached: Vec<u64>, now: Option<u64>, block: Option<u64>) {
        let request = Request::Checkup { padding: 9 }.encode(7).into_bytes();
        prop_assert!(request.starts_with(&Request::Ping.encode(7).into_bytes()));
        let Ok((7, Request::Checkup { padding: 9 })) = Request::decode(Frame::whole(request)) else { panic!("not a checkup") };
        let condition = Arc::new(Condition { reached, ..Condition::default() });
        let answer = now.map(|now| PingAnswer { now: UnixMillis(now), disk_full: true, durable_block: block });
        let frame = Reply::Checkup(condition.clone(), answer).encode(7).into_bytes();
        let Ok((7, Reply::Checkup(read, read_answer))) = Reply::decode(frame) else { panic!("not a checkup") };
        prop_assert_eq!((read, read_answer), (condition, answer));
    }

    #[test]
    fn an_append_behind_the_last_index_is_no_append(below in 0u64..4, count in 1usize..6) {
        let append = AppendEntriesRequest {
            vote: Vote::new_committed(3, 1),
            prev_log_id: Some(log_id(2, 7)),
            entries: (8..8 + count as u64).map(|index| Entry::new(log_id(3, index), EntryPayload::Blank)).collect(),
            leader_commit: None,
        };
        let mut frame = Request::Append(GroupId(1), append).encode(9).into_bytes().to_vec();
        let at = frame.windows(8).rposition(|bytes| bytes == 7u64.to_le_bytes()).unwrap();
        frame[at..at + 8].copy_from_slice(&(u64::MAX - below).to_le_bytes());
        let read = Request::decode(Frame::whole(frame.into()));
        prop_assert_eq!(read.is_ok(), below as usize > count);
    }

    #[test]
    fn a_vote_request_keeps_its_released_encoding(is_transfer: bool, witnessed: bool) {
        let leadership_transfer_from = is_transfer.then_some(Vote::new_committed(4, 1));
        let request = VoteRequest { vote: Vote::new(5, 2), last_log_id: None, leadership_transfer_from };
        let mut encoded = BytesMut::new();
        put_vote_request(&mut encoded, &request, witnessed);
        let flags = u8::from(is_transfer) + 2 * u8::from(witnessed);
        prop_assert_eq!(&encoded[..], [5, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0, flags]);
        let (read, read_witnessed) = get_vote_request(&mut encoded.freeze()).unwrap();
        prop_assert_eq!((read.leadership_transfer_from.is_some(), read_witnessed), (is_transfer, witnessed));
    }

    #[test]
    fn arbitrary_frames_never_panic(bytes: Vec<u8>) {
        let _ = Request::decode(Frame::whole(bytes.clone().into()));
        let _ = Reply::decode(bytes.into());
    }
}

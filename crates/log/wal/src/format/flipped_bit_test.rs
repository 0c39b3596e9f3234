//! Flips every bit of every header of the log. Each flip counts as damage, and never as a format of another release.

use bytes::Bytes;
use thalweg_types::GroupId;

use super::block::{BlockHeader, put_frame_header, take_frame};
use super::fence_slot::FenceSlot;
use super::segment_header::{BadSegmentHeader, SegmentHeader};
use crate::record::{RecordKind, WalRecord};

const IDENTITY: u64 = 3;
const SEGMENT: u64 = 5;

fn assert_every_flip(intact: &[u8], is_damaged: impl Fn(&[u8]) -> bool) {
    assert!(!is_damaged(intact));
    for bit in 0..intact.len() * 8 {
        let mut flipped = intact.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(is_damaged(&flipped), "bit {bit}");
    }
}

#[test]
fn every_flipped_bit_of_a_segment_header_is_detected() {
    let header =
        SegmentHeader { identity: IDENTITY, segment: SEGMENT, first_lsn: 9, prev_segment: 4, prev_lsn: 8, prev_crc: 7 };
    assert_every_flip(&header.encode().0, |bytes| {
        SegmentHeader::decode(bytes, IDENTITY, SEGMENT) == Err(BadSegmentHeader::Corrupt)
    });
}

#[test]
fn every_flipped_bit_of_a_block_header_is_detected() {
    let header = BlockHeader {
        identity: IDENTITY,
        segment: SEGMENT,
        lsn: 9,
        durable_lsn: 8,
        len: 500,
        count: 1,
        prev_crc: 7,
        frames_crc: 6,
    };
    assert_every_flip(&header.encode().0, |bytes| BlockHeader::decode(bytes, IDENTITY, SEGMENT).is_none());
}

#[test]
fn every_flipped_bit_of_a_frame_is_detected() {
    for kind in (0..=u8::MAX).filter_map(RecordKind::from_byte) {
        let record = WalRecord { group: GroupId(1), kind, index: 2, term: 3, head: "head".into(), body: "TWB1".into() };
        let mut frame = Vec::new();
        put_frame_header(&mut frame, &record, SEGMENT);
        frame.extend_from_slice(&[record.head, record.body].concat());
        assert_every_flip(&frame, |bytes| take_frame(&Bytes::copy_from_slice(bytes), SEGMENT).is_err());
    }
}

#[test]
fn every_flipped_bit_of_a_fence_slot_is_detected() {
    let slot = FenceSlot { durable_lsn: 9, segment: SEGMENT, ..FenceSlot::default() };
    assert_every_flip(&slot.encode(IDENTITY), |bytes| matches!(FenceSlot::decode(bytes, IDENTITY), Ok(None)));
}

//! The hashes by which replicas compare their states. Pure.
//!
//! Holds: each part is hashed in its stored format, which no later release changes, and not in the format of a checkpoint,
//! which depends on the node's view of the feature level.

use bytes::{BufMut, BytesMut};
use thalweg_raft::{Digest, hash_of_part};

use super::ReplicatedState;
use super::codec::{put_bases, put_expired, put_facts, put_hiding, put_option, put_producers, put_seal, put_tiered};
use crate::agreement::Agreement;
use crate::{cursor, queue};

/// The part that differs if some replicas have been rewound and others have not.
pub(crate) const STANDING_PART: &str = "standing";

impl ReplicatedState {
    /// A hash of each part of the state; `None` while the state is ahead of the log.
    pub(crate) fn digest(&self) -> Option<Digest> {
        // Every field is named, so that a new one cannot be left out.
        let ReplicatedState {
            trim,
            last,
            sealed,
            rejected_entries,
            producers,
            expired,
            placement,
            cursors,
            queues,
            tiered,
            hiding,
            generation,
            producers_until,
            partitions,
            start_offsets,
            first_extended,
            has_large_headers,
            bases,
            key_fences,
            agreement,
            inherited: None,
        } = self
        else {
            return None;
        };
        let part = |name: &str, put: &dyn Fn(&mut BytesMut)| {
            let mut encoded = BytesMut::new();
            put(&mut encoded);
            (name.to_owned(), hash_of_part(&encoded))
        };
        Some(Digest::from([
            part("records", &|to| {
                put_option(to, *last, put_facts);
                put_option(to, *sealed, put_seal);
                rejected_entries.iter().for_each(|index| to.put_u64_le(*index));
            }),
            part("trim point", &|to| put_option(to, *trim, put_facts)),
            part("producers", &|to| {
                put_expired(to, expired);
                put_producers(to, producers, true);
                put_option(to, *producers_until, BytesMut::put_u64_le);
            }),
            part("placement", &|to| to.put_u64_le(*placement)),
            part("reader positions", &|to| cursor::codec::put_all(to, cursors)),
            part("queues", &|to| queue::codec::put_table(to, queues)),
            part("tiering", &|to| {
                put_option(to, *tiered, put_tiered);
                put_option(to, *hiding, put_hiding);
                to.put_u32_le(*generation);
            }),
            part("offsets", &|to| {
                partitions.encode(to);
                start_offsets.encode(to);
            }),
            part("batch formats", &|to| {
                put_option(to, *first_extended, BytesMut::put_u64_le);
                to.put_u8(u8::from(*has_large_headers));
            }),
            part("compaction", &|to| put_bases(to, bases)),
            part("encryption", &|to| key_fences.encode(to)),
            part(STANDING_PART, &|to| to.put_u8(agreement.standing as u8)),
            part("findings", &|to| Agreement { standing: Default::default(), ..agreement.clone() }.encode(to)),
        ]))
    }
}

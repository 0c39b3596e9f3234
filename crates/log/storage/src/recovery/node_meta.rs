//! The metadata of the node in the record store, and its format. It shows whether log and record store
//! belong together.
//!
//! ```text
//! version u8 │ flags u8 │ commit number u64 │ durable LSN u64
//!            │ version 2, after damage: fences unknown below u64 │ damage mark u64     (little endian)
//! ```
//! While no damage was ever found, the version is 1, so that older builds can read it. The flag of version 1 is
//! set by an older build that found damage. Another flag says that no gap was found, only a proof was missing; older
//! builds ignore it.
//!
//! Holds: it is saved with every commit. The log's fence file contains the number of a commit before segments
//! are released because of that commit, and a commit contains a block number of the log that was durable
//! before. So a store that is lost or restored from a copy is behind the fence file, and a log that is lost or
//! restored is behind the store.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thalweg_types::GroupId;

use crate::Fence;

const VERSION: u8 = 1;
const VERSION_DAMAGED: u8 = 2;
const FENCES_UNKNOWN: u8 = 1;
const IN_DOUBT: u8 = 2;

/// The error for metadata of a later format.
pub(crate) const UNKNOWN_VERSION: &str =
    "unsupported format version: the data was written by a newer release, so start that release again";

/// More than the terms of a group rise between two starts that find damage.
const MARK_STEP: u64 = 1 << 20;

/// No group's id is below this.
pub(crate) const NO_GROUP: GroupId = GroupId(0);
/// Every group's id is below this.
pub(crate) const EVERY_GROUP: GroupId = GroupId(u64::MAX);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeMeta {
    /// Counts commits.
    pub(crate) commit: u64,
    /// A block of the write-ahead log that was durable before the commit.
    pub(crate) durable_lsn: u64,
    /// Groups with lower ids may have been lost without a trace, see [`crate::NodeLog::fences_unknown_below`].
    pub(crate) fences_unknown_below: GroupId,
    /// How these groups are fenced.
    pub(crate) unknown_fence: Fence,
    /// The mark of the last start that found damage, see [`crate::Options::damage_mark`].
    pub(crate) damage_mark: u64,
}

impl Default for NodeMeta {
    fn default() -> NodeMeta {
        NodeMeta {
            commit: 0,
            durable_lsn: 0,
            fences_unknown_below: NO_GROUP,
            unknown_fence: Fence::None,
            damage_mark: 0,
        }
    }
}

impl NodeMeta {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::new();
        let damaged = self.fences_unknown_below != NO_GROUP;
        bytes.put_u8(if damaged { VERSION_DAMAGED } else { VERSION });
        let in_doubt = if self.unknown_fence == Fence::InDoubt { IN_DOUBT } else { 0 };
        bytes.put_u8(if damaged { FENCES_UNKNOWN | in_doubt } else { 0 });
        bytes.put_u64_le(self.commit);
        bytes.put_u64_le(self.durable_lsn);
        if damaged {
            bytes.put_u64_le(self.fences_unknown_below.0);
            bytes.put_u64_le(self.damage_mark);
        }
        bytes.freeze()
    }

    pub(crate) fn decode(mut bytes: Bytes) -> Result<NodeMeta, &'static str> {
        let length = match bytes.try_get_u8() {
            Ok(VERSION) => 17,
            Ok(VERSION_DAMAGED) => 33,
            _ => return Err(UNKNOWN_VERSION),
        };
        if bytes.len() != length {
            return Err("wrong length");
        }
        let flags = bytes.get_u8();
        let fences_unknown = flags & FENCES_UNKNOWN != 0;
        let (commit, durable_lsn) = (bytes.get_u64_le(), bytes.get_u64_le());
        let below = bytes.try_get_u64_le().map_or(EVERY_GROUP, GroupId);
        let damage_mark = bytes.try_get_u64_le().unwrap_or(0);
        Ok(NodeMeta {
            commit,
            durable_lsn,
            fences_unknown_below: if fences_unknown { below } else { NO_GROUP },
            unknown_fence: match (fences_unknown, flags & IN_DOUBT != 0) {
                (false, _) => Fence::None,
                (true, true) => Fence::InDoubt,
                (true, false) => Fence::Gap,
            },
            damage_mark,
        })
    }

    /// The mark to save when a start with the mark `given` finds damage. A mark is a time, and the clock may have
    /// gone back since the last damage. Terms voted for since then are only a little above the last mark.
    pub(crate) fn mark_after(&self, given: u64) -> u64 {
        let earlier = self.damage_mark;
        if earlier == 0 || given > earlier { given } else { earlier.saturating_add(MARK_STEP) }
    }

    /// Why log and store do not belong together; none if they do.
    pub(crate) fn mismatch(&self, log_relies_on: u64, log_durable_lsn: u64) -> Option<String> {
        if self.commit < log_relies_on {
            let commit = self.commit;
            return Some(format!(
                "the record store is at commit {commit}, but the log requires commit {log_relies_on}"
            ));
        }
        if log_durable_lsn < self.durable_lsn {
            let lsn = self.durable_lsn;
            return Some(format!(
                "the log ends at block {log_durable_lsn}, but the record store has recorded block {lsn}"
            ));
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_reads_back_and_nothing_else_does() {
        for fences_unknown_below in [NO_GROUP, GroupId(1), GroupId(40), EVERY_GROUP] {
            let damage_mark = if fences_unknown_below == NO_GROUP { 0 } else { 1 << 50 };
            let fences =
                if fences_unknown_below == NO_GROUP { vec![Fence::None] } else { vec![Fence::InDoubt, Fence::Gap] };
            for unknown_fence in fences {
                let meta =
                    NodeMeta { commit: 7, durable_lsn: u64::MAX, fences_unknown_below, unknown_fence, damage_mark };
                let bytes = meta.encode();
                assert_eq!(NodeMeta::decode(bytes.clone()), Ok(meta));
                assert!(NodeMeta::decode(bytes.slice(..bytes.len() - 1)).is_err());
            }
        }
        assert!(NodeMeta::decode(Bytes::new()).is_err());
    }
}

//! A frame with its track and its time: a simple block, or a group with one block.

use crate::MatroskaError::{self, Invalid};
use crate::ebml::{self, Element, id};

const KEY_FLAG: u8 = 0x80;
const LACING_FLAGS: u8 = 0x06;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Block<'a> {
    pub(crate) track: u64,
    /// From the timestamp of its cluster.
    offset: i16,
    pub(crate) is_key: bool,
    /// Whether `frame` has several frames.
    pub(crate) is_laced: bool,
    pub(crate) frame: &'a [u8],
    pub(crate) whole: &'a [u8],
    /// Where `offset` is in `whole`.
    offset_at: usize,
}

impl<'a> Block<'a> {
    pub(crate) fn read(Element { id, whole, body: outer }: Element<'a>) -> Result<Block<'a>, MatroskaError> {
        let short = Invalid("a block is too short");
        let is_group = id == id::BLOCK_GROUP;
        let body = if is_group { ebml::child(outer, id::BLOCK)?.ok_or(short)? } else { outer };
        let (track, track_len) = ebml::variable(body)?.ok_or(short)?;
        let (&[high, low, flags], frame) = body[track_len..].split_first_chunk().ok_or(short)?;
        Ok(Block {
            track,
            offset: i16::from_be_bytes([high, low]),
            is_key: if is_group { ebml::child(outer, id::REFERENCE)?.is_none() } else { flags & KEY_FLAG != 0 },
            is_laced: flags & LACING_FLAGS != 0,
            frame,
            whole,
            offset_at: body.as_ptr().addr() - whole.as_ptr().addr() + track_len,
        })
    }

    pub(crate) fn timestamp(&self, cluster: i64) -> i64 {
        cluster.saturating_add(self.offset.into())
    }

    /// Appends it to a cluster in which it has this offset.
    pub(crate) fn write(&self, offset: i16, cluster: &mut Vec<u8>) {
        let at = cluster.len() + self.offset_at;
        cluster.extend(self.whole);
        cluster[at..at + 2].copy_from_slice(&offset.to_be_bytes());
    }
}

//! A frame with its track and its time: a simple block, or a group with one block.

use crate::MatroskaError::{self, Invalid};
use crate::ebml::{self, Element, id};

const KEY_FLAG: u8 = 0x80;
const LACING_FLAGS: u8 = 0x06;
const XIPH_LACING: u8 = 0x02;
const FIXED_LACING: u8 = 0x04;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Block<'a> {
    pub(crate) track: u64,
    /// From the timestamp of its cluster.
    offset: i16,
    pub(crate) is_key: bool,
    /// How several frames are packed into `frame`; 0 for a single frame.
    lacing: u8,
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
            lacing: flags & LACING_FLAGS,
            frame,
            whole,
            offset_at: body.as_ptr().addr() - whole.as_ptr().addr() + track_len,
        })
    }

    pub(crate) fn timestamp(&self, cluster: i64) -> i64 {
        cluster.saturating_add(self.offset.into())
    }

    /// Its frames, of which mkvmerge packs eight into each block of audio. `None` if their sizes are invalid.
    pub(crate) fn frames(&self) -> Option<Vec<&'a [u8]>> {
        if self.lacing == 0 {
            return Some(vec![self.frame]);
        }
        let (&further, mut rest) = self.frame.split_first()?;
        let mut sizes: Vec<usize> = Vec::new();
        for _ in 0..further {
            let (size, len) = match self.lacing {
                FIXED_LACING => (rest.len() / (usize::from(further) + 1), 0),
                XIPH_LACING => {
                    let last = rest.iter().position(|byte| *byte != u8::MAX)?;
                    (last * usize::from(u8::MAX) + usize::from(rest[last]), last + 1)
                }
                _ => {
                    // Each size after the first is a signed difference.
                    let (number, len) = ebml::variable(rest).ok()??;
                    let base = sizes.last().map_or(0, |last| *last as i64 + 1 - (1_i64 << (7 * len - 1)));
                    (usize::try_from(base.checked_add_unsigned(number)?).ok()?, len)
                }
            };
            sizes.push(size);
            rest = &rest[len..];
        }
        let mut frames = sizes.into_iter().map(|size| rest.split_off(..size)).collect::<Option<Vec<_>>>()?;
        frames.push(rest);
        Some(frames)
    }

    /// Appends it to a cluster in which it has this offset.
    pub(crate) fn write(&self, offset: i16, cluster: &mut Vec<u8>) {
        let at = cluster.len() + self.offset_at;
        cluster.extend(self.whole);
        cluster[at..at + 2].copy_from_slice(&offset.to_be_bytes());
    }
}

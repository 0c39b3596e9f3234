//! Elements of EBML: an id, a size and a body.

use crate::MatroskaError::{self, Invalid};

/// The ids of Matroska, with their marker bits.
pub(crate) mod id {
    pub(crate) const EBML: u32 = 0x1A45_DFA3;
    pub(crate) const SEGMENT: u32 = 0x1853_8067;
    pub(crate) const SEEK_HEAD: u32 = 0x114D_9B74;
    pub(crate) const INFO: u32 = 0x1549_A966;
    pub(crate) const TRACKS: u32 = 0x1654_AE6B;
    pub(crate) const CLUSTER: u32 = 0x1F43_B675;
    pub(crate) const CUES: u32 = 0x1C53_BB6B;
    pub(crate) const ATTACHMENTS: u32 = 0x1941_A469;
    pub(crate) const CHAPTERS: u32 = 0x1043_A770;
    pub(crate) const TAGS: u32 = 0x1254_C367;
    pub(crate) const VOID: u32 = 0xEC;
    pub(crate) const CRC: u32 = 0xBF;
    pub(crate) const SCALE: u32 = 0x2A_D7B1;
    pub(crate) const DURATION: u32 = 0x4489;
    pub(crate) const TRACK: u32 = 0xAE;
    pub(crate) const TRACK_NUMBER: u32 = 0xD7;
    pub(crate) const TRACK_TYPE: u32 = 0x83;
    pub(crate) const FRAME_DURATION: u32 = 0x23_E383;
    pub(crate) const CODEC: u32 = 0x86;
    pub(crate) const CODEC_PRIVATE: u32 = 0x63A2;
    pub(crate) const ENCODINGS: u32 = 0x6D80;
    pub(crate) const VIDEO: u32 = 0xE0;
    pub(crate) const WIDTH: u32 = 0xB0;
    pub(crate) const HEIGHT: u32 = 0xBA;
    pub(crate) const DISPLAY_WIDTH: u32 = 0x54B0;
    pub(crate) const DISPLAY_HEIGHT: u32 = 0x54BA;
    pub(crate) const CROPS: [u32; 4] = [0x54AA, 0x54BB, 0x54CC, 0x54DD];
    pub(crate) const PROJECTION: u32 = 0x7670;
    pub(crate) const ROLL: u32 = 0x7675;
    pub(crate) const AUDIO: u32 = 0xE1;
    pub(crate) const RATE: u32 = 0xB5;
    pub(crate) const CHANNELS: u32 = 0x9F;
    pub(crate) const TIMESTAMP: u32 = 0xE7;
    pub(crate) const POSITION: u32 = 0xA7;
    pub(crate) const PREVIOUS_SIZE: u32 = 0xAB;
    pub(crate) const SILENT_TRACKS: u32 = 0x5854;
    pub(crate) const SIMPLE_BLOCK: u32 = 0xA3;
    pub(crate) const BLOCK_GROUP: u32 = 0xA0;
    pub(crate) const BLOCK: u32 = 0xA1;
    pub(crate) const REFERENCE: u32 = 0xFB;
    pub(crate) const TAG: u32 = 0x7373;
    pub(crate) const SIMPLE_TAG: u32 = 0x67C8;
    pub(crate) const TAG_NAME: u32 = 0x45A3;
    pub(crate) const TAG_TEXT: u32 = 0x4487;
}

/// The size of an element that ends where the next one of its level begins.
pub(crate) const UNKNOWN_SIZE: u8 = 0xFF;

/// What stands before a body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Head {
    pub(crate) id: u32,
    pub(crate) size: Option<u64>,
    /// The bytes of the head itself.
    pub(crate) len: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Element<'a> {
    pub(crate) id: u32,
    pub(crate) whole: &'a [u8],
    pub(crate) body: &'a [u8],
}

/// A number of variable length without its marker bit, and that length. `None` if bytes are missing.
pub(crate) fn variable(bytes: &[u8]) -> Result<Option<(u64, usize)>, MatroskaError> {
    let Some(first) = bytes.first() else { return Ok(None) };
    let len = first.leading_zeros() as usize + 1;
    if len > 8 {
        return Err(Invalid("an element ID or size begins with a zero byte"));
    }
    bytes.get(..len).map(|digits| Ok((unsigned(digits)? ^ (1 << (7 * len)), len))).transpose()
}

pub(crate) fn unsigned(body: &[u8]) -> Result<u64, MatroskaError> {
    if body.len() > 8 {
        return Err(Invalid("an integer is longer than eight bytes"));
    }
    Ok(body.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

impl Head {
    /// `None` if bytes are missing.
    pub(crate) fn read(bytes: &[u8]) -> Result<Option<Head>, MatroskaError> {
        let Some((_, id_len)) = variable(bytes)? else { return Ok(None) };
        let id =
            unsigned(&bytes[..id_len])?.try_into().map_err(|_| Invalid("an element ID is longer than four bytes"))?;
        let Some((size, size_len)) = variable(&bytes[id_len..])? else { return Ok(None) };
        Ok(Some(Head { id, size: (size + 1 != 1 << (7 * size_len)).then_some(size), len: id_len + size_len }))
    }
}

impl<'a> Element<'a> {
    /// The element at the beginning of these bytes.
    pub(crate) fn read(bytes: &'a [u8]) -> Result<Element<'a>, MatroskaError> {
        let element = |head: Head| {
            let whole = bytes.get(..usize::try_from(head.size? + head.len as u64).ok()?)?;
            Some(Element { id: head.id, whole, body: &whole[head.len..] })
        };
        Head::read(bytes)?.and_then(element).ok_or(Invalid("an element is larger than its parent"))
    }
}

/// The elements of a body. An error is the last item.
pub(crate) fn children(mut body: &[u8]) -> impl Iterator<Item = Result<Element<'_>, MatroskaError>> {
    std::iter::from_fn(move || {
        let element = (!body.is_empty()).then(|| Element::read(body))?;
        body = &body[element.map_or(body.len(), |element| element.whole.len())..];
        Some(element)
    })
}

/// The body of the first child with this id.
pub(crate) fn child(body: &[u8], id: u32) -> Result<Option<&[u8]>, MatroskaError> {
    let found = children(body).find(|element| !element.is_ok_and(|element| element.id != id));
    Ok(found.transpose()?.map(|element| element.body))
}

pub(crate) fn number(body: &[u8], id: u32) -> Result<Option<u64>, MatroskaError> {
    child(body, id)?.map(unsigned).transpose()
}

/// A size below 2^28 - 1.
pub(crate) fn size(bytes: usize) -> [u8; 4] {
    (bytes as u32 | 1 << 28).to_be_bytes()
}

pub(crate) fn element(id: u32, body: &[u8]) -> Vec<u8> {
    [&id.to_be_bytes()[id.leading_zeros() as usize / 8..], &size(body.len()), body].concat()
}

/// A body without its checksum, its padding and the children with these ids.
pub(crate) fn without(body: &[u8], ids: &[u32]) -> Result<Vec<u8>, MatroskaError> {
    let mut kept = Vec::new();
    for child in children(body) {
        let child = child?;
        if !matches!(child.id, id::CRC | id::VOID) && !ids.contains(&child.id) {
            kept.extend(child.whole);
        }
    }
    Ok(kept)
}

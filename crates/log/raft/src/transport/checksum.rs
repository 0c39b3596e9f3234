//! The checksums of each frame: `inverted length u32 │ CRC-32C u32 │ the frame`.
//!
//! TCP's own checksum is weak, and does not cover what a proxy or a network card does to the bytes. A follower would store
//! a changed entry under a valid checksum of its log, and later pass it on as a leader. The length is checked first, because
//! a reader would wait for ever for the end of a frame that seems longer than it is. The CRC precedes the frame, because a few
//! bytes after a large entry would cost another write and another packet.
//!
//! Holds: the frames of a stream have checksums in both directions if its request and its response have [`HEADER`]. Earlier
//! releases neither send nor repeat that header.

use crc_fast::{CrcAlgorithm, Digest};
use http::{HeaderMap, HeaderValue};

use super::Frame;

const HEADER: &str = "thalweg-frame-checksum";
const ALGORITHM: &str = "crc32c";
pub(super) const CHECKSUM_BYTES: usize = 4;

/// Offers checksums in a request, or accepts them in a response.
pub(crate) fn announce(headers: &mut HeaderMap) {
    headers.insert(HEADER, HeaderValue::from_static(ALGORITHM));
}

pub(crate) fn is_announced(headers: &HeaderMap) -> bool {
    headers.get(HEADER).is_some_and(|value| value == ALGORITHM)
}

/// The frame with its checksums.
pub(crate) fn add(mut frame: Frame) -> Frame {
    let length = (2 * CHECKSUM_BYTES + frame.byte_count()) as u32;
    frame.parts.insert(0, [(!length).to_be_bytes(), checksum_of(&frame)].concat().into());
    frame
}

/// Takes the bytes after the inverted length, and returns the frame without its CRC; `None` if the two do not match.
pub(super) fn verify(mut frame: Frame) -> Option<Frame> {
    let sent = frame.take(CHECKSUM_BYTES)?;
    // The decoder would join all parts if the first one were empty.
    frame.parts.retain(|part| !part.is_empty());
    (checksum_of(&frame) == *sent).then_some(frame)
}

fn checksum_of(frame: &Frame) -> [u8; CHECKSUM_BYTES] {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    frame.parts.iter().for_each(|part| digest.update(part));
    (digest.finalize() as u32).to_le_bytes()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_frame_passes_however_it_is_cut_and_no_changed_bit_does(
            parts: Vec<Vec<u8>>, cut in 1usize..50, at: prop::sample::Index, bit in 0u8..8,
        ) {
            let mut sent = add(Frame { parts: parts.iter().cloned().map(Bytes::from).collect() }).into_bytes()[CHECKSUM_BYTES..].to_vec();
            let received = |bytes: &[u8]| verify(Frame { parts: bytes.chunks(cut).map(Bytes::copy_from_slice).collect() });
            prop_assert_eq!(received(&sent).map(Frame::into_bytes), Some(parts.concat().into()));
            prop_assert!(received(&sent[..3]).is_none());
            let at = at.index(sent.len());
            sent[at] ^= 1 << bit;
            prop_assert!(received(&sent).is_none());
        }
    }
}

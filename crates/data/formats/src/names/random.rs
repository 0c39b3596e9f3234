//! Texts that look random, computed from a number.

const LETTERS: &[u8; 62] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
const LENGTH: usize = 11;

/// Eleven letters and digits. Each `place` in a name has others.
pub(super) fn text(random: u64, place: u64) -> String {
    let mut number = scatter(random, place);
    let letter = |_| {
        let letter = LETTERS[(number % 62) as usize];
        number /= 62;
        char::from(letter)
    };
    (0..LENGTH).map(letter).collect()
}

/// A UUID, marked as a random one.
pub(super) fn uuid(random: u64) -> String {
    let (high, low) = (scatter(random, u64::MAX), scatter(random, u64::MAX - 1));
    let (high, low) = (high & !0xf000 | 0x4000, low & (u64::MAX >> 2) | 1 << 63);
    format!(
        "{:08x}-{:04x}-{:04x}-{:04x}-{:012x}",
        high >> 32,
        high >> 16 & 0xffff,
        high & 0xffff,
        low >> 48,
        low & 0xffff_ffff_ffff
    )
}

/// The generator SplitMix64, `place` steps on. Numbers that follow each other give results without a pattern.
fn scatter(random: u64, place: u64) -> u64 {
    let state = random.wrapping_add(place.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let mixed = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

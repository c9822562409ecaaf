//! Bech32 (BIP 173), the text encoding of `age` encryption keys. It has a type prefix and a checksum that detects
//! typing errors.

const CHARSET: &[u8; 32] = b"qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const GENERATOR: [u32; 5] = [0x3b6a_57b2, 0x2650_8e6d, 0x1ea1_19fa, 0x3d42_33dd, 0x2a14_62b3];
/// The length of a Bech32 checksum, in characters.
const CHECKSUM_LEN: usize = 6;

pub(super) fn encode(prefix: &str, bytes: &[u8; 32]) -> String {
    let mut fives = regroup(bytes, 8, 5);
    let check = polymod(prefix, fives.iter().copied().chain([0; CHECKSUM_LEN])) ^ 1;
    fives.extend((0..CHECKSUM_LEN).rev().map(|at| ((check >> (5 * at)) & 31) as u8));
    let letters = fives.iter().map(|five| char::from(CHARSET[usize::from(*five)]));
    format!("{prefix}1{}", letters.collect::<String>())
}

/// Decodes a 32-byte key from Bech32 text. Returns `None` if the text is mistyped or is not a key with this prefix.
pub(super) fn decode(prefix: &str, text: &str) -> Option<[u8; 32]> {
    let digits = text.strip_prefix(prefix)?.strip_prefix('1')?;
    let five = |letter| CHARSET.iter().position(|known| *known == letter).map(|at| at as u8);
    let fives: Vec<u8> = digits.bytes().map(five).collect::<Option<_>>()?;
    (polymod(prefix, fives.iter().copied()) == 1).then_some(())?;
    let bytes = regroup(fives.get(..fives.len().checked_sub(CHECKSUM_LEN)?)?, 5, 8);
    // Re-encode the key to check that the padding bits of the last character are zero.
    let key = bytes.get(..32)?.try_into().ok()?;
    (encode(prefix, &key) == text).then_some(key)
}

/// Regroups bits from groups of `from` into groups of `to`, padding the last group with zeros.
fn regroup(groups: &[u8], from: u32, to: u32) -> Vec<u8> {
    let (mut bits, mut count, mut out) = (0_u32, 0, Vec::new());
    for group in groups {
        bits = ((bits << from) | u32::from(*group)) & 0xffff;
        count += from;
        while count >= to {
            count -= to;
            out.push(((bits >> count) & ((1 << to) - 1)) as u8);
        }
    }
    if count > 0 {
        out.push(((bits << (to - count)) & ((1 << to) - 1)) as u8);
    }
    out
}

fn polymod(prefix: &str, fives: impl Iterator<Item = u8>) -> u32 {
    let high = prefix.bytes().map(|byte| byte >> 5);
    let low = prefix.bytes().map(|byte| byte & 31);
    high.chain([0]).chain(low).chain(fives).fold(1, |rest: u32, five| {
        let shifted = ((rest & 0x01ff_ffff) << 5) ^ u32::from(five);
        let taken = GENERATOR
            .iter()
            .enumerate()
            .filter(|(bit, _)| (rest >> (25 + bit)) & 1 == 1);
        taken.fold(shifted, |rest, (_, generator)| rest ^ generator)
    })
}

//! Fuzz targets for the log's stored records.

use super::high_water_mark::HighWaterMark;
use super::record::{Record, Vote, decode_link, encode_link, seal};
use crate::fuzz::round_trip;

/// Fuzzes the record decoders. The first byte selects the kind of record, and whether a valid checksum is appended to
/// the input, because random input would never pass the checksum.
pub(crate) fn records(bytes: &[u8]) {
    let Some((choice, rest)) = bytes.split_first() else {
        return;
    };
    let sealed = seal(rest.to_vec());
    let input = if choice & 0x80 == 0 { rest } else { &sealed };
    match choice & 3 {
        0 => round_trip(
            input,
            |bytes| Record::decode(17, bytes),
            |record| {
                let mut out = Vec::new();
                record.encode_into(&mut out);
                Ok(out)
            },
        ),
        1 => round_trip(input, decode_link, |link| Ok(encode_link(link))),
        2 => round_trip(input, Vote::decode, |vote| Ok(vote.encode())),
        _ => round_trip(input, HighWaterMark::decode, |mark| Ok(mark.encode())),
    }
}

/// Returns seed inputs for fuzzing the log's record decoders: valid records, with and without their checksums.
#[cfg(test)]
pub(crate) fn seeds(entry: super::LogEntry) -> impl Iterator<Item = Vec<u8>> {
    let kind = |name: &str| {
        ["log-entry-1", "log-purged-1", "log-vote-1"]
            .iter()
            .position(|of| *of == name)
    };
    super::fixture::all(entry)
        .into_iter()
        .flat_map(move |(name, _, bytes, _)| {
            let choice = kind(name).unwrap_or(3) as u8;
            let body = &bytes[..bytes.len() - 4];
            [[&[choice], &bytes[..]].concat(), [&[choice | 0x80], body].concat()]
        })
}

//! Builds snapshot streams with valid checksums for the fuzzer.

#![allow(clippy::expect_used, reason = "the fuzzer detects panics")]

use std::io::{BufWriter, Write};

use super::{MAGIC, PartWriter};

/// Builds a snapshot stream from the fuzzer's input `parts`, in which each part has a tag byte, a length byte and a
/// body. The end part always gets the correct overall checksum as its body.
pub(in crate::state) fn stream(mut parts: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = PartWriter {
        out: BufWriter::new(&mut out),
        total: crc32fast::Hasher::new(),
    };
    writer.out.write_all(MAGIC).expect("memory");
    while let [tag, length, rest @ ..] = parts {
        let (body, after) = rest.split_at(usize::from(*length).min(rest.len()));
        let total = writer.total.clone().finalize().to_le_bytes();
        let body = if *tag == b'e' { &total[..] } else { body };
        writer.write(*tag, body).expect("memory");
        parts = after;
    }
    writer.out.flush().expect("memory");
    drop(writer);
    out
}

//! Zstandard compression of payloads. A payload is compressed before it is encrypted.

use std::io::{self, Read};

use bytes::Bytes;
use muster_proto::v1;

/// The maximum size of a decompressed payload, which is the same in all SDKs.
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// Compresses a payload if that makes it smaller. A payload that exceeds the workers' decompression limit is left
/// unchanged, so that the cluster rejects it as too large.
pub(crate) fn compress(payload: &mut v1::Payload) {
    if payload.encoding() != v1::Encoding::Zstd
        && payload.data.len() <= DECOMPRESSED_BYTES_MAX
        && let Ok(compressed) = zstd::bulk::compress(&payload.data, zstd::DEFAULT_COMPRESSION_LEVEL)
        && compressed.len() < payload.data.len()
    {
        payload.data = compressed.into();
        payload.set_encoding(v1::Encoding::Zstd);
    }
}

/// Decompresses one or more Zstandard frames.
pub(crate) fn decompress(data: &[u8]) -> io::Result<Bytes> {
    let mut plain = Vec::new();
    zstd::Decoder::with_buffer(data)?
        .take(DECOMPRESSED_BYTES_MAX as u64 + 1)
        .read_to_end(&mut plain)?;
    if plain.len() > DECOMPRESSED_BYTES_MAX {
        return Err(io::Error::other(format!(
            "larger than {DECOMPRESSED_BYTES_MAX} bytes after decompression"
        )));
    }
    Ok(plain.into())
}

/// Decompresses an already decrypted payload if it is compressed, which restores the bytes that the producer supplied.
#[cfg(feature = "worker")]
pub(crate) fn decode(data: Bytes, encoding: v1::Encoding) -> io::Result<Bytes> {
    match encoding {
        v1::Encoding::Unspecified => Ok(data),
        v1::Encoding::Zstd => decompress(&data),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compressed(data: Vec<u8>) -> v1::Payload {
        let mut payload = v1::Payload {
            data: data.into(),
            ..v1::Payload::default()
        };
        compress(&mut payload);
        payload
    }

    #[test]
    fn payload_is_compressed_once_and_only_if_it_shrinks() {
        let mut payload = compressed(vec![7; 1_000]);
        compress(&mut payload);
        assert_eq!(payload.encoding(), v1::Encoding::Zstd);
        assert_eq!(decompress(&payload.data).unwrap(), vec![7; 1_000]);
        assert_eq!(compressed(b"{}".to_vec()).encoding(), v1::Encoding::Unspecified);
    }

    #[test]
    fn corrupt_truncated_and_oversized_data_is_rejected() {
        let frame = compressed(vec![0; 1 << 20]).data;
        assert!(decompress(b"not zstd").is_err());
        assert!(decompress(&frame[..frame.len() - 1]).is_err());
        assert_eq!(decompress(&frame.repeat(64)).unwrap().len(), DECOMPRESSED_BYTES_MAX);
        let error = decompress(&frame.repeat(65)).unwrap_err();
        assert!(error.to_string().contains("larger than 67108864 bytes"), "{error}");
    }
}

//! The prefixes that mark encrypted data. They let a client without the key recognise the data and report which key it
//! needs.

/// Prefix of an encrypted payload's media type. It is followed by the key ID.
pub(crate) const PAYLOAD: &str = "application/vnd.muster.encrypted;key=";
/// Prefix of an encrypted result. It is followed by the key ID, a zero byte and the ciphertext.
pub(crate) const RESULT: &[u8] = b"\0encrypted;key=";
/// Prefix of encrypted text. It is followed by the key ID, `;` and the ciphertext in base64.
pub(crate) const TEXT: &str = "encrypted;key=";

/// Returns the key ID if the content type marks an encrypted payload.
pub(crate) fn payload_key(content_type: &str) -> Option<&str> {
    content_type.strip_prefix(PAYLOAD)
}

/// Returns the key ID and the ciphertext if the result is encrypted.
pub(crate) fn result(result: &[u8]) -> Option<(&str, &[u8])> {
    let rest = result.strip_prefix(RESULT)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let (key, content) = rest.split_at_checked(end)?;
    Some((std::str::from_utf8(key).ok()?, content.get(1..)?))
}

/// Returns the key ID and the base64 ciphertext if the text is encrypted.
pub(crate) fn text(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix(TEXT)?.split_once(';')
}

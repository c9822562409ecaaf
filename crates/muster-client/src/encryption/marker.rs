//! The prefixes that mark encrypted data. They let a client without the key recognise the data and report which key it
//! needs.

/// Media type of an encrypted payload, before the id of its key.
pub(crate) const PAYLOAD: &str = "application/vnd.muster.encrypted;key=";
/// Begin of an encrypted result. The id of its key and a 0 follow.
pub(crate) const RESULT: &[u8] = b"\0encrypted;key=";
/// Begin of an encrypted text. The id of its key, `;` and base64 follow.
pub(crate) const TEXT: &str = "encrypted;key=";

/// Key of an encrypted payload.
pub(crate) fn payload_key(content_type: &str) -> Option<&str> {
    content_type.strip_prefix(PAYLOAD)
}

/// Key and content of an encrypted result.
pub(crate) fn result(result: &[u8]) -> Option<(&str, &[u8])> {
    let rest = result.strip_prefix(RESULT)?;
    let end = rest.iter().position(|byte| *byte == 0)?;
    let (key, content) = rest.split_at_checked(end)?;
    Some((std::str::from_utf8(key).ok()?, content.get(1..)?))
}

/// Key and content of an encrypted text.
pub(crate) fn text(text: &str) -> Option<(&str, &str)> {
    text.strip_prefix(TEXT)?.split_once(';')
}

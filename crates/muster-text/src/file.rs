//! Reads text files in UTF-8, with or without a byte-order mark, or in UTF-16. Muster always writes UTF-8.

use std::borrow::Cow;
use std::fs::{self, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// The reason why a file's bytes cannot be decoded as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The file contains a byte that is invalid in UTF-8, for example because it uses a Windows code page.
    #[error(
        "line {line} contains the byte 0x{byte:02x}, which is not valid UTF-8; save the file as UTF-8, or convert it \
         from a Western code page with `iconv -f WINDOWS-1252 -t UTF-8`"
    )]
    NotUtf8 {
        /// The number of the line that contains the byte, starting at 1.
        line: usize,
        /// The first invalid byte.
        byte: u8,
    },
    /// The file starts like UTF-16, but is not valid UTF-16.
    #[error("it starts with a UTF-16 byte order mark, but is not valid UTF-16; save the file as UTF-8")]
    InvalidUtf16,
}

/// Reads a text file.
pub fn read(path: &Path) -> io::Result<String> {
    let bytes = fs::read(path)?;
    let text = decode(&bytes).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(text.into_owned())
}

/// Reads a text file that contains a secret. Fails if users other than its owner and group have access to it.
pub fn read_secret(path: &Path) -> io::Result<String> {
    if fs::metadata(path)?.permissions().mode() & 0o007 != 0 {
        let reason = format!(
            "it is accessible to all users of this machine; run chmod o-rwx {}",
            path.display()
        );
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
    }
    read(path)
}

/// The users who may read a file created by `write`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Only the file's owner. Used for secrets.
    Owner,
    /// Every user of the machine.
    All,
}

/// Writes a text file atomically, so concurrent readers see either the old or the new contents. Creates the parent
/// directory if necessary.
pub fn write(path: &Path, text: &str, readers: Readers) -> io::Result<()> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    let mut new = path.as_os_str().to_owned();
    new.push(".new");
    // A leftover temporary file may have different permissions.
    match fs::remove_file(&new) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let mode = match readers {
        Readers::Owner => 0o600,
        Readers::All => 0o644,
    };
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&new, path)
}

/// Decodes the contents of a text file and removes any byte-order mark.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    match bytes {
        [0xff, 0xfe, text @ ..] => utf16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf16(text, u16::from_be_bytes),
        // Detect UTF-16 without a byte-order mark. Hand-written files start with an ASCII character: a letter, a quote,
        // a bracket or whitespace.
        [b'\t'..=b'~', 0, ..] => utf16(bytes, u16::from_le_bytes),
        [0, b'\t'..=b'~', ..] => utf16(bytes, u16::from_be_bytes),
        _ => utf8(bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)),
    }
}

fn utf8(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    std::str::from_utf8(bytes).map(Cow::Borrowed).map_err(|error| {
        let (text, rest) = bytes.split_at(error.valid_up_to());
        DecodeError::NotUtf8 {
            line: text.split(|byte| *byte == b'\n').count(),
            byte: rest.first().copied().unwrap_or_default(),
        }
    })
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'static, str>, DecodeError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = char::decode_utf16(pairs.iter().copied().map(unit)).collect::<Result<String, _>>();
    match text {
        Ok(text) if rest.is_empty() => Ok(Cow::Owned(text)),
        _ => Err(DecodeError::InvalidUtf16),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "name = \"Zoë 👩\"\n";

    fn utf16_bytes(mark: &[u8], bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        let units = TEXT.encode_utf16().flat_map(bytes);
        mark.iter().copied().chain(units).collect()
    }

    #[test]
    fn utf8_and_utf16_decode_to_same_text() {
        let check = |bytes: &[u8]| assert_eq!(decode(bytes).as_deref(), Ok(TEXT), "{bytes:02x?}");
        check(TEXT.as_bytes());
        check(&[b"\xef\xbb\xbf", TEXT.as_bytes()].concat());
        for mark in [&b"\xff\xfe"[..], b""] {
            check(&utf16_bytes(mark, u16::to_le_bytes));
        }
        for mark in [&b"\xfe\xff"[..], b""] {
            check(&utf16_bytes(mark, u16::to_be_bytes));
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn invalid_encodings_are_rejected_with_line_number() {
        let error_message = |bytes: &[u8]| decode(bytes).unwrap_err().to_string();
        let error = error_message(b"a = 1\nb = \"Zo\xeb\"\n");
        assert!(error.starts_with("line 2 contains the byte 0xeb"), "{error}");
        assert!(error.contains("save the file as UTF-8"), "{error}");
        assert_eq!(decode(b"\xff\xfea\0b"), Err(DecodeError::InvalidUtf16));
        assert_eq!(
            decode(b"\xff\xfe\x00\xd8"),
            Err(DecodeError::InvalidUtf16),
            "half a pair"
        );
    }

    #[test]
    fn write_replaces_file_and_sets_permissions() {
        use std::os::unix::fs::PermissionsExt;
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("new/a.key");
        let mode = || fs::metadata(&path).unwrap().permissions().mode() & 0o777;
        write(&path, "one", Readers::All).unwrap();
        assert_eq!((read(&path).unwrap().as_str(), mode()), ("one", 0o644));
        fs::write(dir.path().join("new/a.key.new"), "left behind").unwrap();
        write(&path, "two", Readers::Owner).unwrap();
        assert_eq!((read(&path).unwrap().as_str(), mode()), ("two", 0o600));
    }

    #[test]
    fn read_decodes_file_and_reports_error_kinds() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.toml");
        fs::write(&path, utf16_bytes(b"\xff\xfe", u16::to_le_bytes)).unwrap();
        assert_eq!(read(&path).unwrap(), TEXT);
        fs::write(&path, b"Zo\xeb").unwrap();
        assert_eq!(read(&path).unwrap_err().kind(), io::ErrorKind::InvalidData);
        assert_eq!(
            read(&dir.path().join("none")).unwrap_err().kind(),
            io::ErrorKind::NotFound
        );
    }
}

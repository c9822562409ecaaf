//! Reading files that contain secrets, with a check of their permissions.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Reads a file, which must be accessible only to its owner and group. Errors include the path and, for unsafe
/// permissions, the command that fixes them.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let shown = path.display();
    let failed = |error: std::io::Error| format!("{shown}: {error}");
    let mut file = File::open(path).map_err(failed)?;
    if is_world_accessible(&file.metadata().map_err(failed)?) {
        return Err(format!("{shown} is accessible to all users; run chmod o-rwx {shown}"));
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(failed)?;
    Ok(utf8(&bytes))
}

/// Converts a text file to UTF-8 without a byte-order mark. Windows PowerShell writes redirected output as UTF-16.
pub(crate) fn utf8(text: &[u8]) -> Vec<u8> {
    let (units, unit): (_, fn([u8; 2]) -> u16) = match text {
        [0xff, 0xfe, units @ ..] => (units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] => (units, u16::from_be_bytes),
        _ => return text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text).to_vec(),
    };
    let units: Vec<u16> = units.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16_lossy(&units).into_bytes()
}

#[cfg(unix)]
fn is_world_accessible(metadata: &std::fs::Metadata) -> bool {
    use std::os::unix::fs::PermissionsExt;
    metadata.permissions().mode() & 0o007 != 0
}

#[cfg(not(unix))]
fn is_world_accessible(_: &std::fs::Metadata) -> bool {
    false
}

#[cfg(test)]
mod tests {
    #[test]
    fn byte_order_marks_and_utf_16_are_decoded() {
        for saved in [
            &b"key"[..],
            b"\xef\xbb\xbfkey",
            b"\xff\xfek\0e\0y\0",
            b"\xfe\xff\0k\0e\0y",
        ] {
            assert_eq!(super::utf8(saved), b"key");
        }
    }
}

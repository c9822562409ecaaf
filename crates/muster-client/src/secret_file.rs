//! Reading files that contain secrets, with a check of their permissions.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Reads a file that only its owner and group may read. An error names the file, and what helps.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let shown = path.display();
    let failed = |error: std::io::Error| format!("{shown}: {error}");
    let mut file = File::open(path).map_err(failed)?;
    if is_open_to_all(&file.metadata().map_err(failed)?) {
        return Err(format!(
            "everybody on this machine can read {shown}: chmod o-rwx {shown}"
        ));
    }
    let mut bytes = Vec::new();
    file.read_to_end(&mut bytes).map_err(failed)?;
    Ok(without_mark(&bytes).to_vec())
}

/// A text without the byte-order mark that some editors put before it.
pub(crate) fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

#[cfg(unix)]
fn is_open_to_all(metadata: &std::fs::Metadata) -> bool {
    use std::os::unix::fs::PermissionsExt;
    metadata.permissions().mode() & 0o007 != 0
}

#[cfg(not(unix))]
fn is_open_to_all(_: &std::fs::Metadata) -> bool {
    false
}

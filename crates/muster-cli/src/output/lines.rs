//! Writes an export line by line, either to a new file that only its owner can read or to standard output.

use std::fs::{File, OpenOptions};
use std::io::{BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::exit;
use crate::failure::Failure;

/// The destination of an audit log or tenant export: a new file or standard output.
pub(crate) struct LineWriter {
    action: &'static str,
    /// The output file, or `None` for standard output.
    file: Option<(PathBuf, BufWriter<File>)>,
}

impl LineWriter {
    /// Creates the file, which must not exist yet. `None` or `-` selects standard output.
    pub(crate) fn open(action: &'static str, path: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = path.filter(|path| *path != Path::new("-")) else {
            return Ok(Self { action, file: None });
        };
        let opened = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
        let file = opened.map_err(|error| Failure::usage(action, format!("{}: {error}", path.display())))?;
        Ok(Self {
            action,
            file: Some((path.to_owned(), BufWriter::new(file))),
        })
    }

    pub(crate) fn write(&mut self, line: &str) -> Result<(), Failure> {
        let Some((path, file)) = &mut self.file else {
            muster_print::line(line);
            return Ok(());
        };
        let written = writeln!(file, "{line}");
        written.map_err(|error| failed(self.action, path, &error))
    }

    /// Returns whether the output goes to standard output and the process reading the pipe has closed it.
    pub(crate) fn is_closed(&self) -> bool {
        self.file.is_none() && muster_print::reader_is_gone()
    }

    /// Flushes the file and syncs it to disk.
    pub(crate) fn finish(self) -> Result<(), Failure> {
        let Some((path, file)) = self.file else { return Ok(()) };
        let file = file.into_inner().map_err(std::io::IntoInnerError::into_error);
        let synced = file.and_then(|file| file.sync_all());
        synced.map_err(|error| failed(self.action, &path, &error))
    }
}

fn failed(action: &str, path: &Path, error: &std::io::Error) -> Failure {
    Failure::local(action, format!("{}: {error}", path.display()), exit::FAILED)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn new_file_is_owner_only_and_existing_file_is_preserved() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lines");
        let mut lines = LineWriter::open("try", Some(&path)).unwrap();
        lines.write("a").unwrap();
        lines.write("b").unwrap();
        lines.finish().unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "a\nb\n");
        assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert!(LineWriter::open("try", Some(&path)).is_err());
    }
}

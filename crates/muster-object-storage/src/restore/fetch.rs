//! Downloads the files of a backup and verifies their hashes.

use std::fs::File;
use std::io::Write;
use std::path::Path;

use muster_raft::offline::OfflineState;
use muster_store::offline;

use super::{blocking, open_state};
use crate::age::Opener;
use crate::error::{Error, Result};
use crate::manifest::{Manifest, ManifestFile};
use crate::progress::{BackupPhase, Meter, ProgressSink};
use crate::repository::Repository;

/// Downloads a backup's state into a new data directory, opens it, and checks it against the manifest.
pub(crate) async fn fetch_state(
    repository: &Repository,
    backup: &Manifest,
    dir: &Path,
    progress: &ProgressSink,
) -> Result<OfflineState> {
    let encryption = &repository.encryption;
    encryption.check(format!("backup {}", backup.id), backup.encrypted_to)?;
    let into = offline::state_dir(dir);
    std::fs::create_dir_all(&into).map_err(Error::io(format!("creating {}", into.display())))?;
    let mut meter = Meter::new(progress, BackupPhase::Download, backup.bytes);
    for file in &backup.files {
        let object = repository.file(&file.blake3, backup.encrypted_to);
        let opener = backup.encrypted_to.map(|_| Opener::new(&object, &encryption.keys));
        let to = into.join(&file.name);
        fetch(repository, (file, &object), opener, &to, |bytes| meter.add(bytes)).await?;
    }
    let (dir, backup) = (dir.to_owned(), backup.clone());
    blocking(move || {
        offline::adopt_state(&dir).map_err(Error::store(format!("unpacking {}", dir.display())))?;
        let state = open_state(&dir)?;
        let facts = state.facts();
        let facts = facts.ok_or_else(|| Error::tampered(&backup.id, "its state is empty"))?;
        let fits = backup.fits(&facts);
        fits.map_err(|reason| Error::tampered(format!("backup {}", backup.id), reason))?;
        Ok(state)
    })
    .await
}

/// Downloads one file of a backup and verifies its size and hash. `opener` decrypts the file if it is encrypted.
async fn fetch(
    repository: &Repository,
    (file, object): (&ManifestFile, &object_store::path::Path),
    mut opener: Option<Opener<'_>>,
    to: &Path,
    mut got: impl FnMut(u64),
) -> Result<()> {
    let writing = || Error::io(format!("writing {}", to.display()));
    let mut out = File::create_new(to).map_err(writing())?;
    let mut hasher = blake3::Hasher::new();
    let mut bytes = 0;
    let mut take = |plain: &[u8]| {
        bytes += plain.len() as u64;
        if bytes > file.bytes {
            let reason = format!("it is longer than {} bytes", file.bytes);
            return Err(Error::tampered(object, reason));
        }
        hasher.update(plain);
        got(plain.len() as u64);
        out.write_all(plain).map_err(writing())
    };
    let mut plain = Vec::new();
    let chunks = repository.get_chunks(object, |chunk| match &mut opener {
        None => take(&chunk),
        Some(opener) => {
            plain.clear();
            opener.push(&chunk, &mut plain)?;
            take(&plain)
        }
    });
    chunks.await?;
    if let Some(opener) = opener {
        plain.clear();
        opener.finish(&mut plain)?;
        take(&plain)?;
    }
    if bytes != file.bytes || hasher.finalize().as_bytes() != &file.blake3 {
        return Err(Error::tampered(
            object,
            format!(
                "its content ({bytes} bytes) does not match the {} bytes that were uploaded as {}",
                file.bytes, file.name
            ),
        ));
    }
    out.sync_all().map_err(writing())
}

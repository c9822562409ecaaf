//! Decides which stored files a new backup reuses, and which it uploads again in case they have become corrupt.
//!
//! A node cannot check a stored file by reading it, because it cannot decrypt it. Overwriting the file needs no key, and
//! also repairs the older backups that share it. The decision depends only on the listing of the location, so it
//! survives restarts and changes of leader.

use std::collections::HashMap;

use jiff::{SignedDuration, Timestamp};
use object_store::ObjectMeta;
use object_store::path::Path;

use crate::age::sealed_length;
use crate::error::Result;
use crate::location::instant;
use crate::manifest::ManifestFile;
use crate::repository::Repository;

/// The age at which a stored file is due to be refreshed. Most files are compacted away before they reach it.
const REFRESH_AFTER: SignedDuration = SignedDuration::from_hours(24);
/// The number of backups over which the refresh of all files is spread.
const REFRESH_BACKUPS: u64 = 24;

/// A file that a new backup uploads.
pub(super) struct Upload {
    /// The file's position in the backup's list.
    pub(super) index: usize,
    /// Whether the backup can reuse the stored object instead if the upload fails.
    pub(super) is_refresh: bool,
}

/// Returns the `files` that a new backup uploads.
pub(super) async fn select_uploads(repository: &Repository, files: &[ManifestFile]) -> Result<Vec<Upload>> {
    let stored = repository.list("files", None).await?;
    let stored: HashMap<&Path, &ObjectMeta> = stored.iter().map(|meta| (&meta.location, meta)).collect();
    let written = |meta: &ObjectMeta| instant(meta.last_modified.timestamp_millis());
    // One corrupt file makes all files suspect, including files that only another node would reuse.
    let reported = stored.get(&repository.corruption_report()).map(|meta| written(meta));
    let to = repository.encryption.to;
    let reusable_since = |file: &ManifestFile| {
        let meta = stored.get(&repository.file(&file.blake3, to))?;
        let length = to.map_or(file.bytes, |_| sealed_length(file.bytes));
        Some(written(meta)).filter(|at| meta.size == length && Some(*at) > reported)
    };
    let upload = |index: usize| Upload {
        index,
        is_refresh: reusable_since(&files[index]).is_some(),
    };
    Ok(select(files, reusable_since, Timestamp::now())
        .into_iter()
        .map(upload)
        .collect())
}

/// Selects the files without a reusable object, and a share of the oldest other files. `reusable_since` returns when a
/// file's object was written.
fn select(
    files: &[ManifestFile],
    reusable_since: impl Fn(&ManifestFile) -> Option<Timestamp>,
    now: Timestamp,
) -> Vec<usize> {
    let mut oldest_first: Vec<_> = files.iter().map(reusable_since).zip(0..files.len()).collect();
    oldest_first.sort_by_key(|(written, index)| (*written, files[*index].blake3));
    // Files with the same content are stored as one object.
    oldest_first.dedup_by_key(|(_, index)| files[*index].blake3);
    let total: u64 = files.iter().map(|file| file.bytes).sum();
    let (mut selected, mut refreshed) = (Vec::new(), 0);
    for (written, index) in oldest_first {
        if let Some(written) = written {
            if now.duration_since(written) < REFRESH_AFTER || refreshed > total / REFRESH_BACKUPS {
                break;
            }
            refreshed += files[index].bytes;
        }
        selected.push(index);
    }
    selected
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(content: u8) -> ManifestFile {
        ManifestFile {
            name: format!("{content}.sst"),
            bytes: 1_000,
            blake3: [content; 32],
        }
    }

    #[test]
    fn old_files_are_refreshed_once_over_several_backups() {
        let (files, now) = ((0..100).map(file).collect::<Vec<_>>(), Timestamp::now());
        let mut written = vec![now - REFRESH_AFTER; files.len()];
        let mut uploads = 0;
        for _ in 0..REFRESH_BACKUPS {
            let selected = select(&files, |file| Some(written[usize::from(file.blake3[0])]), now);
            assert!(selected.len() <= 5, "{selected:?}");
            uploads += selected.len();
            for index in selected {
                written[index] = now;
            }
        }
        assert_eq!((uploads, written), (files.len(), vec![now; files.len()]));
    }

    #[test]
    fn missing_files_are_uploaded_once_and_do_not_delay_refresh() {
        let (files, now) = ([file(0), file(1), file(2), file(2)], Timestamp::now());
        let written = [Some(now - REFRESH_AFTER), Some(now - REFRESH_AFTER * 2), None];
        assert_eq!(select(&files, |file| written[usize::from(file.blake3[0])], now), [2, 1]);
    }
}

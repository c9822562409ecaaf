//! Tests that backups are incremental and that an interrupted backup is not listed.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use muster_object_storage::{
    BackupOptions, BackupPhase, Backups, Catalog, DecryptKey, Error, Location, Retention, Trust, create, prune, silent,
    verify,
};
use tokio_util::sync::CancellationToken;

use crate::harness::{Harness, eventually, options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn second_backup_uploads_only_changed_files() {
    let harness = Harness::start(options(), |_| ()).await;
    harness.node.fill(0, 4).await;
    let first = harness.create().await;
    assert!(
        first.new_bytes > 4 << 20 && first.new_bytes == first.manifest.bytes,
        "{first:?}"
    );
    harness.node.enqueue(100..110).await;
    let second = harness.create().await;
    assert!(
        second.manifest.bytes > 4 << 20 && second.new_bytes < 1 << 20,
        "{second:?}"
    );
    let catalog = Catalog::load(&harness.repository(), &harness.trust()).await.unwrap();
    assert_eq!(catalog.good().count(), 2);
    // Pruning the first backup removes only the files that the second does not need.
    let retention = Retention {
        keep: 1,
        keep_for: Duration::ZERO,
    };
    let pruned = prune(&harness.repository(), retention, &harness.trust(), false)
        .await
        .unwrap();
    assert_eq!(pruned.backups, [first.manifest.id]);
    harness.archived().await;
    let restored = harness.restore("new", None).await.unwrap();
    assert_eq!(restored.state_hash, harness.node.point().hash);
}

/// Creates a backup, and flips a bit in its largest object. Returns the backup's name and that object.
async fn create_corrupt_backup(harness: &Harness) -> (String, PathBuf) {
    harness.node.fill(0, 1).await;
    let id = harness.create().await.manifest.id;
    let files = harness.files("files").into_iter();
    let largest = files.max_by_key(|file| file.metadata().unwrap().len()).unwrap();
    let mut bytes = std::fs::read(&largest).unwrap();
    bytes[1_000] ^= 1;
    std::fs::write(&largest, bytes).unwrap();
    (id, largest)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn next_backup_repairs_corruption_that_verification_found() {
    let dir = tempfile::tempdir().unwrap();
    let key = DecryptKey::create(&dir.path().join("key")).unwrap();
    for encrypt_to in [None, Some(key.encrypt_key())] {
        let harness = Harness::start(
            BackupOptions {
                encrypt_to,
                ..options()
            },
            |_| (),
        )
        .await;
        let location = harness.location.clone().decrypting_with(vec![key.clone()]);
        let (repository, trust) = (location.repository(harness.repository().cluster()), harness.trust());
        let check = async |id: &str| verify(&repository, Some(id), &trust, None, dir.path(), &silent()).await;
        let (first, _) = create_corrupt_backup(&harness).await;
        let error = check(&first).await.unwrap_err().to_string();
        prune(&repository, options().retention(), &trust, false).await.unwrap();
        check(&harness.create().await.manifest.id).await.unwrap();
        check(&first).await.unwrap();
        assert!(error.contains("The next backup will upload"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_corrupt_file_is_repaired_without_verification() {
    let harness = Harness::start(options(), |_| ()).await;
    let (_, corrupt) = create_corrupt_backup(&harness).await;
    let yesterday = SystemTime::now() - Duration::from_hours(25);
    std::fs::File::open(corrupt).unwrap().set_modified(yesterday).unwrap();
    harness.create().await;
    harness.restore("new", None).await.unwrap();
    assert!(harness.create().await.new_bytes < 1 << 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelled_backup_leaves_no_manifest_or_marker() {
    let harness = Harness::start(options(), |_| ()).await;
    harness.node.fill(0, 8).await;
    let slow = BackupOptions {
        bandwidth: 1 << 20,
        archive: false,
        ..options()
    };
    let backups = Backups::start_at(
        slow,
        harness.location.clone(),
        Some(harness.key.clone()),
        harness.node.raft.clone(),
    );
    let stop = CancellationToken::new();
    let (sender, mut sent) = tokio::sync::watch::channel(0);
    let sink: muster_object_storage::ProgressSink =
        std::sync::Arc::new(move |progress: muster_object_storage::Progress| {
            if progress.step == BackupPhase::Upload {
                sender.send_replace(progress.done);
            }
        });
    let making = tokio::spawn({
        let (backups, stop) = (backups.clone(), stop.clone());
        async move { backups.create(&sink, &stop).await }
    });
    sent.wait_for(|sent| *sent > 0).await.unwrap();
    let busy = backups.create(&silent(), &CancellationToken::new()).await;
    assert!(matches!(busy, Err(Error::Busy { .. })), "{busy:?}");
    let retention = Retention {
        keep: 1,
        keep_for: Duration::ZERO,
    };
    let pruned = prune(&harness.repository(), retention, &harness.trust(), false).await;
    assert!(matches!(pruned, Err(Error::Busy { .. })), "{pruned:?}");
    stop.cancel();
    assert!(matches!(making.await.unwrap(), Err(Error::Cancelled)));
    assert!(harness.files("backups").is_empty() && harness.files("running").is_empty());
    assert!(backups.status().last.is_none() && !backups.status().running);
    let made = harness.create().await;
    assert!(made.new_bytes <= made.manifest.bytes);
    assert_eq!(harness.files("backups").len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn scheduled_backups_are_created_and_old_ones_pruned() {
    let often = BackupOptions {
        interval: Duration::from_secs(1),
        keep: 2,
        keep_for: Duration::ZERO,
        ..options()
    };
    let harness = Harness::start(often, |_| ()).await;
    let mut made = std::collections::BTreeSet::new();
    let mut next = 0;
    while made.len() < 4 {
        harness.node.enqueue(next..next + 1).await;
        next += 1;
        made.extend(harness.backups.status().last.map(|last| last.id));
        assert!(next < 3_000, "{made:?}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    eventually("old ones are gone", || harness.files("backups").len() <= 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsigned_backup_works_in_memory_location() {
    let harness = Harness::start(options(), |_| ()).await;
    let repository = Location::in_memory().repository(harness.node.raft.status().cluster);
    harness.node.enqueue(0..10).await;
    let stop = CancellationToken::new();
    let made = create(&harness.node.raft, &repository, None, &silent(), &stop)
        .await
        .unwrap();
    assert_eq!(made.signed_by, None);
    let catalog = Catalog::load(&repository, &harness.trust()).await.unwrap();
    assert!(matches!(catalog.backups[0].manifest, Err(Error::Unsigned { .. })));
    let catalog = Catalog::load(&repository, &Trust::Unsigned).await.unwrap();
    assert_eq!(catalog.good().count(), 1);
    let other = Location::in_memory().repository(7);
    let foreign = create(&harness.node.raft, &other, None, &silent(), &stop).await;
    assert!(matches!(foreign, Err(Error::Foreign { .. })), "{foreign:?}");
}

//! Tests that only the private key can read an encrypted backup.

use muster_object_storage::{BackupOptions, DecryptKey, Error, restore, silent, verify};

use crate::harness::{Harness, options};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_private_key_can_read_backup_and_archive() {
    let dir = tempfile::tempdir().unwrap();
    let [key, other] = ["key", "other"].map(|name| DecryptKey::create(&dir.path().join(name)).unwrap());
    let options = BackupOptions {
        encrypt_to: Some(key.encrypt_key()),
        ..options()
    };
    let bed = Harness::start(options, |_| ()).await;
    bed.node.enqueue(0..100).await;
    let first = bed.create().await;
    bed.node.enqueue(100..200).await;
    bed.archived().await;
    assert_eq!(first.manifest.encrypted_to, Some(key.encrypt_key()));
    assert_eq!(
        bed.create().await.new_files,
        bed.files("files").len() as u64 - first.new_files
    );
    for file in bed.files("files") {
        let bytes = std::fs::read(&file).unwrap();
        assert!(bytes.starts_with(b"age-encryption.org/v1\n"), "{}", file.display());
    }

    let with = |keys: &[&DecryptKey]| {
        bed.location
            .clone()
            .decrypting_with(keys.iter().copied().cloned().collect())
    };
    let mut request = bed.request("restored", None);
    request.backup = Some(first.manifest.id.clone());
    request.at = Some(muster_object_storage::At::Index(bed.node.point().index));
    for (keys, words) in [(&[][..], "no key was provided"), (&[&other][..], "belongs to age1")] {
        request.location = with(keys);
        let refused = restore(&request, &silent()).await.unwrap_err();
        assert!(matches!(refused, Error::Encrypted { .. }), "{refused}");
        let told = refused.to_string();
        assert!(told.contains(words) && told.contains("--decrypt-key"), "{told}");
        assert!(!bed.data("restored").exists());
    }
    request.location = with(&[&other, &key]);
    let restored = restore(&request, &silent()).await.unwrap();
    assert_eq!(restored.state_hash, bed.node.point().hash);
    assert!(restored.replayed > 0, "the archive is read too");
    let repository = request.location.repository(bed.node.raft.status().cluster);
    let verified = verify(
        &repository,
        Some(&first.manifest.id),
        &bed.trust(),
        None,
        dir.path(),
        &silent(),
    )
    .await;
    assert_eq!(verified.unwrap().met, 1);
}

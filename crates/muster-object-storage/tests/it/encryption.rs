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
    let harness = Harness::start(options, |_| ()).await;
    harness.node.enqueue(0..100).await;
    let first = harness.create().await;
    harness.node.enqueue(100..200).await;
    harness.archived().await;
    assert_eq!(first.manifest.encrypted_to, Some(key.encrypt_key()));
    assert_eq!(
        harness.create().await.new_files,
        harness.files("files").len() as u64 - first.new_files
    );
    for file in harness.files("files") {
        let bytes = std::fs::read(&file).unwrap();
        assert!(bytes.starts_with(b"age-encryption.org/v1\n"), "{}", file.display());
    }

    let with = |keys: &[&DecryptKey]| {
        harness
            .location
            .clone()
            .decrypting_with(keys.iter().copied().cloned().collect())
    };
    let mut request = harness.request("restored", None);
    request.backup = Some(first.manifest.id.clone());
    request.at = Some(muster_object_storage::At::Index(harness.node.point().index));
    for (keys, words) in [(&[][..], "no key was provided"), (&[&other][..], "belongs to age1")] {
        request.location = with(keys);
        let error = restore(&request, &silent()).await.unwrap_err();
        assert!(matches!(error, Error::Encrypted { .. }), "{error}");
        let message = error.to_string();
        assert!(
            message.contains(words) && message.contains("--decrypt-key"),
            "{message}"
        );
        assert!(!harness.data("restored").exists());
    }
    request.location = with(&[&other, &key]);
    let restored = restore(&request, &silent()).await.unwrap();
    assert_eq!(restored.state_hash, harness.node.point().hash);
    assert!(restored.replayed > 0, "the archive is read too");
    let repository = request.location.repository(harness.node.raft.status().cluster);
    let verified = verify(
        &repository,
        Some(&first.manifest.id),
        &harness.trust(),
        None,
        dir.path(),
        &silent(),
    )
    .await;
    assert_eq!(verified.unwrap().met, 1);
}

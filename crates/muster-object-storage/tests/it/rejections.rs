//! Tests that restores from corrupt backups or with invalid requests fail with a reason and leave nothing behind.

use std::path::Path;

use jiff::{Timestamp, ToSpan};
use muster_object_storage::{At, Catalog, Error, RestoreRequest, Trust, restore, silent, verify};

use crate::harness::{Harness, options};

/// Asserts that a restore fails with a message that contains `part`, and leaves nothing behind.
async fn assert_rejected(
    harness: &Harness,
    name: &str,
    at: Option<At>,
    change: impl FnOnce(&mut RestoreRequest),
    part: &str,
) {
    let mut request = harness.request(name, at);
    change(&mut request);
    let existed = harness.data(name).exists();
    let error = restore(&request, &silent()).await.expect_err(name).to_string();
    assert!(error.contains(part), "{name}: {error}");
    assert_eq!(harness.data(name).exists(), existed, "{name}");
    assert!(!harness.data(name).join(".muster-restoring").exists(), "{name}");
}

/// Modifies or removes a file of the backup, asserts that restore and verification fail, and puts the file back.
async fn with_changed(harness: &Harness, file: &Path, change: impl FnOnce(Vec<u8>) -> Option<Vec<u8>>, part: &str) {
    let good = std::fs::read(file).unwrap();
    match change(good.clone()) {
        Some(bytes) => std::fs::write(file, bytes).unwrap(),
        None => std::fs::remove_file(file).unwrap(),
    }
    assert_rejected(harness, "changed", None, |_| (), part).await;
    let verified = verify(
        &harness.repository(),
        None,
        &harness.trust(),
        None,
        harness.dir.path(),
        &silent(),
    )
    .await;
    assert!(verified.is_err(), "{}", file.display());
    std::fs::write(file, good).unwrap();
}

fn flipped(mut bytes: Vec<u8>, at: usize) -> Vec<u8> {
    bytes[at] ^= 1;
    bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_objects_and_requests_are_rejected() {
    let harness = Harness::start(options(), |_| ()).await;
    harness.node.enqueue(0..200).await;
    let backup = harness.create().await.manifest.position;
    for round in 0..4 {
        harness
            .node
            .enqueue(1_000 * (round + 1)..1_000 * (round + 1) + 50)
            .await;
        harness.archived().await;
    }
    let end = harness.node.point();

    // Corrupt or missing objects.
    let (manifest, files, log) = (
        harness.files("backups").remove(0),
        harness.files("files"),
        harness.files("log"),
    );
    let size = std::fs::metadata(&manifest).unwrap().len() as usize;
    for at in [0, size / 3, size / 2, size - 10] {
        with_changed(
            &harness,
            &manifest,
            |bytes| Some(flipped(bytes, at)),
            "is corrupt or was modified",
        )
        .await;
    }
    with_changed(
        &harness,
        &manifest,
        |bytes| Some(bytes[..size / 2].to_vec()),
        "it is truncated",
    )
    .await;
    for file in &files {
        let size = std::fs::metadata(file).unwrap().len() as usize;
        if size > 0 {
            with_changed(
                &harness,
                file,
                |bytes| Some(flipped(bytes, size / 2)),
                "is corrupt or was modified",
            )
            .await;
            with_changed(
                &harness,
                file,
                |bytes| Some(bytes[..size - 1].to_vec()),
                "is corrupt or was modified",
            )
            .await;
        }
        with_changed(
            &harness,
            file,
            |bytes| Some([&bytes[..], b"x"].concat()),
            "is corrupt or was modified",
        )
        .await;
        with_changed(&harness, file, |_| None, "is missing").await;
    }
    let segment = log.last().unwrap();
    let size = std::fs::metadata(segment).unwrap().len() as usize;
    for at in [5, size / 2, size - 1] {
        with_changed(
            &harness,
            segment,
            |bytes| Some(flipped(bytes, at)),
            "is corrupt or was modified",
        )
        .await;
    }
    with_changed(
        &harness,
        segment,
        |bytes| Some(bytes[..size - 1].to_vec()),
        "is corrupt or was modified",
    )
    .await;
    // One segment stored under the name of another.
    let other = std::fs::read(&log[log.len() - 2]).unwrap();
    with_changed(&harness, segment, |_| Some(other), "is corrupt or was modified").await;
    let middle = &log[log.len() - 2];
    let good = std::fs::read(middle).unwrap();
    std::fs::remove_file(middle).unwrap();
    assert_rejected(&harness, "gap", None, |_| (), "is missing entries").await;
    assert_rejected(
        &harness,
        "gap",
        Some(At::Index(end.index)),
        |_| (),
        "is missing entries",
    )
    .await;
    std::fs::write(middle, good).unwrap();

    // Points outside the available range.
    let range = "the available range is";
    assert_rejected(&harness, "past", Some(At::Index(backup.index - 1)), |_| (), range).await;
    assert_rejected(&harness, "future", Some(At::Index(end.index + 1)), |_| (), range).await;
    let hour = |hours: i64| Some(At::Instant(Timestamp::now() + hours.hours()));
    assert_rejected(&harness, "past", hour(-1), |_| (), range).await;
    assert_rejected(&harness, "future", hour(1), |_| (), range).await;

    // Invalid sources and destinations.
    let dir = harness.dir.path();
    let other_key = muster_object_storage::SigningKey::create(&dir.join("stranger")).unwrap();
    let other_trust = Trust::Keys(vec![other_key.verify_key()]);
    assert_rejected(
        &harness,
        "other-key",
        None,
        |request| request.trust = other_trust,
        "not the trusted key",
    )
    .await;
    assert_rejected(
        &harness,
        "name",
        None,
        |request| request.backup = Some("x".into()),
        "no backup named x",
    )
    .await;
    assert_rejected(
        &harness,
        "which",
        None,
        |request| request.from_cluster = Some(7),
        "has no backups of cluster",
    )
    .await;
    assert_rejected(
        &harness,
        "stranger",
        None,
        |request| request.nodes[0].node = 9,
        "not a member of the new cluster",
    )
    .await;
    assert_rejected(
        &harness,
        "nobody",
        None,
        |request| request.nodes.clear(),
        "no node was specified",
    )
    .await;
    std::fs::create_dir(harness.data("full")).unwrap();
    std::fs::write(harness.data("full").join("something"), "precious").unwrap();
    assert_rejected(&harness, "full", None, |_| (), "is not empty").await;
    assert_eq!(
        std::fs::read_to_string(harness.data("full").join("something")).unwrap(),
        "precious"
    );

    // A manifest that was copied to another cluster's repository.
    let foreign = dir.join("backups").join(format!("cluster-{:032x}", 7)).join("backups");
    std::fs::create_dir_all(&foreign).unwrap();
    std::fs::copy(&manifest, foreign.join(manifest.file_name().unwrap())).unwrap();
    assert_rejected(&harness, "which", None, |_| (), "several clusters").await;
    assert_rejected(
        &harness,
        "foreign",
        None,
        |request| request.from_cluster = Some(7),
        "belongs to cluster",
    )
    .await;
    std::fs::remove_dir_all(foreign.parent().unwrap()).unwrap();

    // A format that is newer than this version supports.
    let text = std::fs::read_to_string(&manifest).unwrap();
    let newer = text.replacen("\"format\":1", "\"format\":3", 1);
    let line = newer.lines().next().unwrap();
    std::fs::write(&manifest, format!("{line}\n{{}}\n")).unwrap();
    assert_rejected(
        &harness,
        "newer",
        None,
        |request| request.trust = Trust::Unsigned,
        "use a newer version",
    )
    .await;
    assert_rejected(
        &harness,
        "unsigned",
        None,
        |request| request.trust = Trust::AnySigner,
        "is not signed",
    )
    .await;
    std::fs::write(&manifest, text).unwrap();
    let catalog = Catalog::load(&harness.repository(), &harness.trust()).await.unwrap();
    assert!(matches!(catalog.backup(Some("none")), Err(Error::NoSuchBackup { .. })));

    // After all these changes are undone, the backup is still intact.
    let restored = harness.restore("whole", None).await.unwrap();
    assert_eq!(restored.state_hash, end.hash);
}

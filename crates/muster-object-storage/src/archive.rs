//! Continuous archiving: the leader uploads newly committed Raft log entries to object storage, in objects called
//! segments.
//!
//! There is no coordination between archivers. Each leader continues from the end of the archive in the object store.
//! Segments from two nodes can overlap, which is harmless because they contain the same committed entries.

use std::time::{Duration, Instant};

use jiff::Timestamp;
use muster_core::LogIndex;
use muster_failpoint::failpoint;
use muster_raft::Raft;
use object_store::ObjectMeta;
use object_store::path::Path;

use crate::catalog::segment;
use crate::error::{Error, Result};
use crate::keys::{SigningKey, Trust};
use crate::manifest::Position;
use crate::repository::Repository;
use crate::segment::{self, ArchiveEnd, ENTRIES_MAX, HEAD_BYTES_MAX};

/// The status of archiving the Raft log to object storage, as seen by this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// True if this node is archiving, because it is the leader.
    pub active: bool,
    /// The index of the last archived entry.
    pub archived_index: LogIndex,
    /// The number of applied entries that are not archived yet.
    pub lag_entries: u64,
    /// An upper bound on how long those entries have been waiting.
    pub lag: Duration,
    /// When this node last uploaded a batch of log entries (a segment) to the archive.
    pub last_sent: Option<Timestamp>,
    /// The number of gaps since this node started. A gap is a part of the log that was purged before it was archived.
    pub gaps: u64,
    /// The error of the last attempt to upload new log entries, if it failed.
    pub error: Option<String>,
    /// The time of the last upload pass that succeeded, or else of this leader's first pass.
    complete_at: Option<Instant>,
}

impl ArchiveStatus {
    /// Updates the lag, which grows between uploads and during them.
    pub(crate) fn refresh(&mut self, raft: &Raft) {
        self.active = raft.role().borrow().is_leader();
        let applied = *raft.applied().borrow();
        // The log of a restored or recovered cluster starts far above index 0.
        let purged = raft.store().log().bounds().purged.map_or(0, |purged| purged.index);
        let behind = applied.saturating_sub(if self.archived_index == 0 {
            purged
        } else {
            self.archived_index
        });
        self.lag_entries = if self.active { behind } else { 0 };
        let since = self.complete_at.filter(|_| self.lag_entries > 0);
        self.lag = since.map_or(Duration::ZERO, |since| since.elapsed());
    }
}

/// Uploads the committed Raft log to object storage while this node is the leader, for point-in-time restores.
pub(crate) struct Archiver {
    pub(crate) repository: Repository,
    pub(crate) key: Option<SigningKey>,
    pub(crate) trust: Trust,
    pub(crate) raft: Raft,
    pub(crate) bytes_max: u64,
    /// The point in the log at which the next uploaded segment continues the archive. Known only while this node is
    /// archiving.
    end: Option<ArchiveEnd>,
    /// The highest log index that is known to be archived.
    known: LogIndex,
    /// True if log entries were found to have been purged before they were archived, and no upload pass has succeeded
    /// since.
    gap: bool,
    pub(crate) status: ArchiveStatus,
}

/// The result of one pass that uploads all unarchived log entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Round {
    /// The number of log segments uploaded to the archive.
    pub(crate) sent: u64,
    /// True if log entries were purged before they were archived. Restoring to a time after that gap requires a new
    /// backup.
    pub(crate) gap: bool,
}

impl Archiver {
    pub(crate) fn new(
        repository: Repository,
        key: Option<SigningKey>,
        trust: Trust,
        raft: Raft,
        bytes_max: u64,
    ) -> Self {
        Self {
            repository,
            key,
            trust,
            raft,
            bytes_max,
            end: None,
            known: 0,
            gap: false,
            status: ArchiveStatus::default(),
        }
    }

    /// Stops archiving if this node was the leader.
    pub(crate) fn step_down(&mut self) {
        if self.status.complete_at.take().is_none() {
            return;
        }
        self.end = None;
        self.gap = false;
        self.status.error = None;
        self.publish();
    }

    /// Looks up the last archived log index in the object store, so that this node can purge its log up to that index
    /// even if it is not the archiver.
    pub(crate) async fn follow(&mut self) -> Result<()> {
        if let Some((last, _)) = self.newest().await? {
            self.note(last);
        }
        self.publish();
        Ok(())
    }

    /// Uploads all applied entries that are not archived yet.
    pub(crate) async fn round(&mut self) -> Result<Round> {
        let outcome = self.try_round().await;
        self.status.error = outcome.as_ref().err().map(ToString::to_string);
        if outcome.is_err() {
            // Look up the end of the archive again in the next round.
            self.end = None;
        }
        self.publish();
        outcome
    }

    /// Uploads the entries that a stopped node has applied and the archive lacks, even if it was a follower. Applied entries
    /// are committed, and the leader may be stopping too.
    pub(crate) async fn final_round(mut self, was_leader: bool) -> Result<()> {
        let applied = *self.raft.applied().borrow();
        let purged = self.raft.store().log().bounds().purged.map_or(0, |purged| purged.index);
        let newest = self.newest().await?;
        match newest {
            // If all segments were pruned, the leader continues a hash chain that a follower does not know.
            None if !was_leader => return Ok(()),
            Some((last, _)) if last >= applied => return Ok(()),
            // Only a running leader may leave a gap, because it then creates a backup.
            Some((last, _)) if last < purged => {
                return Err(Error::Invalid(format!(
                    "the archive ends at entry {last}, but this node's log starts after {purged}"
                )));
            }
            _ => {}
        }
        self.end = Some(self.find_end(newest).await?);
        self.round().await.map(drop)
    }

    async fn try_round(&mut self) -> Result<Round> {
        // Later entries wait for the next pass. Otherwise, a busy cluster would upload small objects continuously.
        let (started, applied) = (Instant::now(), *self.raft.applied().borrow());
        self.status.complete_at.get_or_insert(started);
        let mut round = Round::default();
        loop {
            let end = match self.end {
                Some(end) => end,
                None => self.find_end(self.newest().await?).await?,
            };
            self.end = Some(end);
            if end.next > applied {
                self.status.complete_at = Some(started);
                round.gap = std::mem::take(&mut self.gap);
                return Ok(round);
            }
            self.publish();
            failpoint!("archive.segment.before_read", Error::injected);
            let entries = match self.read(end.next, applied) {
                Ok(entries) => entries,
                Err(muster_store::Error::Purged { purged, .. }) => {
                    if end.last.is_some() {
                        self.report_gap(end.next, purged);
                    }
                    self.end = Some(self.beginning(purged + 1));
                    continue;
                }
                Err(error) => return Err(Error::store("reading the log for archiving")(error)),
            };
            let (repository, key, node) = (self.repository.clone(), self.key.clone(), self.raft.node());
            let clock_offset = self.raft.clock_offset();
            let packed = tokio::task::spawn_blocking(move || {
                segment::encode(
                    repository.cluster(),
                    node,
                    &end,
                    &entries,
                    clock_offset,
                    repository.encryption.to,
                    key.as_ref(),
                )
            });
            let (head, object) = packed
                .await
                .map_err(|error| Error::Invalid(format!("the compression task failed: {error}")))??;
            let path = self.repository.segment(head.first.index, head.last.index);
            let size = object.len() as u64;
            failpoint!("archive.segment.before_put", Error::injected);
            self.repository.put(&path, object).await?;
            failpoint!("archive.segment.after_put", Error::injected);
            self.end = Some(ArchiveEnd::after(&head));
            self.status.last_sent = Some(Timestamp::now());
            self.note(head.last.index);
            round.sent += 1;
            metrics::counter!("muster_backup_archive_segments_total").increment(1);
            metrics::counter!("muster_backup_archive_bytes_total").increment(size);
        }
    }

    fn read(&self, from: LogIndex, applied: LogIndex) -> muster_store::Result<Vec<muster_store::LogEntry>> {
        let to = (applied + 1).min(from + ENTRIES_MAX);
        let log = self.raft.store().log();
        log.read(from, to, usize::try_from(self.bytes_max).unwrap_or(usize::MAX))
    }

    /// Returns the starting point of an archive that starts at log index `next` and has no earlier segments. The offset
    /// between the cluster's clock and wall-clock time rarely changes, so the current offset is assumed to have applied
    /// at that point.
    fn beginning(&self, next: LogIndex) -> ArchiveEnd {
        ArchiveEnd {
            clock_offset: self.raft.clock_offset(),
            ..ArchiveEnd::beginning(self.repository.cluster(), next)
        }
    }

    /// Logs and counts that the entries `from` to `to` were purged before they were archived. Does so only once until
    /// an upload pass succeeds.
    fn report_gap(&mut self, from: LogIndex, to: LogIndex) {
        if std::mem::replace(&mut self.gap, true) {
            return;
        }
        tracing::error!(
            from,
            to,
            "log entries were purged before they were archived, so times between the last archived entry and the \
             next backup cannot be restored; starting a backup now"
        );
        self.status.gaps += 1;
        metrics::counter!("muster_backup_archive_gaps_total").increment(1);
    }

    /// Determines where archiving continues, from the newest segment in the object store.
    async fn find_end(&mut self, newest: Option<(LogIndex, Path)>) -> Result<ArchiveEnd> {
        let (cluster, first_kept) = (
            self.repository.cluster(),
            self.raft
                .store()
                .log()
                .bounds()
                .purged
                .map_or(0, |purged| purged.index + 1),
        );
        let Some((_, path)) = newest else {
            // Segments that this node knows were archived are missing: they were deleted, or their disk is not mounted.
            if self.known > 0 && first_kept > self.known + 1 {
                self.report_gap(self.known + 1, first_kept - 1);
            }
            return Ok(self.beginning(first_kept));
        };
        let bytes = self.repository.get_start(&path, HEAD_BYTES_MAX).await?;
        let (head, _) = segment::head(path.as_ref(), &bytes, cluster, &self.trust)?;
        let end = ArchiveEnd::after(&head);
        self.check_ours(head.last)?;
        self.note(head.last.index);
        Ok(end)
    }

    /// Checks that the archive's last entry matches this node's log. A mismatch means that a different history of this
    /// cluster wrote the archive.
    fn check_ours(&self, last: Position) -> Result<()> {
        let ours = match self.raft.store().log().read(last.index, last.index + 1, 1) {
            Ok(entries) => entries.first().map(|entry| Position::from(entry.position)),
            // The entry is already purged here. The hash chain will reveal a mismatch during a restore.
            Err(muster_store::Error::Purged { .. }) => return Ok(()),
            Err(error) => return Err(Error::store("reading the log")(error)),
        };
        match ours {
            Some(ours) if ours == last => Ok(()),
            ours => Err(Error::tampered(
                "the archived log",
                format!(
                    "it ends with {last:?}, but this cluster has {ours:?} at that index, so a different history was \
                     archived here. Stop any other cluster that archives to this location, or choose another url"
                ),
            )),
        }
    }

    /// Returns the last log index and the path of the archived segment that reaches furthest, or `None` if the archive
    /// is empty.
    async fn newest(&self) -> Result<Option<(LogIndex, Path)>> {
        let purged = self.raft.store().log().bounds().purged.map_or(0, |purged| purged.index);
        // List only recent segments, because a long archive has many objects. A segment spans at most `ENTRIES_MAX`
        // entries.
        let from = self.known.max(purged).saturating_sub(2 * ENTRIES_MAX);
        let after = self.repository.segment(from, 0);
        let mut found = self.repository.list("log", Some(&after)).await?;
        if found.is_empty() && from > 0 {
            found = self.repository.list("log", None).await?;
        }
        let reach = |meta: ObjectMeta| Some((segment(&meta)?.last, meta.location));
        Ok(found.into_iter().filter_map(reach).max_by_key(|(last, _)| *last))
    }

    fn note(&mut self, archived: LogIndex) {
        self.known = self.known.max(archived);
        self.status.archived_index = self.known;
        self.raft.archived(self.known);
    }

    fn publish(&mut self) {
        self.status.refresh(&self.raft);
        metrics::gauge!("muster_backup_archived_index").set(self.known as f64);
        metrics::gauge!("muster_backup_archive_lag_entries").set(self.status.lag_entries as f64);
        metrics::gauge!("muster_backup_archive_lag_seconds").set(self.status.lag.as_secs_f64());
    }
}

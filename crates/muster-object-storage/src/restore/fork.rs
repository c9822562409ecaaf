//! Detects clusters in one backup location whose histories have diverged, such as production and a restored copy.

use std::ops::Range;

use jiff::Timestamp;
use muster_core::LogIndex;
use muster_raft::offline::INDEX_GAP;

use crate::catalog::segment;
use crate::error::{Error, Result};
use crate::location::{Location, Writer, instant};
use crate::repository::Repository;

/// The part of a cluster's history that its backups and its archive cover.
struct Extent {
    /// From the index before the first archived entry to the last index.
    indexes: Range<LogIndex>,
    /// The time of the newest object, by the object store's clock.
    written: Timestamp,
}

impl Extent {
    async fn of(repository: &Repository) -> Result<Self> {
        let (backups, log) = futures::try_join!(repository.list("backups", None), repository.list("log", None))?;
        let backed_up = backups
            .iter()
            .filter_map(|meta| meta.location.filename()?.split('-').next()?.parse().ok());
        let archived = log
            .iter()
            .filter_map(segment)
            .flat_map(|segment| [segment.first.saturating_sub(1), segment.last]);
        let indexes = backed_up.chain(archived);
        let times = backups
            .iter()
            .chain(&log)
            .map(|meta| meta.last_modified.timestamp_millis());
        Ok(Self {
            indexes: indexes.clone().min().unwrap_or(0)..indexes.max().unwrap_or(0),
            written: instant(times.max().unwrap_or(0)),
        })
    }
}

impl Location {
    /// Fails if one of `writers` outlived the cluster `chosen`, which therefore cannot have replaced it. Returns a warning if
    /// one only continued for a while, as in a migration. `writers` must be in the order of [`Self::writers`].
    pub async fn check_not_forked(&self, chosen: &Writer, writers: &[Writer]) -> Result<Option<Error>> {
        let mut warning = None;
        let own = Extent::of(&self.repository(chosen.cluster)).await?;
        // A restored log starts at a fixed distance from the last index that its source had archived.
        let mut origin = own.indexes.start.checked_sub(INDEX_GAP);
        for writer in writers
            .iter()
            .rev()
            .filter(|writer| writer.cluster != chosen.cluster && writer.backups > 0)
        {
            let other = Extent::of(&self.repository(writer.cluster)).await?;
            // Only the most recent cluster that started before the origin can be the source.
            let from_other = origin.take_if(|origin| other.indexes.start <= *origin);
            if from_other.is_some_and(|origin| other.indexes.contains(&origin)) || Some(other.written) > chosen.first {
                let fork = Error::WhichCluster {
                    url: self.to_string(),
                    found: format!(
                        "{:032x} (last written at {:.0}) continued to run after {:032x} (last written at {:.0}) was created",
                        writer.cluster, other.written, chosen.cluster, own.written
                    ),
                };
                if other.written > own.written {
                    return Err(fork);
                }
                warning.get_or_insert(fork);
            }
        }
        Ok(warning)
    }
}

//! Selects the backup and the archived log segments needed to restore to the requested point.

use muster_core::LogIndex;

use super::{At, RestoreRequest};
use crate::catalog::{Catalog, Segment};
use crate::error::{Error, Result};
use crate::manifest::{Manifest, time};
use crate::repository::Repository;
use crate::segment::{self, SegmentHead};

/// The point at which a restore stops replaying the archived log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// Stop replaying after the log entry with this index.
    Index(LogIndex),
    /// Stop replaying before the first log entry that is later than this time on the state machine's clock, in
    /// milliseconds.
    Time(u64),
}

/// The plan of a restore: a backup, and the archived log segments that lead from it to the requested point.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    pub(crate) backup: Manifest,
    pub(crate) segments: Vec<Segment>,
    /// Where to stop replaying the archived log, or `None` to replay all of `segments`.
    pub(crate) stop: Option<Stop>,
}

/// Selects the backup from which a restore starts: the named backup, or else the newest from which the requested point
/// can be reached. Returns `None` if no such backup precedes that point.
pub(super) fn base_backup<'a>(catalog: &'a Catalog, request: &RestoreRequest) -> Result<Option<&'a Manifest>> {
    let named = request.backup.as_deref();
    let before = |backup: &&Manifest| match request.at {
        None => true,
        Some(At::Index(index)) => backup.position.index <= index,
        Some(At::Instant(instant)) => ms(instant).is_some_and(|ms| backup.time_of_day() <= ms),
    };
    if request.at.is_none() || named.is_some() {
        return Ok(Some(catalog.backup(named)?).filter(before));
    }
    let found = catalog.good().rfind(before);
    if found.is_none() {
        // If the newest backup is missing or untrusted, that error is more useful than "out of range".
        catalog.backup(None)?;
    }
    Ok(found)
}

pub(super) async fn plan(repository: &Repository, catalog: &Catalog, request: &RestoreRequest) -> Result<Plan> {
    let Some(at) = request.at else {
        let backup = catalog.backup(request.backup.as_deref())?.clone();
        // A named backup is restored without replaying the log.
        let segments = match request.backup {
            Some(_) => Vec::new(),
            None => catalog.path(&backup, None)?,
        };
        return Ok(Plan {
            backup,
            segments,
            stop: None,
        });
    };
    let Some(backup) = base_backup(catalog, request)? else {
        return Err(out_of_range(repository, catalog, request, at).await);
    };
    let found = match at {
        At::Index(index) => {
            let segments = catalog.path(backup, Some(index))?;
            let reached = segments.last().map_or(backup.position.index, |segment| segment.last);
            (reached >= index).then_some((segments, Stop::Index(index)))
        }
        At::Instant(instant) => {
            let found = segments_through(repository, catalog, request, backup, ms(instant).unwrap_or(0)).await?;
            found.map(|(segments, time)| (segments, Stop::Time(time)))
        }
    };
    let Some((segments, stop)) = found else {
        return Err(out_of_range(repository, catalog, request, at).await);
    };
    Ok(Plan {
        backup: backup.clone(),
        segments,
        stop: Some(stop),
    })
}

fn ms(instant: jiff::Timestamp) -> Option<u64> {
    u64::try_from(instant.as_millisecond()).ok()
}

/// Returns the archived log segments from `backup` up to the last one that starts at or before the wall-clock time
/// `wanted`, and that time converted to the state machine's clock. Returns `None` if the archive does not reach
/// `wanted`.
///
/// If the time occurred twice because the clock was set back, the later occurrence is used.
async fn segments_through(
    repository: &Repository,
    catalog: &Catalog,
    request: &RestoreRequest,
    backup: &Manifest,
    wanted: u64,
) -> Result<Option<(Vec<Segment>, u64)>> {
    // If there is a gap, search the segments before it, which may contain the wanted time.
    let (mut path, gap) = match catalog.path(backup, None) {
        Ok(path) => (path, None),
        Err(error @ Error::Gap { from, .. }) => (catalog.path(backup, Some(from - 1))?, Some(error)),
        Err(error) => return Err(error),
    };
    let head = async |segment: Segment| head(repository, request, segment).await;
    let end = match path.last() {
        Some(last) => Some(head(*last).await?),
        None => None,
    };
    let (offset, reached) = end.as_ref().map_or((backup.clock_offset, backup.time_of_day()), |end| {
        (end.clock_offset, end.times_of_day().1)
    });
    // If no archived entry is later than the wanted time, entries up to that time may be missing. The exception is the
    // exact end of an archive without a gap.
    match gap {
        Some(gap) if reached <= wanted => return Err(gap),
        None if reached < wanted => return Ok(None),
        _ => {}
    }
    if offset != backup.clock_offset {
        // The clock offset changed after the backup. This is rare, so search linearly from the end.
        while let Some(last) = path.last() {
            let last = head(*last).await?;
            if last.times_of_day().0 <= wanted {
                return Ok(Some((path, replicated(wanted, last.clock_offset))));
            }
            path.pop();
        }
        return Ok(Some((path, replicated(wanted, backup.clock_offset))));
    }
    // Segment times increase, so binary search finds the last segment that starts at or before the wanted time.
    let (mut low, mut high) = (0, path.len());
    while low < high {
        let middle = usize::midpoint(low, high);
        if head(path[middle]).await?.times_of_day().0 > wanted {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    path.truncate(low);
    Ok(Some((path, replicated(wanted, offset))))
}

fn replicated(time_of_day: u64, clock_offset: i64) -> u64 {
    time_of_day.saturating_add_signed(clock_offset.saturating_neg())
}

async fn head(repository: &Repository, request: &RestoreRequest, segment: Segment) -> Result<SegmentHead> {
    let path = repository.segment(segment.first, segment.last);
    let bytes = repository.get_start(&path, segment::HEAD_BYTES_MAX).await?;
    let (head, _) = segment::head(path.as_ref(), &bytes, repository.cluster(), &request.trust)?;
    Ok(head)
}

async fn out_of_range(repository: &Repository, catalog: &Catalog, request: &RestoreRequest, at: At) -> Error {
    let Some((oldest, newest)) = catalog.good().next().zip(catalog.good().next_back()) else {
        return Error::NoSuchBackup {
            wanted: "in this location".to_owned(),
        };
    };
    let last = catalog.segments.iter().max_by_key(|segment| segment.last).copied();
    let archived = match last {
        Some(last) => {
            let head = head(repository, request, last).await.ok();
            head.map(|head| (head.times_of_day().1, last.last))
        }
        None => None,
    };
    let (ms, index): (u64, LogIndex) = archived
        .unwrap_or_default()
        .max((newest.time_of_day(), newest.position.index));
    let point = |ms: u64, index: LogIndex| format!("{} (log index {index})", time(ms));
    Error::OutOfRange {
        wanted: at.to_string(),
        from: point(oldest.time_of_day(), oldest.position.index),
        to: point(ms, index),
    }
}

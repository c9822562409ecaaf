//! Lists jobs: first the live ones, then the finished ones.

mod live_scans;
pub(crate) mod token;

use std::sync::Arc;

use muster_core::{Acceptance, JobFilter, JobRow, JobState, TenantId};
use muster_proto::v1;
use muster_raft::blocking;
use prost::Message;
use tokio::time::Instant;

use crate::api::Api;
use crate::bounds::{PAGE_SIZE_DEFAULT, PAGE_SIZE_MAX};
use crate::caller::Caller;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::services::jobs::scans::{JOBS_PER_SCAN, scans_until};
use crate::validate::filter;
use crate::validate::filter::group_id;
use crate::validate::filter::{optional_name, optional_text};
use crate::{convert, validate};
use live_scans::LiveScans;
use token::{PageCursor, PageToken};

/// The maximum number of finished jobs examined per page.
pub(crate) const HISTORY_BUDGET: usize = 10_000;
/// The approximate maximum size of the jobs that a page returns with their data, in bytes.
const DATA_BYTES_MAX: usize = 8 << 20;

impl Api {
    pub(crate) async fn list_jobs(
        &self,
        caller: Caller,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, Error> {
        self.list_with_keys(caller, request, JobFilter::default()).await
    }

    pub(crate) async fn find_jobs(
        &self,
        caller: Caller,
        request: v1::FindJobsRequest,
    ) -> Result<v1::FindJobsResponse, Error> {
        let keys = JobFilter {
            idempotency_key: optional_text("idempotency_key", &request.idempotency_key)?,
            unique_key: optional_text("unique_key", &request.unique_key)?,
            id_suffix: filter::id_suffix(&request.id_suffix)?,
            ..JobFilter::default()
        };
        if keys == JobFilter::default() {
            return Err(validate::required("idempotency_key", "a key, unless unique_key or id_suffix is set").into());
        }
        let list = v1::ListJobsRequest {
            include_data: false,
            ..request.list.unwrap_or_default()
        };
        let page = self.list_with_keys(caller, list, keys).await?;
        Ok(v1::FindJobsResponse {
            jobs: page.jobs,
            next_page_token: page.next_page_token,
        })
    }

    async fn list_with_keys(
        &self,
        caller: Caller,
        request: v1::ListJobsRequest,
        keys: JobFilter,
    ) -> Result<v1::ListJobsResponse, Error> {
        let mut filter = JobFilter {
            queue: optional_name("queue", &request.queue)?,
            kind: optional_name("kind", &request.kind)?,
            states: validate::states(&request.states)?,
            ended_from: self.instant("ended_from", request.ended_from.as_ref())?,
            ended_before: self.instant("ended_before", request.ended_before.as_ref())?,
            tag: optional_text("tag", &request.tag)?,
            correlation: optional_text("correlation_id", &request.correlation_id)?,
            group: group_id("group", &request.group)?,
            unrevived: request.not_redriven,
            stuck_at: u64::from(request.suspected_stuck),
            idempotency_key: keys.idempotency_key,
            unique_key: keys.unique_key,
            id_suffix: keys.id_suffix,
            unread_signals: request.unread_signals,
            ..filter::filter(&request.batch, &request.parent, request.origin)?
        };
        if request.suspected_stuck {
            if !(filter.states.is_empty() || filter.states.contains(&JobState::Running)) {
                let allowed = "a list that includes running, because suspected_stuck is set";
                return Err(
                    Violation::new(Reason::FieldsExclusive, "states", "a list without running", allowed).into(),
                );
            }
            filter.states = vec![JobState::Running];
        }
        if filter.group != 0 {
            // Only dead jobs belong to a group.
            filter.states = vec![JobState::Dead];
        }
        if filter.ended_from != 0 || filter.ended_before != 0 || filter.unread_signals {
            filter.states = final_states(filter.states);
            if filter.states.is_empty() {
                let allowed = "at least one final state, because the request filters by finish time or unread signals";
                return Err(
                    Violation::new(Reason::FieldsExclusive, "states", "a list of live states only", allowed).into(),
                );
            }
        }
        let size = validate::number("page_size", request.page_size, 1, PAGE_SIZE_MAX, PAGE_SIZE_DEFAULT)? as usize;
        let read = self.begin_read(request.consistency, caller.deadline).await?;
        let tenant = self.tenant_of_read(&caller.tenant)?;
        let query = token::query(tenant, &filter);
        let now = self.raft().clock();
        if request.suspected_stuck {
            // Set this after hashing the query, because each page uses a later time.
            filter.stuck_at = now;
        }
        let page_token = match request.page_token.as_str() {
            "" => PageCursor::Live(None).into(),
            text => token::parse(text, query)?,
        };
        let (mut rows, next) = self.page(tenant, filter, page_token, size, caller.deadline).await?;
        let mut jobs: Vec<_> = rows.iter().map(|row| convert::job_without_data(row)).collect();
        let stuck = self.raft().read(|core| {
            rows.iter()
                .map(|row| core.is_stuck(row.spec.id, now))
                .collect::<Vec<_>>()
        });
        for (job, stuck) in jobs.iter_mut().zip(stuck) {
            job.suspected_stuck = stuck;
        }
        let data_included = if request.include_data {
            self.include_data(&caller, &mut rows, &mut jobs).await?
        } else {
            Vec::new()
        };
        self.fill_legacy_redrives(&rows, &mut jobs, caller.deadline).await?;
        Ok(v1::ListJobsResponse {
            jobs,
            next_page_token: next.map_or_default(|page_token| token::text(query, &page_token)),
            freshness: read.freshness(),
            data_included,
        })
    }

    /// Replaces listed jobs with the view that `GetJob` returns, and reports which jobs were replaced.
    async fn include_data(
        &self,
        caller: &Caller,
        rows: &mut [Arc<JobRow>],
        jobs: &mut [v1::Job],
    ) -> Result<Vec<bool>, Error> {
        let mut included = vec![false; rows.len()];
        if !caller.access.sees_payloads() || self.may_be_revoked(caller) {
            return Ok(included);
        }
        // Leave time for the response if the disk is slow.
        let until = Instant::now() + caller.deadline.saturating_duration_since(Instant::now()) / 2;
        let mut bytes = 0;
        for (index, row) in rows.iter_mut().enumerate().filter(|(_, row)| row.spec.blob().is_none()) {
            // A listed row can lack its logs and steps.
            let full = match self.find(row.tenant, row.spec.id, caller.deadline).await {
                Err(Error::JobNotFound(_)) => continue,
                Ok(full) if full.state != row.state => continue,
                found => found?,
            };
            // Check the size first, because `job_view` records the read in the audit log.
            if bytes + convert::job(&full).encoded_len() > DATA_BYTES_MAX || Instant::now() >= until {
                break;
            }
            jobs[index] = self.job_view(&full, &caller.access)?;
            bytes += jobs[index].encoded_len();
            included[index] = true;
            *row = full;
        }
        Ok(included)
    }

    async fn page(
        &self,
        tenant: TenantId,
        filter: JobFilter,
        page_token: PageToken,
        size: usize,
        deadline: Instant,
    ) -> Result<(Vec<Arc<JobRow>>, Option<PageToken>), Error> {
        let PageToken {
            cursor: page_cursor,
            mut scans,
        } = page_token;
        let mut rows = Vec::new();
        let cursor = match page_cursor {
            PageCursor::Live(before) => {
                let next;
                (rows, next) = self
                    .list_live(tenant, &filter, before, size, &mut scans, deadline)
                    .await?;
                if let Some(next) = next {
                    let page_cursor = PageCursor::Live(Some(next));
                    return Ok((
                        rows,
                        Some(PageToken {
                            cursor: page_cursor,
                            scans,
                        }),
                    ));
                }
                token::BEGIN
            }
            PageCursor::Ended(cursor) => cursor,
        };
        let wants_ended = filter.states.is_empty() || filter.states.iter().any(|state| state.is_terminal());
        if !wants_ended {
            return Ok((rows, None));
        }
        if rows.len() >= size {
            // The page is full, so the next page starts with the history.
            let page_cursor = PageCursor::Ended(cursor);
            return Ok((
                rows,
                Some(PageToken {
                    cursor: page_cursor,
                    scans,
                }),
            ));
        }
        let (store, left) = (self.history().clone(), size - rows.len());
        let cursor = Some(cursor).filter(|cursor| *cursor != token::BEGIN);
        let read = blocking(move || store.history_list(tenant, &filter, cursor, left, HISTORY_BUDGET));
        let (ended, next) = match tokio::time::timeout_at(deadline, read).await {
            Ok(Ok(found)) => found?,
            Ok(Err(error)) => return Err(Error::Internal(format!("reading the history: {error}"))),
            Err(_) => return Err(Error::DeadlinePassed("timed out reading the history")),
        };
        rows.extend(ended.into_iter().filter(|row| !scans.was_listed_live(row)));
        let next = next.map(|cursor| {
            scans.forget(cursor.ended_index);
            let page_cursor = PageCursor::Ended(cursor);
            PageToken {
                cursor: page_cursor,
                scans,
            }
        });
        Ok((rows, next))
    }

    /// Fills the page with live jobs, holding the state lock only briefly so that applying entries is not delayed.
    /// Returns the position to continue from, or `None` if no live jobs remain.
    async fn list_live(
        &self,
        tenant: TenantId,
        filter: &JobFilter,
        mut before: Option<Acceptance>,
        size: usize,
        scans: &mut LiveScans,
        deadline: Instant,
    ) -> Result<(Vec<Arc<JobRow>>, Option<Acceptance>), Error> {
        let mut rows = Vec::new();
        if !filter.states.is_empty() && filter.states.iter().all(|state| state.is_terminal()) {
            return Ok((rows, None));
        }
        for _ in scans_until(deadline) {
            let left = size - rows.len();
            let mut at = 0;
            let page = self.look_up(deadline, |core| {
                at = core.meta().applied;
                core.jobs(tenant, filter, before, left, JOBS_PER_SCAN)
            });
            let (found, next) = page.await?;
            rows.extend(found);
            scans.add(next, at);
            before = next;
            if before.is_none() || rows.len() >= size {
                break;
            }
        }
        Ok((rows, before))
    }
}

/// Returns the final states among `states`, or all final states if `states` is empty.
pub(crate) fn final_states(mut states: Vec<JobState>) -> Vec<JobState> {
    const ALL: [JobState; 4] = [
        JobState::Succeeded,
        JobState::Dead,
        JobState::Cancelled,
        JobState::Expired,
    ];
    if states.is_empty() {
        return ALL.to_vec();
    }
    states.retain(|state| state.is_terminal());
    states
}

/// Asserts, for the fuzzer, that a page token that parses is formatted back to the same text, apart from letter case.
#[cfg(any(test, fuzzing))]
pub(crate) fn assert_token_round_trips(text: &str) {
    const QUERY: u64 = 7;
    if let Ok(page_token) = token::parse(text, QUERY) {
        assert_eq!(token::text(QUERY, &page_token), text.to_ascii_lowercase());
    }
}

/// Returns a valid page token for [`assert_token_round_trips`].
#[cfg(test)]
pub(crate) fn some_token() -> String {
    token::text(7, &PageCursor::Ended(token::BEGIN).into())
}

//! Selects the live jobs that a call applies to, by id or by filter and page.

use muster_core::{Acceptance, JobFilter, JobId, JobRow, TenantId};
use muster_proto::v1;
use tokio::time::Instant;

use crate::api::Api;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::services::jobs::list::token::{self, PageCursor};
use crate::services::jobs::scans::{JOBS_PER_SCAN, scans_until};
use crate::validate;
use crate::validate::filter;
use crate::validate::filter::{optional_name, optional_text};

/// The maximum number of jobs that one bulk call, such as `SetPriority`, selects by id or by filter.
pub(crate) const SELECTED_MAX: usize = 1_000;
/// The total size of the selected jobs at which a page ends, because each changed job is written to disk again.
const SELECTED_BYTES_MAX: u64 = 16 << 20;

/// The jobs that a bulk request applies to: a list of ids, or one page of the jobs that match a filter.
pub(crate) enum JobSelection {
    Ids(Vec<JobId>),
    /// One page of the live jobs that match the filter. The string is the page token.
    Filter(Box<JobFilter>, String),
}

impl JobSelection {
    pub(crate) fn of(ids: &[String], filter: Option<&v1::JobFilter>, page_token: &str) -> Result<Self, Error> {
        let exclusive = |field| {
            let given = "set together with ids";
            Err(Violation::new(Reason::FieldsExclusive, field, given, "only one of the two").into())
        };
        let Some(filter) = filter else {
            if ids.is_empty() {
                return Err(validate::required("ids", "job ids or a filter").into());
            }
            validate::count("ids", ids.len(), SELECTED_MAX)?;
            if !page_token.is_empty() {
                return exclusive("page_token");
            }
            let ids = ids.iter().map(|id| validate::job_id("ids", id));
            return Ok(Self::Ids(ids.collect::<Result<_, _>>()?));
        };
        if !ids.is_empty() {
            return exclusive("filter");
        }
        Ok(Self::Filter(Box::new(job_filter(filter)?), page_token.to_owned()))
    }
}

/// Validates the `filter` field of a request.
pub(crate) fn job_filter(filter: &v1::JobFilter) -> Result<JobFilter, Error> {
    Ok(JobFilter {
        queue: optional_name("filter.queue", &filter.queue)?,
        kind: optional_name("filter.kind", &filter.kind)?,
        states: validate::states(&filter.states)?,
        tag: optional_text("filter.tag", &filter.tag)?,
        correlation: optional_text("filter.correlation_id", &filter.correlation_id)?,
        ..filter::filter(&filter.batch, &filter.parent, filter.origin)
            .map_err(|violation| violation.within("filter"))?
    })
}

impl Api {
    /// Divides jobs into parts that are small enough to be changed in one log entry.
    /// The newest come first, so that cancelling one part does not unblock the jobs of the next.
    pub(crate) fn split_by_size(&self, jobs: &[JobId]) -> Vec<Vec<JobId>> {
        let mut sizes: Vec<_> = self
            .raft()
            .read(|core| jobs.iter().map(|job| (*job, core.resident_size(*job))).collect());
        if sizes.iter().map(|(_, size)| size).sum::<u64>() >= SELECTED_BYTES_MAX {
            sizes.sort_unstable_by(|a, b| b.cmp(a));
        }
        let (mut parts, mut part, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (job, size) in sizes {
            if bytes >= SELECTED_BYTES_MAX {
                parts.push(std::mem::take(&mut part));
                bytes = 0;
            }
            part.push(job);
            bytes += size;
        }
        parts.push(part);
        parts
    }

    /// Returns one page of the live jobs that match the filter, mapped and filtered by `wanted`, and the token of the
    /// next page.
    pub(crate) async fn select_jobs<T>(
        &self,
        tenant: TenantId,
        filter: &JobFilter,
        page_token: &str,
        deadline: Instant,
        wanted: impl Fn(&JobRow) -> Option<T>,
    ) -> Result<(Vec<T>, String), Error> {
        let query = token::query(tenant, filter);
        let mut before = parse_cursor(page_token, query)?;
        let (mut jobs, mut bytes) = (Vec::new(), 0);
        for _ in scans_until(deadline) {
            let left = SELECTED_MAX - jobs.len();
            let (rows, next) = self
                .look_up(deadline, |core| core.jobs(tenant, filter, before, left, JOBS_PER_SCAN))
                .await?;
            before = next;
            for (row, job) in rows.iter().filter_map(|row| Some((row, wanted(row)?))) {
                jobs.push(job);
                bytes += row.spec.memory();
                if bytes >= SELECTED_BYTES_MAX {
                    before = Some(row.accepted());
                    break;
                }
            }
            if before.is_none() || jobs.len() >= SELECTED_MAX || bytes >= SELECTED_BYTES_MAX {
                break;
            }
        }
        let next = before.map(|before| token::text(query, &PageCursor::Live(Some(before)).into()));
        Ok((jobs, next.unwrap_or_default()))
    }
}

/// Parses a page token into a position among the live jobs. Rejects a token for finished jobs.
fn parse_cursor(token: &str, query: u64) -> Result<Option<Acceptance>, Error> {
    if token.is_empty() {
        return Ok(None);
    }
    match token::parse(token, query)?.cursor {
        PageCursor::Live(before) => Ok(before),
        PageCursor::Ended(_) => {
            let allowed = "the next_page_token of the previous response";
            Err(Violation::new(
                Reason::PageTokenInvalid,
                "page_token",
                "a token for finished jobs",
                allowed,
            )
            .into())
        }
    }
}

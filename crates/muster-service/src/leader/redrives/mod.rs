//! Runs bulk redrives on the leader, including retries of a dead-job group, a filter or a batch, and replays.
//!
//! A redrive proceeds in parts, each of which reads a limited number of finished jobs and enqueues new jobs for them.
//! Its position is replicated, so that the next leader continues from there.

mod order;
mod recent;
mod sorter;
mod superseded;
mod undo;

use std::collections::HashMap;
use std::time::Duration;

use muster_core::{
    BLOB_WAIT_MAX, Blob, Command, Core, DeadCommand, Encoding, Feature, JobId, JobRow, JobSpec, JobState, LogIndex,
    Name, NewPayload, Payload, ReasonCount, Redrive, RedriveId, RedriveRow, RedriveStep, Refusal, Reply, SUPERSEDED,
    Seen, Step, TenantId,
};
use muster_raft::{ProposeError, blocking};
use tokio::time::{Instant, Sleep};

use self::order::{Candidate, Page, Sorting};
use super::runner::LeaderTask;
use crate::api::Api;
use crate::errors::Reason;
use crate::errors::{Error, Violation};
use crate::ids::IdGenerator;
use crate::services::dead::merge::merged;
use crate::services::jobs::redrive_warnings::{Handled, child_reordered, detached_from};

/// The interval at which active redrives are polled, and the delay after an error.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const ERROR_DELAY: Duration = Duration::from_secs(2);
/// The timeout for one part of a bulk redrive, which reads a limited number of finished jobs and enqueues them again.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum number of jobs that a bulk redrive enqueues in one part, and the maximum total size of their payloads.
const JOBS_MAX: u32 = 500;
const BYTES_MAX: usize = 4 << 20;
/// The number of jobs in the part that follows a blocked tenant's turn.
const PART_AFTER_BLOCKED: u32 = 50;
/// The maximum number of large payloads that one part of a bulk redrive copies in the object store.
const COPIES_MAX: usize = 16;
/// The share of [`BYTES_MAX`] that the lookup of a child job uses, so that one part has at most 2,000 lookups.
const LOOKUP_COST: usize = BYTES_MAX / 2_000;
/// The share of [`BYTES_MAX`] that the lookup of a parent uses, whose steps can have several megabytes.
const PARENT_COST: usize = BYTES_MAX / 100;
/// The maximum number of jobs with the same ordering key in one part of a bulk redrive. Each is proposed only after the
/// previous one was accepted.
const ROUNDS_MAX: usize = 16;
/// The maximum length in bytes of the stored reason why a bulk redrive is blocked or has skipped a job.
const REASON_MAX: usize = 300;

/// Whether a bulk redrive can continue immediately after it has processed one group of jobs.
#[derive(PartialEq, Eq)]
enum PartOutcome {
    /// This group of jobs has been processed, and the bulk redrive can continue with the next one immediately.
    Done,
    /// The bulk redrive has only sorted jobs, and can continue immediately.
    Sorted,
    /// The bulk redrive has reached its rate limit.
    Waits,
    /// The tenant cannot accept more jobs now, for example because of its quota.
    Blocked,
}

/// The large payloads copied for new jobs that have not been accepted yet, by job id. A blocked redrive retries
/// repeatedly, and reuses these copies.
type Copies = HashMap<JobId, Blob>;

/// The leader's state for one running bulk redrive.
struct Progress {
    /// The tenant whose jobs `sorting` holds.
    tenant: Option<TenantId>,
    /// The number of consecutive parts of a redrive by tenant pattern that were blocked.
    blocked: usize,
    sorting: Sorting,
    /// The number of jobs in the next part. It starts again at one after a rejection, so that a blocked redrive does not
    /// fill the log with rejected jobs.
    part_size: u32,
}

impl Default for Progress {
    fn default() -> Self {
        Self {
            tenant: None,
            blocked: 0,
            sorting: Sorting::default(),
            part_size: JOBS_MAX,
        }
    }
}

/// The leader's periodic task that advances all running bulk redrives.
#[derive(Default)]
pub(super) struct Redrives {
    copies: Copies,
    running: HashMap<RedriveId, Progress>,
    /// The delay until the next run of this task, as determined by the previous run.
    pause: Option<Duration>,
}

impl LeaderTask for Redrives {
    const FAILURE: &'static str = "could not run the bulk redrives; retrying";

    async fn run_once(&mut self, api: &Api) -> Result<(), Error> {
        self.pause = Some(api.redrive_parts(&mut self.copies, &mut self.running).await);
        Ok(())
    }

    fn pause(&self, _: Duration) -> Sleep {
        match self.pause {
            None | Some(POLL_INTERVAL) => muster_raft::next_tick(POLL_INTERVAL),
            Some(pause) => tokio::time::sleep(pause),
        }
    }
}

impl Api {
    /// Processes a limited number of jobs of each running bulk redrive, so that no redrive waits for another to finish.
    /// Returns the delay until the next round.
    async fn redrive_parts(&self, copies: &mut Copies, running: &mut HashMap<RedriveId, Progress>) -> Duration {
        let (mut pause, now) = (POLL_INTERVAL, self.raft().clock());
        copies.retain(|_, blob| now < blob.stored_at + BLOB_WAIT_MAX / 2);
        // Keep the state only for redrives that are still running.
        let mut earlier = std::mem::take(running);
        let is_active = |row: &&RedriveRow| row.ended_at == 0;
        let rows = |core: &Core| core.redrives().filter(is_active).cloned().collect::<Vec<_>>();
        for row in self.raft().read(rows) {
            let id = row.what.id;
            let progress = running.entry(id).or_insert(earlier.remove(&id).unwrap_or_default());
            match self.next_part(row, copies, progress).await {
                Ok(PartOutcome::Done | PartOutcome::Sorted) => pause = Duration::ZERO,
                Ok(PartOutcome::Waits | PartOutcome::Blocked) => {}
                Err(error) => {
                    tracing::warn!(redrive = id, %error, "a bulk redrive could not continue; retrying");
                    if !pause.is_zero() {
                        pause = ERROR_DELAY;
                    }
                }
            }
        }
        pause
    }

    /// Processes one part of a redrive. For a redrive by tenant pattern, the part belongs to the tenant whose turn it is.
    async fn next_part(
        &self,
        mut row: RedriveRow,
        copies: &mut Copies,
        progress: &mut Progress,
    ) -> Result<PartOutcome, Error> {
        if row.what.tenants.is_none() {
            return self.redrive_part(&row, copies, progress).await;
        }
        (row.tenant, row.seen) = row.position();
        row.what.tenant = self.tenant_name(row.tenant).into();
        if progress.tenant.replace(row.tenant) != Some(row.tenant) {
            progress.sorting = Sorting::default();
        }
        // A tenant that fails or is blocked must not slow down the others.
        let outcome = match self.redrive_part(&row, copies, progress).await {
            Ok(outcome) => outcome,
            Err(error) => {
                let failed = PartResult {
                    waits: shortened(&error.item().message),
                    ..PartResult::default()
                };
                self.advance(&row, Some(row.seen), &failed, Instant::now() + TIMEOUT)
                    .await?
            }
        };
        progress.blocked = match outcome {
            PartOutcome::Blocked => progress.blocked + 1,
            PartOutcome::Done => 0,
            PartOutcome::Sorted | PartOutcome::Waits => return Ok(outcome),
        };
        if progress.blocked < row.remaining.len() {
            progress.part_size = progress.part_size.max(PART_AFTER_BLOCKED);
            return Ok(PartOutcome::Done);
        }
        Ok(outcome)
    }

    async fn redrive_part(
        &self,
        row: &RedriveRow,
        copies: &mut Copies,
        Progress { sorting, part_size, .. }: &mut Progress,
    ) -> Result<PartOutcome, Error> {
        let deadline = Instant::now() + TIMEOUT;
        let what = &row.what;
        let most = row.allowance(self.raft().clock(), *part_size);
        if what.limit != 0 && row.revived >= what.limit {
            return self.advance(row, None, &PartResult::default(), deadline).await;
        }
        if most == 0 {
            return Ok(PartOutcome::Waits);
        }
        // Read the applied index before searching the history. The state machine itself checks the jobs that finish
        // after that index.
        let searched = self.raft().read(|core| core.meta().applied);
        // This rule moves jobs to the second pass, where a leader that runs release 0.3 would not look for them.
        let newest_only =
            what.skip_superseded || (what.replay && !what.include_older && self.has(Feature::ReplayIsolation));
        let (store, redrive, mut taken) = (self.history().clone(), row.clone(), std::mem::take(sorting));
        let dir = self.raft().store().path().to_owned();
        let read = blocking(move || {
            let mut page = taken.page(&store, &dir, &redrive, most as usize, newest_only)?;
            if let Some(page) = &mut page {
                // Skip jobs whose new job already exists. Replays do not mark their originals, and neither did the
                // redrives of release 0.1.
                let mut jobs = Vec::with_capacity(page.jobs.len());
                for candidate in page.jobs.drain(..) {
                    if store.known_job(redrive.what.new_id(candidate.job.spec.id))?.is_none() {
                        jobs.push(candidate);
                    }
                }
                page.jobs = jobs;
            }
            Ok::<_, Error>((taken, page))
        });
        let (taken, page) = read
            .await
            .map_err(|error| Error::Internal(format!("reading the history: {error}")))??;
        *sorting = taken;
        let Some(page) = page else {
            return Ok(PartOutcome::Sorted);
        };
        let (mut visits, next) = self.prepare_part(row, page, searched, copies, deadline).await?;
        let mut tried = self.propose_part(row.what.id, &mut visits, deadline).await?;
        *part_size = if tried.waits.is_empty() {
            (*part_size * 2).min(JOBS_MAX)
        } else {
            1
        };
        // The position advances to just before the first job that has to be tried again.
        let settled = visits.iter().take_while(|visit| visit.spec.is_none()).count();
        let to = match settled.checked_sub(1) {
            _ if settled == visits.len() => next,
            Some(last) => Some(visits[last].position),
            None => Some(row.seen),
        };
        let mut skipped = Vec::new();
        for visit in &mut visits[..settled] {
            tried.warn(visit);
            copies.remove(&what.new_id(visit.job));
            if let Some(error) = &visit.skipped {
                tried.skip(visit.job, error);
                skipped.push(visit.job);
            }
        }
        if !what.replay && !skipped.is_empty() {
            for warning in self.orders_blocked(row.tenant, &skipped, deadline).await {
                warning.add_to(&mut tried.warnings);
            }
        }
        self.advance(row, to, &tried, deadline).await
    }

    /// Builds the new jobs for as many of the finished jobs in `page` as fit into one part of a bulk redrive. Also
    /// returns the redrive's position after those jobs.
    async fn prepare_part(
        &self,
        row: &RedriveRow,
        page: Page,
        searched: LogIndex,
        copies: &mut Copies,
        deadline: Instant,
    ) -> Result<(Vec<Visit>, Option<Seen>), Error> {
        let bytes_max = self
            .tenant(&row.what.tenant, deadline)
            .await?
            .settings
            .payload_bytes_max as usize;
        let (level, mut generator) = (self.raft().read(Core::level), IdGenerator::new());
        let (mut visits, mut bytes) = (Vec::<Visit>::new(), 0);
        let mut rounds: HashMap<(Name, Name), usize> = HashMap::new();
        for Candidate {
            position,
            job,
            superseded,
        } in page.jobs
        {
            // A superseded job never starts a new part, because it can share its position with the previous job.
            if superseded.is_some() {
                let is_restarted = matches!(superseded, Some(Error::SupersededChild { .. }));
                visits.push(Visit {
                    warnings: child_reordered(&job).filter(|_| is_restarted).into_iter().collect(),
                    position,
                    job: job.spec.id,
                    round: 0,
                    spec: None,
                    skipped: superseded,
                });
                continue;
            }
            let id = row.what.new_id(job.spec.id);
            let spec = if row.what.replay {
                job.replayed(id, generator.seed(), searched, level)
            } else {
                job.redriven(id, generator.seed(), searched, level)
            };
            let mut spec = with_payload(&job, spec, row.what.payload.as_ref(), bytes_max, level);
            if let Err(refusal) = job.spec.check_runnable() {
                spec = Err(refusal.into());
            }
            if spec.is_ok() && undo::needs_keep_steps(&job, &row.what) {
                spec = Err(Error::FailureHandled(job.spec.id));
            }
            let was_superseded = job.error.as_ref().is_some_and(|error| &*error.class == SUPERSEDED);
            if row.what.skip_superseded && job.state == JobState::Cancelled && was_superseded {
                spec = Err(Error::SupersededEarlier { job: job.spec.id });
            }
            bytes += spec.as_ref().map_or(0, cost);
            let round = job.spec.ordering.as_ref().map_or(0, |ordering| {
                let earlier = rounds
                    .entry((job.spec.queue.clone(), ordering.key.clone()))
                    .or_default();
                std::mem::replace(earlier, *earlier + 1)
            });
            if let Some(last) = visits.last().filter(|_| bytes > BYTES_MAX || round == ROUNDS_MAX) {
                let next = Some(last.position);
                return Ok((visits, next));
            }
            if spec.is_ok() && !row.what.replay {
                match self.check_hooks_finished(&job, deadline).await {
                    Ok(lookups) => bytes += lookups * LOOKUP_COST,
                    Err(error @ Error::HookUnfinished { .. }) => spec = Err(error),
                    Err(error) => return Err(error),
                }
            }
            if let Ok(new) = &mut spec {
                self.settle_children(job.tenant, new, deadline).await?;
                if !self.copy_once(new, copies, deadline).await? {
                    spec = Err(Error::PayloadLost(job.spec.id));
                }
            }
            let mut warnings = Vec::new();
            if let Some(new) = spec
                .as_ref()
                .ok()
                .filter(|_| !row.what.replay && self.has(Feature::RedriveWarnings))
            {
                let (found, lookups) = self.redrive_warnings(&job, new, handled(&row.what), deadline).await;
                warnings = found;
                bytes += lookups * LOOKUP_COST;
            }
            visits.push(Visit {
                position,
                job: job.spec.id,
                round,
                warnings,
                skipped: spec.as_ref().err().cloned(),
                spec: spec.ok(),
            });
        }
        Ok((visits, page.next))
    }

    /// Gives a redriven job its own copy of a large payload, like [`Self::copy_payload`], but reuses the copy from an
    /// earlier try.
    async fn copy_once(&self, spec: &mut JobSpec, copies: &mut Copies, deadline: Instant) -> Result<bool, Error> {
        if let Some(copy) = spec.blob().and(copies.get(&spec.id)) {
            spec.set_blob(Some(copy.clone()));
            return Ok(true);
        }
        let is_there = self.copy_payload(spec, deadline).await?;
        copies.extend(spec.blob().filter(|_| is_there).map(|blob| (spec.id, blob.clone())));
        Ok(is_there)
    }

    /// Proposes the new jobs of one part of a bulk redrive in rounds with at most one job per ordering key, and stops
    /// after a round in which a job has to wait. No job can then overtake an earlier job of its ordering key.
    async fn propose_part(&self, by: RedriveId, visits: &mut [Visit], deadline: Instant) -> Result<PartResult, Error> {
        let mut tried = PartResult::default();
        for round in 0..ROUNDS_MAX {
            let due = visits.iter_mut().filter(|visit| visit.round == round);
            let (commands, mut due): (Vec<_>, Vec<_>) =
                due.filter_map(|visit| Some((visit.command(by)?, visit))).unzip();
            if commands.is_empty() {
                continue;
            }
            let answers = self.raft().propose_each(commands, true, deadline).await;
            for (visit, answer) in due.iter_mut().zip(answers) {
                match answer {
                    Ok(Reply::Refused(Refusal::SearchHistoryAgain { .. })) => {}
                    Ok(Reply::Refused(
                        refusal @ (Refusal::QuotaExceeded { .. }
                        | Refusal::TenantSuspended { .. }
                        | Refusal::MemoryFull(_)
                        | Refusal::BacklogFull(_)),
                    )) => {
                        tried.waits = shortened(&refusal.to_string());
                    }
                    Ok(reply) => {
                        tried.jobs += 1;
                        visit.spec = None;
                        if let Reply::Refused(refusal) = reply {
                            visit.skipped = Some(refusal.into());
                            visit.warnings.clear();
                        }
                        // A later part does not visit an accepted job again, even if it starts before that job.
                        tried.warn(visit);
                    }
                    Err(error @ ProposeError::Unknown { .. }) => return Err(error.into()),
                    Err(error) => tried.waits = shortened(&error.to_string()),
                }
            }
            if due.iter().any(|visit| visit.spec.is_some()) {
                break;
            }
        }
        Ok(tried)
    }

    /// Records the progress of a redrive. `to` is the new position, or `None` if the redrive is complete.
    async fn advance(
        &self,
        row: &RedriveRow,
        to: Option<Seen>,
        tried: &PartResult,
        deadline: Instant,
    ) -> Result<PartOutcome, Error> {
        let waits = !tried.waits.is_empty();
        let tenant = row.what.tenants.as_ref().map(|_| row.tenant);
        let located = |text: &Name| match tenant {
            Some(_) if !text.is_empty() => format!("tenant {}: {text}", row.what.tenant).into(),
            _ => text.clone(),
        };
        let waits_for = located(&tried.waits);
        let recorded = |counts: &[ReasonCount], feature| {
            let counts = counts.iter().filter(|_| self.has(feature));
            let locate = |count: &ReasonCount| ReasonCount {
                message: located(&shortened(&count.message)),
                ..count.clone()
            };
            counts.map(locate).collect()
        };
        if to == Some(row.seen) && waits_for == row.waits && tried.jobs == 0 && row.remaining.len() <= 1 {
            return Ok(PartOutcome::Blocked);
        }
        let advance = RedriveStep {
            id: row.what.id,
            from: row.seen,
            to,
            tried: tried.jobs,
            left: tried.skipped.iter().map(|skipped| skipped.jobs as u32).sum(),
            waits: waits_for,
            tenant,
            skipped: recorded(&tried.skipped, Feature::RedriveSkipReasons),
            warnings: recorded(&tried.warnings, Feature::RedriveWarnings),
        };
        // A rejection means that the redrive was stopped, or that another leader has advanced it.
        self.raft()
            .propose(DeadCommand::Advance(Box::new(advance)).into(), deadline)
            .await?;
        Ok(if waits { PartOutcome::Blocked } else { PartOutcome::Done })
    }
}

/// A finished job that a bulk redrive is processing, with its position and the new job that replaces it.
struct Visit {
    position: Seen,
    job: JobId,
    /// The round in which the new job is proposed: the number of earlier jobs in this part of the redrive that have the
    /// same ordering key.
    round: usize,
    /// The new job that redrives this one, until it is accepted or skipped.
    spec: Option<JobSpec>,
    skipped: Option<Error>,
    /// The warnings that have yet to be added to the part's result.
    warnings: Vec<ReasonCount>,
}

impl Visit {
    fn command(&self, by: RedriveId) -> Option<Command> {
        let (from, spec) = (self.job, Box::new(self.spec.clone()?));
        Some(Command::Redrive { from, spec, by })
    }
}

/// The result of proposing one group of a bulk redrive's jobs: how many were tried, which were skipped, and why the
/// rest must wait.
#[derive(Default)]
struct PartResult {
    /// The number of jobs that count towards the redrive's rate limit.
    jobs: u32,
    skipped: Vec<ReasonCount>,
    warnings: Vec<ReasonCount>,
    /// The reason why the remaining jobs are blocked, or empty if they are not.
    waits: Name,
}

impl PartResult {
    fn skip(&mut self, job: JobId, error: &Error) {
        let item = error.item();
        let skipped = ReasonCount {
            reason: item.reason.into(),
            jobs: 1,
            job,
            message: item.message.into(),
        };
        skipped.add_to(&mut self.skipped);
    }

    fn warn(&mut self, visit: &mut Visit) {
        for warning in visit.warnings.drain(..) {
            warning.add_to(&mut self.warnings);
        }
    }
}

fn handled(redrive: &Redrive) -> Handled {
    Handled {
        newer_jobs: redrive.skip_superseded,
        hooks: redrive.skip_superseded || redrive.keep_steps,
    }
}

/// Returns the share of [`BYTES_MAX`] that a new job uses in one part of a bulk redrive.
fn cost(spec: &JobSpec) -> usize {
    // Copying a large payload takes time regardless of its size, so each copy has a minimum cost.
    let copied = spec
        .blob()
        .map_or(0, |blob| (blob.bytes as usize).max(BYTES_MAX / COPIES_MAX));
    let steps = spec.extras.iter().flat_map(|extras| &extras.steps);
    let lookups = spec.unsettled_children().len() * LOOKUP_COST + detached_from(spec).map_or(0, |_| PARENT_COST);
    let function = spec.extras.as_ref().and_then(|extras| extras.function.as_deref());
    let events = function.map_or(0, muster_core::FunctionState::events_bytes);
    spec.payload.data.len() + copied + events + steps.map(Step::encoded_bytes).sum::<usize>() + lookups
}

fn shortened(text: &str) -> Name {
    text[..text.floor_char_boundary(REASON_MAX)].into()
}

/// Applies the redrive's payload change, if any, to `spec`, the new job for `job`. An error is the reason for skipping
/// the job.
fn with_payload(
    job: &JobRow,
    mut spec: JobSpec,
    new: Option<&NewPayload>,
    bytes_max: usize,
    level: u32,
) -> Result<JobSpec, Error> {
    if let Some(workflow) = job.retried_with(spec.id) {
        let job = job.spec.id;
        return Err(Error::JobOfWorkflow { job, workflow });
    }
    // A replay has no parent.
    if let Some(parent) = spec.owning_parent() {
        let job = job.spec.id;
        return Err(Error::JobOfParent { job, parent });
    }
    let payload = match new {
        None => return Ok(spec),
        Some(NewPayload::Whole(payload)) => {
            // Only a whole payload can be new, because a patched one still contains old data.
            spec.mark_payload_as_new(level);
            payload.clone()
        }
        Some(NewPayload::Merged(changes)) => {
            // An encrypted payload has a digest.
            let old = &spec.payload;
            let plain = old.encoding == Encoding::Identity && old.digest == 0 && spec.blob().is_none();
            let data = merged(&old.data, changes).filter(|data| plain && data.len() <= bytes_max);
            let data = data.ok_or_else(|| {
                let allowed = format!("plain JSON that has at most {bytes_max} bytes after the merge");
                Violation::new(Reason::OutOfRange, "payload", "not mergeable", allowed)
            })?;
            Payload {
                data: data.into(),
                ..old.clone()
            }
        }
    };
    spec.replace_payload(payload);
    spec.set_blob(None);
    Ok(spec)
}

//! Goes on with the redrives of many jobs, on the leader. What is replicated of each says where the next leader goes on.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use muster_core::{
    BLOB_WAIT_MAX, Blob, Command, Core, DeadCommand, Encoding, JobId, JobRow, JobSpec, Name, NewPayload, Payload,
    RedriveRow, RedriveStep, Refusal, Reply, Seen,
};
use muster_raft::{ProposeError, Role, blocking};
use muster_store::HistoryCursor;
use tokio::time::Instant;

use super::merge::merged;
use crate::api::{Api, WeakApi};
use crate::errors::Error;
use crate::ids::Mint;
use crate::services::jobs::list::HISTORY_BUDGET;

/// Between two looks at what is under way, and after something was in the way.
const LOOK: Duration = Duration::from_millis(250);
const PATIENCE: Duration = Duration::from_secs(2);
/// For one part.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Jobs of one part, and bytes of their payloads.
const JOBS_MAX: u32 = 500;
const BYTES_MAX: usize = 4 << 20;
/// Copies of large payloads in one part.
const COPIES_MAX: usize = 16;
/// Longest reason that is kept.
const REASON_MAX: usize = 300;

/// What became of a part.
#[derive(PartialEq, Eq)]
enum Part {
    /// There may be more to do at once.
    Done,
    /// Nothing can be done now.
    Waits,
}

/// Payloads that were copied for jobs which have not been accepted yet, by those jobs: a redrive that waits tries again and again.
type Copies = HashMap<JobId, Blob>;

/// Goes on with all redrives until the node is gone.
pub(crate) async fn drive(api: WeakApi) {
    let mut copies = Copies::new();
    while let Some(api) = api.upgrade() {
        let pause = api.redrive_parts(&mut copies).await;
        drop(api);
        tokio::time::sleep(pause).await;
    }
}

impl Api {
    /// Goes on with each redrive, so that none waits for the end of another. Returns how long there is nothing to do.
    async fn redrive_parts(&self, copies: &mut Copies) -> Duration {
        let (mut pause, now) = (LOOK, self.raft().clock());
        copies.retain(|_, blob| now < blob.stored_at + BLOB_WAIT_MAX / 2);
        if !matches!(*self.raft().role().borrow(), Role::Leader { .. }) {
            return pause;
        }
        let under_way = |row: &&RedriveRow| row.ended_at == 0;
        let rows = |core: &Core| core.redrives().filter(under_way).cloned().collect::<Vec<_>>();
        for row in self.raft().read(rows) {
            match self.redrive_part(&row, copies).await {
                Ok(Part::Done) => pause = Duration::ZERO,
                Ok(Part::Waits) => {}
                Err(error) => {
                    tracing::warn!(redrive = row.what.id, %error, "a redrive of many jobs does not go on; it is tried again");
                    if !pause.is_zero() {
                        pause = PATIENCE;
                    }
                }
            }
        }
        pause
    }

    async fn redrive_part(&self, row: &RedriveRow, copies: &mut Copies) -> Result<Part, Error> {
        let deadline = Instant::now() + TIMEOUT;
        let what = &row.what;
        // What was in the way is tried with one job.
        let most = if row.waits.is_empty() { JOBS_MAX } else { 1 };
        let most = row.allowance(self.raft().clock(), most);
        if what.limit != 0 && row.revived >= what.limit {
            return self.advance(row, None, &Tried::default(), deadline).await;
        }
        if most == 0 {
            return Ok(Part::Waits);
        }
        // Read before the history is searched: what ends later, the core knows itself.
        let searched = self.raft().read(|core| core.meta().applied);
        let bytes_max = self.tenant(&what.tenant, deadline).await?.settings.payload_bytes_max;
        let (store, tenant, filter) = (self.history().clone(), row.tenant, what.jobs.clone());
        let from = HistoryCursor {
            ended_index: row.seen.ended_index,
            sequence: row.seen.sequence,
        };
        let read = blocking(move || {
            let (rows, next) = store.history_list(tenant, &filter, Some(from), most as usize, HISTORY_BUDGET)?;
            let mut found = Vec::new();
            for row in rows {
                // The first release revived it.
                let known = store.known_job(row.spec.id.revived())?.is_some();
                found.push((row, known));
            }
            Ok::<_, muster_store::Error>((found, next))
        });
        let (found, next) = read
            .await
            .map_err(|error| Error::Internal(format!("reading the history: {error}")))??;
        let next = next.map(|next| Seen {
            ended_index: next.ended_index,
            sequence: next.sequence,
        });
        let mut part = Vec::new();
        let (mut bytes, mut last, mut cut) = (0, None, false);
        let mut tried = Tried::default();
        let mut mint = Mint::new();
        for (job, known) in found {
            let payload = match &what.payload {
                _ if job.retried_with(job.spec.id.revived()).is_some() => None,
                None => Some(job.spec.payload.clone()),
                // Nothing is merged with what lies elsewhere.
                Some(NewPayload::Merged(_)) if job.spec.blob().is_some() => None,
                Some(new) => new_payload(&job.spec.payload, new, bytes_max as usize),
            };
            // To copy one takes its time, however small it is.
            let copied = job.spec.blob().filter(|_| what.payload.is_none());
            let copied = copied.map_or(0, |blob| (blob.bytes as usize).max(BYTES_MAX / COPIES_MAX));
            let size = copied + payload.as_ref().map_or(0, |payload| payload.data.len());
            if bytes + size > BYTES_MAX && last.is_some() {
                cut = true;
                break;
            }
            bytes += size;
            last = Some(seen(&job));
            match payload {
                _ if known => {}
                None => tried.left += 1,
                Some(payload) => {
                    let mut spec = JobSpec {
                        payload,
                        ..job.revived(job.spec.id.revived(), mint.seed(), searched)
                    };
                    if what.payload.is_some() {
                        spec.set_blob(None);
                    }
                    if self.copy_once(&mut spec, copies, deadline).await? {
                        part.push((job, spec));
                    } else {
                        tried.left += 1;
                    }
                }
            }
        }
        self.revive_part(row, part, if cut { last } else { next }, tried, copies, deadline)
            .await
    }

    /// As [`Self::copy_payload`], unless an earlier try has done it.
    async fn copy_once(&self, spec: &mut JobSpec, copies: &mut Copies, deadline: Instant) -> Result<bool, Error> {
        if let Some(copy) = spec.blob().and(copies.get(&spec.id)) {
            spec.set_blob(Some(copy.clone()));
            return Ok(true);
        }
        let is_there = self.copy_payload(spec, deadline).await?;
        copies.extend(spec.blob().filter(|_| is_there).map(|blob| (spec.id, blob.clone())));
        Ok(is_there)
    }

    async fn revive_part(
        &self,
        row: &RedriveRow,
        part: Vec<(Arc<JobRow>, JobSpec)>,
        to: Option<Seen>,
        mut tried: Tried,
        copies: &mut Copies,
        deadline: Instant,
    ) -> Result<Part, Error> {
        let (jobs, commands): (Vec<_>, Vec<_>) = part
            .into_iter()
            .map(|(job, spec)| ((job.spec.id, seen(&job)), redrive(job.spec.id, spec, row.what.id)))
            .unzip();
        let answers = self.raft().propose_each(commands, deadline).await;
        let mut before = row.seen;
        for ((dead, place), answer) in jobs.into_iter().zip(answers) {
            let waits = match answer {
                Ok(Reply::Refused(Refusal::SearchHistoryAgain { .. })) => return Ok(Part::Done),
                Ok(Reply::Refused(refusal @ (Refusal::QuotaExceeded { .. } | Refusal::TenantSuspended { .. }))) => {
                    refusal.to_string()
                }
                Ok(Reply::Refused(_)) => {
                    tried.left += 1;
                    String::new()
                }
                Ok(_) => String::new(),
                Err(error @ ProposeError::Unknown { .. }) => return Err(error.into()),
                Err(error) => error.to_string(),
            };
            if !waits.is_empty() {
                // Those behind it are tried again; each is revived once all the same.
                tried.waits = waits[..waits.floor_char_boundary(REASON_MAX)].into();
                return self.advance(row, Some(before), &tried, deadline).await;
            }
            copies.remove(&dead.revived());
            tried.jobs += 1;
            before = place;
        }
        self.advance(row, to, &tried, deadline).await
    }

    /// Notes how far a redrive has come; `None`: it is through.
    async fn advance(
        &self,
        row: &RedriveRow,
        to: Option<Seen>,
        tried: &Tried,
        deadline: Instant,
    ) -> Result<Part, Error> {
        let waits = !tried.waits.is_empty();
        if to == Some(row.seen) && tried.waits == row.waits && tried.jobs == 0 {
            return Ok(Part::Waits);
        }
        let advance = RedriveStep {
            id: row.what.id,
            from: row.seen,
            to,
            tried: tried.jobs,
            left: tried.left,
            waits: tried.waits.clone(),
        };
        // A refusal says that somebody stopped it, or that another leader went on.
        self.raft()
            .propose(DeadCommand::Advance(Box::new(advance)).into(), deadline)
            .await?;
        Ok(if waits { Part::Waits } else { Part::Done })
    }
}

#[derive(Default)]
struct Tried {
    jobs: u32,
    /// Those that could not be revived.
    left: u32,
    /// What is in the way of the others.
    waits: Name,
}

fn seen(job: &JobRow) -> Seen {
    Seen {
        ended_index: job.changed_index,
        sequence: job.sequence,
    }
}

fn redrive(from: JobId, spec: JobSpec, by: u64) -> Command {
    Command::Redrive {
        from,
        spec: Box::new(spec),
        by,
    }
}

/// `None`: this payload cannot be changed so.
fn new_payload(old: &Payload, new: &NewPayload, bytes_max: usize) -> Option<Payload> {
    let changes = match new {
        NewPayload::Whole(payload) => return Some(payload.clone()),
        NewPayload::Merged(changes) => changes,
    };
    // One that a client encrypted has a digest.
    let plain = old.encoding == Encoding::Identity && old.digest == 0;
    let data = merged(&old.data, changes).filter(|data| plain && data.len() <= bytes_max)?;
    Some(Payload {
        data: data.into(),
        ..old.clone()
    })
}

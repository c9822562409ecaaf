//! The state with which the noisy tenant fills the cluster, and the incident that follows.

use std::sync::Arc;

use muster_core::*;

use super::cluster::{Cluster, DAY, LIMIT, NOISY};
use super::handlers::{KINDS, with_limit_key};
use crate::plain::plain_job;

/// The number of commands after which filling stops. Their ordering keys alone exceed the memory.
const COMMANDS_MAX: usize = 8_000;

/// The structure that holds a job or its template.
#[derive(Clone, Copy, Debug)]
pub(super) enum Container {
    Jobs,
    Waiters,
    Workflows,
    Batches,
    Schedules,
    Events,
    SqsQueues,
}

/// An option that each job has with a value of its own.
#[derive(Clone, Copy, Debug)]
pub(super) enum Trait {
    LimitKey,
    Label,
    Queue,
    StrictOrder,
    TimedUniqueKey,
    OnCancel,
    LargePayload,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Incident {
    None,
    /// Each job fails once with a stack trace.
    Fail,
    /// Each job fails permanently.
    Kill,
    Cancel,
    Expire,
}

#[derive(Debug)]
pub(super) struct Source {
    pub(super) container: Container,
    pub(super) traits: Vec<Trait>,
    pub(super) kind: &'static str,
}

#[derive(Debug)]
pub(super) struct Scenario {
    pub(super) sources: Vec<Source>,
    pub(super) incident: Incident,
    pub(super) limits_backlog: bool,
}

pub(super) fn schedule(name: Name, job: JobSpec) -> Command {
    let spec = ScheduleSpec {
        timing: Timing::Every { period: 1_000 },
        zone: "UTC".into(),
        starts_at: 0,
        ends_at: 0,
        jitter: 0,
        overlap: Overlap::Allow,
        catch_up: CatchUp::None,
        except: Vec::new(),
        job,
    };
    ScheduleCommand::Set {
        name,
        spec: Arc::new(spec),
        create: true,
    }
    .into()
}

pub(super) fn event(id: JobId, key: Name, keep_for: Millis) -> NewEvent {
    let mut call = JobSpec {
        kind: "paid".into(),
        ..plain_job(id)
    };
    call.payload.data = vec![0; 300].into();
    NewEvent::new(id.to_string().into(), key, keep_for, call)
}

impl Source {
    fn job(&self, id: JobId) -> JobSpec {
        let (mut spec, key) = (
            JobSpec {
                kind: self.kind.into(),
                ..plain_job(id)
            },
            Name::from(id.to_string()),
        );
        let is_direct = matches!(self.container, Container::Jobs | Container::Waiters);
        spec.options.expires_in = DAY;
        for option in &self.traits {
            match option {
                Trait::LimitKey => spec = with_limit_key(spec, id),
                Trait::Label => spec.options.preferred_labels = vec![("user".into(), key.clone())],
                Trait::Queue => spec.queue = key.clone(),
                Trait::LargePayload => spec.payload.data = vec![0; 17 << 10].into(),
                Trait::StrictOrder => {
                    spec.ordering = Some(Box::new(OrderingKey {
                        key: key.clone(),
                        policy: OrderingPolicy::Strict,
                    }));
                }
                Trait::TimedUniqueKey if is_direct => {
                    spec.extras.get_or_insert_default().unique = Some(Unique {
                        key: key.clone(),
                        until: Until::For(60_000),
                        on_conflict: OnConflict::Reject,
                        max_wait: 0,
                    });
                }
                Trait::OnCancel if is_direct => {
                    let mut next = JobSpec {
                        origin: Origin::Cancel,
                        ..with_limit_key(plain_job(JobId(0)), id)
                    };
                    next.follow_cancel_of(id);
                    spec.extras.get_or_insert_default().on_cancel = Some(Box::new(next));
                }
                Trait::TimedUniqueKey | Trait::OnCancel => {}
            }
        }
        spec
    }

    fn command(&self, id: JobId) -> Command {
        let (mut spec, tenant, name) = (self.job(id), Name::from(NOISY), Name::from(id.to_string()));
        match self.container {
            Container::Jobs => Command::Enqueue(spec.into()),
            Container::Waiters => {
                spec.extras.get_or_insert_default().wait = Some(Box::new(EventWait {
                    name: "paid".into(),
                    ..EventWait::default()
                }));
                Command::Enqueue(spec.into())
            }
            Container::Workflows => {
                let member = |position: u32| {
                    let mut spec = self.job(id.member(position));
                    let parents = (0..position)
                        .map(|position| Parent {
                            position,
                            need: Need::Succeeded,
                        })
                        .collect();
                    spec.extras.get_or_insert_default().member = Some(Box::new(WorkflowJob {
                        workflow: id,
                        position,
                        name: position.to_string().into(),
                        parents,
                    }));
                    spec
                };
                WorkflowCommand::Run {
                    tenant,
                    id,
                    name,
                    jobs: (0..3).map(member).collect(),
                }
                .into()
            }
            Container::Batches => BatchCommand::Open(NewBatch {
                tenant,
                id,
                name,
                parent: None,
                occasions: vec![Occasion::Success],
                callbacks: vec![spec],
            })
            .into(),
            Container::Schedules => schedule(name, spec),
            Container::Events => EventCommand::Publish(event(id, name, 60_000)).into(),
            Container::SqsQueues => SqsCommand {
                tenant,
                queue: name,
                action: SqsAction::Create(SqsQueueChanges::default()),
            }
            .into(),
        }
    }
}

impl Scenario {
    pub(super) fn generate(seed: u64) -> Self {
        use Container::*;
        use Trait::*;
        let mut state = seed;
        let mut below = |bound: usize| {
            state = xxhash_rust::xxh3::xxh3_64(&state.to_le_bytes());
            state as usize % bound
        };
        let sources = (0..=below(3)).map(|_| Source {
            container: [
                Jobs, Jobs, Jobs, Waiters, Workflows, Workflows, Batches, Schedules, Events, SqsQueues,
            ][below(10)],
            traits: (0..below(4))
                .map(|_| {
                    [
                        LimitKey,
                        LimitKey,
                        Label,
                        Queue,
                        StrictOrder,
                        TimedUniqueKey,
                        OnCancel,
                        LargePayload,
                    ][below(8)]
                })
                .collect(),
            kind: KINDS[below(KINDS.len())],
        });
        Self {
            sources: sources.collect(),
            incident: [
                Incident::None,
                Incident::Fail,
                Incident::Kill,
                Incident::Cancel,
                Incident::Expire,
            ][below(5)],
            limits_backlog: below(3) == 0,
        }
    }

    pub(super) fn cluster(&self, level: u32) -> Cluster {
        Cluster::new(level, if self.limits_backlog { LIMIT } else { 0 })
    }

    pub(super) fn fill_and_upset(&self, cluster: &mut Cluster) {
        cluster.apply(vec![Command::SetLimit(Box::new(LimitRule {
            selector: LimitSelector {
                level: LimitLevel::Key,
                tenants: NOISY.into(),
                names: "*".into(),
                shared: false,
            },
            rate: Some(RateLimit {
                count: 1,
                period: 1_000,
                burst: 1,
            }),
            concurrency: 1,
            note: "".into(),
        }))]);
        for _ in 0..COMMANDS_MAX / 200 {
            let commands = self
                .sources
                .iter()
                .cycle()
                .take(200)
                .map(|source| source.command(cluster.mint()))
                .collect();
            let is_rejected = |reply: &Reply| matches!(reply, Reply::Refused(_) | Reply::EnqueuedMany(_));
            if cluster.apply(commands).iter().all(is_rejected) {
                break;
            }
        }
        assert!(
            cluster.core().memory() + cluster.core().backlog_bytes() > LIMIT / 2,
            "{self:?} was rejected"
        );
        cluster.round();
        match self.incident {
            Incident::None => {}
            Incident::Fail | Incident::Kill => cluster.run_broken_build(self.incident == Incident::Fail),
            Incident::Cancel => {
                for jobs in cluster.noisy_jobs().chunks(500) {
                    cluster.apply(vec![
                        CancelCommand::Jobs {
                            tenant: NOISY.into(),
                            jobs: jobs.to_vec(),
                            grace: None,
                        }
                        .into(),
                    ]);
                    cluster.round();
                }
            }
            Incident::Expire => cluster.now += DAY,
        }
        cluster.round();
    }
}

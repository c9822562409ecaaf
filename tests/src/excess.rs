//! Checks the nodes' recorded logs for violations of rate and concurrency limits, using the timestamps of the log
//! entries.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use muster_sim::history::{AcceptedJob, Applied, AppliedReader, Effect, Id, JobState, LimitLevel, Name, RateLimit};

/// Identifies the scope of a rate or concurrency limit by level, tenant and name. The tenant is empty at the cluster
/// level, and the name is empty at the cluster and tenant levels.
pub type Limiter = (LimitLevel, Name, Name);

/// Merges the logs that the nodes recorded in `dir`, and returns each entry once, in order. Fails if an entry is
/// missing or differs between two nodes.
pub fn recorded_log(dir: &Path, nodes: &[u64]) -> Result<Vec<Applied>, String> {
    let mut log: BTreeMap<u64, Applied> = BTreeMap::new();
    for node in nodes {
        for entry in AppliedReader::open(dir, *node) {
            let entry = entry.map_err(|malformed| format!("what node {node} recorded: {malformed}"))?;
            let index = entry.index;
            let known = log.entry(index).or_insert_with(|| entry.clone());
            let same = (known.term, known.digest, known.now, known.hash)
                == (entry.term, entry.digest, entry.now, entry.hash)
                && known.effects == entry.effects;
            if !same {
                return Err(format!(
                    "nodes {} and {node} differ about log index {index}",
                    known.node
                ));
            }
        }
    }
    let gap = log
        .keys()
        .zip(log.keys().skip(1))
        .find(|(one, next)| **next != **one + 1);
    match gap {
        Some((one, next)) => Err(format!("no node recorded what is between log index {one} and {next}")),
        None => Ok(log.into_values().collect()),
    }
}

/// The job starts and the peak concurrency in a recorded log, for each scope that can have a limit: the cluster, a
/// tenant, a queue, a kind or a limit key.
#[derive(Default)]
pub struct Starts {
    rated: HashMap<Limiter, Vec<(u64, u64)>>,
    peak_concurrency: HashMap<Limiter, u32>,
}

impl Starts {
    /// Extracts the job starts from a recorded log. Each lease grant counts as a start at the timestamp of its log
    /// entry.
    pub fn of(log: &[Applied]) -> Self {
        let mut starts = Self::default();
        let mut live: HashMap<Id, (Vec<(Limiter, u32)>, bool)> = HashMap::new();
        let mut running: HashMap<Limiter, u32> = HashMap::new();
        for entry in log {
            for effect in &entry.effects {
                match effect {
                    Effect::Accepted(job) => {
                        live.insert(job.job, (limiters(job), false));
                    }
                    Effect::Granted { job, .. } => {
                        for (limiter, cost) in live.get(job).map_or_default(|(own, _)| own.as_slice()) {
                            let taken = starts.rated.entry(limiter.clone()).or_default();
                            taken.push((entry.now, u64::from(*cost)));
                        }
                    }
                    Effect::Entered { job, state } | Effect::Ended { job, state, .. } => {
                        let Some((own, runs)) = live.get_mut(job) else { continue };
                        let was = std::mem::replace(runs, *state == JobState::Running);
                        for (limiter, _) in own.iter().filter(|_| was != *runs) {
                            let count = running.entry(limiter.clone()).or_default();
                            *count = if was { *count - 1 } else { *count + 1 };
                            let most = starts.peak_concurrency.entry(limiter.clone()).or_default();
                            *most = (*most).max(*count);
                        }
                        if state.is_terminal() {
                            live.remove(job);
                        }
                    }
                    _ => {}
                }
            }
        }
        starts
    }

    /// Returns the sorted limit scopes at `level` in which at least one job started and whose names have the prefix
    /// `names`.
    pub fn limiters(&self, level: LimitLevel, names: &str) -> Vec<Limiter> {
        let all = self
            .rated
            .keys()
            .filter(|(at, _, name)| *at == level && name.starts_with(names));
        let mut all: Vec<_> = all.cloned().collect();
        all.sort_by(|one, other| (&one.1, &one.2).cmp(&(&other.1, &other.2)));
        all
    }

    /// Returns the time and the cost in rate limit tokens of each job that started under a limiter.
    pub fn rated(&self, limiter: &Limiter) -> &[(u64, u64)] {
        self.rated.get(limiter).map_or_default(Vec::as_slice)
    }

    /// Returns the highest number of jobs that ran concurrently under a limiter.
    pub fn peak_concurrency(&self, limiter: &Limiter) -> u32 {
        self.peak_concurrency.get(limiter).copied().unwrap_or_default()
    }
}

fn limiters(job: &AcceptedJob) -> Vec<(Limiter, u32)> {
    let none: Name = "".into();
    let cost = job.claims.cost;
    let tenant = || job.tenant.clone();
    let mut all = vec![
        ((LimitLevel::Cluster, none.clone(), none.clone()), cost),
        ((LimitLevel::Tenant, tenant(), none), cost),
        ((LimitLevel::Queue, tenant(), job.queue.clone()), cost),
        ((LimitLevel::Kind, tenant(), job.kind.clone()), cost),
    ];
    let keys = job.claims.limit_keys.iter();
    all.extend(keys.map(|(key, cost)| ((LimitLevel::Key, tenant(), key.clone()), *cost)));
    all
}

/// Returns by how many tokens the job starts violate a rate limit: the most by which any time window exceeds
/// `burst + count × length / period`, rounded up, or 0 if none does. `starts` contains (time in milliseconds, tokens)
/// pairs in chronological order. Windows include both endpoints.
pub fn excess(rate: RateLimit, starts: &[(u64, u64)]) -> u64 {
    let (count, period, burst) = (i128::from(rate.count), i128::from(rate.period), i128::from(rate.burst));
    // A window's excess is the difference of two terms, one that depends only on its last start and one only on its
    // first. Tracking the minimum of the second term therefore covers all windows in a single pass.
    let (mut before, mut least, mut most) = (0_i128, i128::MAX, 0_i128);
    for (at, tokens) in starts {
        let filled = count * i128::from(*at);
        least = least.min(before * period - filled);
        before += i128::from(*tokens);
        most = most.max(before * period - filled - least - burst * period);
    }
    u64::try_from((most + period - 1) / period).unwrap_or(u64::MAX)
}

/// Returns the highest number of rate limit tokens that job starts consumed in any time window as long as the limit's
/// period.
pub fn max_tokens_per_period(rate: RateLimit, starts: &[(u64, u64)]) -> u64 {
    let (mut first, mut sum, mut most) = (0, 0, 0);
    for (at, tokens) in starts {
        sum += tokens;
        while at - starts[first].0 > rate.period {
            sum -= starts[first].1;
            first += 1;
        }
        most = most.max(sum);
    }
    most
}

#[cfg(test)]
mod tests {
    use muster_sim::history::{Backoff, Claims, Priority};

    use super::*;

    const RATE: RateLimit = RateLimit {
        count: 10,
        period: 1_000,
        burst: 3,
    };

    fn single(times: &[u64]) -> Vec<(u64, u64)> {
        times.iter().map(|at| (*at, 1)).collect()
    }

    #[test]
    fn fully_used_bucket_has_no_excess() {
        // A burst of three, then one start every 100 ms, a pause, and another burst of three.
        let starts = single(&[0, 0, 0, 100, 200, 300, 400, 900, 900, 900, 1_000]);
        assert_eq!(excess(RATE, &starts), 0);
        assert_eq!(max_tokens_per_period(RATE, &starts), 11);
        let less = RateLimit { burst: 2, ..RATE };
        assert_eq!(excess(less, &starts), 1, "the burst is used in full");
    }

    #[test]
    fn start_one_millisecond_early_is_detected() {
        assert_eq!(excess(RATE, &single(&[0, 0, 0, 99])), 1);
        // An excess is detected even if only a long window contains it.
        let mut times = vec![0, 0];
        times.extend((1..500).map(|number| number * 100));
        assert_eq!(excess(RATE, &single(&times)), 0);
        times.extend([49_900, 49_999]);
        assert_eq!(excess(RATE, &single(&times)), 1);
    }

    #[test]
    fn excess_matches_brute_force_over_all_windows() {
        // Compare with the definition, evaluated for all pairs of starts.
        let mut number = 7_u64;
        for _ in 0..2_000 {
            let mut at = 0;
            let mut starts = Vec::new();
            for _ in 0..12 {
                number = number
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1_442_695_040_888_963_407);
                at += (number >> 33) % 180;
                starts.push((at, 1 + (number >> 60) % 3));
            }
            let mut most = 0;
            for first in 0..starts.len() {
                for last in first..starts.len() {
                    let tokens: u64 = starts[first..=last].iter().map(|(_, tokens)| tokens).sum();
                    let length = starts[last].0 - starts[first].0;
                    let over = (tokens * RATE.period).saturating_sub(u64::from(RATE.burst) * RATE.period + 10 * length);
                    most = most.max(over.div_ceil(RATE.period));
                }
            }
            assert_eq!(excess(RATE, &starts), most, "{starts:?}");
        }
    }

    #[test]
    fn starts_and_concurrency_are_counted_per_limiter() {
        let id = Id;
        let accepted = |job| {
            Effect::Accepted(Box::new(AcceptedJob {
                extras: Default::default(),
                job,
                tenant: "t".into(),
                queue: "q".into(),
                kind: "k".into(),
                claims: Claims {
                    cost: 2,
                    limit_keys: vec![("key".into(), 3)],
                    ..Claims::default()
                },
                redrives: None,
                returns: false,
                state: JobState::Available,
                due: 0,
                max_attempts: 1,
                max_crashes: 1,
                backoff: Backoff::Fixed { delay: 0 },
                bytes: 0,
                payload_bytes: 0,
                priority: Priority::default(),
                version: 1,
                attempt_timeout: 0,
                expires_in: 0,
                required_labels: vec![],
                preferred_labels: vec![],
                slots: 1,
                heartbeat_timeout: 0,
                member: None,
                origin: Default::default(),
                batch: None,
                wait: None,
            }))
        };
        let runs = |job, state| Effect::Entered { job, state };
        let granted = |job, fence| Effect::Granted {
            job,
            fence,
            attempt: 1,
            session: Id(7),
        };
        let entry = |index, effects| Applied {
            at: 0,
            node: 1,
            life: 1,
            index,
            term: 1,
            digest: 0,
            now: index * 10,
            hash: 0,
            effects,
        };
        let log = vec![
            entry(1, vec![accepted(id(1)), accepted(id(2))]),
            entry(2, vec![granted(id(1), 1), runs(id(1), JobState::Running)]),
            entry(
                3,
                vec![
                    granted(id(2), 2),
                    runs(id(2), JobState::Running),
                    runs(id(1), JobState::Retrying),
                ],
            ),
            entry(4, vec![granted(id(1), 3), runs(id(1), JobState::Running)]),
        ];
        let starts = Starts::of(&log);
        let key = (LimitLevel::Key, Name::from("t"), Name::from("key"));
        assert_eq!(starts.limiters(LimitLevel::Key, "k"), std::slice::from_ref(&key));
        assert_eq!(starts.rated(&key), [(20, 3), (30, 3), (40, 3)]);
        assert_eq!(
            starts.rated(&(LimitLevel::Cluster, "".into(), "".into())),
            [(20, 2), (30, 2), (40, 2)]
        );
        assert_eq!(starts.peak_concurrency(&key), 2);
    }
}

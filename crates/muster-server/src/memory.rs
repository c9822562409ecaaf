//! Divides `memory_limit` among the node's components.
//!
//! Live jobs receive what remains after the components with fixed limits. Their usage is computed instead of measured,
//! so part of the remainder is reserved for allocator overhead.

use std::path::{Path, PathBuf};

const MIB: u64 = 1 << 20;
/// The baseline memory use: the binary, threads and connections, sessions, rules, tenants, the records of recently
/// finished jobs, and the pages that the allocator retains for a few seconds after a burst.
const BASE: u64 = 128 * MIB;
/// The memory for the write buffers of the Raft log's database: four of `StoreOptions::log_buffer_bytes`.
const LOG_BUFFERS: u64 = 32 * MIB;
/// The memory for the state database's write buffers: one for rows that await a flush, and one of the same size that is
/// being flushed.
const STATE_BUFFERS: u64 = 64 * MIB;
/// Live jobs may use this percentage of the memory that remains after the fixed-size components. The rest covers
/// allocator overhead.
const JOBS_PERCENT: u64 = 80;
/// The minimum memory for live jobs.
const JOBS_MIN: u64 = 16 * MIB;
/// The default limit if the size of the machine's memory is unknown, as on macOS.
const FALLBACK_LIMIT: u64 = 2_048 * MIB;
/// Version 1 of control groups reports the absence of a limit as a number above this one.
const CGROUP_UNLIMITED: u64 = 1 << 62;

/// The division of a process's memory limit between live jobs and the node's buffers, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemoryPlan {
    /// The process's total memory limit in bytes; 0 means unlimited.
    pub(crate) limit: u64,
    /// The memory for everything except live jobs.
    pub(crate) fixed: u64,
    /// The limit on the accounted memory of live jobs; 0 means unlimited.
    pub(crate) jobs: u64,
    /// The memory limit for commands that are waiting to be committed and applied.
    pub(crate) waiting: u64,
    /// The memory limit for new jobs that the API has received but not yet submitted for replication. The same amount
    /// is reserved again for incoming requests.
    pub(crate) arriving: u64,
}

impl MemoryPlan {
    /// Divides the configured memory `limit`, or half of the machine's memory if none is configured, between live jobs
    /// and buffers. `log_and_cache` is the configured memory of the log tail and the cache.
    pub(crate) fn new(limit: Option<u64>, log_and_cache: u64) -> Self {
        let limit = limit.unwrap_or_else(|| machine_memory().map_or(FALLBACK_LIMIT, |bytes| bytes / 2));
        // The buffers scale with the limit. Without a limit, they have their maximum size.
        let part = |of: u64, least: u64, most: u64| {
            let part = if limit == 0 { u64::MAX } else { limit / of };
            part.clamp(least * MIB, most * MIB)
        };
        let (waiting, arriving) = (part(16, 32, 128), part(16, 32, 128));
        let fixed = BASE + STATE_BUFFERS + LOG_BUFFERS + waiting + 2 * arriving + log_and_cache;
        let jobs = limit.saturating_sub(fixed) / 100 * JOBS_PERCENT;
        Self {
            limit,
            fixed,
            jobs: if limit == 0 { 0 } else { jobs.max(JOBS_MIN) },
            waiting,
            arriving,
        }
    }

    /// Returns the most memory that waiting jobs may use before they are evicted. The leader admits jobs on the
    /// assumption that every node evicts at this point or earlier.
    pub(crate) fn resident_max(&self) -> u64 {
        if self.jobs == 0 { u64::MAX } else { self.jobs / 4 }
    }

    /// Returns the size of the block cache for cold jobs.
    pub(crate) fn cold_cache(&self) -> u64 {
        (self.resident_max() / 2).clamp(16 * MIB, 1_024 * MIB)
    }

    /// Returns the memory that a node needs for its buffers and the minimum of live jobs.
    fn least(&self) -> u64 {
        self.fixed + JOBS_MIN * 100 / JOBS_PERCENT
    }

    /// Returns a warning if the limit cannot protect the process on a machine with this much memory.
    pub(crate) fn warning(&self, machine: u64) -> Option<String> {
        let [limit, least, available] = [self.limit, self.least(), machine].map(|bytes| bytes / MIB);
        if self.limit > machine {
            Some(format!(
                "memory_limit is {limit} MiB, but this machine or its control group has only {available} MiB; lower the \
                 limit, or the system may kill the node under load"
            ))
        } else if self.validate().is_err() {
            Some(format!(
                "memory_limit defaults to {limit} MiB, half of the memory of this machine or its control group, but a node \
                 needs {least} MiB and may use that much; provide more memory, or set memory_limit in [raft]"
            ))
        } else {
            None
        }
    }

    /// Checks that a configured memory limit is large enough. The default only causes a warning.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let least = self.least();
        if self.limit == 0 || self.limit >= least {
            return Ok(());
        }
        Err(format!(
            "memory_limit is {} bytes; expected 0 or at least {least}, because log_tail, cache and buffers use {} \
             and live jobs also need memory",
            self.limit, self.fixed
        ))
    }
}

/// Returns the memory of this machine, or the limit of an enclosing control group if that is lower. Returns `None` if
/// neither is known.
pub(crate) fn machine_memory() -> Option<u64> {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    let machine = total(&read(Path::new("/proc/meminfo")));
    let cgroups = read(Path::new("/proc/self/cgroup"));
    let groups = cgroup_limit_files(&cgroups).into_iter().map(|file| {
        read(&file)
            .trim()
            .parse::<u64>()
            .ok()
            .filter(|bytes| *bytes < CGROUP_UNLIMITED)
    });
    groups.chain([machine]).flatten().min()
}

/// Returns the machine's total memory from the contents of `/proc/meminfo`.
fn total(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    let number = line.trim().strip_suffix("kB")?;
    number.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// Returns the memory limit files of all control groups that enclose a process, given the contents of
/// `/proc/self/cgroup`. That file has one line per hierarchy, with its id, its controllers and the group. The line for
/// cgroup v2 lists no controllers.
fn cgroup_limit_files(cgroups: &str) -> Vec<PathBuf> {
    let of_line = |line: &str| {
        let (_, line) = line.split_once(':')?;
        let (controllers, group) = line.split_once(":/")?;
        let (root, files): (_, &[&str]) = match controllers {
            // The kernel throttles a process above `memory.high`, and kills it above `memory.max`.
            "" => ("/sys/fs/cgroup", &["memory.max", "memory.high"]),
            "memory" => ("/sys/fs/cgroup/memory", &["memory.limit_in_bytes"]),
            _ => return None,
        };
        // Inside a container, the outer groups are not visible, and the container's own group is the root.
        let groups = Path::new(group).ancestors();
        Some(
            groups
                .flat_map(|group| files.iter().map(move |file| Path::new(root).join(group).join(file)))
                .collect::<Vec<_>>(),
        )
    };
    cgroups.lines().filter_map(of_line).flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG_AND_CACHE: u64 = 80 * MIB;

    #[test]
    fn shares_do_not_exceed_limit() {
        for mib in [420, 512, 1_024, 4_096, 100_000] {
            let plan = MemoryPlan::new(Some(mib * MIB), LOG_AND_CACHE);
            assert_eq!(plan.validate(), Ok(()), "{mib}");
            assert!(
                plan.fixed + plan.jobs <= plan.limit && plan.jobs >= JOBS_MIN,
                "{plan:?}"
            );
        }
        // A 4 GiB limit with the default log tail and cache.
        let plan = MemoryPlan::new(Some(4_096 * MIB), LOG_AND_CACHE);
        assert_eq!((plan.fixed / MIB, plan.jobs / MIB), (688, 2_726));
    }

    #[test]
    fn too_small_limit_is_rejected_with_minimum() {
        let plan = MemoryPlan::new(Some(64 * MIB), LOG_AND_CACHE);
        let error = plan.validate().expect_err("too small");
        let least = plan.fixed + 20 * MIB;
        assert!(error.contains(&format!("at least {least}")), "{error}");
        assert_eq!(MemoryPlan::new(Some(least), LOG_AND_CACHE).validate(), Ok(()));
    }

    #[test]
    fn limit_above_machine_or_below_minimum_causes_warning() {
        let warning = |mib| MemoryPlan::new(Some(mib * MIB), LOG_AND_CACHE).warning(512 * MIB);
        assert_eq!([0, 420, 512].map(warning), [None, None, None]);
        assert!(warning(513).unwrap().contains("has only 512 MiB"));
        assert!(warning(256).unwrap().contains("needs 420 MiB"));
    }

    #[test]
    fn zero_is_unlimited_and_default_is_half_of_machine() {
        let plan = MemoryPlan::new(Some(0), LOG_AND_CACHE);
        assert_eq!((plan.jobs, plan.waiting), (0, 128 * MIB));
        assert_eq!(plan.validate(), Ok(()));
        let machine = machine_memory().unwrap_or(2 * FALLBACK_LIMIT);
        assert_eq!(MemoryPlan::new(None, LOG_AND_CACHE).limit, machine / 2);
    }

    #[test]
    fn all_enclosing_cgroups_are_considered() {
        let paths = |cgroups| {
            let files = cgroup_limit_files(cgroups).into_iter();
            files.map(|path| path.display().to_string()).collect::<Vec<_>>()
        };
        assert_eq!(
            paths("0::/system.slice/muster.service\n"),
            [
                "/sys/fs/cgroup/system.slice/muster.service/memory.max",
                "/sys/fs/cgroup/system.slice/muster.service/memory.high",
                "/sys/fs/cgroup/system.slice/memory.max",
                "/sys/fs/cgroup/system.slice/memory.high",
                "/sys/fs/cgroup/memory.max",
                "/sys/fs/cgroup/memory.high"
            ]
        );
        assert_eq!(
            paths("9:memory:/docker/ab\n8:cpu,cpuacct:/\n1:name=systemd:/\n0::/\n"),
            [
                "/sys/fs/cgroup/memory/docker/ab/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/docker/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory/memory.limit_in_bytes",
                "/sys/fs/cgroup/memory.max",
                "/sys/fs/cgroup/memory.high"
            ],
            "of both versions"
        );
    }

    #[test]
    fn reads_machine_memory() {
        assert_eq!(total("MemFree: 12 kB\nMemTotal:       16384 kB\n"), Some(16 * MIB));
        assert_eq!(total("MemFree: 12 kB\n"), None);
        assert_eq!(machine_memory() > Some(0), cfg!(target_os = "linux"));
    }
}

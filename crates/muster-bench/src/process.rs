//! Reads the CPU time and memory use of processes from `/proc`, where it exists.

use std::fs;

/// Clock ticks per second in `/proc/<pid>/stat`: 100 on every Linux (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

/// Returns the total CPU time that the processes have used so far, in seconds, or `None` if that of any process cannot
/// be read.
pub fn cpu_seconds(pids: &[u32]) -> Option<f64> {
    Some(cpu_seconds_of_each(pids)?.iter().sum())
}

/// Returns the CPU time that each process has used so far, in seconds.
pub fn cpu_seconds_of_each(pids: &[u32]) -> Option<Vec<f64>> {
    if pids.is_empty() {
        return None;
    }
    pids.iter().map(|pid| cpu_of(&pid.to_string())).collect()
}

/// Returns the CPU time that this process has used so far, in seconds.
pub fn own_cpu_seconds() -> Option<f64> {
    cpu_of("self")
}

fn cpu_of(pid: &str) -> Option<f64> {
    ticks(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?).map(|ticks| ticks / TICKS_PER_SECOND)
}

/// Parses the text of `/proc/<pid>/stat`, and returns the process's CPU time in clock ticks (`utime + stime`). The
/// process name is in parentheses and can itself contain spaces and parentheses, so fields are counted from the last
/// closing parenthesis.
fn ticks(stat: &str) -> Option<f64> {
    let (_, rest) = stat.rsplit_once(')')?;
    let mut fields = rest.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some((user + system) as f64)
}

/// Returns the one-minute load average, or 0 if it cannot be read.
pub fn load_average() -> f64 {
    let text = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_whitespace()
        .next()
        .and_then(|first| first.parse().ok())
        .unwrap_or(0.0)
}

/// Returns the total resident memory of the processes, in MiB.
pub fn memory_mib(pids: &[u32]) -> Option<f64> {
    total_mib(pids, "status", "VmRSS:")
}

/// Returns the total proportional set size of the processes, in MiB. Unlike the resident memory, it counts shared pages,
/// such as those of the binary, only once.
pub fn proportional_memory_mib(pids: &[u32]) -> Option<f64> {
    total_mib(pids, "smaps_rollup", "Pss:")
}

fn total_mib(pids: &[u32], file: &str, label: &str) -> Option<f64> {
    if pids.is_empty() {
        return None;
    }
    pids.iter()
        .map(|pid| {
            let text = fs::read_to_string(format!("/proc/{pid}/{file}")).ok()?;
            let line = text.lines().find_map(|line| line.strip_prefix(label))?;
            let kib: f64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
            Some(kib / 1024.0)
        })
        .sum()
}

/// Returns the total number of bytes that the processes have written to disk so far.
pub fn written_bytes(pids: &[u32]) -> Option<u64> {
    if pids.is_empty() {
        return None;
    }
    pids.iter()
        .map(|pid| {
            let io = fs::read_to_string(format!("/proc/{pid}/io")).ok()?;
            let line = io.lines().find_map(|line| line.strip_prefix("write_bytes:"))?;
            line.trim().parse::<u64>().ok()
        })
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_cpu_time_when_process_name_contains_parentheses() {
        let stat = "42 (a ) b) S 1 42 42 0 -1 4194560 100 0 0 0 250 50 0 0 20 0 5 0 1000 0 0";
        assert_eq!(ticks(stat), Some(300.0));
        assert_eq!(ticks(""), None);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn missing_process_has_no_measurements() {
        assert_eq!(cpu_seconds(&[]), None);
        assert_eq!(cpu_seconds(&[u32::MAX]), None);
        assert!(own_cpu_seconds().is_some());
        assert!(memory_mib(&[std::process::id()]).is_some_and(|mib| mib > 0.0));
        assert!(proportional_memory_mib(&[std::process::id()]).is_some_and(|mib| mib > 0.0));
        assert!(written_bytes(&[std::process::id()]).is_some());
        assert_eq!(written_bytes(&[u32::MAX]), None);
    }
}

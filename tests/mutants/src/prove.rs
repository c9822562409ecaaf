//! Checks that the simulator or the property test of fair shares detects each seeded bug.

use std::process::{Command, Stdio};

use anyhow::{Context, bail};

use crate::bugs::{Bug, Bugs};
use crate::build::Built;
use crate::suite::RUN_WITH_LIMITS;
use crate::{Args, for_each_parallel};

/// The CPU time limit for the test run that must detect one seeded bug, in seconds.
const SECONDS_MAX: &str = "900";
/// The range of random seeds with which the simulator tries to detect one seeded bug.
const SEEDS: &str = "0..300";

/// Checks that the tests detect the named seeded bugs, or all of them if `names` is empty. Returns the number of
/// undetected bugs.
pub fn prove(args: &Args, bugs: &Bugs, names: &[String], built: &Built) -> anyhow::Result<usize> {
    if let Some(unknown) = names.iter().find(|name| !bugs.contains_key(*name)) {
        bail!("there is no bug {unknown:?} in tests/mutants/bugs.toml");
    }
    let wanted = (1..).zip(bugs);
    let wanted = wanted.filter(|(_, (name, _))| names.is_empty() || names.contains(name));
    let wanted: Vec<(u32, (&String, &Bug))> = wanted.collect();
    let missed = std::sync::atomic::AtomicUsize::new(0);
    for_each_parallel(args.jobs, wanted.len(), |at| {
        let (number, (name, bug)) = wanted[at];
        if let Some(by) = found_by(args, built, number, bug)? {
            println!("{name:24} {by}");
        } else {
            println!("{name:24} NOT FOUND: {}", bug.what);
            missed.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        }
        Ok(())
    })?;
    let missed = missed.into_inner();
    println!("{} bugs, {missed} not found", wanted.len());
    Ok(missed)
}

/// Runs the simulator or the fairness property test with one seeded bug active, and describes how the bug was detected.
/// Returns `None` if it was not.
fn found_by(args: &Args, built: &Built, number: u32, bug: &Bug) -> anyhow::Result<Option<String>> {
    let (program, arguments, found): (_, &[&str], _) = if bug.shares {
        let properties = built.tests.iter().find(|(name, _)| name == "properties");
        let test = ["--exact", "ideal::busy_fleets_stay_close_to_ideal"];
        (properties.map(|(_, program)| program), &test.clone(), 101)
    } else {
        let run = ["run", "--seeds", SEEDS, "--until-failure", "--no-recounts"];
        (built.simulator.as_ref(), &run.clone(), 1)
    };
    let output = Command::new("sh")
        .args(["-c", RUN_WITH_LIMITS, "sh", SECONDS_MAX])
        .arg(program.context("what looks for it was not built")?)
        .args(arguments)
        .env("MUSTER_MUTANT", number.to_string())
        .current_dir(&args.scratch)
        .stdin(Stdio::null())
        .stderr(Stdio::null())
        .output()?;
    if output.status.success() {
        return Ok(None);
    }
    if output.status.code() != Some(found) {
        return Ok(Some(format!("ends it: {}", output.status)));
    }
    let text = String::from_utf8(output.stdout)?;
    let failed = text.lines().find(|line| line.starts_with("seed "));
    Ok(Some(failed.unwrap_or("shares are off").to_owned()))
}

//! The tests that can kill mutants, and the mutants that each test reaches.

use std::collections::BTreeSet;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};

use crate::build::Built;
use crate::tree::Tree;
use crate::{Args, for_each_parallel, lock};

/// A shell script that runs a test with resource limits. It limits CPU time instead of wall-clock time, so that a busy
/// machine does not kill mutants. The memory limit stops loops that allocate endlessly.
pub const RUN_WITH_LIMITS: &str = "ulimit -t \"$1\" && ulimit -v 4000000 && shift && exec \"$@\"";

/// A shell script that runs a test with a memory limit, and then prints its user and system CPU time on the last line.
const RUN_WITH_TIMING: &str = "ulimit -v 4000000 && \"$@\" >/dev/null && times";

/// The exit codes with which the test harness and the simulator report a failure.
const FAILURE_EXIT_CODES: [i32; 2] = [101, 1];
/// SIGILL, SIGABRT, SIGBUS and SIGSEGV: the signals that indicate a crash.
const CRASH_SIGNALS: [i32; 4] = [4, 6, 7, 11];

/// The test that checks the quality of the property tests' random inputs. Mutation testing skips it, because it is the
/// slowest test and detects no additional mutants.
const SKIPPED_TEST: &str = "effort::random_histories_are_not_idle";

/// A group of tests that can detect a mutant: unit tests, property tests or the simulator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ring {
    /// The unit tests in `src`.
    Unit,
    /// The property tests in `tests`.
    Properties,
    /// The simulator, run with a range of seeds.
    Simulator,
}

/// A test that can be run against mutants.
#[derive(Debug, Serialize, Deserialize)]
pub struct Test {
    /// The names of the binary and the test.
    pub name: String,
    /// Whether this is a unit test, a property test or the simulator.
    pub ring: Ring,
    /// The ids of the mutants that the test reaches.
    pub reached: BTreeSet<u32>,
    program: PathBuf,
    arguments: Vec<String>,
    /// The test's CPU time without a mutant.
    seconds: f64,
}

/// The result of running a test against a mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TestResult {
    /// The test passed.
    Passed,
    /// The test failed or crashed.
    Failed,
    /// The test exceeded its CPU time limit.
    OutOfTime,
}

/// Returns all tests, each with the mutants that it reaches: unit tests, then property tests, then the simulator, and
/// fastest first within each group. The list is cached, so that a resumed run does not profile the tests again.
pub fn all(args: &Args, built: &Built, tree: &Tree, work: &Path) -> anyhow::Result<Vec<Test>> {
    let file = work.join(format!(
        "tests-{:x}-{}-{}.json",
        tree.fingerprint, args.cases, args.seeds
    ));
    if let Ok(text) = std::fs::read_to_string(&file) {
        return serde_json::from_str(&text).with_context(|| file.display().to_string());
    }
    let mut tests = Vec::new();
    for (binary, program) in &built.tests {
        let output = Command::new(program).args(["--list", "--format", "terse"]).output()?;
        let text = String::from_utf8(output.stdout)?;
        let names = text.lines().filter_map(|line| line.strip_suffix(": test"));
        for name in names.filter(|name| *name != SKIPPED_TEST) {
            tests.push(Test {
                name: format!("{binary} {name}"),
                ring: if binary == "lib" { Ring::Unit } else { Ring::Properties },
                reached: BTreeSet::new(),
                program: program.clone(),
                arguments: ["--exact", name, "--test-threads=1"].map(str::to_owned).to_vec(),
                seconds: 0.0,
            });
        }
    }
    tests.extend(built.simulator.as_ref().map(|program| {
        Test {
            name: "simulator".to_owned(),
            ring: Ring::Simulator,
            reached: BTreeSet::new(),
            program: program.clone(),
            arguments: ["run", "--seeds", &format!("0..{}", args.seeds)]
                .map(str::to_owned)
                .to_vec(),
            seconds: 0.0,
        }
    }));
    let tests: Vec<_> = tests.into_iter().map(Mutex::new).collect();
    for_each_parallel(args.jobs, tests.len(), |number| {
        lock(&tests[number]).profile(args, &work.join(format!("reached-{number}")))
    })?;
    let tests = tests
        .into_iter()
        .map(|test| test.into_inner().unwrap_or_else(PoisonError::into_inner));
    let mut tests: Vec<_> = tests.collect();
    tests.sort_by(|a, b| a.ring.cmp(&b.ring).then(a.seconds.total_cmp(&b.seconds)));
    std::fs::write(file, serde_json::to_string(&tests)?)?;
    Ok(tests)
}

impl Test {
    /// Runs the test without a mutant, to record the mutants that it reaches and its CPU time.
    fn profile(&mut self, args: &Args, file: &Path) -> anyhow::Result<()> {
        std::fs::write(file, "")?;
        let mut command = self.command(args, &[RUN_WITH_TIMING, "sh"]);
        let output = command.env("MUSTER_MUTANTS_REACHED", file).output()?;
        if !output.status.success() {
            bail!("{} fails without a mutant: {}", self.name, output.status);
        }
        let times = String::from_utf8(output.stdout)?;
        self.seconds = seconds(&times).with_context(|| format!("the shell says {times:?}"))?;
        let text = std::fs::read_to_string(file)?;
        self.reached = text.lines().map(str::parse).collect::<Result<_, _>>()?;
        std::fs::remove_file(file)?;
        Ok(())
    }

    /// Runs the test with the given mutant active.
    pub fn run(&self, args: &Args, mutant: u32) -> anyhow::Result<TestResult> {
        let seconds = 1 + (3.0 * self.seconds) as u64;
        let mut command = self.command(args, &[RUN_WITH_LIMITS, "sh", &seconds.to_string()]);
        let status = command
            .env("MUSTER_MUTANT", mutant.to_string())
            .stdout(Stdio::null())
            .status()?;
        match (status.code(), status.signal()) {
            (Some(0), _) => Ok(TestResult::Passed),
            (Some(code), _) if FAILURE_EXIT_CODES.contains(&code) => Ok(TestResult::Failed),
            (_, Some(signal)) if CRASH_SIGNALS.contains(&signal) => Ok(TestResult::Failed),
            // The kernel enforces the CPU time limit with SIGKILL and SIGXCPU.
            (_, Some(9 | 24)) => Ok(TestResult::OutOfTime),
            _ => bail!("{} cannot be run: {status}", self.name),
        }
    }

    /// Builds a command that runs a shell script with the test's command line as its arguments.
    fn command(&self, args: &Args, script: &[&str]) -> Command {
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .args(script)
            .arg(&self.program)
            .args(&self.arguments)
            .env("MUSTER_CASES", args.cases.to_string())
            // Generate the same histories in every run, and neither shrink failures nor save them in the repository.
            .env("PROPTEST_RNG_SEED", "1")
            .env("PROPTEST_MAX_SHRINK_ITERS", "0")
            .env("PROPTEST_DISABLE_FAILURE_PERSISTENCE", "1")
            .env("RUST_BACKTRACE", "0")
            .current_dir(&args.scratch)
            .stdin(Stdio::null())
            .stderr(Stdio::null());
        command
    }
}

/// Returns the sum of the user and system time on the last line of the output of `times`, such as `1m2.5s 0m0.1s`.
fn seconds(times: &str) -> Option<f64> {
    let both = times.lines().last()?.split_whitespace().map(|time| {
        let (minutes, seconds) = time.split_once('m')?;
        Some(60.0 * minutes.parse::<f64>().ok()? + seconds.strip_suffix('s')?.parse::<f64>().ok()?)
    });
    both.sum()
}

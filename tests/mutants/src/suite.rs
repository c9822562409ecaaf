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
use crate::{Args, each, lock};

/// Processor time is limited, not the clock's: a busy machine kills no mutant. Memory is, for loops that fill it.
pub const LIMITED: &str = "ulimit -t \"$1\" && ulimit -v 4000000 && shift && exec \"$@\"";

/// The same memory. The last line tells the processor time that it took: in user mode, then in the kernel.
const MEASURED: &str = "ulimit -v 4000000 && \"$@\" >/dev/null && times";

/// How tests end that found something: of the test harness, and of the simulator.
const FOUND: [i32; 2] = [101, 1];
/// SIGILL, SIGABRT, SIGBUS, SIGSEGV: what a process does to itself.
const DIED: [i32; 4] = [4, 6, 7, 11];

/// The test that judges the random histories themselves. It takes longest of all and finds nothing that others do not.
const OF_HISTORIES: &str = "effort::random_histories_are_not_idle";

/// Who looks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Ring {
    /// Tests beside the code.
    Unit,
    /// Tests in `tests`.
    Properties,
    /// The simulator, on some seeds.
    Simulator,
}

/// One test.
#[derive(Debug, Serialize, Deserialize)]
pub struct Test {
    /// Its name.
    pub name: String,
    /// Where it belongs.
    pub ring: Ring,
    /// Mutants that it reaches.
    pub reached: BTreeSet<u32>,
    program: PathBuf,
    arguments: Vec<String>,
    /// Without a mutant.
    seconds: f64,
}

/// How a test ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// It found nothing.
    Passed,
    /// It failed, or the process died.
    Failed,
    /// It used more processor time than it may.
    OutOfTime,
}

/// All tests, those of each ring together and the quickest first. They are kept for a run that goes on with the same ones.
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
        for name in names.filter(|name| *name != OF_HISTORIES) {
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
    each(args.jobs, tests.len(), |number| {
        lock(&tests[number]).look(args, &work.join(format!("reached-{number}")))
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
    /// Runs it without a mutant, to see what it reaches and how long it takes.
    fn look(&mut self, args: &Args, file: &Path) -> anyhow::Result<()> {
        std::fs::write(file, "")?;
        let mut command = self.command(args, &[MEASURED, "sh"]);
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

    /// Runs it with a mutant.
    pub fn run(&self, args: &Args, mutant: u32) -> anyhow::Result<End> {
        let seconds = 1 + (3.0 * self.seconds) as u64;
        let mut command = self.command(args, &[LIMITED, "sh", &seconds.to_string()]);
        let status = command
            .env("MUSTER_MUTANT", mutant.to_string())
            .stdout(Stdio::null())
            .status()?;
        match (status.code(), status.signal()) {
            (Some(0), _) => Ok(End::Passed),
            (Some(code), _) if FOUND.contains(&code) => Ok(End::Failed),
            (_, Some(signal)) if DIED.contains(&signal) => Ok(End::Failed),
            // SIGKILL and SIGXCPU: what the system sends.
            (_, Some(9 | 24)) => Ok(End::OutOfTime),
            _ => bail!("{} cannot be run: {status}", self.name),
        }
    }

    /// The test as the arguments of a shell's script.
    fn command(&self, args: &Args, script: &[&str]) -> Command {
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .args(script)
            .arg(&self.program)
            .args(&self.arguments)
            .env("MUSTER_CASES", args.cases.to_string())
            // The same histories each time, none made smaller once it has failed, and none kept in the repository.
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

/// The sum of both times in the last line of `times`, e.g. `1m2.5s 0m0.1s`.
fn seconds(times: &str) -> Option<f64> {
    let both = times.lines().last()?.split_whitespace().map(|time| {
        let (minutes, seconds) = time.split_once('m')?;
        Some(60.0 * minutes.parse::<f64>().ok()? + seconds.strip_suffix('s')?.parse::<f64>().ok()?)
    });
    both.sum()
}

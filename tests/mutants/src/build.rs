//! Builds the tests with all mutants, and drops the mutants that do not compile.

use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::{Context, bail};
use serde::Deserialize;

use crate::tree::{CRATE, Tree};

/// The executables that a build produced.
pub struct Built {
    /// The test binaries and their names. `lib` contains the unit tests.
    pub tests: Vec<(String, PathBuf)>,
    /// The path of the simulator binary, if it was built.
    pub simulator: Option<PathBuf>,
}

/// One line of cargo's JSON output.
#[derive(Deserialize)]
struct Line {
    reason: String,
    message: Option<Message>,
    target: Option<Target>,
    executable: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct Message {
    level: String,
    rendered: Option<String>,
    spans: Vec<Span>,
    children: Vec<Message>,
}

#[derive(Deserialize)]
struct Span {
    file_name: String,
    byte_start: usize,
    byte_end: usize,
    is_primary: bool,
}

/// Drops mutants until the crate compiles, then builds all its tests and optionally the simulator.
pub fn build(tree: &mut Tree, with_simulator: bool) -> anyhow::Result<Built> {
    loop {
        tree.write()?;
        let lines = cargo(tree, &["check", "--package", CRATE])?;
        let errors = lines.iter().filter_map(|line| line.message.as_ref());
        let errors: Vec<_> = errors.filter(|message| message.level == "error").collect();
        if errors.is_empty() {
            break;
        }
        let before = tree.dropped.len();
        let blamed: Vec<u32> = errors.iter().flat_map(|message| blame(tree, message)).collect();
        tree.drop(blamed)?;
        if tree.dropped.len() == before {
            let shown = errors.iter().filter_map(|message| message.rendered.as_deref());
            bail!("not the fault of a mutant:\n{}", shown.take(3).collect::<String>());
        }
        eprintln!("    {} mutants do not compile so far", tree.dropped.len());
    }
    build_binaries(tree, &["--lib", "--tests"], with_simulator)
}

/// Builds the selected test targets of `muster-core`, and optionally the simulator.
pub fn build_binaries(tree: &Tree, tests: &[&str], with_simulator: bool) -> anyhow::Result<Built> {
    let lines = cargo(tree, &[&["test", "--no-run", "--package", CRATE], tests].concat())?;
    let tests = lines.into_iter().filter_map(|line| {
        let (target, program) = (line.target?, line.executable?);
        let name = if target.kind.iter().any(|kind| kind == "test") {
            target.name
        } else {
            "lib".to_owned()
        };
        Some((name, program))
    });
    let tests = tests.collect();
    let mut simulator = None;
    if with_simulator {
        let lines = cargo(tree, &["build", "--bins", "--package", "muster-sim"])?;
        simulator = lines.into_iter().find_map(|line| line.executable);
    }
    Ok(Built { tests, simulator })
}

/// Runs cargo in the workspace and returns its messages. Any failure is an error, except for compiler errors from
/// `cargo check`, which mutants may cause.
fn cargo(tree: &Tree, arguments: &[&str]) -> anyhow::Result<Vec<Line>> {
    let output = Command::new("cargo")
        .args(arguments)
        .args(["--release", "--quiet", "--message-format=json"])
        .current_dir(&tree.root)
        .env("CARGO_TARGET_DIR", tree.root.join("target"))
        .stderr(Stdio::inherit())
        .output()
        .context("cargo")?;
    let text = String::from_utf8(output.stdout)?;
    let lines = text
        .lines()
        .filter(|line| line.starts_with('{'))
        .map(serde_json::from_str);
    let lines: Vec<Line> = lines.collect::<Result<_, _>>()?;
    let explained = arguments[0] == "check" && lines.iter().any(|line| line.reason == "compiler-message");
    if !output.status.success() && !explained {
        let shown = lines
            .iter()
            .filter_map(|line| line.message.as_ref()?.rendered.as_deref());
        bail!("cargo {} failed:\n{}", arguments.join(" "), shown.collect::<String>());
    }
    Ok(lines)
}

/// Returns the mutants at a compiler message's primary spans, or at its secondary spans if the primary ones contain
/// none.
fn blame(tree: &Tree, message: &Message) -> Vec<u32> {
    let at = |primary: bool| {
        let spans = message
            .spans
            .iter()
            .chain(message.children.iter().flat_map(|child| &child.spans));
        let spans = spans.filter(move |span| span.is_primary == primary);
        spans
            .flat_map(|span| tree.blame(&span.file_name, span.byte_start, span.byte_end))
            .collect::<Vec<_>>()
    };
    let first = at(true);
    if first.is_empty() { at(false) } else { first }
}

//! Runs the commands in the manual. `docs/internals/testing.md` explains how to mark a block that cannot be run.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "test helpers")]

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, JobError, RawPayload, Worker};
use muster_tests::{BackgroundWorker, Cluster, binary, muster};
use tokio::process::Command;

use crate::alone::dev::{free_dev_port, start_dev, stop_dev};

/// The maximum run time of one code block from the manual.
const LIMIT: Duration = Duration::from_secs(40);
/// The marker in the HTML comment above a code block of the manual that tells this test to skip the block. The reason
/// follows the marker.
const NOT_RUN: &str = "not run:";
/// The marker in the HTML comment above a code block of the manual that introduces setup commands to run before the
/// block.
const BEFORE: &str = "before:";

/// The node address in the manual's examples, which this test replaces with that of a real node.
const NODE: &str = "127.0.0.1:7001";

/// Lines of a Markdown page of the manual, each with its line number.
type Lines<'p> = Vec<(usize, &'p str)>;

/// A code block in the manual that runs `muster`, or calls a node with `curl`.
struct Block<'p> {
    /// The HTML comment above the code block, which can mark it as skipped or contain setup commands.
    comment: Lines<'p>,
    /// The line number of the code block's opening fence in its Markdown page.
    line: usize,
    code: Lines<'p>,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the name and text of each page: the README first, then the manual's pages sorted by path.
fn pages() -> Vec<(String, String)> {
    let (mut folders, mut files) = (vec![root().join("docs")], Vec::new());
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|extension| extension == "md") {
                files.push(path);
            }
        }
    }
    files.sort();
    files.insert(0, root().join("README.md"));
    let page = |file: PathBuf| {
        let name = file.strip_prefix(root()).unwrap().display().to_string();
        (name, std::fs::read_to_string(file).unwrap())
    };
    files.into_iter().map(page).collect()
}

fn blocks(page: &str) -> Vec<Block<'_>> {
    let mut found = Vec::new();
    let mut comment = Vec::new();
    let mut lines = page.lines().enumerate().map(|(at, line)| (at + 1, line));
    while let Some((number, line)) = lines.next() {
        if line.starts_with("<!--") {
            comment = vec![(number, line)];
            while !comment.last().unwrap().1.ends_with("-->") {
                comment.push(lines.next().expect("a comment has an end"));
            }
        } else if line.starts_with("```") {
            let code: Lines<'_> = lines
                .by_ref()
                .take_while(|(_, line)| !line.starts_with("```"))
                .collect();
            let calls = |line: &str| {
                let mut words = line.split_whitespace();
                // Count `curl` only if it calls the local node, so that no request is sent to another host that a page
                // mentions.
                words.any(|word| word == "muster" || word == "curl" && line.contains(NODE))
            };
            if line == "```" && code.iter().any(|(_, line)| calls(line)) {
                let comment = std::mem::take(&mut comment);
                found.push(Block {
                    comment,
                    line: number,
                    code,
                });
            }
        } else {
            comment.clear();
        }
    }
    found
}

impl Block<'_> {
    /// Returns the text that follows the marker `words`, such as `not run:`, in the HTML comment above the code block.
    /// Returns `None` if the comment does not start with that marker.
    fn directive(&self, words: &str) -> Option<Lines<'_>> {
        let (number, first) = self.comment.first()?;
        let rest = first.strip_prefix("<!--")?.trim_start().strip_prefix(words)?;
        let lines = std::iter::once((*number, rest)).chain(self.comment.iter().skip(1).copied());
        Some(
            lines
                .map(|(number, line)| (number, line.trim_end_matches("-->").trim()))
                .collect(),
        )
    }

    /// Returns whether the code block shows expected output as well as commands. In such a block, the commands start
    /// with `$`.
    fn has_output(&self) -> bool {
        self.code.iter().any(|(_, line)| line.starts_with("$ "))
    }

    /// Converts the code block and its setup commands into a shell script. Each command keeps its line number, so that
    /// the shell's error messages refer to the manual's page.
    fn script(&self) -> String {
        let mut lines = vec![String::new(); self.code.last().map_or(0, |(number, _)| *number)];
        // Redirect the output of the setup commands to standard error, so that it does not count as the block's output.
        "exec 3>&1 >&2; set -eEo pipefail; trap 'echo \"exit code $? of line $LINENO\" >&2' ERR"
            .clone_into(&mut lines[0]);
        "exec >&3".clone_into(&mut lines[self.line - 1]);
        for (number, line) in self.directive(BEFORE).unwrap_or_default() {
            line.clone_into(&mut lines[number - 1]);
        }
        for (number, line) in &self.code {
            let command = if self.has_output() {
                line.strip_prefix("$ ")
            } else {
                Some(*line)
            };
            // `ID` is a placeholder for an id that the setup commands have created.
            let words = command
                .unwrap_or_default()
                .split(' ')
                .map(|word| if word == "ID" { "$ID" } else { word });
            lines[number - 1] = words.collect::<Vec<_>>().join(" ");
        }
        lines.join("\n")
    }

    /// Returns the output lines that the manual shows in this code block but that its commands did not print in that
    /// order.
    fn missing(&self, printed: &str) -> Vec<String> {
        let printed: Vec<_> = printed.lines().map(stable_columns).collect();
        let (mut after, mut missing) = (0, Vec::new());
        let shown = self
            .code
            .iter()
            .filter(|(_, line)| !line.starts_with("$ ") && !line.is_empty());
        for (number, line) in shown.filter(|_| self.has_output()) {
            match printed[after..].iter().position(|other| *other == stable_columns(line)) {
                Some(at) => after += at + 1,
                None => missing.push(format!("line {number}: {line}")),
            }
        }
        missing
    }
}

/// Returns the part of an output line that is the same in every run: all columns of a table header, or else the first
/// column, which is a field's name or the whole line.
fn stable_columns(line: &str) -> Vec<&str> {
    let line = line.trim();
    let columns = line.split("  ").map(str::trim).filter(|column| !column.is_empty());
    let columns = columns.collect::<Vec<_>>();
    let heading = |column: &&str| {
        column
            .chars()
            .all(|letter| letter.is_ascii_uppercase() || letter == ' ')
    };
    if columns.iter().all(heading) {
        columns
    } else {
        columns.into_iter().take(1).collect()
    }
}

/// Starts a worker for every job kind that the manual's examples enqueue. The payload `"fail"` makes a job fail
/// permanently, and `"hold"` keeps it running until it is cancelled.
fn worker(client: &Client, pages: &[(String, String)]) -> BackgroundWorker {
    let after = |text: &str| text.split_whitespace().next().unwrap_or_default().to_owned();
    let text = pages
        .iter()
        .flat_map(|(_, text)| text.split("muster job enqueue ").skip(1));
    let kinds: BTreeSet<_> = text.map(after).collect();
    let handler = |payload: RawPayload, context: Context| async move {
        match &payload.data[..] {
            b"\"fail\"" => Err(JobError::permanent("as asked")),
            b"\"hold\"" => {
                context.cancellation().cancelled().await;
                Err(JobError::cancelled())
            }
            data => Ok(Bytes::copy_from_slice(data)),
        }
    };
    let builder = Worker::builder(client).tenant("*").concurrency(16);
    let plain = |kind: &String| kind.chars().all(|letter| letter.is_ascii_lowercase() || letter == '-');
    let builder = kinds
        .into_iter()
        .filter(plain)
        .fold(builder, |builder, kind| builder.raw_handler(kind, handler));
    BackgroundWorker::run(builder.build().unwrap())
}

/// Runs a code block from the manual in `dir`. Returns a description of the problem if a command fails or expected
/// output is missing.
async fn run(block: &Block<'_>, page: &str, dir: &Path, addresses: &str) -> Result<(), String> {
    let file = dir.join(page.replace('/', "-"));
    let first = addresses.split(',').next().unwrap();
    let script = block.script().replace(NODE, first.trim_start_matches("http://"));
    std::fs::write(&file, script).unwrap();
    let programs = binary().parent().unwrap().display().to_string();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap());
    let output = Command::new("bash")
        .arg(&file)
        .current_dir(dir)
        .env("PATH", path)
        .env("MUSTER_ADDRESS", addresses)
        // The `.curlrc` in this directory makes `curl` fail on an HTTP error status.
        .env("CURL_HOME", dir)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(LIMIT, output).await;
    let output = output
        .map_err(|_| format!("still running after {LIMIT:?}"))?
        .expect("a shell");
    let (printed, stderr) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    let missing = block.missing(&printed);
    if output.status.success() && missing.is_empty() {
        return Ok(());
    }
    Err(format!("not printed: {missing:#?}\nprinted:\n{printed}\n{stderr}"))
}

/// Runs the manual's code blocks against a worker and a three-node cluster that writes backups to a local directory.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn manual_commands_work_as_documented() {
    let dir = tempfile::Builder::new().prefix("muster-manual-").tempdir().unwrap();
    let key = dir.path().join("nodes.key").display().to_string();
    muster(&["backup", "keygen", &key], &[]).await.assert_success();
    let backups = dir.path().join("backups").display().to_string();
    let tables = format!(
        "\n[backup]\nurl = \"{backups}\"\nsign_key = \"{key}\"\ninterval = \"0s\"\narchive_interval = \"200ms\"\n"
    );
    let cluster = Cluster::start_with(&tables).await;
    std::fs::write(dir.path().join("cluster.toml"), cluster.config()).unwrap();
    std::fs::write(dir.path().join(".curlrc"), "fail-with-body\nsilent\nshow-error\n").unwrap();
    let pages = pages();
    let worker = worker(&cluster.client().await, &pages);
    let addresses = cluster.addresses().join(",");

    let (mut ran, mut marked) = (0, 0);
    let mut wrong = String::new();
    for (page, text) in &pages {
        let before = ran;
        for block in blocks(text) {
            let outcome = match block.directive(NOT_RUN) {
                Some(reason) if reason.iter().all(|(_, line)| line.is_empty()) => {
                    Err("the mark has no reason".to_owned())
                }
                Some(_) => {
                    marked += 1;
                    Ok(())
                }
                None => {
                    ran += 1;
                    run(&block, page, dir.path(), &addresses).await
                }
            };
            if let Err(why) = outcome {
                let _ = writeln!(wrong, "== {page}:{}: {why}", block.line);
            }
        }
        if ran > before {
            // Cancel this page's jobs so that they do not affect the next page.
            cluster
                .muster("job cancel --state scheduled,blocked,available,running,retrying")
                .await
                .assert_success();
        }
    }
    println!("ran {ran} blocks; {marked} are marked as not to be run");
    assert!(wrong.is_empty(), "{wrong}");
    assert!(ran > marked, "only {ran} blocks were run, and {marked} are marked");
    worker.stop().await;
}

/// Runs the commands that `muster dev` prints at startup, exactly as they are shown.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_suggested_by_muster_dev_work() {
    let port = free_dev_port();
    let (dev, screen) = start_dev(port, &["--large-payloads"], Stdio::inherit()).await;
    let commands: Vec<_> = screen
        .iter()
        .filter_map(|line| line.strip_prefix("  muster "))
        .collect();
    assert!(commands.len() > 2, "{screen:#?}");
    for command in commands {
        let typed = format!("{} {command}", binary().display());
        let ran = Command::new("sh").args(["-c", &typed]).output().await.unwrap();
        assert!(ran.status.success(), "{command}: {ran:?}");
        assert!(
            !command.contains("--wait") || String::from_utf8_lossy(&ran.stderr).contains("world"),
            "{ran:?}"
        );
    }
    let large = format!(
        "head -c 2000000 /dev/zero | {} job enqueue large --payload - --address 127.0.0.1:{port}",
        binary().display()
    );
    let ran = Command::new("sh").args(["-c", &large]).output().await.unwrap();
    assert!(ran.status.success(), "{ran:?}");
    stop_dev(dev).await;
    let data = screen
        .iter()
        .find_map(|line| line.trim().strip_prefix("data"))
        .expect("the output shows the data directory");
    let data = data
        .trim()
        .strip_suffix(" (removed on exit)")
        .expect("the output states that the data is removed on exit");
    assert!(!Path::new(data).exists(), "{data}");
}

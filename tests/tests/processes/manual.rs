//! Runs the commands in the manual. `docs/internals/testing.md` explains how to mark a block that cannot be run.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "helpers of tests")]

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use bytes::Bytes;
use muster_client::{Client, Context, JobError, RawPayload, Worker};
use muster_tests::{Cluster, Working, binary, free_ports, muster};
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

/// Longest run of a block.
const LIMIT: Duration = Duration::from_secs(40);
/// Words above a block that is not run; the reason follows.
const NOT_RUN: &str = "not run:";
/// Words above commands that make what the block takes for granted.
const BEFORE: &str = "before:";

/// Where pages find a node.
const NODE: &str = "127.0.0.1:7001";

/// Lines of a page with their numbers.
type Lines<'p> = Vec<(usize, &'p str)>;

/// A block of code that calls this program.
struct Block<'p> {
    /// The invisible comment above it.
    comment: Lines<'p>,
    /// Number of the line that opens it.
    line: usize,
    code: Lines<'p>,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// README first, then the pages by name.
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
                // Nothing is sent to other machines that a page may name.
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
    /// What the comment says after these words.
    fn says(&self, words: &str) -> Option<Lines<'_>> {
        let (number, first) = self.comment.first()?;
        let rest = first.strip_prefix("<!--")?.trim_start().strip_prefix(words)?;
        let lines = std::iter::once((*number, rest)).chain(self.comment.iter().skip(1).copied());
        Some(
            lines
                .map(|(number, line)| (number, line.trim_end_matches("-->").trim()))
                .collect(),
        )
    }

    /// A page shows output below commands that begin with `$`.
    fn has_output(&self) -> bool {
        self.code.iter().any(|(_, line)| line.starts_with("$ "))
    }

    /// Each command stands in the line that it has in the page, so that the shell's messages name that.
    fn script(&self) -> String {
        let mut lines = vec![String::new(); self.code.last().map_or(0, |(number, _)| *number)];
        // Output of what is done before is not the block's.
        "exec 3>&1 >&2; set -eEo pipefail; trap 'echo \"exit code $? of line $LINENO\" >&2' ERR"
            .clone_into(&mut lines[0]);
        "exec >&3".clone_into(&mut lines[self.line - 1]);
        for (number, line) in self.says(BEFORE).unwrap_or_default() {
            line.clone_into(&mut lines[number - 1]);
        }
        for (number, line) in &self.code {
            let command = if self.has_output() {
                line.strip_prefix("$ ")
            } else {
                Some(*line)
            };
            // Stands for an id that the commands before the block have made.
            let words = command
                .unwrap_or_default()
                .split(' ')
                .map(|word| if word == "ID" { "$ID" } else { word });
            lines[number - 1] = words.collect::<Vec<_>>().join(" ");
        }
        lines.join("\n")
    }

    /// Lines that the page shows and the commands did not print, in this order.
    fn missing(&self, printed: &str) -> Vec<String> {
        let printed: Vec<_> = printed.lines().map(stable).collect();
        let (mut after, mut missing) = (0, Vec::new());
        let shown = self
            .code
            .iter()
            .filter(|(_, line)| !line.starts_with("$ ") && !line.is_empty());
        for (number, line) in shown.filter(|_| self.has_output()) {
            match printed[after..].iter().position(|other| *other == stable(line)) {
                Some(at) => after += at + 1,
                None => missing.push(format!("line {number}: {line}")),
            }
        }
        missing
    }
}

/// What a line of output says in every run: all headings of a table, the name of a fact, else the whole line.
fn stable(line: &str) -> Vec<&str> {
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

/// Takes every kind that the pages enqueue. A payload can ask it to fail for good, or to hold its slots until the job is cancelled.
fn worker(client: &Client, pages: &[(String, String)]) -> Working {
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
    Working::run(builder.build().unwrap())
}

/// Runs a block in a directory and says what was wrong.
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
        // There `curl` is told to fail at the status of an error.
        .env("CURL_HOME", dir)
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = tokio::time::timeout(LIMIT, output).await;
    let output = output
        .map_err(|_| format!("still running after {LIMIT:?}"))?
        .expect("a shell");
    let (printed, said) = (
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
    );
    let missing = block.missing(&printed);
    if output.status.success() && missing.is_empty() {
        return Ok(());
    }
    Err(format!("not printed: {missing:#?}\nprinted:\n{printed}\n{said}"))
}

/// Three nodes that make backups into a local directory, and a worker.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_commands_of_the_manual_do_what_it_says() {
    let dir = tempfile::Builder::new().prefix("muster-manual-").tempdir().unwrap();
    let key = dir.path().join("nodes.key").display().to_string();
    muster(&["backup", "keygen", &key], &[]).await.good();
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
            let outcome = match block.says(NOT_RUN) {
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
            // Jobs of one page are not in the way of the next.
            cluster
                .muster("job cancel --state scheduled,blocked,available,running,retrying")
                .await
                .good();
        }
    }
    println!("ran {ran} blocks; {marked} are marked as not to be run");
    assert!(wrong.is_empty(), "{wrong}");
    assert!(ran > marked, "only {ran} blocks were run, and {marked} are marked");
    worker.stop().await;
}

/// The commands on the screen of `muster dev`, typed as they stand there.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn muster_dev_says_what_to_type_next() {
    // Nine ports follow from the first; all of them are this process's.
    let port = free_ports(1)[0].to_string();
    let mut dev = Command::new(binary())
        .args(["dev", "--port", &port, "--large-payloads"])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(dev.stdout.take().unwrap()).lines();
    let mut screen = Vec::new();
    while !screen.last().is_some_and(|line: &String| line.contains("Ctrl-C")) {
        let line = tokio::time::timeout(LIMIT, lines.next_line()).await;
        let line = line.expect("a screen").unwrap();
        screen.push(line.unwrap_or_else(|| panic!("it ended after {screen:#?}")));
    }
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
    let stop = format!("kill -INT {}", dev.id().unwrap());
    assert!(Command::new("sh").args(["-c", &stop]).status().await.unwrap().success());
    let ended = tokio::time::timeout(LIMIT, dev.wait())
        .await
        .expect("Ctrl-C stops it")
        .unwrap();
    assert_eq!(ended.code(), Some(0));
    let data = screen
        .iter()
        .find_map(|line| line.trim().strip_prefix("data"))
        .expect("it says where the data is");
    let data = data
        .trim()
        .strip_suffix(" (removed on exit)")
        .expect("it says what becomes of them");
    assert!(!Path::new(data).exists(), "{data}");
}

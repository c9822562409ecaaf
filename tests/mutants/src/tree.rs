//! Creates a separate workspace with the mutated crate and the simulator.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};

use anyhow::Context;

use crate::mutate::{self, Mutant, Segment, Site};

/// The crate to which mutations are applied.
pub const CRATE: &str = "muster-core";
/// The crates that are copied into the mutation testing workspace without being mutated.
const OTHER_CRATES: [&str; 4] = ["muster-cron", "muster-encoding", "muster-record", "muster-sim"];
/// Path fragments of files that are not mutated: tests, and the consistency checks that they run on the state. A mutant
/// that disables a check has no effect while the state is correct, so it reveals nothing about the tests.
const EXCLUDED_PATHS: &[&str] = &["src/testing.rs", "/check", "/tests/", "tests.rs"];

/// The file that lists the names of mutants that do not compile.
const DROPPED: &str = "dropped";

/// A source file with mutants.
struct File {
    /// The path relative to the crate's root.
    path: String,
    source: String,
    sites: Vec<Site>,
    segments: Vec<Segment>,
}

/// A copy of the workspace that contains the mutated crate.
pub struct Tree {
    /// The directory of the workspace copy that contains the mutated crate.
    pub root: PathBuf,
    /// All mutants. A mutant's index is its id minus 1.
    pub mutants: Vec<Mutant>,
    /// The ids of the mutants that do not compile.
    pub dropped: BTreeSet<u32>,
    /// A hash of the crate's sources, tests and mutants.
    pub fingerprint: u64,
    files: Vec<File>,
}

impl Tree {
    /// Copies the required crates from the repository and finds all mutants. If `bugs` is given, no mutants are
    /// generated; its source files, which contain seeded bugs, replace the originals.
    pub fn make(repository: &Path, root: PathBuf, bugs: Option<&BTreeMap<String, String>>) -> anyhow::Result<Self> {
        let mut tree = Self {
            root,
            mutants: Vec::new(),
            dropped: BTreeSet::new(),
            fingerprint: 0,
            files: Vec::new(),
        };
        let manifest = read(&repository.join("Cargo.toml"))?;
        let members = manifest.lines().map(|line| {
            if line.starts_with("members = ") {
                "members = [\"crates/*\"]"
            } else {
                line
            }
        });
        tree.put("Cargo.toml", &members.collect::<Vec<_>>().join("\n"))?;
        tree.put("Cargo.lock", &read(&repository.join("Cargo.lock"))?)?;
        let mut hasher = DefaultHasher::new();
        let mut current_files = BTreeSet::new();
        for name in [CRATE].into_iter().chain(OTHER_CRATES) {
            let from = repository.join("crates").join(name);
            let mut paths = Vec::new();
            list(&from, &mut paths)?;
            paths.sort();
            for path in paths {
                let text = read(&path)?;
                let relative = path.strip_prefix(&from)?.to_string_lossy().into_owned();
                current_files.insert(format!("crates/{name}/{relative}"));
                if name == CRATE {
                    (&relative, &text).hash(&mut hasher);
                }
                let excluded = EXCLUDED_PATHS.iter().any(|part| relative.contains(part));
                if name == CRATE && relative.starts_with("src/") && !excluded {
                    match bugs {
                        Some(bugs) => tree.add_plain(relative.clone(), bugs.get(&relative).cloned().unwrap_or(text)),
                        None => tree.add(relative, text)?,
                    }
                } else {
                    tree.put(&format!("crates/{name}/{relative}"), &text)?;
                }
            }
        }
        tree.put(&format!("crates/{CRATE}/src/mutant.rs"), include_str!("../switch.rs"))?;
        current_files.insert(format!("crates/{CRATE}/src/mutant.rs"));
        tree.remove_stale_files(&current_files)?;
        let names: Vec<_> = tree.mutants.iter().map(Mutant::name).collect();
        names.hash(&mut hasher);
        tree.fingerprint = hasher.finish();
        let known = std::fs::read_to_string(tree.root.join(DROPPED)).unwrap_or_default();
        let known: BTreeSet<_> = known.lines().collect();
        let dropped = tree.mutants.iter().filter(|mutant| known.contains(&*mutant.name()));
        tree.dropped = dropped.map(|mutant| mutant.id).collect();
        Ok(tree)
    }

    fn add(&mut self, path: String, source: String) -> anyhow::Result<()> {
        let (mutants, sites) = mutate::find(&path, &source, self.mutants.len() as u32 + 1)?;
        self.mutants.extend(mutants);
        self.files.push(File {
            path,
            source,
            sites,
            segments: Vec::new(),
        });
        Ok(())
    }

    /// Adds a file without mutating it.
    fn add_plain(&mut self, path: String, source: String) {
        self.files.push(File {
            path,
            source,
            sites: Vec::new(),
            segments: Vec::new(),
        });
    }

    /// Drops mutants that do not compile, and saves their names so that the next build can skip them.
    pub fn drop(&mut self, mutants: impl IntoIterator<Item = u32>) -> anyhow::Result<()> {
        self.dropped.extend(mutants);
        let names = self
            .dropped
            .iter()
            .map(|id| self.mutants[*id as usize - 1].name() + "\n");
        self.put(DROPPED, &names.collect::<String>())
    }

    /// Writes the source files with all mutants that have not been dropped.
    pub fn write(&mut self) -> anyhow::Result<()> {
        let mut files = std::mem::take(&mut self.files);
        for file in &mut files {
            let (text, segments) = mutate::write(&file.source, &file.sites, &self.dropped);
            file.segments = segments;
            let (head, tail) = if file.path == "src/lib.rs" {
                ("#![allow(warnings)]", "\nmod mutant;\n")
            } else {
                ("", "")
            };
            for segment in &mut file.segments {
                segment.range = segment.range.start + head.len()..segment.range.end + head.len();
            }
            self.put(&format!("crates/{CRATE}/{}", file.path), &format!("{head}{text}{tail}"))?;
        }
        self.files = files;
        Ok(())
    }

    /// Returns the ids of the mutants that may have caused a compiler error: those in the smallest piece of generated
    /// code that contains the error's span.
    pub fn blame(&self, file: &str, start: usize, end: usize) -> Vec<u32> {
        let path = file.strip_prefix(&format!("crates/{CRATE}/")).unwrap_or(file);
        let segments = self
            .files
            .iter()
            .filter(|file| file.path == path)
            .flat_map(|file| &file.segments);
        let around = segments.filter(|segment| segment.range.start <= start && end <= segment.range.end);
        let smallest = around.min_by_key(|segment| segment.range.len());
        smallest.map_or_else(Vec::new, |segment| segment.mutants.clone())
    }

    /// Writes a file only if its contents have changed, so that cargo does not rebuild unnecessarily.
    fn put(&self, path: &str, text: &str) -> anyhow::Result<()> {
        let path = self.root.join(path);
        if std::fs::read_to_string(&path).is_ok_and(|before| before == text) {
            return Ok(());
        }
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder)?;
        }
        std::fs::write(&path, text).with_context(|| path.display().to_string())
    }

    /// Removes the files from the workspace copy that no longer exist in the repository.
    fn remove_stale_files(&self, current_files: &BTreeSet<String>) -> anyhow::Result<()> {
        let mut paths = Vec::new();
        list(&self.root.join("crates"), &mut paths)?;
        for path in paths {
            if !current_files.contains(&*path.strip_prefix(&self.root)?.to_string_lossy()) {
                std::fs::remove_file(path)?;
            }
        }
        Ok(())
    }
}

fn read(path: &Path) -> anyhow::Result<String> {
    std::fs::read_to_string(path).with_context(|| path.display().to_string())
}

/// Appends the paths of all files under `folder` to `paths`.
fn list(folder: &Path, paths: &mut Vec<PathBuf>) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(folder).with_context(|| folder.display().to_string())? {
        let path = entry?.path();
        if path.is_dir() {
            list(&path, paths)?;
        } else {
            paths.push(path);
        }
    }
    Ok(())
}

//! Reads the table of seeded bugs and inserts each into the core's source behind a run-time switch.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;

/// A deliberate bug in the state machine that the tests must detect, as defined in `bugs.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bug {
    /// A description of the faulty behaviour.
    pub what: String,
    /// Whether the bug affects only the fair sharing of workers. The simulator's checkers cannot detect such a bug, so
    /// a property test is run instead.
    #[serde(default)]
    pub shares: bool,
    /// The edits as (file, original text, replacement). The original text must occur exactly once in the file.
    changes: Vec<(String, String, String)>,
}

/// All deliberately seeded bugs, keyed by name. The id that activates a bug is its position in the map, starting at 1.
pub type Bugs = BTreeMap<String, Bug>;

/// One text replacement in a source file.
struct Change<'a> {
    bug: &'a str,
    at: usize,
    original: &'a str,
    replacement: String,
}

/// Reads the definitions of the seeded bugs from `tests/mutants/bugs.toml`.
pub fn read(repository: &Path) -> Result<Bugs, String> {
    let text = read_file(&repository.join("tests/mutants/bugs.toml"))?;
    toml::from_str(&text).map_err(|error| format!("tests/mutants/bugs.toml: {error}"))
}

/// Returns the affected source files of `muster-core` with all seeded bugs inserted, keyed by path. Fails if a bug's
/// original text does not occur exactly once, or if two edits overlap.
pub fn sources(bugs: &Bugs, repository: &Path) -> Result<BTreeMap<String, String>, String> {
    let mut files: BTreeMap<String, (String, Vec<Change<'_>>)> = BTreeMap::new();
    for (number, (bug, Bug { changes, .. })) in (1..).zip(bugs) {
        for (file, original, replacement) in changes {
            let path = format!("src/{file}");
            if !files.contains_key(&path) {
                let source = read_file(&repository.join("crates/muster-core").join(&path))?;
                files.insert(path.clone(), (source, Vec::new()));
            }
            let Some((source, changes)) = files.get_mut(&path) else {
                continue;
            };
            let offsets: Vec<usize> = source.match_indices(original.as_str()).map(|(at, _)| at).collect();
            let [at] = offsets[..] else {
                let count = offsets.len();
                return Err(format!("{bug}: {path} has this {count} times and not once: {original}"));
            };
            let replacement = replacement.replace("BUG", &format!("crate::mutant::on({number})"));
            changes.push(Change {
                bug,
                at,
                original,
                replacement,
            });
        }
    }
    let files = files.into_iter().map(|(path, (mut source, mut changes))| {
        changes.sort_by_key(|change| change.at);
        if let Some(pair) = changes
            .windows(2)
            .find(|pair| pair[0].at + pair[0].original.len() > pair[1].at)
        {
            return Err(format!(
                "{} and {} change the same text of {path}",
                pair[0].bug, pair[1].bug
            ));
        }
        for change in changes.iter().rev() {
            source.replace_range(change.at..change.at + change.original.len(), &change.replacement);
        }
        Ok((path, source))
    });
    files.collect()
}

fn read_file(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()))
}

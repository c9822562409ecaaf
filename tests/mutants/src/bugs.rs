//! Reads the table of seeded bugs and inserts each into the core's source behind a run-time switch.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;

/// A bug as the table has it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bug {
    /// What it does.
    pub what: String,
    /// A history does not show it: it is one of fair shares.
    #[serde(default)]
    pub shares: bool,
    /// File, the text that is there once, and the text that takes its place.
    changes: Vec<(String, String, String)>,
}

/// By name. A bug's number is its place, from 1.
pub type Bugs = BTreeMap<String, Bug>;

/// A change of one file.
struct Change<'a> {
    bug: &'a str,
    at: usize,
    was: &'a str,
    becomes: String,
}

/// Reads the table.
pub fn read(repository: &Path) -> Result<Bugs, String> {
    let text = read_file(&repository.join("tests/mutants/bugs.toml"))?;
    toml::from_str(&text).map_err(|fault| format!("tests/mutants/bugs.toml: {fault}"))
}

/// The files of the core that bugs change, with all bugs in them. An error if a text is not there exactly once.
pub fn sources(bugs: &Bugs, repository: &Path) -> Result<BTreeMap<String, String>, String> {
    let mut files: BTreeMap<String, (String, Vec<Change<'_>>)> = BTreeMap::new();
    for (number, (bug, Bug { changes, .. })) in (1..).zip(bugs) {
        for (file, was, becomes) in changes {
            let path = format!("src/{file}");
            if !files.contains_key(&path) {
                let source = read_file(&repository.join("crates/muster-core").join(&path))?;
                files.insert(path.clone(), (source, Vec::new()));
            }
            let Some((source, changes)) = files.get_mut(&path) else {
                continue;
            };
            let places: Vec<usize> = source.match_indices(was.as_str()).map(|(at, _)| at).collect();
            let [at] = places[..] else {
                let count = places.len();
                return Err(format!("{bug}: {path} has this {count} times and not once: {was}"));
            };
            let becomes = becomes.replace("BUG", &format!("crate::mutant::on({number})"));
            changes.push(Change { bug, at, was, becomes });
        }
    }
    let files = files.into_iter().map(|(path, (mut source, mut changes))| {
        changes.sort_by_key(|change| change.at);
        if let Some(pair) = changes
            .windows(2)
            .find(|pair| pair[0].at + pair[0].was.len() > pair[1].at)
        {
            return Err(format!(
                "{} and {} change the same text of {path}",
                pair[0].bug, pair[1].bug
            ));
        }
        for change in changes.iter().rev() {
            source.replace_range(change.at..change.at + change.was.len(), &change.becomes);
        }
        Ok((path, source))
    });
    files.collect()
}

fn read_file(path: &Path) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|fault| format!("{}: {fault}", path.display()))
}

//! Finds the failpoints by scanning the source code.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

/// A failpoint in the source code: a named place at which a test can make a node exit, fail or pause.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Point {
    /// The failpoint's name.
    pub name: String,
    /// The source file that contains the failpoint, relative to the repository's root.
    pub file: String,
    /// Whether the failpoint can return an error.
    pub fails: bool,
}

/// Returns the failpoints of all crates, sorted by name. Duplicate names are retained.
pub fn points() -> Vec<Point> {
    // Scan the repository from which this binary was built.
    let root = PathBuf::from(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    let mut files = Vec::new();
    for crate_dir in entries(&root.join("crates")) {
        // The documentation and tests of `muster-failpoint` contain example failpoints.
        if !crate_dir.ends_with("muster-failpoint") {
            sources(&crate_dir.join("src"), &mut files);
        }
    }
    let mut points = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("a source file");
        let name = file.strip_prefix(&root).unwrap_or(&file).display().to_string();
        points.extend(found(&text).map(|(point, fails)| Point {
            name: point.to_owned(),
            file: name.clone(),
            fails,
        }));
    }
    points.sort();
    points
}

/// Returns the name of each failpoint in a source file, and whether it can return an error.
fn found(text: &str) -> impl Iterator<Item = (&str, bool)> {
    text.split("failpoint!(").skip(1).filter_map(|call| {
        let (name, rest) = call.trim_start().strip_prefix('"')?.split_once('"')?;
        Some((name, rest.trim_start().starts_with(',')))
    })
}

fn entries(dir: &Path) -> Vec<PathBuf> {
    let mut found: Vec<_> = fs::read_dir(dir)
        .unwrap_or_else(|error| panic!("{}: {error}", dir.display()))
        .map(|entry| entry.expect("an entry").path())
        .collect();
    found.sort();
    found
}

fn sources(dir: &Path, files: &mut Vec<PathBuf>) {
    for path in entries(dir) {
        if path.is_dir() {
            sources(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// Formats the failpoints as a Markdown table.
pub fn list(points: &[Point]) -> String {
    let mut list = "| Point | In | Can |\n|---|---|---|\n".to_owned();
    for point in points {
        let can = if point.fails { "die, pause, fail" } else { "die, pause" };
        let _ = writeln!(list, "| `{}` | `{}` | {can} |", point.name, point.file);
    }
    list
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failpoints_are_found_regardless_of_formatting() {
        let text = "failpoint!(\"a.b.c\");\n x(|| failpoint!(\n    \"d.e.f\",\n    Error::from\n)); \"g\" failpoint!(\"h.i\", |e| f(e));";
        let found: Vec<_> = found(text).collect();
        assert_eq!(found, [("a.b.c", false), ("d.e.f", true), ("h.i", true)]);
    }
}

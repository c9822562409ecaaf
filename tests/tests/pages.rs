//! Checks the manual's links and code samples, and the pages that source files refer to.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Component, Path, PathBuf};

/// The directories whose files may refer to pages of the manual.
const SOURCES: &[&str] = &[".ci", "crates", "packaging", "proto", "scripts", "tests"];

/// Build output, installed packages and the fuzzer's inputs. Other suites may change these while the tests run.
const GENERATED: &[&str] = &["target", "dist", "node_modules", "fuzz/work"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Collects all files under a directory, as paths relative to the repository's root. Skips [`GENERATED`].
fn files(folder: &str, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(root().join(folder)).unwrap() {
        let entry = entry.unwrap();
        let path = Path::new(folder).join(entry.file_name());
        if !entry.file_type().unwrap().is_dir() {
            found.push(path);
        } else if !GENERATED.iter().any(|generated| path.ends_with(generated)) {
            files(path.to_str().unwrap(), found);
        }
    }
}

/// Returns the text of every Markdown page, keyed by path.
fn pages() -> BTreeMap<PathBuf, String> {
    let mut found = Vec::new();
    files("docs", &mut found);
    for entry in std::fs::read_dir(root()).unwrap() {
        found.push(entry.unwrap().file_name().into());
    }
    found.retain(|path| path.extension().is_some_and(|extension| extension == "md"));
    found
        .into_iter()
        .map(|path| {
            let text = std::fs::read_to_string(root().join(&path)).unwrap();
            (path, text)
        })
        .collect()
}

/// Returns the lines of a Markdown page that are outside code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut code = false;
    page.lines().filter(move |line| {
        let fence = line.trim_start().starts_with("```");
        code ^= fence;
        !code && !fence
    })
}

/// Returns the anchors that GitHub generates for a page's headings.
fn anchors(page: &str) -> BTreeSet<String> {
    prose(page)
        .filter(|line| line.starts_with('#'))
        .map(|line| {
            let title = line.trim_start_matches('#').trim().to_lowercase();
            title
                .chars()
                .filter(|letter| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_'))
                .map(|letter| if letter == ' ' { '-' } else { letter })
                .collect()
        })
        .collect()
}

/// Returns the targets of a page's links within the repository.
fn links(page: &str) -> Vec<&str> {
    prose(page)
        .flat_map(|line| line.split("](").skip(1))
        .filter_map(|rest| rest.split_once(')'))
        .map(|(target, _)| target)
        .filter(|target| !target.contains("://"))
        .collect()
}

/// Resolves a link's `target` relative to `page`, and returns its path from the repository's root.
fn resolve(page: &Path, target: &str) -> PathBuf {
    let mut path = page.parent().unwrap().to_owned();
    for part in Path::new(target).components() {
        match part {
            Component::ParentDir => drop(path.pop()),
            part => path.push(part),
        }
    }
    path
}

#[test]
fn all_links_resolve_to_files_and_headings() {
    let pages = pages();
    let mut checked = 0;
    let mut broken = Vec::new();
    for (page, text) in &pages {
        for link in links(text) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() {
                page.clone()
            } else {
                resolve(page, file)
            };
            let exists = root().join(&target).exists()
                && (anchor.is_empty() || pages.get(&target).is_some_and(|text| anchors(text).contains(anchor)));
            if !exists {
                broken.push(format!("{}: {link}", page.display()));
            }
            checked += 1;
        }
    }
    assert!(checked > 100, "only {checked} links were found");
    assert!(broken.is_empty(), "links that lead nowhere:\n{}", broken.join("\n"));
}

#[test]
fn pages_referenced_from_source_exist() {
    let mut sources = vec!["Cargo.toml".into(), "cluster.toml".into()];
    for folder in SOURCES {
        files(folder, &mut sources);
    }
    let mut named = 0;
    let mut missing = Vec::new();
    for file in sources {
        // Skip binary files.
        let Ok(text) = std::fs::read_to_string(root().join(&file)) else {
            continue;
        };
        for rest in text.split("docs/").skip(1) {
            let end = rest
                .find(|letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '/' | '-' | '.' | '_'))
                .unwrap_or(rest.len());
            let page = rest[..end].trim_end_matches('.');
            // A decision record may be referenced by its number alone.
            let exists = root().join("docs").join(page).exists()
                || page.strip_prefix("internals/adr/").is_some_and(|number| {
                    let mut decisions = std::fs::read_dir(root().join("docs/internals/adr")).unwrap();
                    number.len() == 3
                        && decisions.any(|entry| entry.unwrap().file_name().to_string_lossy().starts_with(number))
                });
            if !exists {
                missing.push(format!("{}: docs/{page}", file.display()));
            }
            named += 1;
        }
    }
    assert!(named > 20, "only {named} names were found");
    assert!(missing.is_empty(), "pages that are not there:\n{}", missing.join("\n"));
}

/// The SDK languages, each with the name of its code blocks and the directories of its tested code.
const LANGUAGES: [(&str, &[&str]); 3] = [
    ("python", &["sdks/python/tests", "sdks/python/examples", "tests/sqs"]),
    ("ts", &["sdks/typescript/test", "sdks/typescript/examples"]),
    ("rust", &["tests/tests/guides", "crates/muster-client/examples"]),
];

/// The pages whose blocks a test of an SDK reads and runs.
const RUN_FROM_THE_PAGE: &[&str] = &[
    "docs/guides/django.md",
    "docs/guides/http-workers.md",
    "docs/start/python.md",
];

/// Returns the contents of a page's code blocks in one language.
fn code_blocks<'p>(page: &'p str, language: &str) -> Vec<&'p str> {
    let blocks = page.split("```").skip(1).step_by(2);
    blocks
        .filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'))
        .collect()
}

/// Returns whether `source` contains the lines of `excerpt` in a row, at any indentation.
fn contains_lines(source: &str, excerpt: &str) -> bool {
    (0..=12).step_by(2).any(|depth| {
        let lines: Vec<_> = excerpt.lines().map(|line| " ".repeat(depth) + line).collect();
        source.contains(&format!("\n{}\n", lines.join("\n")))
    })
}

/// Each paragraph of an example must be part of a file that tests compile and run, so that it cannot go stale.
#[test]
fn examples_are_excerpts_of_tested_code() {
    let pages = pages();
    let (mut checked, mut untested) = (0, Vec::new());
    let javascript = ("js", LANGUAGES[1].1);
    for (language, folders) in LANGUAGES.into_iter().chain([javascript]) {
        let mut paths = Vec::new();
        for folder in folders {
            files(folder, &mut paths);
        }
        paths.retain(|path| !path.iter().any(|part| part == "dist"));
        let texts = paths
            .iter()
            .filter_map(|path| std::fs::read_to_string(root().join(path)).ok());
        let sources: Vec<_> = texts.map(|text| format!("\n{text}")).collect();
        for (page, text) in &pages {
            if RUN_FROM_THE_PAGE.iter().any(|name| page == Path::new(name)) {
                continue;
            }
            let paragraphs = code_blocks(text, language)
                .into_iter()
                .flat_map(|block| block.split("\n\n"));
            for paragraph in paragraphs.map(|paragraph| paragraph.trim_matches('\n')) {
                if !sources.iter().any(|source| contains_lines(source, paragraph)) {
                    untested.push(format!(
                        "{} shows code that is not in {folders:?}:\n{paragraph}",
                        page.display()
                    ));
                }
                checked += 1;
            }
        }
    }
    assert!(checked > 100, "only {checked} paragraphs were found");
    assert!(untested.is_empty(), "{}", untested.join("\n\n"));
}

#[test]
fn guides_show_every_sdk_language() {
    // These guides are about other clients, about running processes, or about features that not every SDK has.
    let exempt = [
        "command-workers",
        "designing-jobs",
        "django",
        "http-workers",
        "outbox",
        "production",
    ];
    let mut guides = pages();
    guides.retain(|page, _| {
        page.starts_with("docs/guides") && !exempt.iter().any(|name| page.file_stem().unwrap() == *name)
    });
    assert!(guides.len() > 20, "only {} guides were found", guides.len());
    for (page, text) in guides {
        for (language, _) in LANGUAGES {
            assert!(
                !code_blocks(&text, language).is_empty(),
                "{} has no {language} example",
                page.display()
            );
        }
    }
}

/// A code block that follows an HTML comment with a path must equal that file, because readers copy it as a whole.
#[test]
fn complete_programs_equal_their_files() {
    let mut found = 0;
    for (page, text) in pages() {
        for comment in text.split("<!-- ").skip(1) {
            let (file, rest) = comment.split_once("-->").unwrap();
            for (language, _) in LANGUAGES {
                if rest.starts_with(&format!("\n```{language}\n")) {
                    let source = std::fs::read_to_string(root().join(file.trim())).unwrap();
                    assert_eq!(code_blocks(rest, language)[0], source, "{}", page.display());
                    found += 1;
                }
            }
        }
    }
    assert!(found > 0, "no page has a program");
}

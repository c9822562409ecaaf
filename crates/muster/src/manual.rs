//! Checks the commands in the manual against this binary's argument parser, so that they stay up to date.

use std::path::{Path, PathBuf};

use clap::{CommandFactory, Parser};

use super::Cli;

/// A command in the manual: its page, its words, and whether it is in a code block rather than inline.
struct DocumentedCommand {
    page: PathBuf,
    words: Vec<String>,
    in_code_block: bool,
}

fn pages(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("a folder").flatten() {
        let path = entry.path();
        if path.is_dir() {
            pages(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "md") {
            found.push(path);
        }
    }
}

/// Returns all `muster` commands in the manual's code blocks and inline code.
fn documented_commands() -> Vec<DocumentedCommand> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut files = vec![root.join("README.md"), root.join("ARCHITECTURE.md")];
    pages(&root.join("docs"), &mut files);
    let mut found = Vec::new();
    for page in files {
        let text = std::fs::read_to_string(&page).expect("a page").replace("\\\n", " ");
        let mut in_code_block = false;
        for line in text.lines() {
            if line.trim_start().starts_with("```") {
                in_code_block = !in_code_block;
                continue;
            }
            let code: Vec<&str> = if in_code_block {
                vec![line]
            } else {
                line.split('`').skip(1).step_by(2).collect()
            };
            let commands = code.into_iter().flat_map(commands);
            found.extend(commands.map(|words| DocumentedCommand {
                page: page.clone(),
                words,
                in_code_block,
            }));
        }
    }
    found
}

/// Returns the `muster` commands in a line, split into words as a shell would split them.
fn commands(line: &str) -> Vec<Vec<String>> {
    let mut commands = vec![Vec::new()];
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut letters = line.chars().chain([' ']);
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            (None, '\\') => word.get_or_insert_default().extend(letters.next()),
            (None, '#') if word.is_none() => break,
            (None, ' ' | '|' | ';' | '&' | '(' | ')' | '<' | '>') => {
                commands.last_mut().expect("one").extend(word.take());
                if letter != ' ' {
                    commands.push(Vec::new());
                }
            }
            _ => word.get_or_insert_default().push(letter),
        }
    }
    for words in &mut commands {
        let before = words
            .iter()
            .take_while(|word| *word == "$" || word.contains('='))
            .count();
        words.drain(..before);
    }
    commands.retain(|words| words.first().is_some_and(|word| word == "muster"));
    commands
}

/// Returns whether a word is a placeholder, such as `ID` in `muster job get ID`.
fn is_placeholder(word: &str) -> bool {
    let name = word.len() > 1 && word.chars().all(|letter| letter.is_ascii_uppercase() || letter == '-');
    name || word.contains(['…', '[', '$'])
}

/// Returns an error message if a command uses an unknown subcommand or option. Values are not checked.
fn find_unknown_argument(root: &clap::Command, words: &[String]) -> Option<String> {
    let mut command = root;
    let mut value = false;
    for word in &words[1..] {
        if let Some(verb) = command.find_subcommand(word) {
            command = verb;
        } else if let Some(long) = word.strip_prefix("--") {
            let name = long.split('=').next().unwrap_or_default();
            let known = command
                .get_arguments()
                .any(|argument| argument.get_long() == Some(name));
            if !known && !matches!(name, "help" | "version" | "") {
                return Some(format!("{} has no --{name}", command.get_name()));
            }
        } else if command.has_subcommands() && !value && !word.starts_with('-') && !is_placeholder(word) {
            return Some(format!("{} has no verb {word}", command.get_name()));
        }
        value = word.starts_with('-');
    }
    None
}

#[test]
fn the_manual_shows_commands_that_exist() {
    let mut root = Cli::command();
    root.build();
    let mut wrong = Vec::new();
    let mut checked = 0;
    for DocumentedCommand {
        page,
        words,
        in_code_block,
    } in documented_commands()
    {
        let mut why = find_unknown_argument(&root, &words);
        if why.is_none() && in_code_block && !words.iter().any(|word| is_placeholder(word)) {
            let parsed = Cli::try_parse_from(&words).err();
            why = parsed.filter(clap::Error::use_stderr).map(|error| error.to_string());
        }
        if let Some(why) = why {
            wrong.push(format!("{}: {}\n    {why}", page.display(), words.join(" ")));
        }
        checked += 1;
    }
    assert!(checked > 100, "only {checked} commands were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn lines_are_split_like_shell_commands() {
    let split = |line| commands(line).iter().map(|words| words.join("|")).collect::<Vec<_>>();
    assert_eq!(
        split("X=1 muster job enqueue a --payload '{\"b\": 1}'  # why"),
        ["muster|job|enqueue|a|--payload|{\"b\": 1}"]
    );
    assert_eq!(split("jq . x | muster job list > y"), ["muster|job|list"]);
    assert!(split("cargo run -p muster").is_empty());
}

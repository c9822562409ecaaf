//! Generates the manual's command reference from the argument parser, and checks that the page is current.

use std::fmt::Write as _;
use std::path::Path;

use clap::{Arg, Command, CommandFactory};

use super::Cli;

const PAGE: &str = "docs/reference/commands.md";
const UPDATE: &str = "MUSTER_WRITE_FIXTURES=1 scripts/test -E 'test(command_reference)'";

/// Converts help text to one line of Markdown that is safe inside a table cell.
fn inline(help: &str) -> String {
    let line = help.split_whitespace().collect::<Vec<_>>().join(" ");
    let mut in_code = false;
    let mut text = String::new();
    for letter in line.chars() {
        in_code ^= letter == '`';
        if letter == '|' || !in_code && matches!(letter, '*' | '<' | '\\') {
            text.push('\\');
        }
        text.push(letter);
    }
    text
}

fn write_about(page: &mut String, command: &Command) {
    let about = command.get_long_about().or(command.get_about()).unwrap().to_string();
    for paragraph in about.split("\n\n") {
        writeln!(page, "\n{}.", inline(paragraph).trim_end_matches('.')).unwrap();
    }
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    let all = command.get_subcommands();
    all.filter(|command| !command.is_hide_set() && command.get_name() != "help")
}

fn describe(argument: &Arg) -> String {
    let help = argument.get_long_help().or(argument.get_help());
    let mut text = help.map_or_default(ToString::to_string);
    if argument.get_action().takes_values() {
        let defaults = argument
            .get_default_values()
            .iter()
            .map(|value| value.to_string_lossy());
        let defaults = defaults.collect::<Vec<_>>().join(", ");
        if !defaults.is_empty() && !argument.is_hide_default_value_set() {
            write!(text, " [default: {defaults}]").unwrap();
        }
        let values = argument.get_possible_values();
        let values = values.iter().filter(|value| !value.is_hide_set()).map(|value| {
            let help = value.get_help().map(|help| format!(" ({help})"));
            format!("`{}`{}", value.get_name(), help.unwrap_or_default())
        });
        let values = values.collect::<Vec<_>>().join(", ");
        if !values.is_empty() && !argument.is_hide_possible_values_set() {
            write!(text, " [values: {values}]").unwrap();
        }
    }
    if let Some(variable) = argument.get_env() {
        write!(text, " [env: {}]", variable.display()).unwrap();
    }
    inline(&text)
}

fn write_arguments<'a>(page: &mut String, arguments: impl Iterator<Item = &'a Arg>) {
    let shown = |argument: &&Arg| !argument.is_hide_set() && !matches!(argument.get_id().as_str(), "help" | "version");
    let mut arguments: Vec<_> = arguments.filter(shown).collect();
    arguments.sort_by_key(|argument| !argument.is_positional());
    if !arguments.is_empty() {
        page.push_str("\n| Argument | Description |\n|---|---|\n");
    }
    for argument in arguments {
        let short = argument.get_short().map(|letter| format!("`-{letter}`, "));
        let name = inline(&format!("{}`{argument}`", short.unwrap_or_default()));
        writeln!(page, "| {name} | {} |", describe(argument)).unwrap();
    }
}

fn is_global(argument: &Arg) -> bool {
    argument.get_help_heading() == Some("Global options")
}

fn write_command(page: &mut String, command: &Command, level: usize) {
    let name = command.get_bin_name().unwrap();
    writeln!(page, "\n{} {name}", "#".repeat(level)).unwrap();
    write_about(page, command);
    if !command.is_subcommand_required_set() {
        let usage = command.clone().render_usage().to_string();
        let usage = usage.lines().next().unwrap().trim_start_matches("Usage: ");
        writeln!(page, "\n`{usage}`").unwrap();
    }
    write_arguments(page, command.get_arguments().filter(|argument| !is_global(argument)));
    for subcommand in subcommands(command) {
        write_command(page, subcommand, 3);
    }
}

fn generate() -> String {
    let mut root = Cli::command();
    root.build();
    let mut page = format!(
        "<!-- Generated from the help of the commands. To update it, run: {UPDATE} -->\n# Commands\n\n\
         This page lists every command with the same text as `muster help`. [Command line](command-line.md) explains \
         contexts, payloads, JSON output and exit codes.\n\n| Command | Description |\n|---|---|\n"
    );
    for command in subcommands(&root) {
        let name = command.get_name();
        let summary = inline(&command.get_about().unwrap().to_string());
        writeln!(page, "| [`{name}`](#muster-{name}) | {summary} |").unwrap();
    }
    page.push_str(
        "\n## Global options\n\nExcept for `bench`, every command that calls a cluster accepts these options.\n",
    );
    let client_command = root.find_subcommand("job").unwrap();
    write_arguments(
        &mut page,
        client_command.get_arguments().filter(|argument| is_global(argument)),
    );
    for command in subcommands(&root) {
        write_command(&mut page, command, 2);
    }
    page
}

#[test]
fn command_reference_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(PAGE);
    if std::env::var_os("MUSTER_WRITE_FIXTURES").is_some_and(|value| value == "1") {
        std::fs::write(&path, generate()).unwrap();
    }
    let is_current = std::fs::read_to_string(path).unwrap() == generate();
    assert!(is_current, "{PAGE} is out of date; run {UPDATE}");
}

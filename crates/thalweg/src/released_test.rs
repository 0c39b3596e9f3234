//! Command lines, configurations and dashboards that were written for a release go on working.

#[path = "../tests/released/mod.rs"]
mod released;

use clap::{Arg, Command, CommandFactory};
use released::{has_all_of, package};
use thalweg_server::Setting;

use super::Cli;

#[test]
fn command_lines_of_a_release_are_understood() {
    let mut root = Cli::command();
    root.build();
    has_all_of("commands.txt", command_lines("thalweg", &root));
}

/// The command, its aliases, arguments and flags, and what the table below its help names: exit codes and variables.
fn command_lines(path: &str, command: &Command) -> Vec<String> {
    let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let named = help.lines().filter_map(|line| line.strip_prefix("  ")?.split("  ").next()?.split(' ').next());
    let named = named.filter(|word| word.chars().all(|c| c.is_ascii_digit() || c.is_ascii_uppercase() || c == '_'));
    let mut lines: Vec<String> = named.filter(|word| !word.is_empty()).map(|word| format!("{path}: {word}")).collect();
    let needed: Vec<String> = command.get_arguments().filter(|argument| argument.is_required_set()).map(name).collect();
    lines.push(format!("{path} needs {}", if needed.is_empty() { "nothing".to_owned() } else { needed.join(", ") }));
    lines.extend(command.get_arguments().flat_map(|argument| argument_lines(path, argument)));
    for inner in command.get_subcommands().filter(|inner| inner.get_name() != "help") {
        lines.extend(inner.get_all_aliases().map(|alias| format!("{path} {alias}")));
        lines.extend(command_lines(&format!("{path} {}", inner.get_name()), inner));
    }
    lines
}

/// The flag, or the place of an argument without one.
fn name(argument: &Arg) -> String {
    let place = || argument.get_index().map(|place| format!("argument {place}"));
    argument.get_long().map(|flag| format!("--{flag}")).or_else(place).unwrap_or_else(|| argument.to_string())
}

fn argument_lines(path: &str, argument: &Arg) -> Vec<String> {
    let name = format!("{path} {}", name(argument));
    let help = argument.get_help().map(ToString::to_string).unwrap_or_default();
    // Some defaults and variables are read after clap, and only the help names them.
    let noted = |what: &str| Some(help.split_once(&format!("[{what}: "))?.1.split_once(']')?.0.to_owned());
    let takes_value = argument.get_action().takes_values();
    let default = argument.get_default_values().first().map(|value| value.to_string_lossy().into_owned());
    // A default in words is a text for people.
    let default = default.or_else(|| noted("default")).filter(|value| takes_value && !value.contains([' ', '"']));
    let mut lines = vec![if takes_value { format!("{name} VALUE") } else { name.clone() }];
    lines.extend(argument.get_short().map(|short| format!("{name} is -{short}")));
    lines.extend(default.filter(|value| !value.is_empty()).map(|value| format!("{name} is {value} if not given")));
    lines.extend(noted("env").map(|variable| format!("{name} is {variable}")));
    let choices = argument.get_possible_values().into_iter().filter(|_| takes_value);
    lines.extend(choices.map(|choice| format!("{name} {}", choice.get_name())));
    lines
}

#[test]
fn settings_of_a_release_are_known_and_mean_the_same_if_they_are_not_given() {
    has_all_of(
        "settings.txt",
        Setting::all().iter().flat_map(|setting| {
            let name = format!("{} {}", setting.key, setting.variable);
            let default = setting.default.iter().map(|default| format!("{name} is {default} if not given"));
            let choices = setting.placeholder.split('|').filter(|_| setting.placeholder.contains('|'));
            let choices = choices.map(|choice| format!("{name} may be {choice}"));
            [name.clone()].into_iter().chain(default).chain(choices).collect::<Vec<_>>()
        }),
    );
}

/// A test of the chart compares the page with a running node.
#[test]
fn metrics_of_a_release_have_their_names_types_and_labels() {
    let page = std::fs::read_to_string(package().join("../../docs/reference/metrics.md")).unwrap();
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    has_all_of(
        "metrics.txt",
        rows.flat_map(|(name, rest)| {
            let mut cells = rest.split(" | ");
            let (kind, labels) = (cells.next().unwrap_or_default(), cells.next().unwrap_or_default());
            let labels = labels.split(", ").filter(|label| !label.is_empty()).map(|label| format!("{name} {label}"));
            [format!("{name} {kind}")].into_iter().chain(labels).collect::<Vec<_>>()
        }),
    );
}

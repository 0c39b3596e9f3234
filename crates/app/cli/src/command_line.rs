//! Parses a command line, with the rules that hold for all commands: options may stand before a subcommand, `--stream` may
//! replace the argument for the stream, and a command that is typed at the wrong level gets a tip.
//!
//! Holds: the words after the last subcommand keep their order. A command that destroys something is never suggested because
//! its name resembles what was typed.

use std::ffi::{OsStr, OsString};

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{Arg, Args, Command, Parser};

use crate::args::{ConnectArgs, OutputArgs};

/// Most commands that a tip names.
const TIPS_MAX: usize = 4;
/// The verbs of commands that delete data or stop something permanently. A user may paste a suggestion without reading it.
const DESTRUCTIVE: &[&str] = &[
    "abandon",
    "claim",
    "delete",
    "drop-dead-letters",
    "purge",
    "recover",
    "remove",
    "replace-secret",
    "reset",
    "revoke",
    "rm",
    "rolled-back",
    "rotate-secret",
    "stop",
    "take-over",
    "takeover",
    "trim",
];

/// Parses the words of a command line. The first is the program.
pub fn parse<Cli: Parser>(words: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Cli, clap::Error> {
    let root = Cli::command();
    let words = subcommands_first(&root, words.into_iter().map(Into::into).collect());
    let matches = match root.try_get_matches_from(&words) {
        Err(error) if is_unknown_stream_option(&error) => {
            with_stream_option(Cli::command()).try_get_matches_from(&words)
        }
        matches => matches,
    };
    Cli::from_arg_matches(&matches.map_err(|error| with_tip(error, &Cli::command(), &words))?)
}

/// Moves options behind the subcommands that follow them: `--context prod stream ls`, `sql --memory 2GiB worker`.
pub fn subcommands_first(root: &Command, words: Vec<OsString>) -> Vec<OsString> {
    let Some((program, mut rest)) = words.split_first() else { return words };
    let common = OutputArgs::augment_args(ConnectArgs::augment_args(Command::new("common")));
    let mut command = root;
    let mut path = vec![program.clone()];
    let mut options = Vec::new();
    while let Some(word) = rest.first().filter(|_| command.has_subcommands()) {
        let length = command.get_arguments().chain(common.get_arguments()).find_map(|option| length_of(option, word));
        if let Some(inner) = command.find_subcommand(word) {
            command = inner;
            path.push(word.clone());
            rest = &rest[1..];
        } else if let Some((option, after)) = length.and_then(|length| rest.split_at_checked(length)) {
            options.extend_from_slice(option);
            rest = after;
        } else {
            break;
        }
    }
    match command.is_subcommand_required_set() {
        // The error is to be about the missing or unknown subcommand.
        true => [&path[..], rest].concat(),
        false => [&path[..], &options[..], rest].concat(),
    }
}

/// If `word` begins this option, the number of words that the option has with its value.
fn length_of(option: &Arg, word: &OsStr) -> Option<usize> {
    let word = word.to_string_lossy();
    let attached = match word.strip_prefix("--") {
        Some(long) => long.strip_prefix(option.get_long()?).filter(|rest| rest.is_empty() || rest.starts_with('='))?,
        None => word.strip_prefix('-')?.strip_prefix(option.get_short()?)?,
    };
    Some(if attached.is_empty() && option.get_action().takes_values() { 2 } else { 1 })
}

fn is_unknown_stream_option(error: &clap::Error) -> bool {
    error.kind() == ErrorKind::UnknownArgument
        && error.get(ContextKind::InvalidArg).is_some_and(|word| matches!(&*word.to_string(), "--stream" | "--topic"))
}

/// The commands with an option in place of each argument for streams.
fn with_stream_option(command: Command) -> Command {
    let as_option = |argument: Arg| match argument.get_id().as_str() {
        "stream" => argument.long("stream").alias("topic"),
        "streams" if argument.is_positional() => argument.long("stream").num_args(1),
        _ => argument,
    };
    command.mut_args(as_option).mut_subcommands(with_stream_option)
}

/// If an unknown subcommand exists at another level, the error names it there: `thalweg nodes`, `thalweg stream tail`.
fn with_tip(mut error: clap::Error, root: &Command, words: &[OsString]) -> clap::Error {
    if let Some(tip) = tip_for_guess(&error, root, words) {
        // These are about a word that only looks similar.
        for kind in [ContextKind::SuggestedArg, ContextKind::SuggestedSubcommand, ContextKind::Usage] {
            error.remove(kind);
        }
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![tip.into()]));
        return error;
    }
    let Some(ContextValue::String(word)) = error.get(ContextKind::InvalidSubcommand) else { return error };
    let mut paths = paths_to(word, root);
    if words.get(1).is_some_and(|first| first == word.as_str()) {
        paths.truncate(TIPS_MAX);
    }
    // A verb that many nouns have says nothing about a noun that lacks it.
    let is_elsewhere = error.kind() == ErrorKind::InvalidSubcommand && (1..=TIPS_MAX).contains(&paths.len());
    let mut suggested = match error.remove(ContextKind::SuggestedSubcommand) {
        _ if is_elsewhere => paths,
        Some(ContextValue::Strings(similar)) => similar,
        Some(ContextValue::String(similar)) => vec![similar],
        _ => Vec::new(),
    };
    suggested.retain(|path| !path.split(' ').any(|word| DESTRUCTIVE.contains(&word)));
    if !suggested.is_empty() {
        error.insert(ContextKind::SuggestedSubcommand, ContextValue::Strings(suggested));
    }
    error
}

/// What to write in place of an unknown word that other tools have.
fn tip_for_guess(error: &clap::Error, root: &Command, words: &[OsString]) -> Option<&'static str> {
    let unknown = match error.kind() {
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg)?,
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?,
        _ => return None,
    };
    let (mut command, mut path) = (root, Vec::new());
    while let Some(inner) = words.get(path.len() + 1).and_then(|word| command.find_subcommand(word)) {
        path.push(inner.get_name());
        command = inner;
    }
    let has = |long: &str| command.get_arguments().any(|option| option.get_long() == Some(long));
    Some(match (unknown.to_string().as_str(), path.as_slice()) {
        ("--shards" | "--shard-count", ["stream", "change"]) => "use 'thalweg stream scale'",
        ("--partitions" | "--add-partitions", ["stream", "scale"]) => "use 'thalweg stream change --partitions'",
        ("--partitions" | "--shard-count", _) if has("shards") => "use '--shards'",
        ("--partition", _) if has("shard") => "use '--shard'",
        ("--since", _) if has("from") => "use '--from', as in '--from -1h' for the last hour",
        ("--from-beginning", _) if has("from") => "use '--from oldest'",
        ("--stream" | "--topic", ["queue" | "deliver" | "trigger", verb]) if !["create", "ls"].contains(verb) => {
            "omit the stream: the name is enough, because it is unique in the cluster"
        }
        // In these two, `-o` does not accept `json`.
        ("--json", ["export"] | ["video", "clip"]) => return None,
        ("--json", _) if has("output") || command.is_subcommand_required_set() => "use '-o json'",
        ("convert" | "add-partitions", ["stream"]) => "use 'thalweg stream change STREAM --partitions N'",
        (_, ["import"]) => "to start or resume an import, use 'thalweg import copy STREAM'",
        ("version", []) => "use '--version'",
        ("read" | "get" | "cat", []) | ("read" | "cat", ["stream"]) => "to read records, use 'thalweg tail STREAM'",
        ("write" | "send", [] | ["stream"]) => "to write records, use 'thalweg put STREAM'",
        ("delete" | "rm", []) => "specify the resource type first; 'thalweg --help' lists the types",
        ("delete" | "rm" | "describe", ["video"]) => {
            "a video stream is also a stream, so the commands under 'thalweg stream' apply to it"
        }
        ("lag", ["group" | "queue" | "deliver" | "trigger"]) => "'ls' and 'describe' show the lag",
        ("reset" | "reset-offsets" | "rewind", _) if command.find_subcommand("seek").is_some() => {
            "to change the position, use 'seek'"
        }
        ("stop", _) if command.find_subcommand("pause").is_some() => "use 'pause'",
        ("get" | "info" | "inspect", _) if command.find_subcommand("describe").is_some() => "use 'describe'",
        _ => return None,
    })
}

fn paths_to(word: &str, command: &Command) -> Vec<String> {
    let below = match command.find_subcommand(word) {
        Some(found) => vec![found.get_name().to_owned()],
        None => command.get_subcommands().flat_map(|inner| paths_to(word, inner)).collect(),
    };
    below.into_iter().map(|path| format!("{} {path}", command.get_name())).collect()
}

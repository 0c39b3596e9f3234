//! All commands follow the rules of `docs/using/commands.md`, and the manual uses one spelling.

use std::any::TypeId;
use std::path::{Path, PathBuf};

use clap::{Arg, Command, CommandFactory};
use thalweg_cli::command_line;
use thalweg_input::time::Moment;

use super::Cli;
use crate::names::StreamArg;
use crate::start::Start;

/// Each verb, and the other word for it.
const VERBS: [(&str, &str); 4] = [("ls", "list"), ("describe", "show"), ("change", "set"), ("delete", "rm")];

/// Every command, with the words that lead to it.
fn commands() -> Vec<(String, Command)> {
    let mut all = Vec::new();
    let mut left = vec![("thalweg".to_owned(), Cli::command())];
    while let Some((path, command)) = left.pop() {
        left.extend(command.get_subcommands().map(|inner| (format!("{path} {}", inner.get_name()), inner.clone())));
        all.push((path, command));
    }
    all
}

fn takes<T: 'static>(argument: &Arg) -> bool {
    argument.get_value_parser().type_id() == TypeId::of::<T>()
}

/// What a line means, or its error.
fn meaning(line: &str) -> Result<String, String> {
    let parsed = command_line::parse::<Cli>(line.split_whitespace());
    parsed.map(|cli| format!("{cli:?}")).map_err(|error| error.to_string())
}

/// Whether the words are understood, although more may be needed.
fn are_understood(path: &str, words: &[&str]) -> bool {
    let parsed = command_line::parse::<Cli>(path.split(' ').chain(words.iter().copied()));
    parsed.err().is_none_or(|error| error.kind() == clap::error::ErrorKind::MissingRequiredArgument)
}

#[test]
fn one_idea_has_one_verb_and_the_help_shows_the_other_word() {
    for (path, command) in commands() {
        for (verb, other) in VERBS {
            // A released word keeps its own line in the help.
            let is_shown = |inner: &Command| inner.get_name_and_visible_aliases().contains(&other);
            let has_verb = command.get_subcommands().any(|inner| inner.get_name() == verb);
            assert_eq!(has_verb, command.get_subcommands().any(is_shown), "{path} {verb}");
        }
        // In these two, `put` writes into a stream and defines nothing.
        if !["thalweg", "thalweg video"].contains(&path.as_str()) && command.find_subcommand("put").is_some() {
            assert!(
                ["create", "describe", "change"].iter().all(|verb| command.find_subcommand(verb).is_some()),
                "{path}"
            );
        }
        if command.get_name() == "delete" || command.get_arguments().any(|argument| argument.get_id() == "yes") {
            assert!(are_understood(&path, &["--yes"]) && are_understood(&path, &["-y"]), "{path}");
        }
    }
}

#[test]
fn every_ls_of_a_cluster_works_without_arguments() {
    for (path, _) in commands().iter().filter(|(path, _)| path.ends_with(" ls") && path != "thalweg backup ls") {
        assert_eq!(meaning(path).err(), None, "{path}");
        assert!(are_understood(path, &["-o", "json"]), "{path}");
    }
}

#[test]
fn commands_without_a_result_accept_an_output_format() {
    for (path, _) in commands().iter().filter(|(_, it)| ["delete", "check", "use", "remove"].contains(&it.get_name())) {
        assert!(are_understood(path, &["-o", "json"]), "{path}");
    }
}

#[test]
fn the_option_stream_can_replace_every_argument_for_a_stream() {
    let mut all = commands();
    all.retain(|(path, command)| {
        path.starts_with("thalweg group ") || command.get_positionals().any(takes::<StreamArg>)
    });
    assert!(all.len() >= 25, "{}", all.len());
    for (path, _) in all {
        assert!(are_understood(&path, &["--stream", "orders"]), "{path}");
    }
}

#[test]
fn every_option_for_a_time_takes_what_the_console_takes() {
    let mut seen = 0;
    for (path, command) in commands() {
        for option in command.get_arguments().filter(|option| takes::<Start>(option) || takes::<Moment>(option)) {
            let flag = format!("--{}", option.get_long().unwrap());
            for time in ["oldest", "newest", "TRIM_HORIZON", "12:00", "yesterday 3pm", "-1h", "2020-12-20 08:30"] {
                assert!(are_understood(&path, &[&flag, time]), "{path} {flag} {time}");
            }
            assert!(!are_understood(&path, &[&flag, "25:00"]), "{path} {flag}");
            seen += 1;
        }
    }
    assert!(seen >= 13, "{seen}");
}

#[test]
fn deliveries_triggers_and_queues_have_the_same_arguments() {
    let root = Cli::command();
    for verb in ["ls", "describe", "pause", "resume", "seek"] {
        let [deliver, trigger, queue] = ["deliver", "trigger", "queue"].map(|noun| {
            let command = root.find_subcommand(noun).unwrap().find_subcommand(verb).unwrap();
            // Only a delivery has a table, which may hold some of the records already.
            let is_common = |id: &&clap::Id| !["only_missing", "keep_positions"].contains(&id.as_str());
            command.get_arguments().map(Arg::get_id).filter(is_common).collect::<Vec<_>>()
        });
        assert_eq!((&deliver, &deliver), (&trigger, &queue), "{verb}");
    }
}

#[test]
fn a_guess_means_the_same_as_the_line_of_the_manual() {
    for (guess, line) in [
        ("produce --topic orders a b", "put orders a b"),
        ("consume --stream=orders", "tail orders"),
        ("topic list", "stream ls"),
        ("topic alter --topic a --partitions 6", "stream change a --partitions 6"),
        ("topic create a --config segment.ms=1", "stream create a --kafka-setting segment.ms=1"),
        ("topic alter a --delete-config segment.ms", "stream change a --remove-kafka-setting segment.ms"),
        ("consume a --partition 1 --offset earliest", "tail a -p 1 --offset oldest"),
        ("standby promote", "standby open"),
        ("dead-letters redrive dead", "dead-letters put-back dead"),
        ("queue redrive q", "queue restore q"),
        ("admin rotate-secret", "admin replace-secret"),
        ("admin access-key revoke AKIA1", "admin access-key delete AKIA1"),
        ("table export billing", "table save billing"),
        ("table import billing file", "table load billing file"),
        ("stream merge 1 2 --stream orders", "stream merge orders 1 2"),
        ("backup create --stream a dir --stream b", "backup create dir a b"),
        ("work --stream orders --group g -- run --stream x", "work orders --group g -- run --stream x"),
        ("delivery update a --connection p", "deliver change a --connection p"),
        ("--context stream stream -ojson ls", "stream ls --context stream -o json"),
        ("sql --endpoint a:1 --memory=2GiB worker", "sql worker --endpoint a:1 --memory 2GiB"),
        ("sql -o json schedule --timeout 1s ls", "sql schedule ls -o json --timeout 1s"),
        ("--context c sql --stats --to worker QUERY", "sql QUERY --context c --stats --to worker"),
    ] {
        assert_eq!(meaning(&format!("thalweg {guess}")), Ok(meaning(&format!("thalweg {line}")).unwrap()), "{guess}");
    }
}

#[test]
fn a_wrong_guess_is_told_what_to_write() {
    for (guess, hint) in [
        ("topic consume orders", "'thalweg tail'"),
        ("ls", "'thalweg stream ls'"),
        ("nodes", "'thalweg admin nodes'"),
        ("schedule ls", "'thalweg sql schedule'"),
        ("--context prod strem ls", "'stream'"),
        ("sql --stats worker", "unexpected argument '--stats'"),
        ("topic create z --shard-count 3", "use '--shards'"),
        ("stream get z", "use 'describe'"),
        ("import orders", "'thalweg import copy STREAM'"),
        ("version", "'--version'"),
        ("stream ls --json", "'-o json'"),
        ("--json stream ls", "'-o json'"),
        ("read orders", "'thalweg tail STREAM'"),
        ("get orders", "'thalweg tail STREAM'"),
        ("group lag", "'describe' show the lag"),
        ("group reset", "use 'seek'"),
        ("deliver stop archive", "use 'pause'"),
        ("video delete camera", "'thalweg stream'"),
        ("stream change z --shards 3", "'thalweg stream scale'"),
        ("stream scale z --partitions 3", "'thalweg stream change --partitions'"),
        ("stream convert z", "--partitions N"),
        ("tail z -p 0 --offset -5", "--last N"),
        ("tail z --since 1h", "'--from -1h'"),
        ("queue describe q --stream z", "the name is enough"),
        ("group describe orders billing --stream other", "cannot be used with"),
    ] {
        let error = meaning(&format!("thalweg {guess}")).unwrap_err();
        assert!(error.contains(hint), "{guess}: {error}");
    }
}

#[test]
fn a_wrong_guess_is_never_told_a_destructive_command() {
    for (guess, destructive) in [
        ("group reset", "dev reset"),
        ("reset", "dev reset"),
        ("dev rest", "'reset'"),
        ("stream purge orders", "queue purge"),
        ("stream select orders", "'delete'"),
        ("stream stop orders", "standby stop"),
        ("stream remov orders", "remove'"),
        ("queue drop-dead q", "drop-dead-letters"),
        ("claim", "tiering claim"),
        ("admin rotate", "rotate-secret"),
    ] {
        let error = meaning(&format!("thalweg {guess}")).unwrap_err();
        assert!(!error.contains(destructive), "{guess}: {error}");
    }
}

fn pages(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flat_map(|entry| pages(&entry.unwrap().path())).collect(),
        Err(_) => Vec::from_iter(path.extension().filter(|ending| *ending == "md").map(|_| path.to_owned())),
    }
}

#[test]
fn the_manual_and_the_help_use_one_spelling() {
    let mut others = ["admin place", "admin schema", "thalweg stream retention", "--from trim-horizon", " --place "]
        .map(str::to_owned)
        .to_vec();
    let mut texts = Vec::new();
    for (path, command) in commands() {
        others.extend(
            command.get_subcommands().flat_map(Command::get_all_aliases).map(|alias| format!("{path} {alias} ")),
        );
        others.extend(VERBS.iter().filter(|(_, other)| command.get_name() == *other).map(|_| format!("{path} ")));
        texts.extend(command.get_after_help().map(|help| (path, help.to_string())));
    }
    let root = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this")).join("../..");
    // The generated reference lists every command.
    let written = pages(&root.join("docs")).into_iter().filter(|page| !page.ends_with("reference/commands.md"));
    for page in written.chain([root.join("README.md")]) {
        let text = std::fs::read_to_string(&page).unwrap().replace('`', " ");
        texts.push((page.display().to_string(), text.split("## Other spellings").next().unwrap().to_owned()));
    }
    for (source, text) in texts {
        assert_eq!(others.iter().find(|other| text.contains(*other)), None, "{source}");
    }
}

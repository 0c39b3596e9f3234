//! The examples of the README and the introductory pages parse, and wrong arguments are refused.

use clap::CommandFactory;

use super::*;

fn parses(line: &str) -> bool {
    thalweg_cli::command_line::parse::<Cli>(line.split_whitespace()).is_ok()
}

#[test]
fn the_definition_is_consistent() {
    Cli::command().debug_assert();
}

#[test]
fn every_command_line_of_the_tour_is_understood() {
    let pages = [
        include_str!("../../../README.md"),
        include_str!("../../../docs/getting-started.md"),
        include_str!("../../../docs/operating/deployment.md"),
    ];
    let mut seen = 0;
    for line in pages.into_iter().flat_map(str::lines).map(|line| line.split(" #").next().unwrap_or(line)) {
        let Some(at) = line.find("thalweg ").filter(|at| *at == 0 || line[..*at].ends_with("| ")) else { continue };
        let line = &line[at..];
        assert!(parses(line), "the manual says `{line}`");
        seen += 1;
    }
    assert!(seen >= 15, "only {seen} command lines were found");
}

#[test]
fn times_sizes_and_positions_are_read_as_people_write_them() {
    for line in [
        "thalweg tail orders --from -1h --no-follow",
        "thalweg tail orders --from trim-horizon -n 5 -o raw",
        "thalweg tail orders --from 2026-12-20T06:36:38.123+01:00",
        "thalweg tail orders --from TRIM_HORIZON --timeout 30S",
        "thalweg tail orders --from 1797744998",
        "thalweg put orders --file a --file b --encoding utf-16le --keep-going --deadline 1min",
        "thalweg stream create orders --shards 4 --retention 7d --max-record-size 10MiB --durability os",
        "thalweg stream ls --endpoint a:1,b:2 -o json",
        "thalweg put orders @file --key k",
        "thalweg stream set orders --mode on-demand --tag env=prod --untag old --limits kinesis",
        "thalweg stream set orders --limits write-bytes=2MiB,read-calls=10 --max-record-size 10MiB",
        "thalweg stream create orders --mode on-demand --tag env=prod --tag team=river",
        "thalweg stream consumers orders -o json",
        "thalweg stream delete orders --with-consumers --yes",
        "thalweg admin access-key create --description ci",
        "thalweg admin access-key create --id AKIAEXAMPLE",
        "thalweg admin access-key create --restricted",
        "thalweg admin access-key create --allow ListStreams,kinesis:Describe*",
        "thalweg admin access-key create --allow TrimStream,UpdateStream,UpdateStreamLimits",
        "thalweg admin access-key rm AKIAEXAMPLE",
        "thalweg admin access-key ls",
        "thalweg admin replace-secret --endpoint a:1",
        "thalweg group create orders billing --from -1h",
        "thalweg group seek orders billing --to trim-horizon --yes",
        "thalweg group describe orders billing -o json",
        "thalweg work orders --group billing --member host-7 -- ./handler --fast",
        "thalweg admin events --stream orders -n 200 -f",
    ] {
        assert!(parses(line), "{line}");
    }
}

#[test]
fn wrong_arguments_are_refused() {
    for line in [
        "thalweg",
        "thalweg stream create",
        "thalweg stream create no/slash",
        "thalweg stream create orders --shards 0",
        "thalweg stream split orders shard-1",
        "thalweg stream set orders",
        "thalweg stream set orders --tag env",
        "thalweg stream set orders --limits tight",
        "thalweg admin access-key create --secret hush",
        "thalweg admin access-key create --allow s3:GetObject",
        "thalweg put orders a --file b",
        "thalweg put orders --encoding klingon",
        "thalweg tail orders --from recently",
        "thalweg tail orders --from 20261220",
        "thalweg tail orders --timeout 5M",
        "thalweg stream retention orders 101years",
        "thalweg tail orders --offset 5",
        "thalweg tail orders --partition 0 --offset 5 --from oldest",
        "thalweg tail orders --partition 0 --shard 0",
        "thalweg work orders --group billing",
        "thalweg group seek orders billing",
    ] {
        assert!(!parses(line), "{line}");
    }
}

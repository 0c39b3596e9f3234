//! `thalweg dead-letters`: showing, counting and putting back the records that handlers could not take.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use thalweg_cli::confirm;
use thalweg_client::dead_letters::{DeadLetterError, PutBackOptions, WaitingLetters};
use thalweg_client::{DeadLetter, DeadLetters, Reason, StreamName};
use thalweg_types::visible;

use crate::cli::{ConnectArgs, OutputArgs};
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::human;
use crate::names::{self, StreamArg};
use crate::output::{Listing, print_facts, tell};

/// Most characters of a reason in a table.
const REASON_CHARS_MAX: usize = 80;

/// What to do with dead letters.
#[derive(Debug, Subcommand)]
pub(crate) enum DeadLettersCommand {
    /// List the dead letters that have not been put back, oldest first
    #[command(visible_alias = "list")]
    Ls(LsArgs),
    /// Count the dead letters that have not been put back, by origin and cause
    Count(StreamArgs),
    /// Redrive dead letters: write their records to a stream for all its readers, or send them to one trigger
    #[command(visible_alias = "restore", alias = "redrive")]
    PutBack(PutBackArgs),
}

/// Names a dead-letter stream.
#[derive(Args, Debug)]
pub(crate) struct StreamArgs {
    /// The dead-letter stream
    stream: StreamArg,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg dead-letters ls`.
#[derive(Args, Debug)]
pub(crate) struct LsArgs {
    /// The dead-letter stream [default: the dead-letter streams of all triggers]
    stream: Option<StreamArg>,
    /// Maximum number of dead letters to list
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// Arguments of `thalweg dead-letters put-back`.
#[derive(Args, Debug)]
pub(crate) struct PutBackArgs {
    #[command(flatten)]
    letters: StreamArgs,
    /// The stream to write the records to [default: the one that each came from]
    #[arg(long, value_name = "STREAM")]
    to: Option<StreamArg>,
    /// Send this trigger's dead letters directly to its receiver; no other reader receives them
    #[arg(long, value_name = "NAME", value_parser = names::plain, conflicts_with_all = ["to", "trust", "skip"])]
    trigger: Option<String>,
    /// Allow reading from and writing to this stream even if the group or trigger that the dead letters refer to does
    /// not exist on it
    #[arg(long, value_name = "STREAM", value_delimiter = ',')]
    trust: Vec<StreamArg>,
    /// Skip the dead letters that refer to this stream; they are no longer pending afterwards
    #[arg(long, value_name = "STREAM", value_delimiter = ',')]
    skip: Vec<StreamArg>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

/// Runs the command.
pub(crate) async fn run(command: DeadLettersCommand) -> anyhow::Result<()> {
    match command {
        DeadLettersCommand::Ls(args) => list(args).await,
        DeadLettersCommand::Count(args) => count(args).await,
        DeadLettersCommand::PutBack(args) => put_back(args).await,
    }
}

/// The dead letters for a handler of `source`. Creates their stream if it does not exist.
pub(super) async fn prepare(
    cluster: &Connection,
    stream: &StreamName,
    source: &StreamName,
) -> anyhow::Result<DeadLetters> {
    if stream == source {
        let text = format!(
            "`{stream}` cannot be its own dead-letter stream, because dead letters would be processed again: choose \
             another stream"
        );
        return Err(Failure::usage(text).into());
    }
    let (letters, streams) = (cluster.watcher().dead_letters(stream), cluster.streams());
    // A mistake in the name of the source must leave no stream.
    let creating = async {
        let key = streams.describe(source).await?.encryption.key.map(|key| key.name.to_string());
        letters.create_with_key(key).await
    };
    match cluster.wait(format!("looking for the stream `{stream}`"), creating).await {
        Ok(true) => tell(&format!("created the stream `{stream}` for dead letters")),
        Ok(false) => {}
        // This access key may only read the one and write the other.
        Err(error) if error.reason() == Some(Reason::PermissionDenied) => {}
        Err(error) => return Err(error.into()),
    }
    warn_if_unencrypted(cluster, stream, source).await;
    Ok(letters)
}

/// Warns if the dead letters of an encrypted `source` go to a plain `stream`. The caller may lack the permission to
/// describe them, so failures are ignored.
pub(super) async fn warn_if_unencrypted(cluster: &Connection, stream: &StreamName, source: &StreamName) {
    let streams = cluster.streams();
    let Some(key) = streams.describe(source).await.ok().and_then(|source| source.encryption.key) else { return };
    if streams.describe(stream).await.is_ok_and(|letters| letters.encryption.key.is_none()) {
        tell(&format!(
            "`{source}` is encrypted, but its dead letters in `{stream}` are not: run `thalweg stream change {stream} \
             --encryption-key {}`",
            key.name
        ));
    }
}

async fn open(args: &StreamArgs) -> anyhow::Result<(Connection, WaitingLetters)> {
    let cluster = args.connect.open_for(&args.stream).await?;
    let letters = cluster.watcher().dead_letters(&args.stream);
    let waiting = cluster.wait(reading(&args.stream), letters.waiting()).await?;
    Ok((cluster, waiting))
}

fn reading(stream: &StreamName) -> String {
    format!("reading the dead letters in `{stream}`")
}

fn tell_others(others: u64, stream: &StreamName) {
    if others > 0 {
        tell(&format!("skipped {others} records in `{stream}` that are not dead letters"));
    }
}

async fn list(LsArgs { stream, limit, connect, output }: LsArgs) -> anyhow::Result<()> {
    let cluster = connect.open_for_any(stream.as_ref()).await?;
    let streams = match stream.as_deref() {
        Some(stream) => BTreeSet::from([stream.clone()]),
        None => streams_of_triggers(&cluster).await?,
    };
    let mut listing = Listing::new(&["ARRIVED", "STREAM", "GROUP", "KEY", "CAUSE", "ATTEMPTS", "REASON"]);
    let mut found = 0;
    for stream in &streams {
        let mut waiting = cluster.wait(reading(stream), cluster.watcher().dead_letters(stream).waiting()).await?;
        while let Some((_, letter)) = cluster.attend(reading(stream), waiting.next()).await.transpose()? {
            found += 1;
            if found > limit {
                break;
            }
            let mut object: Value = serde_json::from_slice(&letter.encode().data)?;
            super::tail::add_attributes(&mut object, letter.record.attributes.view());
            listing.push(cells(&letter), object);
        }
        tell_others(waiting.others(), stream);
        if found > limit {
            tell(&format!("there are more than {limit} dead letters: raise --limit to see them"));
            break;
        }
    }
    Ok(listing.print(output.format())?)
}

/// The dead-letter streams that the cluster knows. Workers choose theirs without telling it.
async fn streams_of_triggers(cluster: &Connection) -> anyhow::Result<BTreeSet<StreamName>> {
    let triggers = cluster.wait("listing the triggers", cluster.client().triggers().list(None)).await?;
    let mut streams: BTreeSet<StreamName> =
        triggers.into_iter().filter_map(|trigger| trigger.settings?.dead_letters.parse().ok()).collect();
    for stream in streams.clone() {
        if !cluster.wait(reading(&stream), cluster.streams().exists(&stream)).await? {
            streams.remove(&stream);
        }
    }
    let names: Vec<&str> = streams.iter().map(StreamName::as_str).collect();
    tell(&format!(
        "dead-letter streams of triggers: {}. For a worker, specify its dead-letter stream; for a queue, use \
         `thalweg queue dead-letters NAME`",
        if names.is_empty() { "none".to_owned() } else { names.join(", ") }
    ));
    Ok(streams)
}

fn cells(letter: &DeadLetter) -> Vec<String> {
    let reason: String = letter.reason.chars().take(REASON_CHARS_MAX).collect();
    vec![
        human::instant(letter.record.arrived),
        letter.stream.to_string(),
        visible(&letter.group).to_string(),
        visible(&letter.record.partition_key).to_string(),
        letter.cause_name().to_owned(),
        letter.attempts.to_string(),
        visible(&reason).to_string(),
    ]
}

async fn count(args: StreamArgs) -> anyhow::Result<()> {
    let (cluster, mut waiting) = open(&args).await?;
    let mut counts: BTreeMap<_, u64> = BTreeMap::new();
    let counting = async {
        while let Some((_, letter)) = waiting.next().await.transpose()? {
            let cause = letter.cause_name();
            *counts.entry((letter.stream, letter.group, cause)).or_default() += 1;
        }
        anyhow::Ok(())
    };
    cluster.wait(reading(&args.stream), counting).await?;
    tell_others(waiting.others(), &args.stream);
    let letters: u64 = counts.values().sum();
    let (mut facts, mut origins) = (vec![("letters", letters.to_string())], Vec::new());
    for ((stream, group, cause), letters) in counts {
        facts.push((cause, format!("{letters} from stream `{stream}`, reader `{}`", visible(&group))));
        origins.push(json!({"stream": stream.to_string(), "group": group, "cause": cause, "letters": letters}));
    }
    Ok(print_facts(args.output.format(), &facts, &json!({"letters": letters, "origins": origins}))?)
}

async fn put_back(PutBackArgs { letters: args, to, trigger, trust, skip, yes }: PutBackArgs) -> anyhow::Result<()> {
    if let Some(trigger) = trigger {
        return put_back_for(&trigger, &args).await;
    }
    if to.as_deref() == Some(&*args.stream) {
        return Err(Failure::usage("--to cannot be the dead-letter stream itself: choose another stream").into());
    }
    let names = |streams: Vec<StreamArg>| streams.iter().map(|stream| StreamName::clone(stream)).collect();
    let options = PutBackOptions { to: to.as_deref().cloned(), trusted: names(trust), skipped: names(skip) };
    let cluster = args.connect.open_for(&args.stream).await?;
    let letters = cluster.watcher().dead_letters(&args.stream);
    let plan = cluster.wait(reading(&args.stream), letters.plan(options)).await.map_err(with_remedy)?;
    for step in plan.steps() {
        tell(&format!("putting back will {step}"));
    }
    let effect = "every reader of these streams will receive the records again, not only the reader that failed (use \
        --to to write them to another stream, or --trigger to send them to one trigger)";
    confirm::by_typing("put back the dead letters in", &args.stream.to_string(), effect, yes || to.is_some())?;
    let done = cluster.wait("putting records back", letters.put_back_planned(&plan)).await?;
    tell_others(done.others, &args.stream);
    let mut facts = vec![("put back", done.records.to_string())];
    facts.extend(
        (done.expired > 0)
            .then(|| ("expired", format!("{} (their dead letters contained no copy of the data)", done.expired))),
    );
    facts.extend((done.skipped > 0).then(|| ("skipped", done.skipped.to_string())));
    let object = json!({
        "records": done.records,
        "expired": done.expired,
        "skipped": done.skipped,
        "streams_read": Vec::from_iter(plan.reads().keys().map(ToString::to_string)),
        "streams_written": Vec::from_iter(plan.writes().keys().map(ToString::to_string)),
    });
    Ok(print_facts(args.output.format(), &facts, &object)?)
}

async fn put_back_for(trigger: &str, args: &StreamArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open_for(&args.stream).await?;
    let letters = cluster.watcher().dead_letters(&args.stream);
    let done =
        cluster.wait(format!("calling the receiver of `{trigger}`"), letters.put_back_for_trigger(trigger)).await?;
    tell_others(done.others, &args.stream);
    let facts = [("put back", done.records), ("failed", done.failed), ("expired", done.expired)]
        .map(|(what, count)| (what, count.to_string()));
    print_facts(
        args.output.format(),
        &facts,
        &json!({"records": done.records, "failed": done.failed, "expired": done.expired}),
    )?;
    if done.failed > 0 {
        let text = format!(
            "some records failed again and remain dead letters: `thalweg dead-letters ls {}` shows the reasons",
            args.stream
        );
        return Err(Failure::new(Exit::Generic, text).into());
    }
    Ok(())
}

fn with_remedy(error: DeadLetterError) -> anyhow::Error {
    let DeadLetterError::UnknownOrigins(_) = error else { return error.into() };
    let remedy = "Anyone who can write to a dead-letter stream can forge dead letters, so inspect them with `thalweg \
        dead-letters ls`. Then add --trust STREAM if they are genuine, or --skip STREAM to skip them";
    Failure::usage(format!("{error}\n{remedy}")).into()
}

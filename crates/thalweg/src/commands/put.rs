//! `thalweg put`: writes records from arguments, files and standard input to a stream.
//!
//! ```text
//!   source (arguments, files, lines) ─► keys ─► Producer ─► deliveries ─► report (in order) ─► outcome
//! ```
//! Holds: the exit code is 0 only if every record is durable. Otherwise the error gives the number of
//! records that were written, that were certainly not written, and whose outcome is unknown, and the
//! place where the command stopped.

mod headers;
mod keys;
mod notes;
mod objects;
mod outcome;
mod placement;
mod producer;
mod report;
mod source;
mod split;

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, ValueEnum};
use rand::SeedableRng;
use rand::rngs::StdRng;
use thalweg_cli::unread;
use thalweg_client::{
    Attributes, Client, Delivery, HashKey, OriginalKey, ProduceError, Producer, Record, Routing, RoutingError,
};
use thalweg_input::duration;
use thalweg_input::lines::SavedAs;
use thalweg_types::{Clock, Partition, SystemClock};
use tokio::sync::{mpsc, watch};

use super::signals::Signals;
use crate::cli::{ConnectArgs, Format, OutputArgs};
use crate::exit::{Exit, Failure};
use crate::names::{self, StreamArg};
use crate::output::tell;
use headers::HeaderArgs;
use keys::{KeyFrom, Keys};
use notes::Failures;
use objects::Object;
use outcome::StopReason;
use placement::Placement;
use report::{Report, Tally};
use source::{InputPlace, Source};
use split::Split;

/// Records that may be sent and not yet reported, at most.
const UNPRINTED_MAX: usize = 10_000;
/// How long the command waits for outstanding records after a signal before it prints that it does.
const SILENT_WAIT: Duration = Duration::from_secs(1);
/// How long each record is retried if neither `--deadline` nor `--timeout` is given.
const DEADLINE_DEFAULT: Duration = Duration::from_secs(30);

/// No stream has a lower limit for its records.
const RECORD_BYTES_MAX_LEAST: usize = 1024;
/// What stands between key and data.
const SEPARATOR_DEFAULT: &str = ":";

/// Arguments of `thalweg put`.
#[derive(Args, Debug)]
#[command(after_help = "\
The partition key's hash selects the shard; records with the same partition key stay in order.
A line ends with LF or CR LF. A byte-order mark is not part of the first line, and UTF-16
becomes UTF-8; all other bytes are kept. @PATH writes a whole file unchanged.
An empty line is an empty record, but is skipped if the partition key comes from the line.
The command stops at the first invalid record, after writing the records before it.
Examples:
  thalweg put orders hello world --key k     two records
  thalweg put orders @picture.png            a file as one record
  thalweg put orders --file events.jsonl     each line of a file is a record
  thalweg put orders --file export.json      each element of a JSON array is a record
  thalweg put orders --split csv < a.csv     each CSV row is a record
  seq 1000 | thalweg put orders --key n      each line of standard input is a record
  printf 'k1:a\\nk2:b\\n' | thalweg put orders --key-from prefix
  thalweg tail orders --from oldest --no-follow -o json | thalweg put copy --input json")]
pub(crate) struct PutArgs {
    /// The stream
    stream: StreamArg,
    /// Records, or @PATH for a file as one record [default: lines of standard input]
    #[arg(conflicts_with = "file")]
    data: Vec<String>,
    /// A file whose lines, CSV rows or JSON array elements are the records; `-` is standard input
    #[arg(long, short, value_name = "PATH")]
    file: Vec<PathBuf>,
    /// How to split the input into records [default: detected for files; lines for standard input and pipes]
    #[arg(long, value_enum, value_name = "FORMAT", conflicts_with = "data")]
    split: Option<Split>,
    /// What each line, element or argument contains
    #[arg(long, value_enum, default_value_t = InputForm::Data)]
    input: InputForm,
    /// Encoding of the lines, such as utf-16le or windows-1252; they are written in UTF-8. `auto`
    /// detects it from the byte-order mark, `bytes` changes nothing
    #[arg(long, value_name = "NAME", default_value = "auto")]
    encoding: SavedAs,
    /// Skip invalid records instead of stopping, and list the first 100 records that fail
    #[arg(long)]
    keep_going: bool,
    /// The partition key of all records
    #[arg(long, short, value_name = "KEY", conflicts_with = "key_from")]
    key: Option<String>,
    /// Where each record's partition key comes from
    #[arg(long, value_enum, default_value_t = KeyFrom::Random)]
    key_from: KeyFrom,
    /// Separator between key and data for `--key-from prefix`; `\t` is a tab
    #[arg(long, value_name = "TEXT", default_value = SEPARATOR_DEFAULT)]
    separator: String,
    /// Explicit hash key that selects the shard, instead of the hash of the partition key
    #[arg(long, value_name = "HASH_KEY", value_parser = names::hash_key)]
    hash_key: Option<HashKey>,
    /// Write to this partition of a topic, for example to delete a key that a Kafka client wrote
    #[arg(short, long, value_name = "N", conflicts_with = "hash_key")]
    partition: Option<Partition>,
    #[command(flatten)]
    headers: HeaderArgs,
    /// How long to retry each record; if omitted, --timeout applies [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    deadline: Option<Duration>,
    #[command(flatten)]
    connect: ConnectArgs,
    #[command(flatten)]
    output: OutputArgs,
}

/// What the input consists of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum InputForm {
    /// The data of a record
    Data,
    /// A JSON object as `thalweg tail -o json` prints it, with the keys, the headers and the data of a record
    Json,
}

/// Writes the records and reports on each. After Ctrl-C or SIGTERM no more records are sent; the command
/// ends once the outcome of all sent records is known, or at the next signal.
pub(crate) async fn run(args: PutArgs) -> anyhow::Result<()> {
    if args.key_from == KeyFrom::Prefix && args.separator.is_empty() {
        return Err(
            Failure::usage("--separator is empty: specify the text between the key and the data, such as `:`").into()
        );
    }
    if args.input == InputForm::Json && args.key_from != KeyFrom::Random {
        return Err(Failure::usage("--input json takes the partition keys from the input: remove --key-from").into());
    }
    if args.key_from != KeyFrom::Prefix && args.separator != SEPARATOR_DEFAULT {
        tell("warning: --separator has no effect without --key-from prefix");
    }
    let attributes = args.headers.attributes(SystemClock.now())?;
    let mut signals = Signals::listen();
    let connection = tokio::select! {
        connection = args.connect.open_for(&args.stream) => connection?,
        () = signals.next() => return Err(Failure::new(Exit::Interrupted, "interrupted; nothing was sent").into()),
    };
    let doing = format!("writing to `{}`", args.stream);
    connection.attend(doing, write(connection.watcher(), args, attributes, &mut signals)).await?;
    unread::warn("the records came from arguments or files; use `--file -` to read standard input too");
    Ok(())
}

async fn write(client: &Client, args: PutArgs, attributes: Attributes, signals: &mut Signals) -> anyhow::Result<()> {
    let deadline = args.connect.patience(args.deadline, DEADLINE_DEFAULT);
    let format = args.output.format();
    // On a terminal, print positions only for records from the command line: a file may have thousands.
    let each = format == Format::Json || !args.data.is_empty();
    let source = Source::new(args.data, args.file, args.encoding, args.split).await?;
    // The check for video also waits briefly for this routing.
    let routing = client.routing(&args.stream);
    super::video::refuse_records(client, &args.stream, "write Matroska to it with `thalweg video put`").await?;
    let (sent, queue) = mpsc::channel(UNPRINTED_MAX);
    let (give_up, given_up) = watch::channel(false);
    let mut report = tokio::spawn(Report::new(format, each, args.keep_going).run(queue, given_up));
    let separator = if args.separator == r"\t" { "\t".to_owned() } else { args.separator };
    let mut writer = Writer {
        source,
        input: args.input,
        keys: Keys::new(args.key, args.key_from, separator, args.hash_key, StdRng::from_os_rng()),
        attributes,
        placement: Placement::new(client, args.partition, deadline),
        producer: producer::build(client, &args.stream, deadline).await,
        routing,
        deadline,
        sent,
        bad: Failures::new(args.keep_going),
        keep_going: args.keep_going,
        last: None,
        has_keyless: false,
    };
    let mut end = tokio::select! {
        // `biased` polls the writer first, so that all records from the command line are sent before a
        // signal takes effect.
        biased;
        end = writer.write_all() => end,
        () = signals.next() => StopReason::Interrupted,
    };
    // The producer lives until the report is complete.
    let Writer { producer: _producer, sent, bad, last, routing, has_keyless, .. } = writer;
    drop(sent);
    let interrupted = matches!(end, StopReason::Interrupted);
    let tally: Tally = tokio::select! {
        tally = &mut report => tally?,
        () = asked_to_give_up(signals, interrupted) => {
            end = StopReason::Interrupted;
            give_up.send_replace(true);
            report.await?
        }
    };
    outcome::conclude(end, last.as_ref(), bad, tally)?;
    // Records are accepted while the cluster is unreachable, and the topic's settings are unknown then.
    if has_keyless && is_compacted(&routing) {
        let text = format!(
            "records were written without keys before `{}` was known to be compacted: write them again with --key or \
             --key-from",
            args.stream
        );
        return Err(Failure::new(Exit::Conflict, text).into());
    }
    Ok(())
}

fn is_compacted(routing: &Routing) -> bool {
    routing.image().is_some_and(|image| image.stream().settings.kafka.is_compacted())
}

/// Returns at the next signal. If the command is interrupted already, prints what it still waits for.
async fn asked_to_give_up(signals: &mut Signals, interrupted: bool) {
    let explain = async {
        if interrupted {
            tokio::time::sleep(SILENT_WAIT).await;
            tell("waiting for the outcome of records that were sent; press Ctrl-C again to exit immediately");
        }
        std::future::pending().await
    };
    tokio::select! {
        () = signals.next() => {}
        () = explain => {}
    }
}

/// Sends one record after another.
struct Writer {
    source: Source,
    input: InputForm,
    keys: Keys,
    /// Those of the command line.
    attributes: Attributes,
    placement: Placement,
    producer: Producer,
    routing: Routing,
    deadline: Duration,
    sent: mpsc::Sender<(InputPlace, Delivery)>,
    /// Input that could not be a record.
    bad: Failures,
    keep_going: bool,
    /// The place of the last record that was sent.
    last: Option<InputPlace>,
    /// Whether a record without a key of its own was accepted.
    has_keyless: bool,
}

impl Writer {
    /// Cancel safe: every record that was sent is already in the queue of the report.
    async fn write_all(&mut self) -> StopReason {
        loop {
            let (place, data) = match self.source.next().await {
                Ok(Some(found)) => found,
                Ok(None) => return StopReason::Complete,
                Err(error) => return StopReason::Failed(error),
            };
            if matches!((&place, &data), (InputPlace::Line(..), Ok(line)) if self.skips(line)) {
                continue;
            }
            let written = match data.and_then(|data| self.record(data)) {
                Ok((record, attributes, partition)) => self.send(place.clone(), record, attributes, partition).await,
                Err(bad) => Err(StopReason::BadRecord(place, bad.into())),
            };
            match written {
                Ok(()) => {}
                Err(StopReason::BadRecord(place, error)) if self.keep_going => self.bad.note(place, error),
                Err(end) => return end,
            }
        }
    }

    fn skips(&self, line: &[u8]) -> bool {
        match self.input {
            InputForm::Data => self.keys.skips(line),
            InputForm::Json => line.trim_ascii().is_empty(),
        }
    }

    /// The record that a line or an argument stands for. Keys from the command line count before those of an object.
    fn record(&mut self, input: Bytes) -> Result<(Record, Attributes, Option<Partition>), Failure> {
        match self.input {
            InputForm::Data => {
                self.check_key(false)?;
                Ok((self.keys.record(input)?, self.attributes.clone(), None))
            }
            InputForm::Json => {
                let Object { partition_key, hash_key, partition, attributes, data } = Object::parse(&input)?;
                self.check_key(partition_key.is_some() && !matches!(attributes.view().marks().key, OriginalKey::Null))?;
                let mut record = self.keys.record(data)?;
                if let Some(key) = partition_key.filter(|_| !self.keys.are_constant()) {
                    record.partition_key = key;
                }
                let partition = partition.filter(|_| record.explicit_hash_key.is_none());
                record.explicit_hash_key = record.explicit_hash_key.or(hash_key);
                Ok((record, headers::merged(&attributes, &self.attributes, !self.keys.are_constant())?, partition))
            }
        }
    }

    /// Refuses a record without a key for a compacted topic, where no later record would ever replace it.
    fn check_key(&mut self, has_own_key: bool) -> Result<(), Failure> {
        let is_keyless = !has_own_key && self.keys.are_random();
        if is_keyless && is_compacted(&self.routing) {
            return Err(Failure::usage(format!(
                "topic `{}` is compacted, so every record needs a key: use --key or --key-from, or give each JSON \
                 object a `partition_key`",
                self.routing.stream()
            )));
        }
        self.has_keyless |= is_keyless;
        Ok(())
    }

    /// Refuses a record that is larger than its stream allows. The producer notices this only after it has accepted
    /// the records behind it.
    async fn check_size(&self, place: &InputPlace, bytes: usize) -> Result<(), StopReason> {
        if bytes <= RECORD_BYTES_MAX_LEAST {
            return Ok(());
        }
        let image = match self.routing.known(self.deadline).await {
            // The producer reports the refusal, with the right that writing needs.
            Err(RoutingError::Unreachable { refusal: Some(_), .. }) => return Ok(()),
            image => image.map_err(|error| StopReason::Failed(error.into()))?,
        };
        match image.stream().record_bytes_max as usize {
            limit if limit > 0 && bytes > limit => {
                Err(StopReason::BadRecord(place.clone(), ProduceError::TooLarge { bytes, limit }.into()))
            }
            _ => Ok(()),
        }
    }

    async fn send(
        &mut self,
        place: InputPlace,
        mut record: Record,
        attributes: Attributes,
        partition: Option<Partition>,
    ) -> Result<(), StopReason> {
        self.placement.apply(&self.routing, &place, partition, &mut record).await?;
        self.check_size(&place, record.counted_bytes() + attributes.counted_bytes()).await?;
        // Reserve the slot in the report first, so that no await separates sending a record from counting it.
        let slot = self.sent.reserve().await.map_err(|_| StopReason::Unprinted)?;
        match self.producer.send_with(record, attributes).await {
            Ok(delivery) => {
                slot.send((place.clone(), delivery));
                self.last = Some(place);
                Ok(())
            }
            Err(error @ (ProduceError::PartitionKey { .. } | ProduceError::TooLarge { .. })) => {
                Err(StopReason::BadRecord(place, error.into()))
            }
            Err(error) => Err(StopReason::Failed(error.into())),
        }
    }
}

//! `thalweg work`: runs any program as a worker of a consumer group, or of a [`queue`]. With `--each`, each record gets
//! a [`job_process`]. Otherwise, for a group:
//!
//! ```text
//!   cluster ──► worker ──► a JSON object a line ──► stdin of the handler
//!      ▲                                                │
//!      └── done ◄── the oldest record that is not done ◄── a line on its stdout
//! ```
//! Holds: a record is done only when the handler has answered it. After a failure it is delivered again. The handler gets
//! records when it has read all before them, so that other workers get the rest when this one stops or loses a shard.
//! With retries, a handler that has ended without an answer is started again.

mod answers;
mod backlog;
mod group_jobs;
mod guarded;
mod input;
mod job_process;
mod line_handler;
mod output_lines;
mod pace;
mod queue;
mod watchdog;

use std::os::unix::process::ExitStatusExt;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::time::Duration;

use clap::Args;
use clap::builder::ArgPredicate;
use futures::FutureExt;
use thalweg_cli::member::made_up_member;
use thalweg_client::{GroupBatch, Reason, WorkError, Worker};
use thalweg_input::duration;
use thalweg_lanes::Rules;
use tokio::process::Command;
use tokio::signal::unix::SignalKind;
use tokio::time::Instant;

use self::answers::Answers;
use self::backlog::{Backlog, Letters};
use self::guarded::Guarded;
use self::input::Input;
use self::pace::Pace;
use super::dead_letters;
use super::group::group_start;
use super::signals::Signals;
use crate::cli::ConnectArgs;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::names::{self, StreamArg};
use crate::output::tell;
use crate::start::{Start, for_all_shards, position_help};

/// How long the handler may take to end when it has answered all records and its input has ended.
const END_TIMEOUT: Duration = Duration::from_secs(10);
/// If a handler has records and answers none for this long, its answers may be in a buffer, or it waits for more input.
const SILENCE: Duration = Duration::from_secs(30);
/// Ctrl-C and some supervisors interrupt the handler too. If it ends first, the command's own signal comes within this
/// time.
const SIGNALS_APART: Duration = Duration::from_millis(200);
/// Retries of a record if there is a stream for dead letters, and no number is given.
const RETRIES_DEFAULT: u32 = 5;
/// Most handlers of one command.
const HANDLERS_MAX: u32 = 256;

/// Arguments of `thalweg work`.
#[derive(Args, Debug)]
#[command(after_help = "\
With --each, the handler is started once per record. It receives the record on standard input, in the format of \
`thalweg tail -o json`, and may print anything. Exit code 0 acknowledges the record; any other exit code marks it as \
failed.

Without --each, the handler keeps running and receives one record per line, which is faster. It acknowledges each \
record, in order, by writing the line given with --ack to standard output; other lines are passed on as log messages. \
Without --ack, every line acknowledges a record, so a log message can acknowledge one that was never processed. Many \
languages buffer their output, so make sure that the handler flushes each line, for example with `python3 -u`.

If the handler exits without acknowledging a record, this command exits too. With --retries or --dead-letters, it \
restarts the handler instead, and passes it the unacknowledged records one at a time.

With --queue, any worker can receive any record, in no particular order. The handler receives one record at a time. \
If it exits without acknowledging the record, the record is redelivered later or dead-lettered, and the handler is \
restarted.

SIGTERM closes the handler's input. The handler finishes the records that it has started, and other workers receive \
the rest. A second signal stops it immediately. Without --each, Ctrl-C in a terminal also interrupts the handler.

Examples:
  thalweg work signups --queue crm --each --time-limit 5min -- ./job
  thalweg work orders --group billing --ack ACK -- ./handler
  thalweg work orders --group billing --each --retries 3 --dead-letters orders.dead -- ./handler
  thalweg work signups --queue crm --ack ACK --in-flight 8 -- ./handler
  thalweg work orders --group audit --ack ACK -- sh -c 'while read -r r; do echo \"$r\" >> audit.log; echo ACK; done'")]
pub(crate) struct WorkArgs {
    /// The stream
    stream: StreamArg,
    /// The consumer group, which is created if it does not exist
    #[arg(long, value_name = "NAME", value_parser = names::plain, required_unless_present = "queue")]
    group: Option<String>,
    /// Use this queue instead of a consumer group; it is created if it does not exist
    #[arg(long, value_name = "NAME", value_parser = names::plain,
        conflicts_with_all = ["group", "member", "dead_letters", "max_age"])]
    queue: Option<String>,
    /// A stable member name, unique in the group, so that the worker gets its shards back after a restart. The default
    /// name consists of the host name, the process ID and a random suffix [default: the host's name and the number of
    /// the process]
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    member: Option<String>,
    #[arg(long, value_name = "POSITION", default_value = "trim-horizon", allow_hyphen_values = true,
        value_parser = for_all_shards, help = position_help("Where a new group or queue starts"))]
    from: Start,
    /// Maximum number of unacknowledged records. The handler receives more only after it has read the earlier ones.
    /// With --queue or --each, this is the number of concurrent handlers, and defaults to 1
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..),
        default_value_if("queue", ArgPredicate::IsPresent, "1"), default_value_if("each", "true", "1"))]
    in_flight: u32,
    /// Start the handler once per record, and use its exit code as the result
    #[arg(long)]
    each: bool,
    /// The line with which a long-running handler acknowledges a record, such as ACK. Recommended: without this option,
    /// every line on the handler's standard output acknowledges a record
    #[arg(long, value_name = "LINE", value_parser = output_lines::parse_ack, conflicts_with = "each")]
    ack: Option<String>,
    /// With --queue or --each: kill the handler and fail the record after this long; 0 for no limit [default: that of
    /// the queue]
    #[arg(long, value_name = "TIME", value_parser = super::queue::hidden_time)]
    time_limit: Option<Duration>,
    /// Do not unpack records that the Kinesis Producer Library has aggregated
    #[arg(long)]
    aggregated: bool,
    /// Number of retries for a record on which the handler fails, with a backoff from 0.5s to 30s [default: 5 with
    /// --dead-letters or --queue, otherwise 0]
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// The stream for records whose retries are exhausted; it is created if it does not exist. Without this option,
    /// such a record stops the command
    #[arg(long, value_name = "STREAM")]
    dead_letters: Option<StreamArg>,
    /// Dead-letter records that are older than this, such as 6h
    #[arg(long, value_name = "TIME", value_parser = duration::parse, requires = "dead_letters")]
    max_age: Option<Duration>,
    /// The handler and its arguments
    #[arg(last = true, required = true, value_name = "COMMAND")]
    handler: Vec<String>,
    #[command(flatten)]
    connect: ConnectArgs,
}

impl WorkArgs {
    fn check(&self) -> Result<(), Failure> {
        let has_one_record_each = self.each || self.queue.is_some();
        if has_one_record_each && self.in_flight > HANDLERS_MAX {
            return Err(Failure::usage(format!(
                "with --queue or --each, --in-flight is the number of handlers: at most {HANDLERS_MAX}"
            )));
        }
        if !has_one_record_each && self.time_limit.is_some() {
            return Err(Failure::usage(
                "--time-limit needs --each or --queue, where a handler processes one record at a time",
            ));
        }
        if self.each { job_process::check(&self.handler) } else { Ok(()) }
    }

    fn group_retries(&self) -> u32 {
        self.retries.unwrap_or(if self.dead_letters.is_some() { RETRIES_DEFAULT } else { 0 })
    }

    /// Without a queue, there is one.
    fn group(&self) -> &str {
        self.group.as_deref().unwrap_or_default()
    }
}

/// The program that handles records.
struct Handler {
    process: Guarded,
    /// `None` when it has ended.
    input: Option<Input>,
    answers: Answers,
}

/// What a worker returns.
type NextBatch = Result<GroupBatch, WorkError>;

/// Why the work ends.
enum End {
    Handler(ExitStatus),
    Interrupted,
}

/// Works until the handler ends or the command is interrupted.
pub(crate) async fn run(args: WorkArgs) -> anyhow::Result<ExitCode> {
    args.check()?;
    if let Some(name) = &args.queue {
        return queue::run(&args, name).await;
    }
    if args.each {
        return group_jobs::run(&args).await;
    }
    let mut signals = Signals::listen();
    let connection = args.connect.open_for(&args.stream).await?;
    let mut handler = Handler::start(&args)?;
    // Not earlier: a mistake in the command must leave no group.
    let mut backlog = backlog(&connection, &args).await?;
    let mut worker = join_group(&connection, &args).await?;
    let doing = format!("working on `{}`", args.stream);
    let work = async {
        let end = serve(&args, &mut handler, (&mut worker, &mut backlog), &mut signals).await?;
        let is_in_order = matches!(end, End::Interrupted) && handler.finish(&worker, &mut backlog, &mut signals).await;
        anyhow::Ok((end, is_in_order))
    };
    let ended = connection.attend(doing, work).await;
    handler.process.kill_orphans();
    tokio::select! {
        () = worker.leave() => {}
        // The cluster may not be there.
        () = signals.next() => {}
    }
    let (end, is_in_order) = ended?;
    if is_in_order {
        handler.end(&mut signals).await;
    }
    match end {
        End::Interrupted => Ok(Exit::Interrupted.into()),
        End::Handler(status) if is_interrupt(status) => Ok(Exit::Interrupted.into()),
        End::Handler(status) if status.success() && backlog.unanswered() == 0 => Ok(ExitCode::SUCCESS),
        End::Handler(status) => {
            let left = backlog.unanswered();
            let mut text = format!(
                "the handler ended ({status}) without acknowledging {left} records; they will be delivered again"
            );
            if let Some(number) = backlog.oldest_unanswered() {
                let (stream, group) = (&args.stream, args.group());
                text.push_str(&format!(
                    ". The first of them is record {number} of {}: if it cannot be processed, skip it with `thalweg \
                     group seek {group} --stream {stream} --after {number}`",
                    number.shard()
                ));
            }
            Err(Failure::new(Exit::Generic, text).into())
        }
    }
}

fn cannot_start(words: &[String], cause: impl std::fmt::Display) -> Failure {
    let is_file = std::path::Path::new(&words[0]).is_file();
    let hint = if is_file {
        "; a script needs an explicit path, execute permission, and a `#!` line without a carriage return"
    } else {
        ""
    };
    Failure::usage(format!("cannot start `{}`: {cause}{hint}", words[0]))
}

fn surplus_line() -> Failure {
    let text = "the handler wrote more lines than it received records, so its last record may have been acknowledged \
        too early: write exactly one acknowledgement per record. Log messages on standard output count too, unless \
        you use --ack or --each";
    Failure::new(Exit::Generic, text)
}

fn failed_after_answer(status: ExitStatus) -> String {
    format!(
        "the handler ended ({status}) after its last line of output. Unless you use --ack or --each, a log message \
         on standard output may have acknowledged a record that was not processed"
    )
}

fn silence_remedy(ack: Option<&str>) -> String {
    let writes = ack.map(|ack| format!("writes `{ack}` on a line of its own and ")).unwrap_or_default();
    format!("make sure that it {writes}flushes its output, for example with `python3 -u`")
}

fn is_interrupt(status: ExitStatus) -> bool {
    status.signal() == Some(SignalKind::interrupt().as_raw_value())
}

/// Gives the handler records, and starts it again after a failure as long as the options allow it.
async fn serve(
    args: &WorkArgs,
    handler: &mut Handler,
    (worker, backlog): (&mut Worker, &mut Backlog),
    signals: &mut Signals,
) -> anyhow::Result<End> {
    let may_go_on = args.retries.is_some_and(|retries| retries > 0) || args.dead_letters.is_some();
    loop {
        let end = handler.serve(worker, backlog, args, signals).await?;
        let (End::Handler(status), Some(number)) = (&end, backlog.oldest_unanswered()) else { return Ok(end) };
        let reason = format!("the handler ended ({status})");
        if !may_go_on || is_interrupt(*status) || !backlog.fail(reason.clone()) {
            return Ok(end);
        }
        tell(&format!("{reason} without acknowledging record {number}; restarting it"));
        *handler = Handler::start(args)?;
    }
}

async fn backlog(connection: &Connection, args: &WorkArgs) -> anyhow::Result<Backlog> {
    let letters = match &args.dead_letters {
        Some(letters) => {
            let to = dead_letters::prepare(connection, letters, &args.stream).await?;
            Some(Letters { to, stream: (*args.stream).clone(), group: args.group().to_owned() })
        }
        None => None,
    };
    let retries = Some(args.group_retries());
    let rules = Rules { pipeline: args.in_flight as usize, retries, age_max: args.max_age, ..Rules::default() };
    Ok(Backlog::new(rules, letters))
}

async fn join_group(connection: &Connection, args: &WorkArgs) -> anyhow::Result<Worker> {
    create_group(connection, args).await?;
    let member = args.member.clone().unwrap_or_else(made_up_member);
    let consumer = connection.watcher().consumer(&args.stream);
    let consumer = if args.aggregated { consumer.whole_records() } else { consumer };
    let worker = consumer.group(args.group()).max_records(1);
    let worker = if args.member.is_some() { worker.member(&member) } else { worker.member_of_one_process(&member) };
    tell(&format!("working on `{}` in the consumer group `{}` as `{member}`", args.stream, args.group()));
    Ok(worker.start())
}

async fn create_group(connection: &Connection, args: &WorkArgs) -> anyhow::Result<()> {
    let groups = connection.client().groups();
    let creating = groups.create(&args.stream, args.group(), group_start(args.from));
    match connection.wait(format!("looking for the consumer group `{}`", args.group()), creating).await {
        Ok(_) => Ok(()),
        // It exists with another start, or this access key may only join it.
        Err(error) if matches!(error.reason(), Some(Reason::AlreadyExists | Reason::PermissionDenied)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

impl Handler {
    fn start(args: &WorkArgs) -> anyhow::Result<Handler> {
        let words = &args.handler;
        let (input, stdin) = Input::new()?;
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(stdin).stdout(Stdio::piped());
        let started = Guarded::spawn(&mut command);
        let mut process = started.map_err(|error| cannot_start(words, error))?;
        let answers = Answers::of(&mut process.child, args.ack.as_deref());
        Ok(Handler { process, input: Some(input), answers })
    }

    /// Gives the handler records, until it ends or the command is interrupted.
    async fn serve(
        &mut self,
        worker: &mut Worker,
        backlog: &mut Backlog,
        args: &WorkArgs,
        signals: &mut Signals,
    ) -> anyhow::Result<End> {
        let (mut wants_more, mut is_told, mut answered_at) = (false, false, Instant::now());
        let in_flight = args.in_flight as usize;
        let mut pace = Pace::new(answered_at);
        loop {
            let Some(input) = &mut self.input else { anyhow::bail!("the handler's input is closed") };
            if wants_more {
                let was_idle = backlog.unanswered() == 0;
                let lines = backlog.due_lines(worker).await?;
                if was_idle {
                    answered_at = Instant::now();
                }
                if !lines.is_empty() {
                    input.write(lines.into_bytes());
                    wants_more = false;
                }
            }
            let (unanswered, is_full) = (backlog.unanswered(), backlog.unanswered() >= in_flight);
            tokio::select! {
                () = input.is_read(), if !wants_more => wants_more = true,
                batch = worker.next(), if wants_more && !is_full && !backlog.holds_back() => {
                    take(batch, worker, backlog, pace.next(Instant::now()).min(in_flight - unanswered))?;
                }
                () = backlog.due(), if wants_more => {}
                answer = self.answers.next(&mut self.process.child) => match answer? {
                    true if input.has_unread(unanswered) => return Err(surplus_line().into()),
                    true => {
                        backlog.acknowledge(worker)?;
                        answered_at = Instant::now();
                    }
                    false => return self.ended(worker, backlog, signals).await,
                },
                () = signals.next() => return Ok(End::Interrupted),
                () = tokio::time::sleep_until(answered_at + SILENCE), if unanswered > 0 && !is_told => {
                    let more = if is_full { ", or raise --in-flight if it is waiting for more records" } else { "" };
                    tell(&format!(
                        "the handler has {unanswered} records, but has acknowledged none for {} s: if it has \
                         processed them, {}{more}",
                        SILENCE.as_secs(),
                        silence_remedy(args.ack.as_deref())
                    ));
                    is_told = true;
                }
            }
        }
    }

    /// Waits for a handler that answers no more. It may still read, and sees the end of its input.
    async fn ended(&mut self, worker: &Worker, backlog: &mut Backlog, signals: &mut Signals) -> anyhow::Result<End> {
        self.take_back(backlog);
        let status = loop {
            tokio::select! {
                status = self.process.child.wait() => break status?,
                () = is_read(&mut self.input) => self.input = None,
                () = signals.next() => return Ok(End::Interrupted),
            }
        };
        if backlog.unanswered() > 0 && self.answers.ends_with_answer(status) {
            backlog.acknowledge(worker)?;
        }
        let is_interrupted =
            status.signal().is_some() && tokio::time::timeout(SIGNALS_APART, signals.next()).await.is_ok();
        Ok(if is_interrupted { End::Interrupted } else { End::Handler(status) })
    }

    /// Takes the records back that the handler has not begun to read.
    fn take_back(&mut self, backlog: &mut Backlog) {
        backlog.take_back(self.input.as_mut().map_or(0, Input::take_back));
    }

    /// Lets the handler finish the records that it has begun. Returns false if it is to end at once.
    async fn finish(&mut self, worker: &Worker, backlog: &mut Backlog, signals: &mut Signals) -> bool {
        self.take_back(backlog);
        if backlog.unanswered() > 0 {
            let left = backlog.unanswered();
            tell(&format!("waiting for the handler to finish ({left} unacknowledged); interrupt again to stop it"));
        }
        while backlog.unanswered() > 0 {
            tokio::select! {
                () = is_read(&mut self.input) => self.input = None,
                answer = self.answers.next(&mut self.process.child) => match answer {
                    Ok(true) if backlog.acknowledge(worker).is_ok() => {}
                    _ => return false,
                },
                () = signals.next() => return false,
            }
        }
        true
    }

    /// Waits for the end of a handler that has no record left.
    async fn end(&mut self, signals: &mut Signals) {
        self.input = None;
        tokio::select! {
            ended = tokio::time::timeout(END_TIMEOUT, self.answers.until_exit(&mut self.process.child)) => match ended {
                Ok(Ok(status)) if status.code().is_some_and(|code| code != 0) => tell(&failed_after_answer(status)),
                _ => {}
            },
            () = signals.next() => {}
        }
    }
}

/// Adds the `first` batch to the backlog, and others that are here already, up to `count`. Each has one record.
fn take(first: Option<NextBatch>, worker: &mut Worker, backlog: &mut Backlog, count: usize) -> anyhow::Result<()> {
    let mut next = Some(first);
    for left in (0..count).rev() {
        let Some(batch) = next else { break };
        backlog.add(batch.ok_or_else(|| anyhow::anyhow!("the worker stopped unexpectedly"))??);
        next = if left > 0 { worker.next().now_or_never() } else { None };
    }
    Ok(())
}

/// Returns when the handler has read all lines. Never, if its input has ended.
async fn is_read(input: &mut Option<Input>) {
    match input {
        Some(input) => input.is_read().await,
        None => std::future::pending().await,
    }
}

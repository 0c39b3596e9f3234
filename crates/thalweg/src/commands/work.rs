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
mod input;
mod job_process;
mod line_handler;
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
use tokio::process::{Child, Command};
use tokio::signal::unix::SignalKind;
use tokio::time::Instant;

use self::answers::Answers;
use self::backlog::{Backlog, Letters};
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
With --each, the handler is started for each record. It gets the record on its standard input, as `thalweg tail -o json` \
prints it, and may print anything. The exit code 0 means that the record is done, and any other that it has failed.

Without --each, which is faster, the handler keeps running and gets one record a line. For each record, in the \
same order, it writes a line to its standard output when it has handled it; the text does not matter. Messages belong on \
its standard error: one on its standard output acknowledges a record too early, and ends the command when it is noticed. \
Many languages keep the lines in a buffer unless the output is a terminal: let the handler flush \
them, such as with `python3 -u`.

If the handler ends without an answer, so does this command. With --retries or --dead-letters it starts the handler \
again, and gives it the unanswered records one by one.

With --queue, any worker gets any record, in no order. The handler gets one record at a time. If it ends without an \
answer, the record comes again later or becomes a dead letter of the queue, and the handler is started again.

SIGTERM ends the handler's input. It finishes the records that it has begun, and other workers get the rest. A second \
signal ends it at once. Without --each, Ctrl-C in a terminal interrupts the handler too.

Examples:
  thalweg work signups --queue crm --each --time-limit 5min -- ./job
  thalweg work orders --group billing -- ./handler
  thalweg work orders --group billing --retries 3 --dead-letters orders.dead -- ./handler
  thalweg work signups --queue crm --in-flight 8 -- ./handler
  thalweg work orders --group audit -- sh -c 'while read -r r; do echo \"$r\" >> audit.log; echo; done'")]
pub(crate) struct WorkArgs {
    /// The stream
    stream: StreamArg,
    /// The consumer group, which is created if it does not exist
    #[arg(long, value_name = "NAME", value_parser = names::plain, required_unless_present = "queue")]
    group: Option<String>,
    /// A queue in place of a consumer group; it is created if it does not exist
    #[arg(long, value_name = "NAME", value_parser = names::plain,
        conflicts_with_all = ["group", "member", "dead_letters", "max_age"])]
    queue: Option<String>,
    /// A name that the worker keeps when it restarts, so that it gets its shards back; unique in the group. The default gets a
    /// random ending [default: the host's name and the number of the process]
    #[arg(long, value_name = "NAME", value_parser = names::plain)]
    member: Option<String>,
    #[arg(long, value_name = "POSITION", default_value = "trim-horizon", allow_hyphen_values = true,
        value_parser = for_all_shards, help = position_help("Where a new group or queue starts"))]
    from: Start,
    /// Maximum number of records that the handler has not answered. It gets more when it has read all earlier ones. With
    /// --queue or --each, the number of handlers that run at a time, by default 1
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..),
        default_value_if("queue", ArgPredicate::IsPresent, "1"), default_value_if("each", "true", "1"))]
    in_flight: u32,
    /// Start the handler for each record, and take its exit code as the answer
    #[arg(long)]
    each: bool,
    /// With --queue or --each: a handler that takes longer for a record is killed, and the record has failed; 0 for no limit
    /// [default: that of the queue]
    #[arg(long, value_name = "TIME", value_parser = super::queue::hidden_time)]
    time_limit: Option<Duration>,
    /// Do not unpack records that the Kinesis Producer Library has aggregated
    #[arg(long)]
    aggregated: bool,
    /// How often a record is tried again after the handler has ended at it, with pauses from 0.5s to 30s
    /// [default: 5 with --dead-letters or --queue, otherwise 0]
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// The stream for records that have no retry left, which is created if it does not exist. Without it, the command
    /// ends at such a record
    #[arg(long, value_name = "STREAM")]
    dead_letters: Option<StreamArg>,
    /// Records that arrived longer ago become dead letters, such as 6h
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
                "--time-limit needs --each or --queue, where a handler has one record at a time",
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
    process: Child,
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
    let mut handler = Handler::start(&args.handler)?;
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
            let mut text =
                format!("the handler ended ({status}) without an answer to {left} records; they are delivered again");
            if let Some(number) = backlog.oldest_unanswered() {
                let (stream, group) = (&args.stream, args.group());
                text.push_str(&format!(
                    ". The first of them is record {number} of {}: if no handler can take it, `thalweg group seek \
                     {group} --stream {stream} --after {number}` continues after it",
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
        "; a script needs its path, the right to run, and a `#!` line without a carriage return"
    } else {
        ""
    };
    Failure::usage(format!("cannot start `{}`: {cause}{hint}", words[0]))
}

fn surplus_line() -> Failure {
    let text = "the handler wrote more lines than it got records: messages belong on its standard error. Its last record may \
                have been acknowledged too early. With --each, a handler may print anything, and answers by its exit code";
    Failure::new(Exit::Generic, text)
}

fn failed_after_answer(status: ExitStatus) -> String {
    format!(
        "the handler ended ({status}) after its last line. If that was a message, a record was acknowledged and not handled: \
         messages belong on its standard error, or use --each"
    )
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
        let end = handler.serve(worker, backlog, args.in_flight as usize, signals).await?;
        let (End::Handler(status), Some(number)) = (&end, backlog.oldest_unanswered()) else { return Ok(end) };
        let reason = format!("the handler ended ({status})");
        if !may_go_on || is_interrupt(*status) || !backlog.fail(reason.clone()) {
            return Ok(end);
        }
        tell(&format!("{reason} without an answer to record {number}; it is started again"));
        *handler = Handler::start(&args.handler)?;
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
    fn start(words: &[String]) -> anyhow::Result<Handler> {
        let (input, stdin) = Input::new()?;
        let mut command = Command::new(&words[0]);
        command.args(&words[1..]).stdin(stdin).stdout(Stdio::piped()).kill_on_drop(true);
        let started = command.spawn();
        let mut process = started.map_err(|error| cannot_start(words, error))?;
        let answers = Answers::of(&mut process);
        Ok(Handler { process, input: Some(input), answers })
    }

    /// Gives the handler records, until it ends or the command is interrupted.
    async fn serve(
        &mut self,
        worker: &mut Worker,
        backlog: &mut Backlog,
        in_flight: usize,
        signals: &mut Signals,
    ) -> anyhow::Result<End> {
        let (mut wants_more, mut is_told, mut answered_at) = (false, false, Instant::now());
        let mut pace = Pace::new(answered_at);
        loop {
            let Some(input) = &mut self.input else { anyhow::bail!("the handler has no input") };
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
                answer = self.answers.next(&mut self.process) => match answer? {
                    true if input.has_unread(unanswered) => return Err(surplus_line().into()),
                    true => {
                        backlog.acknowledge(worker)?;
                        answered_at = Instant::now();
                    }
                    false => return self.ended(worker, backlog, signals).await,
                },
                () = signals.next() => return Ok(End::Interrupted),
                () = tokio::time::sleep_until(answered_at + SILENCE), if unanswered > 0 && !is_told => {
                    let more = if is_full { ", or set --in-flight higher if it waits for more" } else { "" };
                    tell(&format!(
                        "the handler has {unanswered} records and answered none for {} s: if it has handled them, let it \
                         flush its output, such as with `python3 -u`{more}",
                        SILENCE.as_secs()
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
                status = self.process.wait() => break status?,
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
            tell(&format!(
                "waiting until the handler has finished what it has begun ({left} unanswered); interrupt again to end it"
            ));
        }
        while backlog.unanswered() > 0 {
            tokio::select! {
                () = is_read(&mut self.input) => self.input = None,
                answer = self.answers.next(&mut self.process) => match answer {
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
            ended = tokio::time::timeout(END_TIMEOUT, self.process.wait()) => match ended {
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
        backlog.add(batch.ok_or_else(|| anyhow::anyhow!("the worker ended"))??);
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

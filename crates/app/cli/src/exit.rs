//! How the process ends: the exit code, the message, and what to do next.
//!
//! Holds: exit codes are those that the help lists; the errors of the client are mapped to exit codes here and nowhere else.
//! A program adds the errors that only it has with [`OwnCauses`].

use std::io::ErrorKind;
use std::process::ExitCode;

use clap::error::ContextValue;
use thalweg_client::call::CallError;
use thalweg_client::{
    AppendError, ConnectError, ConsumeError, ProduceError, ReadError, Reason, Refusal, RoutingError, TailError,
    WireError, WorkError,
};
use thalweg_types::visible;

use crate::output::tell;

/// Why a command ended; the number is the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Something failed; the message says what.
    Generic = 1,
    /// The command line or an argument is wrong.
    Usage = 2,
    /// What the command names does not exist.
    NotFound = 3,
    /// The current state does not allow it.
    Conflict = 4,
    /// No node answered in time.
    Unavailable = 6,
    /// Ctrl-C or SIGTERM.
    Interrupted = 130,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// A failure that the command itself detects.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    exit: Exit,
    message: String,
}

impl Failure {
    /// A failure of that kind.
    pub fn new(exit: Exit, message: impl Into<String>) -> Failure {
        Failure { exit, message: message.into() }
    }

    /// An argument is wrong.
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Usage, message)
    }
}

/// Error context for a change whose outcome is unknown: what was requested, and the command that shows the outcome.
#[derive(Debug, thiserror::Error)]
#[error("{doing}")]
struct PendingChange {
    doing: String,
    look: String,
}

/// If a failed change may have been applied or may still run, adds to its error what was requested and
/// the command `look`, which shows the outcome.
pub fn while_changing(error: anyhow::Error, doing: String, look: &str) -> anyhow::Error {
    match diagnose(&error) == UNKNOWN {
        true => error.context(PendingChange { doing, look: look.to_owned() }),
        false => error,
    }
}

/// What is known about a failure: its kind and the next step, where there is one.
#[derive(Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// The kind.
    pub exit: Exit,
    /// The next step.
    pub next: Option<&'static str>,
}

/// Diagnoses a cause that this crate does not know, such as an error of a node.
pub type OwnCauses = fn(&(dyn std::error::Error + 'static)) -> Option<Diagnosis>;

/// Prints an error with its next step; returns the exit code. A broken pipe prints nothing and counts as success.
pub fn report(error: &anyhow::Error) -> ExitCode {
    report_with(error, |_| None)
}

/// As [`report`], for a program with errors of its own.
pub fn report_with(error: &anyhow::Error, own: OwnCauses) -> ExitCode {
    if is_broken_pipe(error) {
        return ExitCode::SUCCESS;
    }
    let diagnosis = diagnose_with(error, own);
    said(error, &diagnosis).iter().for_each(|line| tell(line));
    diagnosis.exit.into()
}

/// The lines that say what went wrong, and what to do next.
fn said(error: &anyhow::Error, diagnosis: &Diagnosis) -> Vec<String> {
    let next = match error.downcast_ref::<PendingChange>() {
        Some(PendingChange { look, .. }) => Some(format!("the change may still be applied; check with `{look}`")),
        None => diagnosis.next.map(str::to_owned),
    };
    let failed = error.chain().find_map(failed_request);
    let lines = [
        Some(format!("error: {error:#}")),
        next.map(|next| format!(" next: {next}")),
        failed.map(|id| format!("   id: {id}; search the node logs for this request ID")),
    ];
    lines.into_iter().flatten().collect()
}

/// The id of the request, if a node answered it and the cluster is to blame: then the node has logged it.
fn failed_request<'e>(cause: &'e (dyn std::error::Error + 'static)) -> Option<&'e str> {
    let refused = match cause.downcast_ref::<CallError>() {
        Some(CallError::Refused(error)) => error,
        Some(_) => return None,
        None => match cause.downcast_ref::<ReadError>()? {
            ReadError::Refused { error, .. } => error,
            _ => return None,
        },
    };
    refused.request_id().filter(|_| refused.reason.is_fault())
}

/// Prints why the command line is invalid, or the help that was asked for; returns the exit code.
pub fn report_usage_error(mut error: clap::Error) -> ExitCode {
    // The message repeats the argument. Escape its control characters: a carriage return would overwrite the line.
    let typed: Vec<_> = error
        .context()
        .filter_map(|(kind, value)| match value {
            ContextValue::String(text) => Some((kind, visible(text).to_string())),
            _ => None,
        })
        .collect();
    for (kind, text) in typed {
        error.insert(kind, ContextValue::String(text));
    }
    // If neither stdout nor stderr can be written, only the exit code remains.
    let _ = error.print();
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(Exit::Usage as u8))
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let io = error.chain().find_map(|cause| cause.downcast_ref::<std::io::Error>());
    io.is_some_and(|io| io.kind() == ErrorKind::BrokenPipe)
}

fn diagnose(error: &anyhow::Error) -> Diagnosis {
    diagnose_with(error, |_| None)
}

fn diagnose_with(error: &anyhow::Error, own: OwnCauses) -> Diagnosis {
    let known = error.chain().find_map(|cause| of_cause(cause).or_else(|| own(cause)));
    known.unwrap_or(Diagnosis { exit: Exit::Generic, next: None })
}

fn of_cause(cause: &(dyn std::error::Error + 'static)) -> Option<Diagnosis> {
    if let Some(failure) = cause.downcast_ref::<Failure>() {
        return Some(Diagnosis { exit: failure.exit, next: None });
    }
    if let Some(error) = cause.downcast_ref::<CallError>() {
        return Some(of_call(error));
    }
    if let Some(error) = cause.downcast_ref::<RoutingError>() {
        return Some(of_routing(error));
    }
    if let Some(error) = cause.downcast_ref::<ConsumeError>() {
        return Some(of_consume(error));
    }
    if let Some(WorkError::Refused(error)) = cause.downcast_ref::<WorkError>() {
        return Some(of_wire(error));
    }
    if let Some(error) = cause.downcast_ref::<ReadError>() {
        return Some(of_read(error));
    }
    if let Some(error) = cause.downcast_ref::<TailError>() {
        return Some(of_tail(error));
    }
    if let Some(error) = cause.downcast_ref::<AppendError>() {
        return Some(of_produce(error.first()));
    }
    if let Some(error) = cause.downcast_ref::<ConnectError>() {
        let _: &ConnectError = error;
        return Some(Diagnosis { exit: Exit::Usage, next: None });
    }
    cause.downcast_ref::<ProduceError>().map(of_produce)
}

const UNREACHABLE: Diagnosis = Diagnosis {
    exit: Exit::Unavailable,
    next: Some(
        "is a cluster running there? Start one with `thalweg dev`, or select another with --context, --endpoint or \
         THALWEG_ENDPOINT",
    ),
};
const NO_STREAM: Diagnosis = Diagnosis {
    exit: Exit::NotFound,
    next: Some("`thalweg stream ls` lists the streams, `thalweg stream create NAME` creates one"),
};

const NO_SHARD: Diagnosis =
    Diagnosis { exit: Exit::NotFound, next: Some("`thalweg stream shards NAME` lists the shards") };

/// What a failed call means.
pub fn of_call(error: &CallError) -> Diagnosis {
    match error {
        CallError::Refused(refused) => {
            let diagnosis = of_wire(refused);
            Diagnosis { next: diagnosis.next.or_else(|| of_stream(&error.refusal()?)), ..diagnosis }
        }
        CallError::Unreachable { .. } => UNREACHABLE,
        CallError::BadAnswer(_) => {
            Diagnosis { exit: Exit::Generic, next: Some("check that the client and the cluster run the same version") }
        }
    }
}

/// What to do about a stream that stands in the way of a change.
fn of_stream(refusal: &Refusal) -> Option<&'static str> {
    match refusal {
        Refusal::StreamExists { .. } => Some("`thalweg stream describe NAME` shows the existing stream"),
        Refusal::StreamStatus { .. }
        | Refusal::StreamLoading { .. }
        | Refusal::ShardBusy { .. }
        | Refusal::ShardOpening { .. }
        | Refusal::ScalingRuns { .. } => {
            Some("wait until `thalweg stream describe NAME` shows the status active, and try again")
        }
        _ => None,
    }
}

fn of_routing(error: &RoutingError) -> Diagnosis {
    match error {
        RoutingError::StreamNotFound { .. } => NO_STREAM,
        RoutingError::Unreachable { refusal: Some(refusal), .. } => of_wire(refusal),
        RoutingError::Unreachable { .. } => UNREACHABLE,
    }
}

fn of_consume(error: &ConsumeError) -> Diagnosis {
    match error {
        ConsumeError::Routing(error) => of_routing(error),
        ConsumeError::OtherStream { .. } => NO_STREAM,
        ConsumeError::Refused { error, .. } => of_wire(error),
        ConsumeError::Damaged { .. } => DAMAGED,
    }
}

/// What a failed read means.
pub fn of_read(error: &ReadError) -> Diagnosis {
    match error {
        ReadError::Routing(error) => of_routing(error),
        ReadError::Refused { error, .. } if error.reason == Reason::Timeout => Diagnosis {
            exit: Exit::Unavailable,
            next: Some("check `thalweg status` for unresponsive nodes, then try again or increase --timeout"),
        },
        ReadError::Refused { error, .. } => of_wire(error),
        ReadError::BadAnswer { .. } => DAMAGED,
    }
}

fn of_tail(error: &TailError) -> Diagnosis {
    match error {
        TailError::Routing(error) => of_routing(error),
        TailError::ShardNotFound { .. } => NO_SHARD,
        TailError::AlreadySubscribed { error, .. }
        | TailError::TakenOver { error, .. }
        | TailError::LimitExceeded { error, .. }
        | TailError::Refused { error, .. } => of_wire(error),
        TailError::Damaged { .. } => DAMAGED,
    }
}

const DAMAGED: Diagnosis = Diagnosis {
    exit: Exit::Generic,
    next: Some("check the logs of the nodes that hold the shard's replicas; `thalweg stream shards NAME` lists them"),
};

fn of_produce(error: &ProduceError) -> Diagnosis {
    match error {
        ProduceError::PartitionKey { .. } | ProduceError::TooLarge { .. } => {
            Diagnosis { exit: Exit::Usage, next: None }
        }
        ProduceError::StreamNotFound { .. } => NO_STREAM,
        ProduceError::Refused(error) => of_wire(error),
        ProduceError::DeadlineExceeded { .. } => Diagnosis {
            exit: Exit::Unavailable,
            next: Some(
                "`thalweg admin nodes` shows which nodes are reachable; a shard needs a majority of its replicas",
            ),
        },
        ProduceError::OutcomeUnknown { .. } => UNKNOWN,
        ProduceError::Full { .. } | ProduceError::Closed => Diagnosis { exit: Exit::Generic, next: None },
    }
}

const UNKNOWN: Diagnosis = Diagnosis {
    exit: Exit::Unavailable,
    next: Some("if the request was a change, it may have been applied: check before you retry"),
};

fn of_wire(error: &WireError) -> Diagnosis {
    let (exit, next) = match error.reason {
        // These texts have their remedies.
        Reason::Unavailable if error.is_tiered() => (Exit::Unavailable, None),
        Reason::CorruptData if error.is_tiered() => (Exit::Generic, None),
        Reason::InvalidArgument | Reason::CorruptBatch => (Exit::Usage, None),
        Reason::StreamNotFound => return NO_STREAM,
        Reason::ShardNotFound => return NO_SHARD,
        Reason::NodeNotFound => (Exit::NotFound, Some("`thalweg admin nodes` lists the nodes")),
        Reason::ConsumerNotFound => {
            (Exit::NotFound, Some("`thalweg stream consumers NAME` lists the stream's consumers"))
        }
        Reason::GroupNotFound => (Exit::NotFound, Some("`thalweg group ls` lists the consumer groups")),
        Reason::JobNotFound => (
            Exit::NotFound,
            Some("`thalweg deliver ls`, `thalweg trigger ls` and `thalweg queue ls` list the existing jobs"),
        ),
        Reason::PlaceNotFound => (Exit::NotFound, Some("`thalweg connection ls` lists the connections")),
        Reason::AccessKeyNotFound => (Exit::NotFound, Some("`thalweg admin access-key ls` lists the access keys")),
        // Nodes, access keys and the whole cluster can be in the way too, so only the refusal knows what to do.
        Reason::AlreadyExists | Reason::InUse => (Exit::Conflict, None),
        Reason::ShardClosed | Reason::WrongShard => {
            (Exit::Conflict, Some("`thalweg stream shards NAME` lists the open shards"))
        }
        Reason::LimitExceeded | Reason::OutOfOrder | Reason::TooOld => (Exit::Conflict, None),
        Reason::AlreadySubscribed | Reason::TakenOver => (Exit::Conflict, None),
        Reason::Throttled => (Exit::Unavailable, Some("try again in a moment, or reduce the request rate")),
        Reason::DiskFull => {
            (Exit::Unavailable, Some("`thalweg status` names the node and the remedy; reads still work"))
        }
        Reason::NotLeader | Reason::Unavailable => {
            (Exit::Unavailable, Some("`thalweg admin nodes` shows the state of the nodes; try again in a moment"))
        }
        Reason::Timeout | Reason::OutcomeUnknown => return UNKNOWN,
        Reason::KeyUnavailable => (Exit::Unavailable, Some("`thalweg admin encryption status` shows the keys")),
        Reason::CorruptData => return DAMAGED,
        Reason::Unauthenticated | Reason::PermissionDenied => (Exit::Generic, None),
        Reason::Internal => (Exit::Generic, Some("check that node's log")),
    };
    Diagnosis { exit, next }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn code_of(error: impl Into<anyhow::Error>) -> Exit {
        diagnose(&error.into()).exit
    }

    #[test]
    fn advice_about_streams_comes_with_refusals_about_streams_only() {
        let advice = |refusal: Refusal| {
            let json = serde_json::to_string(&refusal).unwrap();
            let wire = WireError::new(Reason::InUse, refusal.to_string()).with("refusal", json);
            diagnose(&CallError::Refused(wire).into()).next
        };
        let stream = "orders".parse().unwrap();
        assert!(advice(Refusal::ScalingRuns { stream, target: 8 }).unwrap().contains("stream describe"));
        assert_eq!(advice(Refusal::NodeInUse { node: thalweg_client::NodeId(4), replicas: 8, votes: true }), None);
        assert_eq!(diagnose(&refused(Reason::InUse).into()).next, None, "there is nothing to recover");
    }

    fn refused(reason: Reason) -> CallError {
        CallError::Refused(WireError::new(reason, "why"))
    }

    #[test]
    fn exit_codes_are_those_that_the_help_names() {
        assert_eq!(code_of(Failure::usage("no")), Exit::Usage);
        assert_eq!(code_of(refused(Reason::StreamNotFound)), Exit::NotFound);
        assert_eq!(code_of(refused(Reason::AlreadyExists)), Exit::Conflict);
        assert_eq!(code_of(refused(Reason::Timeout)), Exit::Unavailable);
        assert_eq!(code_of(anyhow::anyhow!("else")), Exit::Generic);
    }

    #[test]
    fn who_gives_up_on_a_change_hears_that_it_may_go_on_and_where_to_look() {
        let (doing, look) = ("scaling `orders` to 8 shards", "thalweg stream describe orders");
        let told = |reason| {
            let error = while_changing(refused(reason).into(), doing.to_owned(), look);
            said(&error, &diagnose(&error))
        };
        let pending = told(Reason::Timeout);
        assert!(pending[0].starts_with(&format!("error: {doing}: ")), "{pending:?}");
        assert_eq!(pending[1..], [format!(" next: the change may still be applied; check with `{look}`")]);
        // What was refused for certain does not go on.
        let refused = told(Reason::LimitExceeded);
        assert!(refused.len() == 1 && !refused[0].contains(doing), "{refused:?}");
    }

    #[test]
    fn an_unreachable_cluster_is_answered_with_how_to_start_one() {
        let error = CallError::Unreachable { waited: Duration::from_secs(1), last: "refused".to_owned() };
        let diagnose = diagnose(&anyhow::Error::from(error).context("while listing"));
        assert_eq!(diagnose.exit, Exit::Unavailable);
        assert!(diagnose.next.unwrap().contains("thalweg dev"));
    }

    #[test]
    fn the_id_of_a_request_is_shown_if_the_cluster_is_to_blame() {
        let answered = |reason| {
            let error = WireError::new(reason, "why").with("request_id", "a1");
            anyhow::Error::from(CallError::Refused(error)).context("while listing")
        };
        assert_eq!(answered(Reason::Unavailable).chain().find_map(failed_request), Some("a1"));
        assert_eq!(answered(Reason::StreamNotFound).chain().find_map(failed_request), None);
    }

    #[test]
    fn a_reader_that_went_away_is_no_error() {
        let error = anyhow::Error::from(std::io::Error::from(ErrorKind::BrokenPipe));
        assert!(is_broken_pipe(&error.context("while printing")));
    }
}

//! Sends the records of a plan to a service: the [`ledger`] chooses each request, and the service's protocol makes it.
//!
//! Holds: an attempt goes on where the last one of this node has ended. Another node begins anew, with the same ids.

pub(crate) mod http_endpoint;
pub(crate) mod ledger;
pub(crate) mod search;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use thalweg_client::UserRecord;
use thalweg_egress::{Api, CallOutcome, Caller, Meaning, NoReply, Reply};
use thalweg_memory::Loan;
use thalweg_types::Backoff;
use tokio::time::Instant;

use crate::error::TargetError;
use crate::failed::{Cause, Failed};
use crate::naming::Naming;
use crate::silence::Silence;
use crate::unfinished::Unfinished;
use http_endpoint::HttpEndpoint;
use ledger::{Blame, Fate, GiveUp, Halt, Ledger};
use search::Search;

/// How long a service may take for a request.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);
/// How often a retry of the error output repeats a request, and after which pauses. A command waits for it.
const REPEATS_MAX: u32 = 3;
const REPEAT_PAUSES: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(2));

/// What a service speaks.
pub(crate) enum Protocol {
    Endpoint(HttpEndpoint),
    Search(Search),
}

/// A service, with how far it has come in each plan.
pub(crate) struct Service {
    protocol: Protocol,
    /// Each with the [`fingerprint`] of its records.
    ledgers: Unfinished<(u64, Ledger)>,
}

/// One attempt at a plan.
pub(crate) struct Attempt<'a> {
    pub(crate) naming: &'a Naming,
    pub(crate) give_up: GiveUp,
    pub(crate) loan: &'a Loan,
    pub(crate) silence: &'a Silence,
}

impl Service {
    pub(crate) fn new(protocol: Protocol) -> Service {
        Service { protocol, ledgers: Unfinished::default() }
    }

    /// Sends the records that earlier attempts have left. Returns all of the plan that are given up.
    pub(crate) async fn send(
        &self,
        records: Vec<UserRecord>,
        attempt: Attempt<'_>,
    ) -> Result<Vec<Failed>, TargetError> {
        let (records, mut failed) = match self.protocol {
            Protocol::Endpoint(_) => (records, Vec::new()),
            Protocol::Search(_) => Search::documents(records),
        };
        let fingerprint = fingerprint(&records);
        let mut ledger = match (self.ledgers.take(attempt.naming), &self.protocol) {
            (Some((known, ledger)), _) if known == fingerprint => ledger,
            (_, Protocol::Endpoint(_)) => Ledger::new(HttpEndpoint::requests(&records), attempt.give_up),
            (_, Protocol::Search(_)) => Ledger::new(Search::requests(&records), attempt.give_up),
        };
        let finished_before = ledger.finished();
        let ended = attempt.loan.during(self.post_all(&mut ledger, &records, &attempt)).await;
        let has_advanced = ledger.finished() > finished_before;
        for (index, reason) in ledger.given_up() {
            failed.push(Failed::new(records[index].clone(), Cause::Refused, reason.to_string()));
        }
        ledger.shrink();
        self.ledgers.keep(attempt.naming, (fingerprint, ledger));
        match ended? {
            Ok(()) => Ok(failed),
            Err(Halt::Refused(reason)) if attempt.give_up == GiveUp::Never => {
                Err(TargetError::NoErrors(reason.to_string()))
            }
            Err(Halt::Refused(reason)) => Err(TargetError::Waits { reason, pause: Duration::ZERO, has_advanced }),
            Err(Halt::Later(reason, pause)) => Err(TargetError::Waits { reason, pause, has_advanced }),
        }
    }

    /// The plan is complete, with its error output.
    pub(crate) fn forget(&self, naming: &Naming) {
        self.ledgers.take(naming);
    }

    async fn post_all(&self, ledger: &mut Ledger, all: &[UserRecord], attempt: &Attempt<'_>) -> Result<(), Halt> {
        let mut repeats = 0;
        while let Some(indexes) = ledger.next_request() {
            let records: Vec<&UserRecord> = indexes.iter().map(|index| &all[*index]).collect();
            let post = async {
                match &self.protocol {
                    Protocol::Endpoint(endpoint) => endpoint.post(attempt.naming, indexes[0], &records).await,
                    Protocol::Search(search) => search.post(attempt.naming, &records).await,
                }
            };
            let response = attempt.silence.watch(post).await;
            // A delivery frees its memory for a pause, and comes back. A retry of the error output has only this attempt.
            let may_repeat = attempt.give_up == GiveUp::AtOnce && repeats < REPEATS_MAX;
            match ledger.enter(response, Instant::now()) {
                Ok(()) => repeats = 0,
                Err(Halt::Later(_, pause)) if may_repeat && pause <= REPEAT_PAUSES.longest => {
                    tokio::time::sleep(REPEAT_PAUSES.pause(repeats).max(pause)).await;
                    repeats += 1;
                }
                Err(halt) => return Err(halt),
            }
        }
        Ok(())
    }
}

/// Tells whether an attempt has the records of the one before. Some may have expired, or a function may drop others.
fn fingerprint(records: &[UserRecord]) -> u64 {
    let mut hasher = DefaultHasher::new();
    records.iter().for_each(|record| (record.sequence_number, record.sub_sequence_number).hash(&mut hasher));
    hasher.finish()
}

/// The reply if its status is a success; otherwise the fate of the whole request.
pub(crate) fn successful(api: Api, caller: &Caller, result: Result<Reply, NoReply>) -> Result<Reply, Fate> {
    let meaning = api.meaning(CallOutcome::of(&result));
    let (reason, pause) = match result {
        Ok(reply) if meaning == Meaning::Done => return Ok(reply),
        Ok(reply) => (reply.told_of(&caller.origin()), reply.retry_after()),
        Err(error) => (error.told_of(&caller.origin()), Duration::ZERO),
    };
    Err(match meaning {
        Meaning::TooLarge => Fate::Refused(Blame::Named, reason.into()),
        Meaning::Record => Fate::Refused(Blame::Implied, reason.into()),
        Meaning::Done | Meaning::Destination => Fate::Later(reason.into(), pause),
    })
}

/// The fate of a request whose reply has the status of a success, and a body with this `flaw`.
pub(crate) fn not_understood(caller: &Caller, reply: &Reply, flaw: &str) -> Fate {
    Fate::Later(format!("{}, which is {flaw}", reply.told_of(&caller.origin())).into(), Duration::ZERO)
}

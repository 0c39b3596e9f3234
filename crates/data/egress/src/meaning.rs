//! The table from the outcome of a call to what it means for the records in it. Pure.
//!
//! Deliveries, triggers and functions all ask here. What follows, such as a retry or a dead letter, is their own rule.
//!
//! Holds: only a status can mean *done*. A service that cannot be reached, is busy or refuses the key never blames a record.

use crate::caller::{NoReply, Reply};

/// What the other side speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Api {
    /// The webhook of a trigger.
    Webhook,
    /// Lambda's `Invoke`, as the Runtime Interface Emulator serves it.
    Function,
    /// Firehose's protocol for HTTP endpoints.
    Firehose,
    /// A whole request of the bulk API of OpenSearch and Elasticsearch.
    Bulk,
    /// One `index` in such a request.
    BulkIndex,
    /// One `create` in such a request.
    BulkCreate,
}

/// How a call has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallOutcome {
    /// The service has answered.
    Status(u16),
    /// Not applied: there was no connection.
    Unreachable,
    /// Perhaps applied: the connection broke before the answer was complete.
    Dropped,
    /// Perhaps applied: the answer was not complete in time.
    TimedOut,
}

/// What an outcome says about the records of the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meaning {
    /// They are taken, unless the body of the answer says otherwise.
    Done,
    /// Fewer of them may be taken.
    TooLarge,
    /// One of them may be at fault.
    Record,
    /// Nothing: the destination is down, busy or set up wrongly.
    Destination,
}

impl CallOutcome {
    /// The outcome of [`Caller::post`](crate::Caller::post).
    pub fn of(result: &Result<Reply, NoReply>) -> CallOutcome {
        match result {
            Ok(reply) => CallOutcome::Status(reply.status),
            Err(NoReply::Unreachable(_)) => CallOutcome::Unreachable,
            Err(NoReply::Dropped(_)) => CallOutcome::Dropped,
            Err(NoReply::TimedOut(_)) => CallOutcome::TimedOut,
        }
    }
}

impl Api {
    /// The first row that matches counts.
    pub fn meaning(self, outcome: CallOutcome) -> Meaning {
        use Api::{Bulk, BulkCreate, BulkIndex, Firehose, Function, Webhook};
        use CallOutcome::{Dropped, Status, TimedOut, Unreachable};
        match (self, outcome) {
            // Firehose's protocol has no success but 200.
            (Firehose, Status(201..=299)) => Meaning::Destination,
            (_, Status(200..=299)) => Meaning::Done,
            // An earlier attempt has created the document.
            (BulkCreate, Status(409)) => Meaning::Done,
            (_, Status(413)) => Meaning::TooLarge,

            (_, Unreachable) => Meaning::Destination,
            (_, Status(300..=399 | 401 | 403..=405 | 407 | 408 | 410 | 429 | 503)) => Meaning::Destination,

            // A proxy reports that the service is down; Cloudflare has statuses of its own for that. The emulator answers 502
            // if the function has died.
            (_, Status(504 | 520..=527 | 530)) | (Webhook, Status(502)) => Meaning::Destination,
            // The emulator has another call.
            (Function, Status(400)) => Meaning::Destination,
            // The user's own code runs there, and a record can make it fail, hang or crash.
            (Webhook | Function, Status(_) | TimedOut | Dropped) => Meaning::Record,

            // Vector answers 406 if its sink rejects an event.
            (Firehose, Status(400 | 406 | 415 | 422)) => Meaning::Record,
            (BulkIndex | BulkCreate, Status(400..=499)) => Meaning::Record,
            (Firehose | Bulk | BulkIndex | BulkCreate, Status(_) | TimedOut | Dropped) => Meaning::Destination,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::CallOutcome::*;
    use super::Meaning::*;
    use super::*;

    #[test]
    fn each_outcome_has_its_meaning_for_each_api() {
        let apis = [Api::Webhook, Api::Function, Api::Firehose, Api::Bulk, Api::BulkIndex, Api::BulkCreate];
        for (outcome, meanings) in [
            (Status(200), [Done; 6]),
            (Status(201), [Done, Done, Destination, Done, Done, Done]),
            (Status(400), [Record, Destination, Record, Destination, Record, Record]),
            (Status(406), [Record, Record, Record, Destination, Record, Record]),
            (Status(409), [Record, Record, Destination, Destination, Record, Done]),
            (Status(413), [TooLarge; 6]),
            (Status(500), [Record, Record, Destination, Destination, Destination, Destination]),
            (Status(502), [Destination, Record, Destination, Destination, Destination, Destination]),
            (Dropped, [Record, Record, Destination, Destination, Destination, Destination]),
            (TimedOut, [Record, Record, Destination, Destination, Destination, Destination]),
        ] {
            assert_eq!(apis.map(|api| api.meaning(outcome)), meanings, "{outcome:?}");
        }
        for outcome in [302, 401, 403, 404, 407, 429, 503, 504, 521].map(Status).into_iter().chain([Unreachable]) {
            assert_eq!(apis.map(|api| api.meaning(outcome)), [Destination; 6], "{outcome:?}");
        }
    }
}

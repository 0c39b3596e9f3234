//! OpenSearch and Elasticsearch, by their bulk API.
//!
//! Documents are written with `index`, so that a delivery that is moved back replaces them. Data streams, and users that may
//! only append, refuse that; they get `create`.
//!
//! Holds: the id of a document is the name of its delivery and the position of its record, so that a repeated request changes nothing.

use std::sync::atomic::{AtomicBool, Ordering};

use base64_simd::STANDARD;
use serde::Deserialize;
use serde_json::value::RawValue;
use thalweg_client::UserRecord;
use thalweg_egress::{
    Api, CallLimits, CallOutcome, Caller, CallerError, Meaning, Outgoing, Reply, Request, SentSecrets,
};

use crate::failed::{Cause, Failed};
use crate::naming::Naming;
use crate::sending::ledger::{Blame, Fate, RequestLimits, Response};
use crate::sending::{REQUEST_TIMEOUT, not_understood, successful};

const REQUEST_LIMITS: RequestLimits = RequestLimits { records: 5_000, bytes: 4 * 1024 * 1024 };
/// An estimate of the line before each document.
const ACTION_BYTES: usize = 160;
/// A reply has a reason for each refused document.
const CALL_LIMITS: CallLimits = CallLimits { timeout: REQUEST_TIMEOUT, reply_bytes: 16 * 1024 * 1024 };
/// What a data stream says about `index`.
const ONLY_CREATE: &str = "op_type of create";
/// Parts of errors that tell whose fault a status of 400 is. Those of documents come first, because they quote values.
const BLAMES: [(&str, Blame); 11] = [
    ("mapper_parsing_exception", Blame::Named),
    ("document_parsing_exception", Blame::Named),
    ("strict_dynamic_mapping_exception", Blame::Named),
    ("mapper [", Blame::Named),
    ("immense term", Blame::Named),
    ("Limit of total fields", Blame::Named),
    ("shards open", Blame::Denied),
    ("validation_exception", Blame::Denied),
    ("index_closed_exception", Blame::Denied),
    ("invalid_index_name_exception", Blame::Denied),
    ("no write index", Blame::Denied),
];

/// A search cluster.
pub(crate) struct Search {
    caller: Caller,
    authorization: Option<String>,
    /// Whether it has refused `index`, and not `create`.
    needs_create: AtomicBool,
}

/// How a document is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Action {
    Index,
    Create,
}

/// What a request has come to.
struct Posted {
    response: Response,
    /// Whether the other action may succeed.
    refuses_action: bool,
}

#[derive(Deserialize)]
struct Answer<'a> {
    errors: bool,
    #[serde(borrow)]
    items: Vec<Item<'a>>,
}

#[derive(Deserialize)]
struct Item<'a> {
    #[serde(borrow, rename = "index", alias = "create")]
    outcome: Outcome<'a>,
}

#[derive(Deserialize)]
struct Outcome<'a> {
    status: u16,
    #[serde(borrow)]
    error: Option<&'a RawValue>,
}

impl Search {
    /// `url` has no slash at its end. A secret without a user is an API key.
    pub(crate) fn new(
        outgoing: &Outgoing,
        url: &str,
        user: Option<&str>,
        secret: Option<&str>,
    ) -> Result<Search, CallerError> {
        let caller = Caller::new(outgoing, format!("{url}/_bulk"), CALL_LIMITS, SentSecrets::new(url, user, secret))?;
        let authorization = secret.map(|secret| match user {
            Some(user) => format!("Basic {}", STANDARD.encode_to_string(format!("{user}:{secret}"))),
            None => format!("ApiKey {secret}"),
        });
        Ok(Search { caller, authorization, needs_create: AtomicBool::new(false) })
    }

    /// The records that are JSON objects, and the others.
    pub(crate) fn documents(records: Vec<UserRecord>) -> (Vec<UserRecord>, Vec<Failed>) {
        let mut documents = Vec::with_capacity(records.len());
        let mut failed = Vec::new();
        for record in records {
            match check_document(&record.data) {
                Ok(()) => documents.push(record),
                Err(message) => failed.push(Failed::new(record, Cause::Format, message)),
            }
        }
        (documents, failed)
    }

    /// The indexes of the documents of each request.
    pub(crate) fn requests(documents: &[UserRecord]) -> Vec<Vec<usize>> {
        REQUEST_LIMITS.divide(documents.iter().map(|document| ACTION_BYTES + document.data.len()))
    }

    /// Writes documents, each into the index of its own time.
    pub(crate) async fn post(&self, naming: &Naming, documents: &[&UserRecord]) -> Response {
        if !self.needs_create.load(Ordering::Relaxed) {
            let posted = self.post_with(Action::Index, naming, documents).await;
            if !posted.refuses_action {
                return posted.response;
            }
        }
        let posted = self.post_with(Action::Create, naming, documents).await;
        self.needs_create.store(!posted.refuses_action, Ordering::Relaxed);
        posted.response
    }

    async fn post_with(&self, action: Action, naming: &Naming, documents: &[&UserRecord]) -> Posted {
        let request = Request::new("application/x-ndjson", body(action, naming, documents).into());
        let result = self.caller.post(request.optional_header("Authorization", self.authorization.as_deref())).await;
        let refuses_action =
            result.as_ref().is_ok_and(|reply| reply.status == 400 && reply.shown().contains(ONLY_CREATE));
        let posted = successful(Api::Bulk, &self.caller, result).and_then(|reply| {
            read(action, &reply, documents.len())
                .ok_or_else(|| not_understood(&self.caller, &reply, "not a bulk API response"))
        });
        posted.unwrap_or_else(|fate| Posted { response: Response::Whole(fate), refuses_action })
    }
}

/// `None` if the reply is not that of the bulk API for so many documents.
fn read(action: Action, reply: &Reply, count: usize) -> Option<Posted> {
    let text = String::from_utf8_lossy(&reply.body);
    let answer: Answer<'_> = serde_json::from_str(&text).ok()?;
    if !answer.errors {
        return Some(Posted { response: Response::Whole(Fate::Taken), refuses_action: false });
    }
    let outcomes = || answer.items.iter().map(|item| &item.outcome);
    (answer.items.len() == count).then(|| Posted {
        response: Response::Each(outcomes().map(|outcome| outcome.fate(action, reply)).collect()),
        refuses_action: outcomes().any(Outcome::refuses_action),
    })
}

impl Outcome<'_> {
    fn error(&self) -> &str {
        self.error.map_or("", RawValue::get)
    }

    fn blame(&self) -> Blame {
        BLAMES.iter().find(|(part, _)| self.error().contains(part)).map_or(Blame::Unknown, |(_, blame)| *blame)
    }

    fn refuses_action(&self) -> bool {
        match self.status {
            400 => self.error().contains(ONLY_CREATE) && self.blame() != Blame::Named,
            403 => self.error().contains("security_exception"),
            _ => false,
        }
    }

    fn fate(&self, action: Action, reply: &Reply) -> Fate {
        let api = if action == Action::Create { Api::BulkCreate } else { Api::BulkIndex };
        let reason = || format!("the index returned {}: {}", self.status, reply.quote(self.error())).into();
        match api.meaning(CallOutcome::Status(self.status)) {
            Meaning::Done => Fate::Taken,
            Meaning::TooLarge => Fate::Refused(Blame::Named, reason()),
            Meaning::Record => Fate::Refused(self.blame(), reason()),
            Meaning::Destination => Fate::Later(reason(), reply.retry_after()),
        }
    }
}

fn check_document(data: &[u8]) -> Result<(), String> {
    let text = std::str::from_utf8(data).map_err(|_| "the record is not UTF-8".to_owned())?;
    let json: &RawValue =
        serde_json::from_str(text).map_err(|error| format!("the record is not valid JSON: {error}"))?;
    if json.get().starts_with('{') { Ok(()) } else { Err("the record is not a JSON object".to_owned()) }
}

/// Two lines for each document.
fn body(action: Action, naming: &Naming, documents: &[&UserRecord]) -> Vec<u8> {
    let action = if action == Action::Create { "create" } else { "index" };
    let mut body = Vec::with_capacity(documents.iter().map(|document| ACTION_BYTES + document.data.len()).sum());
    for document in documents {
        let sub = document.sub_sequence_number.map(|sub| format!(".{sub}")).unwrap_or_default();
        // Two streams that were created in the same second may have the same sequence numbers.
        let id = format!("{}:{}{sub}", naming.delivery, document.sequence_number);
        let line = serde_json::json!({action: {"_index": naming.names.index(document.arrived), "_id": id}});
        body.extend_from_slice(format!("{line}\n").as_bytes());
        // JSON has line breaks only between its parts.
        body.extend(
            document.data.trim_ascii().iter().map(|byte| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte }),
        );
        body.push(b'\n');
    }
    body
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::Definition;
    use crate::testing::{naming, record};

    fn meaning(action: Action, status: u16, error: &str) -> String {
        let answer = format!(r#"{{"errors":true,"items":[{{"index":{{"status":{status},"error":"{error}"}}}}]}}"#);
        let posted = read(action, &Reply { body: answer.into(), ..Reply::default() }, 1).unwrap();
        let Response::Each(fates) = posted.response else { panic!("the answer has errors") };
        match &fates[0] {
            _ if posted.refuses_action => "other action".to_owned(),
            Fate::Taken => "taken".to_owned(),
            Fate::Refused(blame, _) => format!("{blame:?}"),
            Fate::Later(reason, _) => reason.to_string(),
        }
    }

    #[test]
    fn a_blocked_or_missing_index_holds_the_position_and_a_wrong_document_does_not() {
        for status in [403, 404, 429, 503] {
            assert_eq!(meaning(Action::Index, status, "why"), format!("the index returned {status}: \"why\""));
        }
        for (status, error, expected) in [
            (201, "", "taken"),
            (400, "document_parsing_exception: the value 'shards open, op_type of create'", "Named"),
            (400, "this cluster currently has [1000]/[1000] maximum normal shards open", "Denied"),
            (400, "why", "Unknown"),
        ] {
            assert_eq!(meaning(Action::Index, status, error), expected);
        }
    }

    #[test]
    fn data_streams_and_users_that_only_append_get_create_whose_conflict_is_a_success() {
        let of_stream = "only write ops with an op_type of create are allowed in data streams";
        assert_eq!(meaning(Action::Index, 400, of_stream), "other action");
        assert_eq!(meaning(Action::Index, 403, "security_exception"), "other action");
        assert_eq!([Action::Index, Action::Create].map(|action| meaning(action, 409, "")), ["Unknown", "taken"]);
    }

    #[test]
    fn a_record_that_has_waited_goes_to_the_index_of_its_own_day() {
        let to = "opensearch+http://search/orders-!{timestamp:yyyy-MM-dd}".to_owned();
        let naming = naming(&Definition { to, ..Definition::default() });
        let lines = String::from_utf8(body(Action::Index, &naming, &[&record(1, 2 * 86_400_000, "{}")])).unwrap();
        assert!(lines.contains(r#""_index":"orders-1970-01-03""#) && lines.contains(r#""_id":"archive:"#), "{lines}");
    }
}

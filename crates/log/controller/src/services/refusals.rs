//! Converts the catalog's refusals to errors on the wire. This is the only place that does so.

use thalweg_catalog::{Applied, Missing, Outcome, Refusal, RefusalKind};
use thalweg_proto::errors::{META_REFUSAL, Reason, WireError};

/// The result of a command, or its refusal as an error on the wire.
pub(crate) fn applied(outcome: Outcome) -> Result<Applied, WireError> {
    outcome.map_err(|refusal| wire_error(&refusal))
}

/// A refusal as an error on the wire. The refusal itself is attached as JSON, for callers that need
/// another text.
pub fn wire_error(refusal: &Refusal) -> WireError {
    let error = WireError::new(reason(refusal), refusal.to_string());
    match serde_json::to_string(refusal) {
        Ok(json) => error.with(META_REFUSAL, json),
        Err(_) => error,
    }
}

fn reason(refusal: &Refusal) -> Reason {
    match refusal.kind() {
        RefusalKind::NotFound(Missing::Node) => Reason::NodeNotFound,
        RefusalKind::NotFound(Missing::Stream) => Reason::StreamNotFound,
        RefusalKind::NotFound(Missing::Shard) => Reason::ShardNotFound,
        RefusalKind::NotFound(Missing::Consumer) => Reason::ConsumerNotFound,
        RefusalKind::NotFound(Missing::Group) => Reason::GroupNotFound,
        RefusalKind::NotFound(Missing::AccessKey) => Reason::AccessKeyNotFound,
        RefusalKind::NotFound(Missing::Job) => Reason::JobNotFound,
        RefusalKind::NotFound(Missing::Place) => Reason::PlaceNotFound,
        RefusalKind::Exists => Reason::AlreadyExists,
        // The command was invalidated by others several times in a row, so what it changes is busy.
        RefusalKind::InUse | RefusalKind::Overtaken => Reason::InUse,
        RefusalKind::Invalid => Reason::InvalidArgument,
        RefusalKind::LimitExceeded => Reason::LimitExceeded,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_keep_their_words_and_get_a_reason_for_machines() {
        let stream = || "orders".parse().unwrap();
        let cases = [
            (Refusal::StreamExists { stream: stream() }, Reason::AlreadyExists),
            (Refusal::StreamUnknown { stream: stream() }, Reason::StreamNotFound),
            (Refusal::RetentionTooShort { hours: 3 }, Reason::InvalidArgument),
            (Refusal::ShardLimit { open: 9, limit: 10, added: 4 }, Reason::LimitExceeded),
            (Refusal::ConsumerUnknown { stream: stream(), consumer: "c".to_owned() }, Reason::ConsumerNotFound),
            (Refusal::ConsumerExists { stream: stream(), consumer: "c".to_owned() }, Reason::AlreadyExists),
            (Refusal::AccessKeyUnknown { id: "k".to_owned() }, Reason::AccessKeyNotFound),
            (Refusal::ScalingRuns { stream: stream(), target: 8 }, Reason::InUse),
        ];
        for (refusal, expected) in cases {
            let error = applied(Err(refusal.clone())).unwrap_err();
            assert_eq!((error.reason, &error.message), (expected, &refusal.to_string()));
            assert_eq!(serde_json::from_str::<Refusal>(&error.metadata[META_REFUSAL]).unwrap(), refusal);
        }
    }
}

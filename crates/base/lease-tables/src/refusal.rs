//! Why a request had no effect, in the words and the JSON of DynamoDB.

use serde::{Deserialize, Serialize};

use crate::Item;

/// Most characters of a request that a message repeats.
const EXCERPT_CHARS_MAX: usize = 80;

macro_rules! kinds {
    ($($(#[$doc:meta])* $variant:ident = $wire:literal,)*) => {
        /// The class of a refusal, which SDKs turn into an exception.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub enum RefusalKind { $($(#[$doc])* #[serde(rename = $wire)] $variant,)* }

        impl RefusalKind {
            /// The name of the exception.
            pub fn name(self) -> &'static str {
                let wire = match self { $(RefusalKind::$variant => $wire,)* };
                wire.split_once('#').map_or(wire, |(_, name)| name)
            }
        }
    };
}

kinds! {
    /// The request is wrong, or asks for something that lease tables lack.
    Validation = "com.amazon.coral.validate#ValidationException",
    /// The body is not JSON, or a member has a wrong type.
    Serialization = "com.amazon.coral.service#SerializationException",
    /// Lease tables lack the operation.
    UnknownOperation = "com.amazon.coral.service#UnknownOperationException",
    /// The item does not meet the condition.
    ConditionalCheckFailed = "com.amazonaws.dynamodb.v20120810#ConditionalCheckFailedException",
    /// An item of a transaction does not meet its condition, or cannot be changed.
    TransactionCanceled = "com.amazonaws.dynamodb.v20120810#TransactionCanceledException",
    /// Another transaction had the same token.
    IdempotentParameterMismatch = "com.amazonaws.dynamodb.v20120810#IdempotentParameterMismatchException",
    /// No such table.
    ResourceNotFound = "com.amazonaws.dynamodb.v20120810#ResourceNotFoundException",
    /// The table has no policy.
    PolicyNotFound = "com.amazonaws.dynamodb.v20120810#PolicyNotFoundException",
    /// The table or index exists already.
    ResourceInUse = "com.amazonaws.dynamodb.v20120810#ResourceInUseException",
    /// There are too many tables, or they are full.
    LimitExceeded = "com.amazonaws.dynamodb.v20120810#LimitExceededException",
}

/// A request was refused, and changed nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refusal {
    /// Its class.
    #[serde(rename = "__type")]
    pub kind: RefusalKind,
    /// Why.
    pub message: String,
    /// The item that does not meet the condition, if the request asks for it.
    #[serde(rename = "Item", default, skip_serializing_if = "Option::is_none")]
    pub item: Option<Item>,
    /// One for each item of a transaction that was cancelled.
    #[serde(rename = "CancellationReasons", default, skip_serializing_if = "Vec::is_empty")]
    pub reasons: Vec<CancellationReason>,
}

/// What one item has to do with the cancellation of its transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CancellationReason {
    /// `None`, `ConditionalCheckFailed` or `ValidationError`.
    pub code: String,
    /// Why.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// As [`Refusal::item`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub item: Option<Item>,
}

impl Refusal {
    /// A refusal without an item.
    pub fn new(kind: RefusalKind, message: impl Into<String>) -> Refusal {
        Refusal { kind, message: message.into(), item: None, reasons: Vec::new() }
    }

    /// A request that is wrong.
    pub fn invalid(message: impl Into<String>) -> Refusal {
        Refusal::new(RefusalKind::Validation, message)
    }

    /// Something of DynamoDB that lease tables lack.
    pub(crate) fn unsupported(what: impl std::fmt::Display) -> Refusal {
        Refusal::invalid(format!(
            "{what} is not supported: Thalweg implements only the part of DynamoDB that the Kinesis Client Library \
             needs for its lease tables"
        ))
    }

    pub(crate) fn invalid_parameter(problem: impl std::fmt::Display) -> Refusal {
        Refusal::invalid(format!("One or more parameter values were invalid: {problem}"))
    }

    pub(crate) fn condition_failed(item: Option<Item>) -> Refusal {
        Refusal { item, ..Refusal::new(RefusalKind::ConditionalCheckFailed, "The conditional request failed") }
    }

    /// The refusal of a transaction whose items have these refusals.
    pub(crate) fn cancelled(refusals: impl Iterator<Item = Option<Refusal>>) -> Refusal {
        let reason = |refusal: Option<Refusal>| {
            let code = match refusal.as_ref().map(|refusal| refusal.kind) {
                None => "None",
                Some(RefusalKind::ConditionalCheckFailed) => "ConditionalCheckFailed",
                Some(_) => "ValidationError",
            };
            let (message, item) = refusal.map_or((None, None), |refusal| (Some(refusal.message), refusal.item));
            CancellationReason { code: code.to_owned(), message, item }
        };
        let reasons: Vec<CancellationReason> = refusals.map(reason).collect();
        let codes: Vec<&str> = reasons.iter().map(|reason| reason.code.as_str()).collect();
        let message = format!(
            "Transaction cancelled, please refer cancellation reasons for specific reasons [{}]",
            codes.join(", ")
        );
        Refusal { reasons, ..Refusal::new(RefusalKind::TransactionCanceled, message) }
    }

    /// The body of the answer.
    pub fn to_json(&self) -> String {
        crate::value::to_json(self)
    }

    /// The refusal in the body of an answer.
    pub fn from_json(body: &[u8]) -> Option<Refusal> {
        serde_json::from_slice(body).ok()
    }
}

/// The beginning of a text that a caller chose.
pub(crate) fn excerpt(text: &str) -> &str {
    text.char_indices().nth(EXCERPT_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

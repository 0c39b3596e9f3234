//! The service's errors: their names, HTTP codes and messages.
//!
//! Holds: every error that a client can get is an [`ErrorKind`]. Texts that clients match on are made in
//! one place each: [`crate::texts`] lists the places. An error repeats only an [`excerpt`] of a request,
//! or a part that has its own bound.

use std::fmt::{self, Write as _};

macro_rules! kinds {
    ($($(#[$doc:meta])* $variant:ident = $name:literal, $status:literal;)*) => {
        /// The class of an error, which SDKs turn into an exception.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum ErrorKind { $($(#[$doc])* $variant,)* }

        impl ErrorKind {
            /// All kinds.
            pub const ALL: &'static [ErrorKind] = &[$(ErrorKind::$variant,)*];

            /// The name on the wire.
            pub fn name(self) -> &'static str {
                match self { $(ErrorKind::$variant => $name,)* }
            }

            /// The HTTP status it is sent with.
            pub fn status(self) -> u16 {
                match self { $(ErrorKind::$variant => $status,)* }
            }
        }
    };
}

kinds! {
    /// The caller may not do this.
    AccessDenied = "AccessDeniedException", 400;
    /// A change that names another version than the current one.
    ConcurrentModification = "ConcurrentModificationException", 400;
    /// The request was a dry run: it would have succeeded, and nothing was changed.
    DryRunOperation = "DryRunOperationException", 400;
    /// An iterator is older than five minutes.
    ExpiredIterator = "ExpiredIteratorException", 400;
    /// A page token is older than five minutes.
    ExpiredNextToken = "ExpiredNextTokenException", 400;
    /// A fault of the service; a retry may help.
    InternalFailure = "InternalFailureException", 500;
    /// An argument is wrong for every state of the service.
    InvalidArgument = "InvalidArgumentException", 400;
    /// The key of an encrypted Firehose delivery stream cannot be used.
    InvalidKmsResource = "InvalidKMSResourceException", 400;
    /// The key of an encrypted stream may not be used.
    KmsAccessDenied = "KMSAccessDeniedException", 400;
    /// The key of an encrypted stream is disabled.
    KmsDisabled = "KMSDisabledException", 400;
    /// The key of an encrypted stream is in a wrong state.
    KmsInvalidState = "KMSInvalidStateException", 400;
    /// The key of an encrypted stream does not exist.
    KmsNotFound = "KMSNotFoundException", 400;
    /// Keys need a subscription.
    KmsOptInRequired = "KMSOptInRequired", 400;
    /// Too many uses of a key.
    KmsThrottling = "KMSThrottlingException", 400;
    /// A limit or a rate of control operations.
    LimitExceeded = "LimitExceededException", 400;
    /// The rate of a shard.
    ProvisionedThroughputExceeded = "ProvisionedThroughputExceededException", 400;
    /// The resource is busy, or exists already.
    ResourceInUse = "ResourceInUseException", 400;
    /// No such resource.
    ResourceNotFound = "ResourceNotFoundException", 400;
    /// Too many requests.
    Throttling = "ThrottlingException", 400;
    /// A member breaks a constraint of its shape.
    Validation = "ValidationException", 400;

    /// The body is not what its content type says, or a member has a wrong type.
    Serialization = "SerializationException", 400;
    /// No such operation.
    UnknownOperation = "UnknownOperationException", 400;
    /// The request is not signed.
    MissingAuthenticationToken = "MissingAuthenticationTokenException", 400;
    /// Parts of the signature are missing.
    IncompleteSignature = "IncompleteSignatureException", 400;
    /// The signature is wrong, or too old.
    InvalidSignature = "InvalidSignatureException", 400;
    /// The access key is unknown.
    UnrecognizedClient = "UnrecognizedClientException", 400;
    /// The security token has expired.
    ExpiredToken = "ExpiredTokenException", 400;
    /// The body is larger than any legal request.
    RequestEntityTooLarge = "RequestEntityTooLargeException", 413;
    /// The body did not arrive in time; a retry may help.
    RequestTimeout = "RequestTimeoutException", 408;
    /// The node cannot serve now; a retry may help.
    ServiceUnavailable = "ServiceUnavailableException", 503;
}

impl ErrorKind {
    /// Whether it is one of the errors with which Kinesis reports an unusable encryption key.
    pub fn is_kms(self) -> bool {
        self.name().starts_with("KMS")
    }

    /// The name of the message member: for one error of the service it is spelled differently.
    pub fn message_member(self) -> &'static str {
        if self == ErrorKind::Serialization { "Message" } else { "message" }
    }
}

/// An error as a client sees it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct ApiError {
    /// Its class.
    pub kind: ErrorKind,
    /// The message; `None` if the service sends none.
    pub message: Option<String>,
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{}: {message}", self.kind.name()),
            None => f.write_str(self.kind.name()),
        }
    }
}

impl ApiError {
    /// An error with a message.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> ApiError {
        ApiError { kind, message: Some(message.into()) }
    }

    /// An error without a message.
    pub fn bare(kind: ErrorKind) -> ApiError {
        ApiError { kind, message: None }
    }
}

/// Maximum length of a value that an error repeats, in bytes.
const EXCERPT_BYTES_MAX: usize = 1024;

/// A value of a request as errors repeat it: whole, or its beginning with a note that it was cut. A
/// request may have many MiB, and its error may repeat up to ten values.
pub fn excerpt(value: impl fmt::Display) -> String {
    let mut excerpt = Excerpt(String::new());
    if write!(excerpt, "{value}").is_err() {
        excerpt.0.push_str("... [cut after 1 KiB]");
    }
    excerpt.0
}

struct Excerpt(String);

impl fmt::Write for Excerpt {
    /// Fails when the excerpt is full, so that the rest is not formatted.
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let room = EXCERPT_BYTES_MAX - self.0.len();
        self.0.push_str(&text[..text.floor_char_boundary(room)]);
        if text.len() <= room { Ok(()) } else { Err(fmt::Error) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_repeated_whole_up_to_a_length_and_then_cut_between_characters() {
        for whole in ["", "orders", &"a".repeat(EXCERPT_BYTES_MAX)] {
            assert_eq!(excerpt(whole), whole);
        }
        let long = format!("a{}", "ä".repeat(EXCERPT_BYTES_MAX));
        assert_eq!(excerpt(long), format!("a{}... [cut after 1 KiB]", "ä".repeat(511)));
    }

    #[test]
    fn names_are_unique() {
        let mut names: Vec<_> = ErrorKind::ALL.iter().map(|kind| kind.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), ErrorKind::ALL.len());
    }
}

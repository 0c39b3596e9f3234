//! The origin of a call: the id of the request that caused it, and the client that sent it.
//!
//! ```text
//!   request ──► front or service ──► client, other nodes
//!               Origin::run(…)       Origin::current() ──► metadata ──► Origin::read(…)
//! ```
//! The origin belongs to the task that handles the request, so that no function in between has to pass it on. Tasks
//! that work for many requests have none.

use std::fmt;
use std::sync::Arc;

use tonic::metadata::MetadataMap;

/// The metadata with the id of a request. Callers may send it, and every answer has it.
pub const REQUEST_ID_HEADER: &str = "x-request-id";
/// The metadata with the access key or the address of the client whose request a node passes on.
const CALLER_HEADER: &str = "x-thalweg-caller";
/// Most characters of either.
const CHARS_MAX: usize = 128;

/// The name of the caller that has the operator's credentials.
pub const OPERATOR_CALLER: &str = "operator";

/// Whether the name of a caller is the id of an access key, which may be deleted by now.
pub fn is_access_key(caller: &str) -> bool {
    caller != OPERATOR_CALLER && caller.parse::<std::net::IpAddr>().is_err()
}

tokio::task_local! {
    static CURRENT: Origin;
}

/// The id of a request. Clones share it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestId(Arc<str>);

/// Where a call comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The id of the request.
    pub request_id: Option<RequestId>,
    /// The access key or the address of the caller, if the call changes the cluster.
    pub caller: Option<Arc<str>>,
}

impl RequestId {
    /// An id that the caller chose, if it is short and has no character that could confuse a log.
    pub fn parse(text: &str) -> Option<RequestId> {
        is_clean(text).then(|| RequestId(text.into()))
    }

    /// The text of the id.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether both are clones of one id.
    pub fn is_same(&self, other: &RequestId) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The span of all log lines that belong to a request.
pub fn span(id: &RequestId) -> tracing::Span {
    tracing::error_span!(target: "thalweg::request", "request", id = id.as_str())
}

impl Origin {
    /// The origin of the work of this task; empty if the task works for no single request.
    pub fn current() -> Origin {
        CURRENT.try_with(Clone::clone).unwrap_or_default()
    }

    /// Does work of this origin.
    pub async fn run<F: Future>(self, work: F) -> F::Output {
        CURRENT.scope(self, work).await
    }

    /// Adds the origin to the metadata of a call.
    pub fn write(&self, metadata: &mut MetadataMap) {
        let request_id = self.request_id.as_ref().map(RequestId::as_str);
        for (header, text) in [(REQUEST_ID_HEADER, request_id), (CALLER_HEADER, self.caller.as_deref())] {
            if let Some(value) = text.and_then(|text| text.parse().ok()) {
                metadata.insert(header, value);
            }
        }
    }

    /// The origin that a call names. Only a node may be trusted to name the caller.
    pub fn read(metadata: &MetadataMap) -> Origin {
        let text = |header| metadata.get(header).and_then(|value| value.to_str().ok()).filter(|text| is_clean(text));
        Origin {
            request_id: text(REQUEST_ID_HEADER).and_then(RequestId::parse),
            caller: text(CALLER_HEADER).map(Into::into),
        }
    }
}

fn is_clean(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.:+/=@%".contains(&byte);
    (1..=CHARS_MAX).contains(&text.len()) && text.bytes().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_origin_reaches_the_next_node_whole() {
        let origin = Origin { request_id: RequestId::parse("a1-b2"), caller: Some("AKIA1".into()) };
        let mut metadata = MetadataMap::new();
        origin.clone().run(async { Origin::current().write(&mut metadata) }).await;
        assert_eq!(Origin::read(&metadata), origin);
        assert_eq!(Origin::current(), Origin::default(), "outside of the request");
    }

    #[test]
    fn an_id_that_could_forge_a_line_of_the_log_is_not_taken_over() {
        for text in ["", "a b", "a\nb", "\u{1b}[2J", "\"", "ü", &"a".repeat(CHARS_MAX + 1)] {
            assert_eq!(RequestId::parse(text), None, "{text:?}");
        }
        assert!(RequestId::parse("4bf92f3577b34da6a3ce929d0e0e4736").is_some());
    }
}

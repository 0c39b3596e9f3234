//! The audit log: a line for each change of the cluster and for each refused call, with its caller.
//!
//! The lines have the target `thalweg::audit`, so that a filter can keep them apart. Values that callers choose are
//! written as quoted text. Holds: refusals write at most [`REFUSALS_PER_SECOND`] lines, and the next line says how
//! many were left out; what a caller sends is cut to [`TEXT_CHARS_MAX`].

use thalweg_proto::failure_log::LineLimit;
use thalweg_proto::origin::RequestId;

use crate::{Peer, key_of_signer};

/// Most lines about refusals in a second.
const REFUSALS_PER_SECOND: u32 = 10;
/// Most characters of a value.
const TEXT_CHARS_MAX: usize = 256;

/// A call, as the audit log describes it.
#[derive(Clone, Copy, Debug)]
pub struct AuditedCall<'a> {
    /// The caller's access key or session, if its signature is valid.
    pub key: Option<&'a str>,
    /// The other end of the connection.
    pub peer: Option<Peer>,
    /// The operation or method.
    pub action: &'a str,
    /// The stream that it is about, if there is one.
    pub stream: Option<&'a str>,
}

/// The audit log of a node.
#[derive(Default)]
pub(crate) struct AuditLog(LineLimit);

impl AuditLog {
    /// Writes the outcome of a call: `Err` has the reason for which it was refused or failed.
    pub(crate) fn note(&self, call: &AuditedCall<'_>, about: Option<&str>, outcome: Result<(), &str>) {
        let left_out = match outcome {
            Ok(()) => 0,
            Err(_) => match self.0.take_line(REFUSALS_PER_SECOND) {
                Some(left_out) => left_out,
                None => return,
            },
        };
        // Recorded as text and not by their `Debug` form, so that they are not quoted twice in JSON.
        let from = call.peer.map(|peer| peer.ip.to_canonical().to_string()).unwrap_or_default();
        let (from, action) = (from.as_str(), cut_for_log(call.action));
        let key = cut_for_log(key_of_signer(call.key.unwrap_or_default()));
        let session = call.key.filter(|signer| key_of_signer(signer) != *signer).map(cut_for_log);
        let stream = cut_for_log(call.stream.unwrap_or_default());
        let about = about.map(cut_for_log);
        match outcome {
            Ok(()) => tracing::info!(target: "thalweg::audit", key, from, action, stream, about, session, "done"),
            Err(why) => {
                let why = cut_for_log(why);
                tracing::warn!(target: "thalweg::audit", key, from, action, stream, why, left_out, about, session, "refused");
            }
        }
    }
}

/// The beginning of a text that a caller chose, short enough for a line of the log.
pub fn cut_for_log(text: &str) -> &str {
    text.char_indices().nth(TEXT_CHARS_MAX).map_or(text, |(end, _)| &text[..end])
}

/// The id under which a call is answered and logged: a version 4 UUID of these random bits.
pub fn request_id(bits: u128) -> RequestId {
    let bits = bits & !(0xf << 76) & !(0b11 << 62) | (4 << 76) | (0b10 << 62);
    let hex = format!("{bits:032x}");
    let id = format!("{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]);
    RequestId::parse(&id).expect("hexadecimal digits are clean")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_of_a_caller_is_cut() {
        assert_eq!(cut_for_log(&"ü".repeat(300)).chars().count(), TEXT_CHARS_MAX);
        assert_eq!(cut_for_log("short"), "short");
    }
}

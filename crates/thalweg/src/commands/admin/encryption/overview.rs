//! Encryption in one line, with a notice for everything that is reported as encrypted but is not.
//!
//! Holds: a notice never affects an exit code. The nodes report missing keys among their own problems.

use serde_json::{Value, json};
use thalweg_client::internal::encryption_notices;
use thalweg_client::{CallError, Client, EncryptionMode, EncryptionState, EncryptionStatus};

use super::some_of;

/// The state of encryption, as far as the access key may see it.
pub(crate) struct Overview {
    pub(super) status: EncryptionStatus,
    pub(crate) notices: Vec<String>,
}

impl Overview {
    /// Queries the cluster.
    pub(crate) async fn read(client: &Client) -> Result<Overview, CallError> {
        let (status, others) = tokio::join!(client.describe_encryption(), encryption_notices(client));
        let status = status?;
        let mut notices = Vec::from_iter(marked_notice(&status));
        notices.extend(status.notices.iter().cloned());
        match others {
            Ok(others) => notices.extend(others.into_iter().map(|notice| notice.text)),
            Err(error) => notices.push(format!("cannot check the encryption of jobs and lease tables: {error}")),
        }
        Ok(Overview { status, notices })
    }

    /// Whether encryption is enabled, or any stream is encrypted.
    pub(crate) fn is_used(&self) -> bool {
        self.status.mode != EncryptionMode::Off || self.status.encrypted_streams > 0
    }

    /// The mode and the number of encrypted streams.
    pub(crate) fn summary(&self) -> String {
        let EncryptionStatus { mode, encrypted_streams, plain_streams, starting_streams, marked_streams, .. } =
            &self.status;
        let mode = match mode {
            EncryptionMode::Off => "disabled",
            EncryptionMode::Marked => "enabled for streams that name a key",
            EncryptionMode::All => "enabled for all streams",
        };
        let all = (encrypted_streams + plain_streams) as usize + starting_streams.len() + marked_streams.len();
        let starting =
            if starting_streams.is_empty() { String::new() } else { format!(", {} starting", starting_streams.len()) };
        format!("{mode}; {encrypted_streams} of {all} streams encrypted{starting}")
    }

    /// The mode, and the number of streams in each state.
    pub(crate) fn object(&self) -> Value {
        json!({
            "mode": self.status.mode.as_str(),
            "encrypted_streams": self.status.encrypted_streams,
            "starting_streams": self.status.starting_streams.len(),
            "marked_streams": self.status.marked_streams.len(),
            "plain_streams": self.status.plain_streams,
        })
    }
}

fn marked_notice(status: &EncryptionStatus) -> Option<String> {
    let subject = match &status.marked_streams[..] {
        [] => return None,
        [one] => format!("stream `{one}` is"),
        several => format!("the streams {} are", some_of(several)),
    };
    Some(format!("{subject} {}: see `thalweg admin encryption enable --help`", EncryptionState::MarkedOnly))
}

//! Why a node did not start.

use std::io;

use thalweg_egress::{HostRuleError, Refused};
use thalweg_encryption::KeyFileError;
use thalweg_tls::UnusableFiles;

use crate::SealingError;

/// Why a node did not start, and what to do about it.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The node cannot listen on an address.
    #[error("cannot listen on {address} (`{setting}`): {error}{}", remedy(error))]
    Listen {
        /// The address.
        address: String,
        /// The setting that names it.
        setting: &'static str,
        /// The error of the operating system.
        error: io::Error,
    },
    /// The data directory belongs to another node, or lost its log.
    #[error("{0}")]
    Identity(io::Error),
    /// The log or record store did not open.
    #[error("cannot open the data in {dir}: {reason}")]
    Storage {
        /// The data directory.
        dir: String,
        /// What is wrong.
        reason: String,
    },
    /// The disk is too small for the sizes of the log.
    #[error(
        "the disk that holds {dir} is too small to accept records: its size is {total_bytes} bytes, but \
         `reserve_bytes` {reserve_bytes} and `segment_bytes` {segment_bytes} require more than {needed_bytes}. Lower \
         these settings, or use a larger disk"
    )]
    Sizes {
        /// The setting of this name.
        reserve_bytes: u64,
        /// The setting of this name.
        segment_bytes: u64,
        /// Bytes that the log leaves free, and a segment.
        needed_bytes: u64,
        /// The data directory.
        dir: String,
        /// Bytes of its disk.
        total_bytes: u64,
    },
    /// A setting about issuers of tokens cannot be used.
    #[error("`{setting}`: {why}")]
    Oidc {
        /// The name of the setting.
        setting: &'static str,
        /// What is wrong.
        why: String,
    },
    /// The token for metrics cannot be read.
    #[error("`metrics_token_file` {path}: {why}")]
    MetricsToken {
        /// The file.
        path: String,
        /// What is wrong.
        why: String,
    },
    /// The access key for the cluster cannot be read.
    #[error("`access_key_file` {path}: {why}")]
    AccessKey {
        /// The file.
        path: String,
        /// What is wrong.
        why: String,
    },
    /// The keys that encrypt records cannot be read.
    #[error("`encryption_key_file` {path}: {why}")]
    EncryptionKeys {
        /// The file.
        path: String,
        /// What is wrong.
        why: KeyFileError,
    },
    /// The secrets in the data directory cannot be sealed or opened.
    #[error(transparent)]
    Sealing(#[from] SealingError),
    /// A host that the nodes may call is malformed.
    #[error("`outgoing_hosts`: {0}")]
    OutgoingHosts(#[from] HostRuleError),
    /// The address of the proxy is malformed.
    #[error("`outgoing_proxy`: {0}")]
    OutgoingProxy(Refused),
    /// A host that is called without the proxy is malformed.
    #[error("`outgoing_no_proxy`: {0}")]
    OutgoingNoProxy(HostRuleError),
    /// A file for TLS cannot be used.
    #[error(transparent)]
    Tls(#[from] UnusableFiles),
}

/// What to do about an address that cannot be listened on.
fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => {
            "; is another node running there? Choose another port, or use port 0 to pick a free one"
        }
        io::ErrorKind::AddrNotAvailable => "; this machine does not have that address",
        _ => "",
    }
}

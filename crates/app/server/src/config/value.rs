//! How the value of a setting is written: in the file, in a variable, after a flag, on the reference page.

use std::path::PathBuf;
use std::time::Duration;

use thalweg_access::Auth;
use thalweg_aws_api::{AccountLimits, Regions};
use thalweg_console::ConsoleMode;
use thalweg_input::duration;
use thalweg_kafka::FetchCompression;
use toml::Value;

use crate::{NodeIdSetting, ShardMetrics, TlsSettings};

/// A type that a setting may have.
pub(super) trait SettingValue {
    /// Stands for the value in help texts.
    const PLACEHOLDER: &'static str;
    /// What the text of a variable or flag is read as.
    const READ_AS: ReadAs = ReadAs::Text;
    /// The keys of a setting that is a table. Empty for a single value.
    const KEYS: &'static [TableKey] = &[];

    /// The value as an operator writes it; `None` for a value that stands for "not set".
    fn written(&self) -> Option<String>;
}

/// A key of a setting that is a table.
pub(super) struct TableKey {
    pub(super) key: &'static str,
    pub(super) about: &'static str,
    pub(super) placeholder: &'static str,
}

/// What the text of a variable or flag is read as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadAs {
    /// Text, also when it consists of digits.
    Text,
    /// A number or a truth value.
    Literal,
    /// Texts with commas between them.
    List,
}

impl ReadAs {
    /// The value that `text` stands for.
    pub(super) fn read(self, text: &str) -> Value {
        let text = text.trim();
        match self {
            ReadAs::Literal => {
                let number = || text.parse::<i64>().map(Value::from).ok();
                text.parse::<bool>().map(Value::from).ok().or_else(number).unwrap_or_else(|| unquoted(text).into())
            }
            ReadAs::Text => unquoted(text).into(),
            ReadAs::List => {
                // A list may stand in brackets, and so may the host of an address.
                let inner = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
                let items = inner.filter(|inner| !inner.contains(['[', ']'])).unwrap_or(text).split(',').map(str::trim);
                Value::Array(items.filter(|item| !item.is_empty()).map(|item| unquoted(item).into()).collect())
            }
        }
    }
}

/// A text without the quotes in which it may stand.
fn unquoted(text: &str) -> &str {
    text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(text)
}

/// `None` for an empty text, which means that the setting is not set.
fn given(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

impl SettingValue for NodeIdSetting {
    const PLACEHOLDER: &'static str = "N";

    fn written(&self) -> Option<String> {
        (*self != NodeIdSetting::Missing).then(|| self.to_string())
    }
}

impl SettingValue for PathBuf {
    const PLACEHOLDER: &'static str = "DIR";

    fn written(&self) -> Option<String> {
        given(&self.to_string_lossy())
    }
}

impl SettingValue for Option<PathBuf> {
    const PLACEHOLDER: &'static str = "FILE";

    fn written(&self) -> Option<String> {
        self.as_ref().and_then(|path| given(&path.to_string_lossy()))
    }
}

impl SettingValue for String {
    const PLACEHOLDER: &'static str = "TEXT";

    fn written(&self) -> Option<String> {
        given(self)
    }
}

impl SettingValue for Option<String> {
    const PLACEHOLDER: &'static str = "TEXT";

    fn written(&self) -> Option<String> {
        self.clone()
    }
}

impl SettingValue for Vec<String> {
    const PLACEHOLDER: &'static str = "TEXT,...";
    const READ_AS: ReadAs = ReadAs::List;

    fn written(&self) -> Option<String> {
        given(&self.join(","))
    }
}

impl SettingValue for bool {
    const PLACEHOLDER: &'static str = "true|false";
    const READ_AS: ReadAs = ReadAs::Literal;

    fn written(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl SettingValue for usize {
    const PLACEHOLDER: &'static str = "N";
    const READ_AS: ReadAs = ReadAs::Literal;

    fn written(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl SettingValue for Duration {
    const PLACEHOLDER: &'static str = "DURATION";

    fn written(&self) -> Option<String> {
        Some(duration::format(*self))
    }
}

/// Sizes in bytes.
impl SettingValue for u64 {
    const PLACEHOLDER: &'static str = "SIZE";

    fn written(&self) -> Option<String> {
        const MIB: u64 = 1024 * 1024;
        Some(if self.is_multiple_of(MIB) { format!("{}MiB", self / MIB) } else { self.to_string() })
    }
}

impl SettingValue for Option<u64> {
    const PLACEHOLDER: &'static str = u64::PLACEHOLDER;

    fn written(&self) -> Option<String> {
        self.and_then(|bytes| bytes.written())
    }
}

impl SettingValue for Auth {
    const PLACEHOLDER: &'static str = "off|optional|required";

    fn written(&self) -> Option<String> {
        word(self)
    }
}

impl SettingValue for ConsoleMode {
    const PLACEHOLDER: &'static str = "off|read|full";

    fn written(&self) -> Option<String> {
        word(self)
    }
}

impl SettingValue for FetchCompression {
    const PLACEHOLDER: &'static str = "auto|always|none|gzip|lz4|zstd";

    fn written(&self) -> Option<String> {
        word(self)
    }
}

impl SettingValue for Regions {
    const PLACEHOLDER: &'static str = "shared|separate";

    fn written(&self) -> Option<String> {
        word(self)
    }
}

impl SettingValue for ShardMetrics {
    const PLACEHOLDER: &'static str = "all|monitored";

    fn written(&self) -> Option<String> {
        word(self)
    }
}

impl SettingValue for AccountLimits {
    const PLACEHOLDER: &'static str = "unlimited|kinesis";

    fn written(&self) -> Option<String> {
        word(self)
    }
}

/// The word of an enum, as serde spells it.
fn word(value: &impl serde::Serialize) -> Option<String> {
    Value::try_from(value).ok()?.as_str().map(str::to_owned)
}

impl SettingValue for Option<TlsSettings> {
    const PLACEHOLDER: &'static str = "FILE";
    const KEYS: &'static [TableKey] = &[
        TableKey {
            key: "certificate",
            about: "PEM file with this node's TLS certificate, followed by its chain. If set, the public port also \
                    accepts TLS connections.",
            placeholder: "FILE",
        },
        TableKey { key: "key", about: "PEM file with the private key for `tls.certificate`.", placeholder: "FILE" },
        TableKey {
            key: "authority",
            about: "PEM file with the certificate authorities that sign this cluster's node certificates. If set, \
                    nodes connect to each other with mutual TLS, and accept only nodes that present such a \
                    certificate.",
            placeholder: "FILE",
        },
        TableKey {
            key: "nodes",
            about: "Whether connections between nodes must use TLS. The default is `required`. Use `optional` to also \
                    allow unencrypted connections while you migrate a running cluster to TLS.",
            placeholder: "optional|required",
        },
        TableKey {
            key: "clients",
            about: "Which clients the public port accepts. `optional` accepts clients with or without TLS. `required` \
                    accepts only TLS clients. `certificate` also requires a client certificate signed by \
                    `tls.authority`. If it is not set, the node applies the same requirement as the other nodes.",
            placeholder: "optional|required|certificate",
        },
        TableKey {
            key: "node_name",
            about: "The DNS name that every node certificate must contain. Nodes use it to distinguish other nodes \
                    from clients, so client certificates must not contain this name. The default is `thalweg-node`.",
            placeholder: "NAME",
        },
    ];

    fn written(&self) -> Option<String> {
        None
    }
}

//! The output of `thalweg admin encryption`: each key, where it is missing, and which streams need it.

use serde_json::{Value, json};
use thalweg_client::internal::ClusterView;
use thalweg_client::{CallError, Client, EncryptionMode, KeyStatus, NodeId, Reason, StreamDescription};
use thalweg_types::{KeyName, visible};

use super::overview::Overview;
use super::some_of;
use crate::cli::Format;
use crate::commands::stream::encryption;
use crate::output::{Listing, print_facts, print_text};

/// Everything that the commands print.
pub(super) struct Report {
    overview: Overview,
    /// The streams that name a key or need one.
    streams: Vec<StreamDescription>,
    problems: Vec<String>,
}

impl Report {
    pub(super) async fn read(client: &Client) -> Result<Report, CallError> {
        let mut overview = Overview::read(client).await?;
        if !overview.status.silent_nodes.is_empty() {
            let nodes = some_of(&overview.status.silent_nodes);
            overview.notices.push(format!("these nodes have not reported their keys: {nodes}"));
        }
        let mut streams = match client.streams().list().await {
            Err(error) if error.reason() == Some(Reason::PermissionDenied) => Vec::new(),
            streams => streams?,
        };
        streams.retain(|stream| stream.encryption.description().is_some());
        let problems = ClusterView::read(client).await?.key_problems();
        Ok(Report { overview, streams, problems })
    }

    /// Whether all nodes can use all keys that streams need. A node may report its keys before the resulting problem.
    pub(super) fn is_ok(&self) -> bool {
        let is_missing = |key: &KeyStatus| !key.missing_on.is_empty() && !key.streams.is_empty();
        self.problems.is_empty() && !self.overview.status.keys.iter().any(is_missing)
    }

    pub(super) fn is_in_a_file(&self, name: &KeyName) -> bool {
        self.overview.status.keys.iter().any(|key| key.key.name == *name && !key.present_on.is_empty())
    }

    pub(super) fn print(&self, format: Format) -> std::io::Result<()> {
        let Overview { status, notices } = &self.overview;
        let object = json!({
            "ok": self.is_ok(),
            "mode": status.mode.as_str(),
            "keys": status.keys.iter().map(|key| key_object(key, status.mode)).collect::<Value>(),
            "streams": self.streams.iter().map(stream_object).collect::<Value>(),
            "silent_nodes": node_ids(&status.silent_nodes),
            "problems": self.problems,
            "notices": notices,
        });
        let mut facts = vec![("encryption", self.overview.summary())];
        if status.keys.is_empty() {
            facts.push(("keys", "none; see `thalweg admin encryption enable --help`".to_owned()));
        }
        facts.extend(notices.iter().map(|notice| ("notice", visible(notice).to_string())));
        facts.extend(self.problems.iter().map(|problem| ("problem", visible(problem).to_string())));
        print_facts(format, &facts, &object)?;
        if format == Format::Json {
            return Ok(());
        }
        let keys = status.keys.iter().map(|key| key_cells(key, status.mode));
        print_table(&["KEY", "FINGERPRINT", "CURRENT", "MISSING ON", "NEEDED BY", "REMOVABLE"], keys.collect())?;
        let cells = |stream: &StreamDescription| Some(vec![stream.name.to_string(), stream.encryption.description()?]);
        print_table(&["STREAM", "ENCRYPTION"], self.streams.iter().filter_map(cells).collect())
    }
}

fn print_table(header: &[&str], rows: Vec<Vec<String>>) -> std::io::Result<()> {
    if rows.is_empty() {
        return Ok(());
    }
    let mut listing = Listing::new(header);
    rows.into_iter().for_each(|cells| listing.push(cells, Value::Null));
    print_text("\n")?;
    listing.print(Format::Table)
}

/// Whether this cluster works without the key. New streams need the current default key, and backups may need any key.
fn is_removable(key: &KeyStatus, mode: EncryptionMode) -> bool {
    let is_default = key.is_current && key.key.name.as_str() == KeyName::DEFAULT && mode != EncryptionMode::Off;
    key.streams.is_empty() && !is_default
}

fn key_cells(key: &KeyStatus, mode: EncryptionMode) -> Vec<String> {
    let source = match (key.key.fingerprint, &key.kms) {
        (Some(fingerprint), _) => fingerprint.to_string(),
        (None, Some(kms)) => format!("AWS KMS {} through {}", visible(&kms.key_id), kms.connection),
        (None, None) => "AWS KMS".to_owned(),
    };
    vec![
        key.key.name.to_string(),
        source,
        if key.is_current { "yes" } else { "no" }.to_owned(),
        match &key.missing_on[..] {
            [] => String::new(),
            [node] => format!("node {node}"),
            nodes => format!("nodes {}", some_of(nodes)),
        },
        some_of(&key.streams),
        if is_removable(key, mode) { "if no backup needs it" } else { "no" }.to_owned(),
    ]
}

fn key_object(key: &KeyStatus, mode: EncryptionMode) -> Value {
    json!({
        "name": key.key.name.as_str(),
        "source": if key.key.fingerprint.is_some() { "file" } else { "kms" },
        "fingerprint": key.key.fingerprint,
        "connection": key.kms.as_ref().map(|kms| &kms.connection),
        "key_id": key.kms.as_ref().map(|kms| &kms.key_id),
        "current": key.is_current,
        "present_on": node_ids(&key.present_on),
        "missing_on": node_ids(&key.missing_on),
        "streams": key.streams.iter().map(ToString::to_string).collect::<Value>(),
        "removable": is_removable(key, mode),
    })
}

fn stream_object(stream: &StreamDescription) -> Value {
    let mut object = encryption::object(&stream.encryption);
    object["name"] = stream.name.to_string().into();
    object
}

fn node_ids(nodes: &[NodeId]) -> Value {
    nodes.iter().map(|node| node.0).collect()
}

//! The calls of the REST catalog for one table.
//!
//! Holds: all calls go to the host of the table's address, whatever the catalog's configuration says.

mod session;

use std::sync::Arc;

use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use thalweg_egress::{Outgoing, Reply};
use thalweg_sink::{Login, SinkError, compute};

use crate::metadata::{MAIN, METADATA_BYTES_MAX, Metadata};
use crate::{Address, Result, failed};
use session::Session;

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.').remove(b'~');

pub(crate) struct Catalog {
    pub(crate) address: Address,
    warehouse: String,
    session: Session,
    paths: Mutex<Option<Arc<Paths>>>,
}

/// What follows from `/v1/config`.
struct Paths {
    namespaces: String,
    tables: String,
    table: String,
}

/// The content of a commit.
#[derive(Default)]
pub(crate) struct Change {
    pub(crate) requirements: Vec<Value>,
    pub(crate) updates: Vec<Value>,
}

/// Why a commit is not known to be in the table.
pub(crate) enum CommitError {
    /// Not applied.
    Refused(SinkError),
    /// Perhaps applied. That includes a conflict, because a proxy may have sent the request twice.
    InDoubt(SinkError),
}

impl Change {
    /// A commit that fails if the table's current snapshot has changed.
    pub(crate) fn at_head(table: &Metadata, updates: Vec<Value>) -> Change {
        let head = table.head().map(|head| head.snapshot_id);
        Change {
            requirements: vec![json!({"type": "assert-ref-snapshot-id", "ref": MAIN, "snapshot-id": head})],
            updates,
        }
    }
}

impl Catalog {
    pub(crate) fn new(address: Address, login: Option<Login>, warehouse: &str, outgoing: &Outgoing) -> Result<Catalog> {
        let session = Session::new(address.url(), login, outgoing)?;
        Ok(Catalog { address, warehouse: warehouse.to_owned(), session, paths: Mutex::default() })
    }

    /// `None` if the table does not exist.
    pub(crate) async fn load(&self) -> Result<Option<Arc<Metadata>>> {
        let reply = self.session.call(&self.paths().await?.table, None).await?;
        if reply.status != 200 {
            // The warehouse may have another prefix by now.
            *self.paths.lock() = None;
        }
        match reply.status {
            200 => metadata(reply).await.map(Some),
            404 => Ok(None),
            _ => Err(self.refusal("load", &reply)),
        }
    }

    /// Creates the table and its namespaces, unless they exist.
    pub(crate) async fn create(&self, mut request: Value) -> Result<()> {
        let paths = self.paths().await?;
        request["name"] = json!(self.address.name);
        let mut reply = self.session.call(&paths.tables, Some(&request)).await?;
        if reply.status == 404 {
            let levels = &self.address.namespace;
            for depth in 1..=levels.len() {
                let namespace = json!({"namespace": levels[..depth], "properties": {}});
                let made = self.session.call(&paths.namespaces, Some(&namespace)).await?;
                // An outer namespace may exist although this client has no right to create it.
                if depth == levels.len() && !matches!(made.status, 200..300 | 409) {
                    return Err(self.refusal("create the namespace of", &made));
                }
            }
            reply = self.session.call(&paths.tables, Some(&request)).await?;
        }
        if matches!(reply.status, 200..300 | 409) { Ok(()) } else { Err(self.refusal("create", &reply)) }
    }

    /// Changes the table if it is still the one of `base`, and returns it as it is then.
    pub(crate) async fn commit(
        &self,
        base: &Metadata,
        mut change: Change,
    ) -> std::result::Result<Arc<Metadata>, CommitError> {
        change.requirements.push(json!({"type": "assert-table-uuid", "uuid": base.table_uuid}));
        let identifier = json!({"namespace": self.address.namespace, "name": self.address.name});
        let body = json!({"identifier": identifier, "requirements": change.requirements, "updates": change.updates});
        let paths = self.paths().await.map_err(CommitError::Refused)?;
        let reply = self.session.call(&paths.table, Some(&body)).await.map_err(CommitError::InDoubt)?;
        match reply.status {
            200 => metadata(reply).await.map_err(CommitError::InDoubt),
            400 | 401 | 403 | 405 | 406 | 413 | 422 => Err(CommitError::Refused(self.refusal("commit to", &reply))),
            _ => Err(CommitError::InDoubt(self.refusal("commit to", &reply))),
        }
    }

    async fn paths(&self) -> Result<Arc<Paths>> {
        let known = self.paths.lock().clone();
        if let Some(paths) = known {
            return Ok(paths);
        }
        let path = match self.warehouse.as_str() {
            "" => "v1/config".to_owned(),
            warehouse => format!("v1/config?warehouse={}", escaped(warehouse)),
        };
        let reply = self.session.call(&path, None).await?;
        let config = match (reply.status, serde_json::from_slice::<Value>(&reply.body)) {
            (200, Ok(config)) => config,
            (401 | 403 | 500.., _) => return Err(self.refusal("find", &reply)),
            _ => {
                return Err(failed(format!(
                    "{}: check the path of the catalog, and `warehouse`",
                    self.refusal("find", &reply)
                )));
            }
        };
        let paths = Arc::new(Paths::new(&config, &self.address));
        *self.paths.lock() = Some(paths.clone());
        Ok(paths)
    }

    fn refusal(&self, action: &str, reply: &Reply) -> SinkError {
        let body: Value = serde_json::from_slice(&reply.body).unwrap_or_default();
        let message = body["error"]["message"].as_str().map_or_else(|| reply.shown(), |message| reply.quote(message));
        let remedy = match reply.status {
            401 => ": give the delivery a connection with a valid token, or with a client ID and secret",
            403 => ": grant this privilege in the catalog",
            _ => "",
        };
        let table = self.address.table();
        failed(format!(
            "cannot {action} the table `{table}`: the catalog returned status {}: {message}{remedy}",
            reply.status
        ))
    }
}

impl Paths {
    /// The catalog has escaped its prefix and its separator.
    fn new(config: &Value, address: &Address) -> Paths {
        let setting = |name: &str| config["overrides"][name].as_str().or(config["defaults"][name].as_str());
        let namespaces = match setting("prefix").unwrap_or_default().trim_matches('/') {
            "" => "v1/namespaces".to_owned(),
            prefix => format!("v1/{prefix}/namespaces"),
        };
        let levels: Vec<String> = address.namespace.iter().map(|level| escaped(level)).collect();
        let tables = format!("{namespaces}/{}/tables", levels.join(setting("namespace-separator").unwrap_or("%1F")));
        Paths { table: format!("{tables}/{}", escaped(&address.name)), namespaces, tables }
    }
}

async fn metadata(reply: Reply) -> Result<Arc<Metadata>> {
    if reply.is_cut {
        return Err(failed(format!(
            "the table's metadata exceeds {} MiB: expire its snapshots with another engine, such as Spark or Trino",
            METADATA_BYTES_MAX >> 20
        )));
    }
    compute(move || Metadata::of_reply(&reply.body).map(Arc::new)).await
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

//! A seed's table in PostgreSQL and its Iceberg table: their addresses for the nodes, and readers of their rows that
//! share no code with the deliveries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use apache_avro::types::Value as Avro;
use axum::body::Bytes;
use parking_lot::Mutex;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, UnixStream};
use tokio::process::Command;

use super::ledger::{self, RecordId};
use super::outside::Outside;
use super::servers::{self, CATALOG_SOCKET, POSTGRES_SOCKET, POSTGRES_USER};
use crate::net;

const POSTGRES_PORT: u16 = 5432;
const CATALOG_PORT: u16 = 8181;
/// The status of an entry of a manifest whose file has left the table.
const DELETED: Avro = Avro::Int(2);

/// The address of PostgreSQL in a seed's network.
pub(super) fn postgres_url() -> String {
    format!("postgres://{}:{POSTGRES_PORT}", net::address(net::CLIENTS))
}

/// The address of the catalog in a seed's network.
pub(super) fn catalog_url() -> String {
    format!("http://{}:{CATALOG_PORT}", net::address(net::CLIENTS))
}

/// The two tables of a seed. Both are named `payments`.
#[derive(Debug)]
pub(super) struct Tables {
    servers: PathBuf,
    /// The seed's database, and its namespace in the catalog.
    pub(super) database: String,
    outside: Arc<Outside>,
    /// The rows of each manifest that was read. Manifests never change.
    manifests: Mutex<BTreeMap<String, Vec<RecordId>>>,
}

impl Tables {
    /// Makes the servers reachable in this network, and creates the table in PostgreSQL.
    pub(super) async fn connect(servers: &Path, seed: u64, outside: Arc<Outside>) -> anyhow::Result<Tables> {
        for (port, socket) in [(POSTGRES_PORT, POSTGRES_SOCKET), (CATALOG_PORT, CATALOG_SOCKET)] {
            let listener = TcpListener::bind((net::address(net::CLIENTS), port)).await?;
            tokio::spawn(servers::relay(listener, servers.join(socket)));
        }
        let database = format!("seed{seed}");
        let tables = Tables { servers: servers.to_owned(), database, outside, manifests: Mutex::default() };
        tables.sql("postgres", &format!("CREATE DATABASE {}", tables.database)).await?;
        // It has no key, so that a repeated record is a second row.
        tables.sql(&tables.database, "CREATE TABLE payments (id bigint, tag text)").await?;
        Ok(tables)
    }

    async fn sql(&self, database: &str, statement: &str) -> anyhow::Result<Vec<u8>> {
        let mut psql = Command::new(servers::postgres_program("psql")?);
        psql.args(["-XAt", "--port=5432", "-U", POSTGRES_USER, "-d", database, "-c", statement, "-h"]);
        let output = psql.arg(&self.servers).output().await?;
        ensure!(output.status.success(), "`{statement}`: {}", String::from_utf8_lossy(&output.stderr));
        Ok(output.stdout)
    }

    pub(super) async fn postgres_rows(&self) -> anyhow::Result<Vec<RecordId>> {
        Ok(ledger::ids_in(&self.sql(&self.database, "SELECT tag FROM payments").await?))
    }

    /// The rows of the current snapshot; none while the delivery has not created the table.
    pub(super) async fn iceberg_rows(&self) -> anyhow::Result<Vec<RecordId>> {
        let mut catalog = UnixStream::connect(self.servers.join(CATALOG_SOCKET)).await?;
        let request = format!("GET /v1/namespaces/{}/tables/payments HTTP/1.0\r\n\r\n", self.database);
        catalog.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        catalog.read_to_string(&mut answer).await?;
        let (_, body) = answer.split_once("\r\n\r\n").context("the catalog's answer has no body")?;
        let table: Value = serde_json::from_str(body).with_context(|| format!("the catalog answers {answer}"))?;
        let metadata = &table["metadata"];
        let mut snapshots = metadata["snapshots"].as_array().into_iter().flatten();
        let Some(current) = snapshots.find(|snapshot| snapshot["snapshot-id"] == metadata["current-snapshot-id"])
        else {
            return Ok(Vec::new());
        };
        let mut rows = Vec::new();
        let mut known = self.manifests.lock();
        for manifest in self.avro(current["manifest-list"].as_str().context("a snapshot has no manifest list")?)? {
            let path = text(&manifest, "manifest_path")?;
            if !known.contains_key(path) {
                known.insert(path.to_owned(), self.manifest_rows(path)?);
            }
            rows.extend(&known[path]);
        }
        Ok(rows)
    }

    fn manifest_rows(&self, path: &str) -> anyhow::Result<Vec<RecordId>> {
        let mut rows = Vec::new();
        for entry in self.avro(path)? {
            if *field(&entry, "status")? == DELETED {
                continue;
            }
            let file = SerializedFileReader::new(self.file(text(field(&entry, "data_file")?, "file_path")?)?)?;
            for row in file.get_row_iter(None)? {
                rows.extend(ledger::ids_in(row?.to_string().as_bytes()));
            }
        }
        Ok(rows)
    }

    fn avro(&self, url: &str) -> anyhow::Result<Vec<Avro>> {
        let content = self.file(url)?;
        Ok(apache_avro::Reader::new(&content[..])?.collect::<Result<_, _>>()?)
    }

    fn file(&self, url: &str) -> anyhow::Result<Bytes> {
        let content = self.outside.get(url.trim_start_matches("s3://"));
        content.with_context(|| format!("the Iceberg table names {url}, which does not exist"))
    }
}

fn field<'a>(record: &'a Avro, name: &str) -> anyhow::Result<&'a Avro> {
    let Avro::Record(fields) = record else { anyhow::bail!("{record:?} is not an Avro record") };
    let found = fields.iter().find(|(known, _)| known == name);
    found.map(|(_, value)| value).with_context(|| format!("an Iceberg manifest lacks the field `{name}`"))
}

fn text<'a>(record: &'a Avro, name: &str) -> anyhow::Result<&'a str> {
    match field(record, name)? {
        Avro::String(text) => Ok(text),
        other => anyhow::bail!("the field `{name}` of an Iceberg manifest is {other:?}, not a string"),
    }
}

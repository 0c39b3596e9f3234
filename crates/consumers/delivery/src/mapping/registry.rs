//! Fetches schemas by id from a registry with Confluent's API.
//!
//! Holds: a record is refused only if the registry states that its schema, or one that it references, does not exist,
//! or if the schema is unusable. Every other failure delays the delivery. Only usable schemas are cached.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use base64_simd::STANDARD;
use bytes::Bytes;
use parking_lot::Mutex;
use serde_json::Value;
use thalweg_catalog::Place;
use thalweg_egress::{CallLimits, Caller, Outgoing, Reply, Request, SentSecrets};
use thalweg_mapping::{SCHEMA_BYTES_MAX, Schema, SchemaFetch};
use thalweg_sink::compute;
use thalweg_types::secrets::masked_address;

use crate::error::TargetError;

const CALL_LIMITS: CallLimits = CallLimits { timeout: Duration::from_secs(10), reply_bytes: SCHEMA_BYTES_MAX };
/// The cache of one delivery keeps the most recently used schemas within both limits, and always the last one.
const CACHED_SCHEMAS_MAX: usize = 256;
const CACHED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The registry's error code for an unknown id. A status of 404 alone may come from a proxy or from a wrong path.
const SCHEMA_NOT_FOUND: u64 = 40403;
/// Its codes for an unknown subject and an unknown version.
const REFERENCE_NOT_FOUND: [u64; 2] = [40401, 40402];

/// A schema, or the reason for refusing the records that name it.
type Fetched = Result<Arc<Schema>, String>;

/// The client of one registry.
pub(crate) struct Registry {
    pub(super) connection: Arc<Place>,
    caller: Caller,
    authorization: Option<String>,
    /// The most recently used first.
    cache: Mutex<VecDeque<(u32, Arc<Schema>)>>,
}

impl Registry {
    /// Checks the connection, without I/O.
    pub(super) fn new(connection: Arc<Place>, outgoing: &Outgoing) -> Result<Registry, TargetError> {
        let name = &connection.name;
        if connection.role.is_some() || connection.profile.is_some() {
            return Err(TargetError::OnlyForStorage(name.clone()));
        }
        let url = connection.endpoint.as_deref().unwrap_or_default().trim_end_matches('/');
        if !url.to_ascii_lowercase().starts_with("http") {
            return Err(TargetError::Service(format!(
                "the connection `{name}` has no HTTP address for the schema registry: set one with \
                 `thalweg connection change {name} --url https://HOST`"
            )));
        }
        let user = connection.key_id.as_deref();
        let secret = connection.secret.as_ref().map(|secret| secret.reveal());
        let authorization = secret.map(|secret| match user {
            Some(user) => format!("Basic {}", STANDARD.encode_to_string(format!("{user}:{secret}"))),
            None => format!("Bearer {secret}"),
        });
        let caller = Caller::new(outgoing, url.to_owned(), CALL_LIMITS, SentSecrets::new(url, user, secret))?;
        Ok(Registry { connection, caller, authorization, cache: Mutex::default() })
    }

    /// The schema with this id, including the schemas that it refers to.
    pub(crate) async fn schema(&self, id: u32) -> Result<Fetched, TargetError> {
        let cached = self.cache.lock().iter().find(|(known, _)| *known == id).map(|(_, schema)| schema.clone());
        let fetched = match cached {
            Some(schema) => Ok(schema),
            None => self.fetch(id).await.map_err(|cause| {
                let name = &self.connection.name;
                TargetError::Service(format!(
                    "records are waiting for schema {id}: {cause}. Check the registry and the connection `{name}`"
                ))
            })?,
        };
        Ok(fetched.inspect(|schema| self.remember(id, schema.clone())))
    }

    fn remember(&self, id: u32, schema: Arc<Schema>) {
        let mut cache = self.cache.lock();
        let mut bytes = schema.bytes();
        cache.retain(|(known, _)| *known != id);
        cache.truncate(CACHED_SCHEMAS_MAX - 1);
        cache.retain(|(_, schema)| {
            bytes += schema.bytes();
            bytes <= CACHED_BYTES_MAX
        });
        cache.push_front((id, schema));
    }

    async fn fetch(&self, id: u32) -> Result<Fetched, String> {
        let url = masked_address(self.connection.endpoint.as_deref().unwrap_or_default());
        let subject = format!("the schema registry at {url}");
        let unknown = || Ok(Err(format!("the schema registry has no schema with id {id}")));
        // A registry responds to such an id as it does to a wrong path.
        if i32::try_from(id).is_err() {
            return unknown();
        }
        let mut fetch = SchemaFetch::new(id);
        while let Some(path) = fetch.next_path() {
            let request = Request::new("application/json", Bytes::new())
                .header("Accept", "application/vnd.schemaregistry.v1+json, application/json")
                .optional_header("Authorization", self.authorization.as_deref());
            let reply = self.caller.get(path.trim_start_matches('/'), request).await;
            let reply = reply.map_err(|error| error.told_of(&subject))?;
            match not_found_code(&reply) {
                Some(SCHEMA_NOT_FOUND) => return unknown(),
                Some(code) if REFERENCE_NOT_FOUND.contains(&code) => {
                    return Ok(Err(format!("schema {id} references a schema that the registry does not have: {path}")));
                }
                _ => {}
            }
            if reply.status != 200 {
                return Err(reply.told_of(&subject));
            }
            if reply.is_cut {
                let reason = format!("the response of {subject} exceeds the maximum of {SCHEMA_BYTES_MAX} bytes");
                let is_schema = reply.body.trim_ascii_start().starts_with(b"{");
                return if is_schema { Ok(Err(reason)) } else { Err(reason) };
            }
            fetch.accept(&reply.body).map_err(|reason| format!("{subject}: {}", reply.quote(&reason)))?;
        }
        Ok(compute(move || fetch.finish().map(Arc::new)).await)
    }
}

fn not_found_code(reply: &Reply) -> Option<u64> {
    (reply.status == 404).then(|| serde_json::from_slice::<Value>(&reply.body).ok()?["error_code"].as_u64())?
}

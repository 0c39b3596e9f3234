//! Where records go, from the address that a user has written.

use thalweg_catalog::DestinationKind;
use thalweg_egress::{BucketName, StorageApi};
use thalweg_types::trim_invisible;

use super::DefinitionError;

/// Where records go.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Destination {
    /// A bucket, and the template for the beginning of names.
    Bucket {
        /// Its name.
        bucket: BucketName,
        /// The template.
        prefix: String,
    },
    /// The folder that the nodes have for deliveries.
    Folder {
        /// The template for names in it.
        prefix: String,
    },
    /// A service that speaks the protocol of Amazon Data Firehose for HTTP endpoints.
    Endpoint {
        /// Its address.
        url: String,
    },
    /// OpenSearch or Elasticsearch.
    Search {
        /// Its address without the index.
        url: String,
        /// The template for the name of the index.
        index: String,
    },
    /// A table of PostgreSQL.
    Postgres(thalweg_postgres::Address),
    /// A table of Iceberg.
    Iceberg(thalweg_iceberg::Address),
}

impl Destination {
    /// Whether records go to a service or a table, and not into objects.
    pub(crate) fn is_service(&self) -> bool {
        !matches!(self, Destination::Bucket { .. } | Destination::Folder { .. })
    }

    /// The template for the names of objects or indexes.
    pub(crate) fn template(&self) -> &str {
        match self {
            Destination::Bucket { prefix, .. } | Destination::Folder { prefix } => prefix,
            Destination::Search { index, .. } => index,
            Destination::Endpoint { .. } | Destination::Postgres(_) | Destination::Iceberg(_) => "",
        }
    }

    pub(crate) fn parse(given: &str) -> Result<Destination, DefinitionError> {
        let text = trim_invisible(given);
        match DestinationKind::of(text) {
            DestinationKind::Postgres => {
                return thalweg_postgres::Address::parse(text)
                    .map(Destination::Postgres)
                    .map_err(DefinitionError::Table);
            }
            DestinationKind::Iceberg => {
                return thalweg_iceberg::Address::parse(text).map(Destination::Iceberg).map_err(DefinitionError::Table);
            }
            _ => {}
        }
        let unknown = || DefinitionError::Destination(without_secrets(given));
        let (scheme, rest) = text.split_once("://").ok_or_else(unknown)?;
        let scheme = scheme.to_ascii_lowercase();
        if let Some(api) = StorageApi::of_scheme(&scheme) {
            let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            if !is_bucket_name(bucket) {
                return Err(unknown());
            }
            return Ok(Destination::Bucket { bucket: api.bucket(bucket), prefix: prefix.to_owned() });
        }
        match scheme.as_str() {
            "file" => Ok(Destination::Folder { prefix: rest.trim_start_matches('/').to_owned() }),
            "http" | "https" if !rest.is_empty() => Ok(Destination::Endpoint { url: text.to_owned() }),
            _ => {
                let (service, scheme) = scheme.split_once('+').ok_or_else(unknown)?;
                let (host, index) = rest.trim_end_matches('/').rsplit_once('/').ok_or_else(unknown)?;
                let is_known = matches!(service, "opensearch" | "elasticsearch") && matches!(scheme, "http" | "https");
                if !is_known || host.is_empty() || index.is_empty() {
                    return Err(unknown());
                }
                Ok(Destination::Search { url: format!("{scheme}://{host}"), index: index.to_owned() })
            }
        }
    }
}

/// An address without the user, the password and the query, for errors.
fn without_secrets(address: &str) -> String {
    let address = address.split('?').next().unwrap_or_default();
    let (scheme, rest) = address.split_at(address.find("://").map_or(0, |end| end + "://".len()));
    format!("{scheme}{}", rest.rsplit('@').next().unwrap_or_default())
}

pub(crate) fn is_bucket_name(name: &str) -> bool {
    name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_'))
        && name.bytes().any(|b| b != b'.')
}

//! Jobs as a backup keeps them, with the places, functions and schemas that they use. Pure.
//!
//! Holds: no value that is made here has a secret, or an address with a password or a token. An address that
//! has lost those is *masked*, and a job that uses one is not resumed.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use thalweg_types::secrets::{is_masked, masked_address};
use thalweg_types::{PartitionTerm, StorageApi};

use crate::revisions::encoding::{DecodeError, from_bytes, to_bytes};
use crate::{
    Catalog, CatalogOperation, ConsumerGroup, DeliveryShape, DestinationKind, FeatureLevel, Findings, Function, Job,
    JobKind, Place, Stream, TableSchema,
};

/// The members with addresses in the definitions of jobs, and in what they keep of a request to Firehose.
const ADDRESS_MEMBERS: [&str; 4] = ["to", "url", "Url", "ClusterEndpoint"];

/// A delivery, a trigger or a queue without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedJob {
    /// Its consumer group, which contains the job.
    pub group: ConsumerGroup,
    /// Whether it has signed its calls.
    pub had_secret: bool,
}

/// What jobs name in their definitions, without its secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobResource {
    /// Storage or a service.
    Place {
        /// Its settings.
        place: Place,
        /// Whether it had a key or a password.
        had_secret: bool,
    },
    /// A Lambda function.
    Function {
        /// Its settings.
        function: Function,
        /// Whether its runtimes had to show a secret.
        had_secret: bool,
    },
    /// The columns of a table.
    Schema(TableSchema),
}

fn mask(json: &mut Json) {
    let Json::Object(members) = json else { return };
    for (name, value) in members {
        match value {
            Json::String(text) if ADDRESS_MEMBERS.contains(&name.as_str()) => {
                *text = masked_address(text);
            }
            other => mask(other),
        }
    }
}

/// The definition or the note of a job with masked addresses; `None` if they have no secret.
pub fn with_masked_addresses(json: &str) -> Option<String> {
    let given: Json = serde_json::from_str(json).ok()?;
    let mut masked = given.clone();
    mask(&mut masked);
    (masked != given).then(|| masked.to_string())
}

/// The level from which on all nodes understand the stored definition of a delivery, which omits unused options.
pub fn delivery_level(definition: &Json) -> FeatureLevel {
    let has = |field| definition.get(field).is_some();
    let text = |field: &str| definition[field].as_str().unwrap_or_default();
    let is_azure = |field| StorageApi::of_address(text(field)) == Some(StorageApi::Azure);
    let partitions = definition["rows"]["partitions"].as_array().into_iter().flatten();
    let mut transforms = partitions.filter_map(Json::as_str).map(|text| PartitionTerm::of(text).transform);
    let rules = definition["mapping"]["map"].as_array().into_iter().flatten().filter_map(Json::as_str);
    let mut conversions = rules.filter_map(|rule| Some(rule.rsplit_once("::")?.1.trim().to_lowercase()));
    if conversions.any(|name| name.starts_with("ticks")) {
        FeatureLevel::TICKS
    } else if has("mapping")
        || has("writer")
        || transforms.any(|name| !["identity", "day", "hour"].contains(&name.as_str()))
    {
        FeatureLevel::OWNERSHIP
    } else if has("unpack") || is_azure("to") || is_azure("errors") || DestinationKind::of(text("to")).is_table() {
        FeatureLevel::MANAGED_JOBS
    } else {
        FeatureLevel::JOBS
    }
}

impl Job {
    /// The definition as a value. Its rules are those of the crate that does the work.
    pub fn settings(&self) -> Json {
        serde_json::from_str(&self.definition).unwrap_or_default()
    }

    /// The level from which on all nodes run the job as it is defined.
    pub fn feature_level(&self) -> FeatureLevel {
        match self.kind {
            JobKind::Deliver => delivery_level(&self.settings()),
            JobKind::Trigger | JobKind::Queue => FeatureLevel::JOBS,
        }
    }

    /// Whether the job can start at the oldest record of a compacted topic, in a cluster at this level.
    pub fn loads_compacted(&self, level: FeatureLevel) -> bool {
        self.shape(level).is_some_and(DeliveryShape::loads_compacted)
    }

    /// `None` unless the job is a delivery.
    pub fn shape(&self, level: FeatureLevel) -> Option<DeliveryShape> {
        let settings = (self.kind == JobKind::Deliver).then(|| self.settings())?;
        Some(DeliveryShape {
            to: DestinationKind::of(settings["to"].as_str().unwrap_or_default()),
            has_key: settings["rows"]["key"].as_array().is_some_and(|key| !key.is_empty()),
            has_function: settings["function"].is_string(),
            level,
        })
    }

    /// Its own address, if that is masked.
    pub fn masked_address(&self) -> Option<String> {
        let settings = self.settings();
        let mut addresses = ADDRESS_MEMBERS.iter().filter_map(|member| settings[member].as_str());
        addresses.find(|address| is_masked(address)).map(str::to_owned)
    }

    /// Those of the resources that it uses.
    pub fn uses<'r>(&self, resources: &'r [JobResource]) -> impl Iterator<Item = &'r JobResource> + use<'r> {
        let settings = self.settings();
        resources.iter().filter(move |resource| resource.is_named_in(&settings))
    }
}

impl SavedJob {
    /// Encodes a list as JSON.
    pub fn encode_all(jobs: &[SavedJob]) -> Vec<u8> {
        to_bytes(&jobs)
    }

    /// Decodes the result of [`SavedJob::encode_all`].
    pub fn decode_all(bytes: &[u8]) -> Result<Vec<SavedJob>, DecodeError> {
        from_bytes("list of jobs", bytes)
    }

    fn of(group: &ConsumerGroup) -> Option<SavedJob> {
        let job = group.job.as_deref()?;
        // The tags of a queue may have any names.
        let masked = with_masked_addresses(&job.definition).filter(|_| job.kind != JobKind::Queue);
        let definition = masked.unwrap_or_else(|| job.definition.clone());
        let saved = Job {
            definition,
            secret: None,
            flush_until: None,
            is_counted: false,
            findings: Findings::default(),
            ..job.clone()
        };
        let group = ConsumerGroup { job: Some(Arc::new(saved)), ..group.clone() };
        Some(SavedJob { group, had_secret: job.secret.is_some() })
    }
}

impl JobResource {
    /// Encodes a list as JSON.
    pub fn encode_all(resources: &[JobResource]) -> Vec<u8> {
        to_bytes(&resources)
    }

    /// Decodes the result of [`JobResource::encode_all`].
    pub fn decode_all(bytes: &[u8]) -> Result<Vec<JobResource>, DecodeError> {
        from_bytes("list of connections, functions and schemas", bytes)
    }

    /// What messages call it.
    pub fn noun(&self) -> &'static str {
        match self {
            JobResource::Place { .. } => "place",
            JobResource::Function { .. } => "function",
            JobResource::Schema(_) => "schema",
        }
    }

    /// Its name.
    pub fn name(&self) -> &str {
        match self {
            JobResource::Place { place, .. } => &place.name,
            JobResource::Function { function, .. } => &function.name,
            JobResource::Schema(schema) => &schema.name,
        }
    }

    /// Whether a secret was left out.
    pub fn had_secret(&self) -> bool {
        matches!(self, JobResource::Place { had_secret: true, .. } | JobResource::Function { had_secret: true, .. })
    }

    /// Whether an earlier restore has left out a secret that was not set since.
    pub fn lacks_secret(&self) -> bool {
        match self {
            JobResource::Place { place, .. } => place.lacks_secret,
            JobResource::Function { function, .. } => function.lacks_secret,
            JobResource::Schema(_) => false,
        }
    }

    /// Its address, if that is masked.
    pub fn masked_address(&self) -> Option<&str> {
        let address = match self {
            JobResource::Place { place, .. } => place.endpoint.as_deref(),
            JobResource::Function { function, .. } => function.url.as_deref(),
            JobResource::Schema(_) => None,
        };
        address.filter(|address| is_masked(address))
    }

    /// The operation that restores it; `None` if the catalog has one of its name.
    pub fn restored_in(self, catalog: &Catalog) -> Option<CatalogOperation> {
        match self {
            JobResource::Place { mut place, had_secret } if catalog.place(&place.name).is_none() => {
                place.lacks_secret |= had_secret;
                Some(CatalogOperation::PutPlace { place: Box::new(place) })
            }
            JobResource::Function { mut function, had_secret } if catalog.function(&function.name).is_none() => {
                let is_understood = catalog.feature_level() >= FeatureLevel::OWNERSHIP;
                function.lacks_secret = is_understood && (function.lacks_secret || had_secret);
                Some(CatalogOperation::PutFunction { function: Box::new(function) })
            }
            JobResource::Schema(schema) if catalog.schema(&schema.name).is_none() => {
                Some(CatalogOperation::PutSchema { schema: Box::new(schema) })
            }
            _ => None,
        }
    }

    fn is_named_in(&self, settings: &Json) -> bool {
        match self {
            JobResource::Place { place, .. } => JobResource::is_place_used(&place.name, settings),
            _ => settings[self.noun()] == self.name(),
        }
    }

    /// Whether a delivery with these settings uses the place of this name.
    pub fn is_place_used(name: &str, settings: &Json) -> bool {
        let text = |member: &str| settings[member].as_str().unwrap_or_default();
        let is_bucket = |member| StorageApi::of_address(text(member)).is_some();
        let kind = DestinationKind::of(text("to"));
        let of_table = settings["rows"]["storage_place"].as_str().filter(|place| !place.is_empty());
        if kind == DestinationKind::Iceberg && of_table.unwrap_or(Place::DEFAULT) == name {
            return true;
        }
        let is_default_for_errors =
            kind != DestinationKind::Storage && is_bucket("errors") && text("errors_place").is_empty();
        let uses_default = is_default_for_errors
            || kind == DestinationKind::Storage && text("place").is_empty() && (is_bucket("to") || is_bucket("errors"));
        [text("place"), text("errors_place")].contains(&name)
            || settings["mapping"]["registry"] == name
            || uses_default && name == Place::DEFAULT
    }
}

impl Stream {
    /// Its jobs, for a backup.
    pub fn saved_jobs(&self) -> Vec<SavedJob> {
        self.groups.values().filter_map(SavedJob::of).collect()
    }
}

impl Catalog {
    /// All places, functions and schemas, for a backup.
    pub fn job_resources(&self) -> Vec<JobResource> {
        self.resources_with(masked_address)
    }

    pub(crate) fn resources_with(&self, address: fn(&str) -> String) -> Vec<JobResource> {
        let places = self.places().map(|place| JobResource::Place {
            place: Place { endpoint: place.endpoint.as_deref().map(address), secret: None, ..Place::clone(place) },
            had_secret: place.secret.is_some(),
        });
        let functions = self.functions().map(|function| JobResource::Function {
            function: Function { url: function.url.as_deref().map(address), secret: None, ..Function::clone(function) },
            had_secret: function.secret.is_some(),
        });
        let schemas = self.schemas().map(|schema| JobResource::Schema(TableSchema::clone(schema)));
        places.chain(functions).chain(schemas).collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn no_address_in_a_definition_keeps_its_secret(
            scheme in "https?|opensearch\\+https",
            secret in "Z[A-Za-z0-9]{8,20}",
            is_password: bool,
        ) {
            let address = match is_password {
                true => format!("{scheme}://user:{secret}@host/path"),
                false => format!("{scheme}://host/path?token={secret}"),
            };
            let definition = json!({"to": address, "aws": {"request": {"EndpointConfiguration": {"Url": address}}}});
            let masked = with_masked_addresses(&definition.to_string()).unwrap();
            prop_assert!(!masked.contains(&secret) && !is_masked(&address), "{masked}");
            prop_assert!(is_masked(serde_json::from_str::<Json>(&masked).unwrap()["to"].as_str().unwrap()));
        }
    }

    #[test]
    fn prefixes_and_filters_stay_as_they_are() {
        let definition =
            json!({"to": "s3://lake/why?key=b/", "sql_filter": "http://a?key=c", "url": "http://host/***"});
        assert_eq!(with_masked_addresses(&definition.to_string()), None);
    }

    #[test]
    fn a_delivery_needs_the_level_of_its_newest_option() {
        let iceberg = |partitions: &[&str]| json!({"to": "iceberg+http://c/n.t", "rows": {"partitions": partitions}});
        for (definition, level) in [
            (json!({"to": "s3://b"}), 3),
            (json!({"to": "s3://b", "errors": "az://c"}), 4),
            (iceberg(&["Days(at)", "region"]), 4),
            (iceberg(&["bucket(16", " id)"]), 5),
            (json!({"to": "s3://b", "mapping": {}}), 5),
            (json!({"to": "s3://b", "mapping": {"map": ["ticks=ticks::ms"]}}), 5),
            (json!({"to": "s3://b", "mapping": {"map": ["a=b", "at=at::Ticks"]}}), 6),
        ] {
            assert_eq!(delivery_level(&definition), FeatureLevel(level), "{definition}");
        }
    }
}

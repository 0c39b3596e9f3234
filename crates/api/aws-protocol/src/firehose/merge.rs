//! UpdateDestination: what a change gives replaces what was given before, and the rest stays.

use thalweg_types::UnixMillis;
use thalweg_types::secrets::{is_masked, unmasked_address};

use super::description::DESTINATION_ID;
use super::texts::{self, invalid};
use super::{DeliveryStream, Destination, DestinationKind, rules};
use crate::{ApiError, Struct, Value};

/// Members of a change that may give a part of a structure, with the member of the configuration that they change. All
/// others replace the member of the same name.
const PARTS: [(&str, &str); 3] = [
    ("S3BackupUpdate", "S3BackupConfiguration"),
    ("S3Update", "S3Configuration"),
    ("EndpointConfiguration", "EndpointConfiguration"),
];

impl DeliveryStream {
    /// This delivery stream after an UpdateDestination. The constraints of its model hold already.
    pub fn updated(&self, mut request: Struct, now: UnixMillis) -> Result<DeliveryStream, ApiError> {
        let version = request.text("CurrentDeliveryStreamVersionId").unwrap_or_default();
        if version != self.version.to_string() {
            return Err(texts::version_differs(&self.name, self.version, version));
        }
        let id = request.text("DestinationId").unwrap_or_default();
        if id != DESTINATION_ID {
            return Err(texts::destination_unknown(id));
        }
        rules::one_destination(&request, "Update")?;
        if let Some(plain) = request.take_structure("S3DestinationUpdate") {
            request.set(DestinationKind::S3.update(), plain);
        }
        let change = DestinationKind::ALL.iter().find_map(|kind| Some((*kind, request.take_structure(kind.update())?)));
        let (kind, change) = change.ok_or_else(rules::no_destination)?;
        let destination = self.destination.changed(kind, change)?;
        Ok(DeliveryStream { version: self.version + 1, updated_at: Some(now), destination, ..self.clone() })
    }
}

impl Destination {
    fn changed(&self, kind: DestinationKind, change: Struct) -> Result<Destination, ApiError> {
        let is_search = |kind| matches!(kind, DestinationKind::OpenSearch | DestinationKind::Elasticsearch);
        if kind != self.kind && (is_search(kind) || is_search(self.kind)) {
            return Err(invalid(
                "A destination cannot be changed from or to Amazon OpenSearch Service or Elasticsearch.",
            ));
        }
        let current = if kind == self.kind { self.configuration.clone() } else { Struct::new() };
        let gives_secret = change.get("Password").is_some()
            || change.structure("EndpointConfiguration").is_some_and(|endpoint| endpoint.get("AccessKey").is_some());
        let mut changed = Destination { kind, configuration: merged(current, change) };
        if let Some(masked) = changed.address().filter(|address| is_masked(address)) {
            let address = unmasked_address(masked.to_owned(), self.address().unwrap_or_default());
            changed.set_address(&address.map_err(|error| invalid(error.to_string()))?);
        }
        if !gives_secret && changed.secret_scope() != self.secret_scope() {
            // A secret goes only where its owner has sent it.
            changed.take_secret();
        }
        // A change may leave out what a configuration must have, but only if there is one to keep.
        if let Some(difference) = kind.shape().departure(&changed.configuration) {
            return Err(invalid(format!(
                "{difference}, and the existing destination has no value for it: specify it in this update."
            )));
        }
        if kind == self.kind {
            rules::change(&self.configuration, &changed.configuration)?;
        }
        rules::destination(&changed)?;
        Ok(changed)
    }
}

fn merged(mut current: Struct, change: Struct) -> Struct {
    for (name, value) in change.into_members() {
        let part = PARTS.iter().find(|(of_change, _)| *of_change == name);
        let (name, value) = match (part, value) {
            (Some((_, name)), Value::Struct(change)) => {
                let before = current.take_structure(name).unwrap_or_default();
                (*name, Value::Struct(merged(before, change)))
            }
            (_, value) => (name, value),
        };
        current.set(name, value);
    }
    current
}

//! Which places stand for the roles that delivery streams and channels name. Pure.
//!
//! Holds: no role leads to the secret that a delivery stream keeps, and the secret of a catalog is no key for a bucket.

use thalweg_aws_protocol::{ApiError, ErrorKind};
use thalweg_catalog::Catalog;
use thalweg_client::deliveries::{DeliverySettings, DestinationKind};

use super::OWN_PREFIX;

fn role_name(role_arn: &str) -> &str {
    role_arn.rsplit_once('/').map_or("", |(_, role)| role)
}

/// The place that is called like a role; empty if there is none.
pub(crate) fn place_of_role(role_arn: &str, is_place: impl Fn(&str) -> bool) -> String {
    let role = role_name(role_arn);
    if is_place(role) && !role.starts_with(OWN_PREFIX) { role.to_owned() } else { String::new() }
}

/// The REST catalog of a role. Requests name only Glue or a table bucket, so its place has the address.
pub(crate) struct IcebergCatalog {
    pub(crate) place: String,
    /// The place for the files of tables and for the error output; empty for the default one.
    pub(crate) storage_place: String,
    url: String,
}

impl IcebergCatalog {
    /// The two roles may be the same. Then the storage is the place `ROLE.storage`, if there is one.
    pub(crate) fn of(catalog: &Catalog, role_arn: &str, storage_role_arn: &str) -> Result<IcebergCatalog, ApiError> {
        let of_role = |arn: &str| place_of_role(arn, |name| catalog.place(name).is_some());
        let place = of_role(role_arn);
        let url = catalog.place(&place).and_then(|place| place.endpoint.clone());
        let Some(url) = url.filter(|url| DestinationKind::of(url) == DestinationKind::Service) else {
            let role = role_name(role_arn);
            let text = format!(
                "The connection with the same name as the role must point to an Iceberg REST catalog: run `thalweg \
                 connection create {role} --url https://CATALOG`."
            );
            return Err(ApiError::new(ErrorKind::InvalidArgument, text));
        };
        let storage_place = match of_role(storage_role_arn) {
            same if same == place => of_role(&format!("{role_arn}.storage")),
            other => other,
        };
        Ok(IcebergCatalog { place, storage_place, url })
    }

    /// The address of a table. The names have letters, digits, `_` and `.`, which divides only a namespace.
    pub(crate) fn address(&self, namespace: &str, table: &str) -> String {
        format!("iceberg+{}/{namespace}.{}", self.url.trim_end_matches('/'), table.replace('.', "%2E"))
    }
}

/// The places that a delivery got when its destination was set.
pub(crate) struct ChosenPlaces {
    pub(crate) destination: String,
    errors: String,
    storage: String,
}

impl ChosenPlaces {
    /// Reads the stored definition of a delivery.
    pub(crate) fn of(definition: &serde_json::Value) -> ChosenPlaces {
        let text = |value: &serde_json::Value| value.as_str().unwrap_or_default().to_owned();
        ChosenPlaces {
            destination: text(&definition["place"]),
            errors: text(&definition["errors_place"]),
            storage: text(&definition["rows"]["storage_place"]),
        }
    }

    /// For a change that lacks the permission to choose places: one that was created since for a role is not taken.
    pub(crate) fn keep_in(&self, settings: &mut DeliverySettings) {
        settings.errors_place.clone_from(&self.errors);
        match &mut settings.rows {
            // The place of a table itself has no fallback, so it is the same as before.
            Some(rows) => rows.storage_place.clone_from(&self.storage),
            None => settings.place.clone_from(&self.destination),
        }
    }
}

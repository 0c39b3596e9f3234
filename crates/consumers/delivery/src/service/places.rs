//! Keeps the places outside the cluster.
//!
//! Holds: no answer has the secret of a place.

use thalweg_catalog::{CatalogOperation, DestinationKind, Place, Secret};
use thalweg_egress::service_url;
use thalweg_proto::errors::{Reason, WireError, not_upgraded};
use thalweg_proto::v1::{self, PutPlaceRequest};
use thalweg_types::UnixMillis;
use thalweg_types::secrets::{masked_address, unmasked_address};

use super::{DeliveryApi, invalid};

/// Checks the form of an address that the nodes are to call. Only they know whether its host is allowed.
pub fn check_address(address: &str) -> Result<(), String> {
    service_url(&called_url(address)?).map(drop).map_err(|malformed| malformed.to_string())
}

fn called_url(address: &str) -> Result<String, String> {
    match DestinationKind::of(address) {
        DestinationKind::Postgres => thalweg_postgres::server_url(address),
        _ => Ok(address.to_owned()),
    }
}

impl DeliveryApi {
    pub(super) async fn store_place(&self, request: PutPlaceRequest) -> Result<v1::Place, WireError> {
        self.jobs.must_be_upgraded().await?;
        let mut place = request.place.unwrap_or_default();
        let stored = self.catalog.borrow().place(&place.name).and_then(|stored| stored.endpoint.clone());
        let endpoint = unmasked_address(place.endpoint, &stored.unwrap_or_default());
        place.endpoint = endpoint.map_err(|error| invalid(error.to_string()))?;
        let given = |text: String| (!text.is_empty()).then_some(text);
        if !place.endpoint.is_empty() {
            let endpoint = called_url(&place.endpoint).map_err(invalid)?;
            self.outside.outgoing.check(&endpoint).map_err(|refused| invalid(refused.to_string()))?;
        }
        let kept = Place {
            name: place.name.clone(),
            endpoint: given(place.endpoint),
            region: given(place.region),
            key_id: given(place.key_id),
            secret: given(request.secret).map(Secret::new),
            role: given(place.role),
            profile: given(place.profile),
            no_checksums: place.no_checksums,
            lacks_secret: false,
            changed_at: UnixMillis(0),
        };
        let keys = [kept.key_id.is_some() || kept.secret.is_some(), kept.role.is_some(), kept.profile.is_some()];
        if keys.into_iter().filter(|is_given| *is_given).count() > 1 {
            return Err(invalid(
                "a connection can use credentials, a role or a profile: specify only one of them".to_owned(),
            ));
        }
        self.outside.keys.source(&kept).map_err(|error| invalid(error.to_string()))?;
        // An older leader of the controller would store the place without the fields that it does not know.
        if !self.node.has_level(kept.feature_level()).await {
            return Err(not_upgraded(Reason::InUse, "connections with a role, a profile or disabled checksums"));
        }
        let level = self.catalog.borrow().feature_level();
        let put = CatalogOperation::PutPlace { place: Box::new(kept) };
        (self.change)(put.expecting(request.expected_version, level)).await?;
        let catalog = self.catalog.borrow().clone();
        Ok(catalog.place(&place.name).map(|place| place_message(place)).unwrap_or_default())
    }

    pub(super) fn places(&self) -> Vec<v1::Place> {
        let catalog = self.catalog.borrow().clone();
        catalog.places().map(|place| place_message(place)).collect()
    }
}

fn place_message(place: &Place) -> v1::Place {
    v1::Place {
        name: place.name.clone(),
        endpoint: place.endpoint.as_deref().map(masked_address).unwrap_or_default(),
        region: place.region.clone().unwrap_or_default(),
        key_id: place.key_id.clone().unwrap_or_default(),
        role: place.role.clone().unwrap_or_default(),
        profile: place.profile.clone().unwrap_or_default(),
        no_checksums: place.no_checksums,
        changed_ms: place.changed_at.0,
    }
}

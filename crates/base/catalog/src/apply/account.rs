//! Access keys and the account's settings.

use std::sync::Arc;

use thalweg_types::UnixMillis;

use crate::settings::access::ACCESS_KEYS_MAX;
use crate::settings::places::PLACES_MAX;
use crate::{AccessKey, AccountPatch, AccountSettings, Applied, Catalog, Outcome, Place, Refusal, tags};

impl Catalog {
    pub(crate) fn create_access_key(&mut self, key: &AccessKey) -> Outcome {
        key.check()?;
        if let Some(known) = self.access_keys.get(&key.id) {
            // The caller repeats the request, because the first answer was lost.
            let AccessKey { created_at, last_used_at, excludes_account, .. } = **known;
            let same = **known == AccessKey { created_at, last_used_at, excludes_account, ..key.clone() };
            let refusal = Refusal::AccessKeyExists { id: key.id.clone() };
            return if same { Ok(Applied::Unchanged) } else { Err(refusal) };
        }
        if self.access_keys.len() >= ACCESS_KEYS_MAX {
            return Err(Refusal::AccessKeyLimit);
        }
        let excludes_account = key.streams.is_some() && self.feature_level() >= crate::FeatureLevel::OWNERSHIP;
        self.access_keys.insert(key.id.clone(), Arc::new(AccessKey { excludes_account, ..key.clone() }));
        Ok(Applied::Changed)
    }

    pub(super) fn delete_access_key(&mut self, id: &str) -> Outcome {
        match self.access_keys.remove(id) {
            Some(_) => Ok(Applied::Changed),
            None => Err(Refusal::AccessKeyUnknown { id: tags::shown(id) }),
        }
    }

    pub(super) fn put_place(&mut self, place: &Place) -> Outcome {
        place.check()?;
        if let Some(known) = self.places.get(&place.name) {
            if **known == (Place { changed_at: known.changed_at, ..place.clone() }) {
                return Ok(Applied::Unchanged);
            }
        } else if self.places.len() >= PLACES_MAX {
            return Err(Refusal::PlaceLimit);
        }
        self.places.insert(place.name.clone(), Arc::new(place.clone()));
        Ok(Applied::Changed)
    }

    pub(super) fn delete_place(&mut self, name: &str) -> Outcome {
        let uses = self.storage_addresses().into_iter().find(|(_, address)| address.place() == Some(name));
        if let Some((purpose, _)) = uses.filter(|_| self.places.contains_key(name)) {
            return Err(Refusal::PlaceInUse { name: name.to_owned(), purpose: purpose.to_owned() });
        }
        if let Some((key, _)) = self.kms_keys().find(|(_, key)| key.connection == name) {
            return Err(Refusal::PlaceInUse { name: name.to_owned(), purpose: format!("encryption key `{key}`") });
        }
        match self.places.remove(name) {
            Some(_) => Ok(Applied::Changed),
            None => Err(Refusal::PlaceUnknown { name: tags::shown(name) }),
        }
    }

    pub(super) fn update_account(&mut self, patch: &AccountPatch, now: UnixMillis) -> Outcome {
        let AccountSettings { commitment, on_demand_streams_max } = self.account;
        let account = AccountSettings {
            commitment: patch.commitment.map_or(commitment, |enable| commitment.after(enable, now)),
            on_demand_streams_max: patch.on_demand_streams_max.unwrap_or(on_demand_streams_max),
        };
        let shard_limit = patch.shards_max.unwrap_or(self.shard_limit);
        if (self.account, self.shard_limit) == (account, shard_limit) {
            return Ok(Applied::Unchanged);
        }
        (self.account, self.shard_limit) = (account, shard_limit);
        Ok(Applied::Changed)
    }
}

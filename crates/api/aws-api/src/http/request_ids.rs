//! Random ids for answers, from an injected seed.

use base64_simd::STANDARD as BASE64;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{Rng, RngCore, SeedableRng};
use thalweg_proto::origin::RequestId;

/// Generates request ids. They are unique in practice and have no meaning.
pub(crate) struct RequestIds {
    random: Mutex<SmallRng>,
}

impl RequestIds {
    pub(crate) fn seeded(seed: u64) -> RequestIds {
        RequestIds { random: Mutex::new(SmallRng::seed_from_u64(seed)) }
    }

    /// `x-amzn-RequestId`: a version 4 UUID.
    pub(crate) fn request_id(&self) -> RequestId {
        thalweg_access::request_id(self.random.lock().random())
    }

    /// `x-amz-id-2`: 72 bytes in base64.
    pub(crate) fn extended_id(&self) -> String {
        let mut bytes = [0; 72];
        self.random.lock().fill_bytes(&mut bytes);
        BASE64.encode_to_string(bytes)
    }

    /// A random hash key, for a record of a stream that distributes its records itself.
    pub(crate) fn hash_key(&self) -> u128 {
        self.random.lock().random()
    }

    /// A random number, for other ids that must differ.
    pub(crate) fn number(&self) -> u64 {
        self.random.lock().random()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_ids_are_version_4_uuids() {
        let ids = RequestIds::seeded(1);
        let id = ids.request_id().to_string();
        assert_eq!(id.len(), 36);
        assert_eq!(&id[14..15], "4");
        assert!("89ab".contains(&id[19..20]), "{id}");
        assert_ne!(id, ids.request_id().to_string());
    }
}

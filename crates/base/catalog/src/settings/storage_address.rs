//! Where the cluster keeps objects of its own, such as tiered records.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Place, Refusal};

/// Most bytes of an address and the name of its connection together.
pub(crate) const STORAGE_ADDRESS_BYTES_MAX: usize = 640;

/// A bucket with a prefix, or a folder of the nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct StorageAddress {
    /// `s3://BUCKET/PREFIX`, `az://CONTAINER/PREFIX` or `file:///FOLDER`.
    pub url: String,
    /// The place with the endpoint and the key; `None` for [`Place::DEFAULT`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connection: Option<String>,
}

impl StorageAddress {
    /// The name of its place; `None` for a folder.
    pub fn place(&self) -> Option<&str> {
        let is_folder = self.url.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case("file:"));
        (!is_folder).then(|| self.connection.as_deref().unwrap_or(Place::DEFAULT))
    }

    pub(crate) fn check(&self) -> Result<(), Refusal> {
        let bytes = self.url.len() + self.connection.as_ref().map_or(0, String::len);
        if (1..=STORAGE_ADDRESS_BYTES_MAX).contains(&bytes) { Ok(()) } else { Err(Refusal::StorageAddress { bytes }) }
    }
}

impl fmt::Display for StorageAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

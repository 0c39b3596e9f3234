//! What the function of a delivery has decided about each record.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::failed::Cause;
use crate::naming::Values;

/// What the function has made of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Verdict {
    Ok {
        #[serde(with = "base64")]
        data: Bytes,
        #[serde(default, skip_serializing_if = "Values::is_empty")]
        keys: Values,
    },
    Dropped,
    Failed {
        cause: Cause,
        message: String,
        attempts: u32,
    },
}

/// By the ids of their records.
pub(crate) type Verdicts = BTreeMap<String, Verdict>;

/// Bytes as a text.
mod base64 {
    use base64_simd::STANDARD;
    use bytes::Bytes;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(data: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&STANDARD.encode_to_string(data))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
        STANDARD.decode_to_vec(String::deserialize(deserializer)?).map(Bytes::from).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_stays() {
        let stored = r#"{"1.0":{"ok":{"data":"aGk=","keys":{"c":"7"}}},"2.0":"dropped","3.0":{"failed":{"cause":"function_error","message":"no","attempts":4}}}"#;
        let verdicts: Verdicts = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&verdicts).unwrap(), stored);
    }
}

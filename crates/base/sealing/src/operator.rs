//! The secret in the file with the operator's access key. A node seals it, and the commands beside that node open it.

use std::path::Path;

use crate::{SealingKeys, is_sealed};

/// The name of the file in a node's data directory.
pub const OPERATOR_FILE: &str = "operator-credentials";

/// The plain secret of an access key that was read from a file. The one that a node keeps may be sealed, and opens with
/// a key of `sealing_key_file`.
pub fn open_secret(secret: String, sealing_key_file: Option<&Path>) -> Result<String, String> {
    if !is_sealed(&secret) {
        return Ok(secret);
    }
    let file = sealing_key_file
        .ok_or("the secret is sealed: set THALWEG_SEALING_KEY_FILE to the path of the node's `sealing_key_file`")?;
    let keys = SealingKeys::read(file).map_err(|error| error.to_string())?;
    keys.open_text(OPERATOR_FILE, &secret)
        .ok_or_else(|| format!("the secret is sealed with a key that is not in {}", file.display()))
}

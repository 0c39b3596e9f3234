//! A configuration file, in any encoding in which an editor may save it.

use std::path::Path;

use thalweg_input::text;

use super::ConfigError;

/// The text of the file.
pub(super) fn read(path: &Path) -> Result<String, ConfigError> {
    if !path.is_file() {
        return Err(ConfigError(format!("there is no configuration file at {}", path.display())));
    }
    let unreadable = |error: &dyn std::fmt::Display| {
        ConfigError(format!("the configuration file {} cannot be read: {error}", path.display()))
    };
    let bytes = std::fs::read(path).map_err(|error| unreadable(&error))?;
    text::decode(&bytes).map_err(|error| unreadable(&error))
}

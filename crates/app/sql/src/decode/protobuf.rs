//! Reads `.proto` files, and stores them in a table's definition.

use std::path::Path;

use base64_simd::STANDARD;
use thalweg_mapping::{Decoder, ProtoFile, Purpose};

use super::RecordFormat;
use crate::SqlError;

impl RecordFormat {
    /// The format of a message in a `.proto` file, by default of its first one. Imports are looked for beside the file.
    pub fn of_proto_file(file: &Path, message: Option<&str>) -> Result<RecordFormat, SqlError> {
        let folder = file.parent().unwrap_or(file).to_owned();
        let read = move |name: &str| {
            let bytes = std::fs::read(folder.join(name)).ok()?;
            Some(thalweg_input::text::decode(&bytes).map_err(|error| error.to_string()))
        };
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        let file = ProtoFile::compile(&name, read).map_err(SqlError::Invalid)?;
        let message = file.message_name(message).map_err(SqlError::Invalid)?;
        Ok(RecordFormat::Protobuf { descriptors: STANDARD.encode_to_string(file.descriptors()), message })
    }
}

pub(super) fn decoder(descriptors: &str, message: &str) -> Result<Decoder, SqlError> {
    let descriptors = STANDARD.decode_to_vec(descriptors).map_err(SqlError::invalid)?;
    Decoder::protobuf(&descriptors, message, Purpose::Query).map_err(SqlError::Invalid)
}

//! Compiles the top-level `proto/` folder with protox, so that no `protoc` has to be installed.

use std::path::{Path, PathBuf};

use prost::Message;

/// A link to that folder. A package has a copy in its place.
const ROOT: &str = "proto";
const FILES: &[&str] = &[
    "thalweg/v1/stream.proto",
    "thalweg/v1/record.proto",
    "thalweg/v1/cluster.proto",
    "thalweg/v1/backup.proto",
    "thalweg/v1/session.proto",
    "thalweg/v1/standby.proto",
    "thalweg/v1/ownership.proto",
    "thalweg/v1/error.proto",
    "thalweg/v1/cursor.proto",
    "thalweg/v1/partition.proto",
    "thalweg/v1/table.proto",
    "thalweg/v1/groups.proto",
    "thalweg/v1/queue_shard.proto",
    "thalweg/v1/kcl.proto",
    "thalweg/v1/health.proto",
    "thalweg/v1/history.proto",
    "thalweg/v1/traffic.proto",
    "thalweg/v1/size.proto",
    "thalweg/v1/agreement.proto",
    "thalweg/v1/quota.proto",
    "thalweg/v1/encryption.proto",
    "thalweg/v1/tiering.proto",
    "thalweg/v1/delivery.proto",
    "thalweg/v1/trigger.proto",
    "thalweg/v1/function.proto",
    "thalweg/v1/plain.proto",
    "thalweg/v1/video.proto",
    "thalweg/peer/v1/peer.proto",
];
/// Derives serde for settings, so that definition files and JSON output need no code for each field.
const SERDE: &str = "#[derive(serde::Serialize, serde::Deserialize)] #[serde(default)]";
/// The edits that route calls through `src/unary.rs` and `src/handover.rs`, for which tonic's generator has no option.
const EDITS: [(&str, &str); 3] = [
    ("server::Grpc::new(codec)", "server::Grpc::new(codec.of_call(req.extensions(), max_decoding_message_size))"),
    (
        "self.inner.unary(req, path, codec).await",
        "crate::unary::response(self.inner.unary(crate::unary::request(req), path, codec).await?)",
    ),
    ("grpc.unary(method, req)", "grpc.unary(crate::unary::Handler::new(method), req)"),
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // Each file by itself, and relative to this package, so that nothing is built again in another clone.
    FILES.iter().for_each(|file| println!("cargo:rerun-if-changed={ROOT}/{file}"));
    let descriptors = protox::compile(FILES, [ROOT])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        .type_attribute(".thalweg.v1.RowSettings", SERDE)
        .field_attribute(".thalweg.v1.RowSettings.storage_place", r#"#[serde(alias = "storage_connection")]"#)
        .type_attribute(".thalweg.v1.MappingSettings", SERDE)
        .field_attribute(".thalweg.v1.MappingSettings.filter", r#"#[serde(rename = "where")]"#)
        .bytes(".")
        .codec_path("crate::codec::ReservingCodec")
        .compile_fds(descriptors)?;
    edit(&out.join("thalweg.v1.rs"))?;
    edit(&out.join("thalweg.peer.v1.rs"))?;
    Ok(())
}

/// If a later tonic generates other text, the code stays correct, and what it no longer calls is reported as unused.
fn edit(generated: &Path) -> std::io::Result<()> {
    let code = std::fs::read_to_string(generated)?;
    std::fs::write(generated, EDITS.iter().fold(code, |code, (from, to)| code.replace(from, to)))
}

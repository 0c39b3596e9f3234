//! `thalweg admin encryption fingerprints`: identifies the keys of a key file, without printing them.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use serde_json::json;
use thalweg_server::read_key_file;

use crate::cli::OutputArgs;
use crate::output::Listing;

/// Arguments of `thalweg admin encryption fingerprints`.
#[derive(Args, Debug)]
pub(crate) struct FingerprintsArgs {
    /// A key file, with lines of the form `NAME KEY`
    file: PathBuf,
    #[command(flatten)]
    output: OutputArgs,
}

pub(super) fn run(FingerprintsArgs { file, output }: FingerprintsArgs) -> anyhow::Result<()> {
    let keys = read_key_file(&file).with_context(|| format!("cannot use the key file {}", file.display()))?;
    let mut listing = Listing::new(&["KEY", "FINGERPRINT"]);
    for key in keys.iter().map(|key| key.version()) {
        let fingerprint = key.fingerprint.map(|fingerprint| fingerprint.to_string()).unwrap_or_default();
        listing
            .push(vec![key.name.to_string(), fingerprint], json!({"name": key.name, "fingerprint": key.fingerprint}));
    }
    Ok(listing.print(output.format())?)
}

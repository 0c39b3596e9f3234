//! `thalweg admin encryption decrypt-withdrawn`: prints the records that a replica has saved in encrypted form.

use std::path::PathBuf;

use anyhow::Context;
use clap::Args;
use thalweg_cli::output::{json_line, print_text};
use thalweg_cli::text_file;
use thalweg_server::WithdrawnReader;

/// A file contains one page of a log, so it is much smaller than this.
const FILE_MIB_MAX: u64 = 1_024;

/// Arguments of `thalweg admin encryption decrypt-withdrawn`.
#[derive(Args, Debug)]
pub(crate) struct DecryptArgs {
    /// A file from the directory `withdrawn` in a node's data directory
    file: PathBuf,
    /// The key file of the nodes
    #[arg(long, value_name = "FILE", env = "THALWEG_ENCRYPTION_KEY_FILE")]
    encryption_key_file: PathBuf,
}

pub(super) async fn decrypt(DecryptArgs { file, encryption_key_file }: DecryptArgs) -> anyhow::Result<()> {
    let reader = WithdrawnReader::with_key_file(&encryption_key_file)
        .with_context(|| format!("cannot use the key file {}", encryption_key_file.display()))?;
    let content = text_file::read_up_to(&file, FILE_MIB_MAX)?;
    for (number, line) in thalweg_input::text::entries(&content) {
        for object in reader.decrypt(line).await.with_context(|| format!("line {number} of {}", file.display()))? {
            print_text(&json_line(&object))?;
        }
    }
    Ok(())
}

//! Small files that people write by hand, in any encoding. `-` stands for stdin.

use std::io::Read;
use std::path::Path;

use thalweg_types::visible;

use crate::exit::Failure;

/// The text of a file of at most 1 MiB.
pub fn read(file: &Path) -> Result<String, Failure> {
    read_up_to(file, 1)
}

/// The text of a file that may be larger.
pub fn read_up_to(file: &Path, mib_max: u64) -> Result<String, Failure> {
    let bytes_max = mib_max << 20;
    let mut bytes = Vec::new();
    let unread = |why: String| Failure::usage(format!("cannot read `{}`: {why}", visible(&file.to_string_lossy())));
    let source: Box<dyn Read> = match file == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(file).map_err(|error| unread(error.to_string()))?),
    };
    source.take(bytes_max + 1).read_to_end(&mut bytes).map_err(|error| unread(error.to_string()))?;
    if bytes.len() as u64 > bytes_max {
        return Err(unread(format!("it is larger than {mib_max} MiB; is it the right file?")));
    }
    thalweg_input::text::decode(&bytes).map_err(|error| unread(error.to_string()))
}

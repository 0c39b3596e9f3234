//! Small files that people write by hand, in any encoding. `-` stands for stdin.

use std::io::Read;
use std::path::Path;

use thalweg_types::visible;

use crate::exit::Failure;

const BYTES_MAX: u64 = 1024 * 1024;

/// The text of a file.
pub fn read(file: &Path) -> Result<String, Failure> {
    let mut bytes = Vec::new();
    let unread = |why: String| Failure::usage(format!("cannot read `{}`: {why}", visible(&file.to_string_lossy())));
    let source: Box<dyn Read> = match file == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(file).map_err(|error| unread(error.to_string()))?),
    };
    source.take(BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| unread(error.to_string()))?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(unread("it is larger than 1 MiB; is it the right file?".to_owned()));
    }
    thalweg_input::text::decode(&bytes).map_err(|error| unread(error.to_string()))
}

//! The options of `thalweg trigger create` and `change`, and the secret of a webhook.

use std::collections::HashMap;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64_simd::STANDARD as BASE64;
use clap::Args;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use thalweg_client::triggers::TriggerSettings;
use thalweg_input::{duration, size, text};
use thalweg_sql_filter::Filter;
use thalweg_types::trim_invisible;

use crate::exit::Failure;
use crate::names::{self, StreamArg};

/// Most bytes that are read of a file with secrets. The cluster takes far fewer.
const SECRET_FILE_BYTES_MAX: u64 = 64 * 1024;

/// What a trigger calls, and how.
#[derive(Args, Debug)]
pub(super) struct SettingsArgs {
    /// URL of a webhook. Calls to it are signed
    #[arg(long, value_parser = names::plain, conflicts_with = "function")]
    url: Option<String>,
    /// A Lambda function: its name (see `thalweg function`), or the address of its Runtime Interface Emulator, such as
    /// `http://mail:8080`
    #[arg(long, value_name = "NAME|URL", value_parser = names::plain)]
    function: Option<String>,
    /// File with the secret for signing webhook calls; `-` reads standard input [default: a new secret, which is
    /// printed]
    #[arg(long, value_name = "FILE", conflicts_with = "function")]
    secret_file: Option<PathBuf>,
    /// A header to send with each webhook call, stored as a secret: 'Authorization: Bearer TOKEN', @FILE with one
    /// header per line, or @- for standard input. May be repeated
    #[arg(long, value_name = "HEADER|@FILE", conflicts_with = "function")]
    header: Vec<String>,
    /// Maximum size of a request body, such as 100kB; a larger record is sent on its own [default: 4MiB, for a function
    /// 6MB]
    #[arg(long, value_name = "SIZE", value_parser = size::parse)]
    batch_bytes: Option<u64>,
    /// Maximum number of records per call, up to 10000 [default: 100]
    #[arg(long, value_name = "N")]
    batch_size: Option<u32>,
    /// How long a record may wait for a full batch, up to 5min [default: 0s]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    window: Option<Duration>,
    /// Only records that match this Lambda filter pattern, such as {"data":{"type":["paid"]}}; if repeated, at least
    /// one must match
    #[arg(long, value_name = "PATTERN")]
    filter: Vec<String>,
    /// Only records that match this SQL condition, such as "status = 'failed' AND _key LIKE 'eu-%'"
    #[arg(long = "where", value_name = "CONDITION")]
    sql_filter: Option<Filter>,
    /// Concurrent calls per shard, up to 10; records with the same partition key stay in order [default: 1]
    #[arg(long, value_name = "N")]
    lanes: Option<u32>,
    /// Concurrent calls per node, up to 256. The default is 32, or 1 if --function is a URL [default: 32, for the
    /// address of a function 1]
    #[arg(long, value_name = "N")]
    concurrency: Option<u32>,
    /// How long a call may take, up to 15min. The default is 30s for a webhook, 310s if --function is a URL, and
    /// otherwise the function's own timeout [default: 30s, for the address of a function 310s, else the function's
    /// timeout]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    call_timeout: Option<Duration>,
    /// The dead-letter stream, which is created if it does not exist
    #[arg(long, value_name = "STREAM")]
    dead_letters: Option<StreamArg>,
    /// Number of retries before a failed record is dead-lettered [default: 5]
    #[arg(long, value_name = "N")]
    retries: Option<u32>,
    /// Dead-letter records that are older than this, such as 6h
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    max_age: Option<Duration>,
    /// For an event source mapping: bisect a failing batch to isolate the failing record. Other triggers always do
    #[arg(long)]
    halve: bool,
}

impl SettingsArgs {
    /// Whether any setting is given. The secret is none.
    pub(super) fn has_settings(&self) -> bool {
        self.window.is_some() || self.applied_to(TriggerSettings::default()) != TriggerSettings::default()
    }

    pub(super) fn applied_to(&self, present: TriggerSettings) -> TriggerSettings {
        let millis = |time: Option<Duration>| time.map(|time| time.as_millis() as u64);
        let (url, function) = match (&self.url, &self.function) {
            (None, None) => (present.url, present.function),
            (url, function) => (url.clone().unwrap_or_default(), function.clone().unwrap_or_default()),
        };
        TriggerSettings {
            url,
            function,
            batch_size: self.batch_size.or(present.batch_size),
            batch_bytes: self.batch_bytes.or(present.batch_bytes),
            window_ms: millis(self.window).unwrap_or(present.window_ms),
            filters: if self.filter.is_empty() { present.filters } else { self.filter.clone() },
            sql_filter: self.sql_filter.as_ref().map_or(present.sql_filter, |filter| {
                crate::condition::note_data_prefix(filter.text());
                filter.text().to_owned()
            }),
            lanes: self.lanes.or(present.lanes),
            concurrency: self.concurrency.or(present.concurrency),
            timeout_ms: millis(self.call_timeout).or(present.timeout_ms),
            dead_letters: self.dead_letters.as_ref().map_or(present.dead_letters, ToString::to_string),
            retries: self.retries.or(present.retries),
            max_age_ms: millis(self.max_age).or(present.max_age_ms),
            halve: self.halve || present.halve,
            aws: present.aws,
        }
    }

    /// The secret in the file, if one is named.
    pub(super) fn secret(&self) -> Result<Option<String>, Failure> {
        self.secret_file.as_deref().map(read_secret).transpose()
    }

    /// The headers that are given, by their names in lower case.
    pub(super) fn headers(&self) -> Result<HashMap<String, String>, Failure> {
        let mut headers = HashMap::new();
        for given in &self.header {
            let text =
                given.strip_prefix('@').map_or_else(|| Ok(given.clone()), |path| read_secret(Path::new(path)))?;
            let is_file = given.starts_with('@');
            for line in text
                .split(|c| is_file && matches!(c, '\r' | '\n'))
                .map(trim_invisible)
                .filter(|line| !is_file || !line.is_empty())
            {
                // The line may be a bare token, so the error does not repeat it.
                let parts = line.split_once(':').filter(|(_, value)| !value.is_empty());
                let (name, value) = parts.ok_or_else(|| Failure::usage("write each header as `NAME: VALUE`"))?;
                if headers.insert(trim_invisible(name).to_ascii_lowercase(), trim_invisible(value).to_owned()).is_some()
                {
                    return Err(Failure::usage("two headers have the same name: join their values with a comma"));
                }
            }
        }
        Ok(headers)
    }
}

/// The text of a file, or of standard input for `-`.
fn read_secret(path: &Path) -> Result<String, Failure> {
    let unread = |why: String| Failure::usage(format!("cannot read the secret in `{}`: {why}", path.display()));
    let mut bytes = Vec::new();
    let read = match path.as_os_str() == "-" {
        true => std::io::stdin().take(SECRET_FILE_BYTES_MAX).read_to_end(&mut bytes),
        false => std::fs::File::open(path).and_then(|file| file.take(SECRET_FILE_BYTES_MAX).read_to_end(&mut bytes)),
    };
    read.map_err(|error| unread(error.to_string()))?;
    let secret = text::decode(&bytes).map_err(|error| unread(error.to_string()))?;
    match trim_invisible(&secret) {
        "" => Err(unread("the file is empty".to_owned())),
        secret => Ok(secret.to_owned()),
    }
}

/// A secret as Standard Webhooks has them.
pub(super) fn new_secret() -> String {
    format!("whsec_{}", BASE64.encode_to_string(StdRng::from_os_rng().random::<[u8; 32]>()))
}

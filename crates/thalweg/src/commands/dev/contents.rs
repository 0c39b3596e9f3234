//! What a development cluster has after its start and after each reset: the streams of `--stream`, and `--apply`.
//!
//! Holds: both are read and checked once, before a node starts.

use std::collections::BTreeMap;
use std::num::NonZeroU32;
use std::path::Path;
use std::str::FromStr;

use anyhow::Context;
use futures::{TryStreamExt, stream};
use thalweg_client::{Client, CreateStream};
use thalweg_server::{Config, Regions};
use thalweg_types::{StreamName, trim_invisible, visible};

use crate::commands::apply::SetUp;
use crate::exit::Failure;

/// Most streams that are created at a time.
const CREATIONS_MAX: usize = 64;

/// Streams as `NAME[:SHARDS[:REGION]]`, separated by commas or lines. A name has its region, if one was given.
#[derive(Clone, Debug)]
pub(super) struct StreamList(Vec<(StreamName, NonZeroU32)>);

impl FromStr for StreamList {
    type Err = String;

    fn from_str(given: &str) -> Result<StreamList, String> {
        // Compose and `--env-file` pass quotes on.
        let entries = trim_invisible(given).trim_matches(['"', '\'']).split([',', '\n']).map(trim_invisible);
        entries.filter(|text| !text.is_empty()).map(entry).collect::<Result<_, _>>().map(StreamList)
    }
}

fn entry(text: &str) -> Result<(StreamName, NonZeroU32), String> {
    let mut parts = text.splitn(3, ':').map(trim_invisible);
    let name = parts.next().unwrap_or_default();
    let shards = parts.next().filter(|shards| !shards.is_empty()).unwrap_or("1");
    let shards = shards
        .parse()
        .map_err(|_| format!("`{}` is not a valid number of shards: use a value such as orders:4", visible(shards)))?;
    let name = parts.next().map_or_else(|| name.to_owned(), |region| format!("{name}@{region}"));
    Ok((name.parse::<StreamName>().map_err(|error| error.to_string())?, shards))
}

/// The contents of a cluster.
pub(super) struct Contents {
    shards: BTreeMap<StreamName, NonZeroU32>,
    set_up: Option<SetUp>,
}

impl Contents {
    pub(super) fn read(lists: Vec<StreamList>, regions: Regions, file: Option<&Path>) -> anyhow::Result<Contents> {
        let own_region = Config::default().region;
        let mut shards = BTreeMap::new();
        for (name, count) in lists.into_iter().flat_map(|list| list.0) {
            let is_apart = regions == Regions::Separate && name.region() != Some(&own_region);
            let name = if is_apart { name } else { name.local().parse()? };
            if let Some(other) = shards.insert(name.clone(), count).filter(|other| *other != count) {
                let text = format!(
                    "stream `{name}` is specified with both {other} and {count} shards: specify it once, or use \
                     `--regions separate` to create one stream per region"
                );
                return Err(Failure::usage(text).into());
            }
        }
        let set_up = file.map(SetUp::read).transpose()?;
        // The file would reshard it, and tests would find its first shards closed.
        if let Some(name) =
            shards.keys().find(|name| set_up.as_ref().is_some_and(|file| file.has_stream(name.as_str())))
        {
            return Err(Failure::usage(format!(
                "stream `{name}` is already defined in the --apply file: remove it from --stream or the equivalent \
                 environment variable"
            ))
            .into());
        }
        Ok(Contents { shards, set_up })
    }

    /// Creates the streams first, because the file may refer to them. A stream of an earlier run stays as it is.
    pub(super) async fn create(&self, client: &Client) -> anyhow::Result<()> {
        let streams = stream::iter(self.shards.iter().map(anyhow::Ok));
        let created = streams.try_for_each_concurrent(CREATIONS_MAX, |(name, shards)| async move {
            if !client.streams().exists(name).await? {
                let settings = CreateStream { shard_count: Some(shards.get()), ..CreateStream::default() };
                client
                    .streams()
                    .create(name, settings)
                    .await
                    .with_context(|| format!("cannot create stream `{name}`"))?;
            }
            Ok(())
        });
        created.await?;
        match &self.set_up {
            Some(set_up) => set_up.apply(client).await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(given: &str, regions: Regions) -> Result<String, String> {
        let contents = Contents::read(vec![given.parse()?], regions, None).map_err(|error| error.to_string())?;
        Ok(contents.shards.iter().map(|(name, shards)| format!("{name}={shards}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn a_stream_is_not_also_in_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "streams: {a: {shards: 4}}").unwrap();
        let is_read =
            |given: &str| Contents::read(vec![given.parse().unwrap()], Regions::Shared, Some(file.path())).is_ok();
        assert!(!is_read("a:2") && is_read("b:2"));
    }

    #[test]
    fn streams_are_read_as_people_write_them() {
        for given in ["a:4,b", "\"a:4,b:1\"", "\u{feff}a: 4\r\nb\r\n", "a:4:eu-west-1, b::us-east-1,", "a:4,b,a:4"] {
            assert_eq!(read(given, Regions::Shared).unwrap(), "a=4 b=1", "{given}");
        }
        assert_eq!(read("a:4:eu-west-1,a:2:us-east-1", Regions::Separate).unwrap(), "a=2 a@eu-west-1=4");
    }

    #[test]
    fn a_wrong_stream_is_named() {
        for (given, why) in [("a:0", "`0`"), ("a:four", "`four`"), ("a 4", "`a 4`"), ("a:1,a:2", "both 1 and 2")] {
            assert!(read(given, Regions::Shared).unwrap_err().contains(why), "{given}");
        }
    }
}

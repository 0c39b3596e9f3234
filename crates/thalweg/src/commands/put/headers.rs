//! The headers and the producer's time that the command line gives to all records.

use clap::Args;
use thalweg_client::{Attributes, Header, Marks, OriginalKey};
use thalweg_input::time::{self, Moment};
use thalweg_types::UnixMillis;

use crate::exit::Failure;

/// Options of `thalweg put`.
#[derive(Args, Debug)]
pub(super) struct HeaderArgs {
    /// Add this header to every record; can be repeated
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
    /// The producer time of every record: `now`, `-1h`, or a time such as 2026-12-20T14:00Z
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, value_parser = time::parse)]
    producer_time: Option<Moment>,
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty()).ok_or("write it as NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

impl HeaderArgs {
    pub(super) fn attributes(&self, now: UnixMillis) -> Result<Attributes, Failure> {
        let time = self.producer_time.map(|moment| thalweg_cli::moment::resolve("producer time", moment, now));
        let marks = Marks { producer_time_ms: time.map(|time| time.0.cast_signed()), ..Marks::default() };
        let headers = self.headers.iter().map(|(name, value)| Header::new(name, value));
        Attributes::new(marks, headers).map_err(|error| Failure::usage(format!("--header: {error}")))
    }
}

/// The attributes of an object, in which those of the command line replace the time and the headers of the same names. The
/// key that Kafka gave counts only while the record `keeps_key`.
pub(super) fn merged(own: &Attributes, given: &Attributes, keeps_key: bool) -> Result<Attributes, Failure> {
    let (own, given) = (own.view(), given.view());
    let marks = Marks {
        producer_time_ms: given.marks().producer_time_ms.or(own.marks().producer_time_ms),
        key: if keeps_key { own.marks().key } else { OriginalKey::PartitionKey },
        ..own.marks()
    };
    let kept = own.headers().filter(|header| given.headers().all(|other| other.name != header.name));
    Attributes::new(marks, kept.chain(given.headers())).map_err(|error| Failure::usage(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_replaces_the_time_the_key_and_headers_of_the_same_name() {
        let marks = Marks { producer_time_ms: Some(1), key: OriginalKey::Null, is_tombstone: false };
        let own = Attributes::new(marks, [Header::new("a", "1"), Header::new("b", "1")]).unwrap();
        let args = HeaderArgs { headers: vec![header("a=x=y").unwrap()], producer_time: time::parse("now").ok() };
        let marks = Marks { producer_time_ms: Some(9), ..Marks::default() };
        let expected = Attributes::new(marks, [Header::new("b", "1"), Header::new("a", "x=y")]).unwrap();
        assert_eq!(merged(&own, &args.attributes(UnixMillis(9)).unwrap(), false).unwrap(), expected);
        assert_eq!(merged(&own, &Attributes::NONE, true).unwrap(), own);
        assert!(header("a: b").is_err() && header("=b").is_err());
    }
}

//! Reads the JDBC address and the `CopyCommand` of a Redshift destination, for a table of PostgreSQL.
//!
//! Holds: an option of COPY is accepted only if the rows are those that it asks for. An address that is accepted has no
//! password, and no error repeats an address or a quoted value, which may have one.

use std::sync::LazyLock;

use regex::Regex;

use super::rules::unsupported;
use super::texts::invalid;
use crate::error::excerpt;
use crate::{ApiError, Struct};

static ADDRESS: LazyLock<Regex> = LazyLock::new(|| {
    let server = r"(?:[A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(?::[0-9]{1,5})?";
    compiled(&format!(r"^jdbc:postgresql://({server})/([A-Za-z0-9_$.-]+)(|\?ssl=true|\?sslmode=[a-z-]+)$"))
});
/// The first name of SQL in a text, plain or in quotes.
static NAME: LazyLock<Regex> = LazyLock::new(|| compiled(r#"^((?:[A-Za-z0-9_$]|[^\x00-\x7f])+|"(?:[^"\x00]|"")+")"#));
/// A text in single quotes, or a word.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| compiled(r"'[^']*'?|[^' \t;]+"));

const USE_JSON: &str = "send JSON records whose field names match the column names, and set CopyOptions to json 'auto'";

fn compiled(expression: &str) -> Regex {
    Regex::new(expression).expect("a constant that a test compiles")
}

/// What a `ClusterJDBCURL` names.
#[derive(Debug, PartialEq, Eq)]
pub struct Database<'a> {
    /// Its host, with the port if one is given.
    pub server: &'a str,
    /// Its name.
    pub name: &'a str,
    /// `?sslmode=MODE`, or empty.
    pub options: &'a str,
}

/// What a `CopyCommand` asks for.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct CopyCommand {
    /// The name of the table, after that of its schema if one is given.
    pub table: Vec<String>,
    /// The columns that are filled; empty for all.
    pub columns: Vec<String>,
    /// Whether a member fills a column only if their names have the same case.
    pub case_sensitive: bool,
    /// Whether COPY would decompress what it loads.
    pub decompresses: bool,
    /// The unit of numeric timestamps that `TIMEFORMAT` states, or an empty string.
    pub time_unit: &'static str,
}

impl<'a> Database<'a> {
    /// Reads a `ClusterJDBCURL`.
    pub fn parse(url: &'a str) -> Result<Database<'a>, ApiError> {
        let form = "set ClusterJDBCURL to a PostgreSQL URL of the form jdbc:postgresql://HOST:PORT/DATABASE";
        let host = url.split('/').nth(2).unwrap_or_default().to_ascii_lowercase();
        let is_redshift = [".redshift.", ".redshift-serverless."].iter().any(|service| host.contains(service));
        if url.starts_with("jdbc:redshift:") || is_redshift && host.contains(".amazonaws.com") {
            return Err(unsupported("Amazon Redshift", form));
        }
        let malformed =
            || invalid(format!("Invalid address: {form}, without credentials and with no option other than sslmode."));
        let (_, [server, name, options]) = ADDRESS.captures(url).ok_or_else(malformed)?.extract();
        Ok(Database { server, name, options: if options == "?ssl=true" { "?sslmode=verify-full" } else { options } })
    }
}

impl CopyCommand {
    /// Reads the `CopyCommand` of a destination.
    pub fn of(destination: &Struct) -> Result<CopyCommand, ApiError> {
        let text = |member| destination.structure("CopyCommand").and_then(|copy| copy.text(member)).unwrap_or_default();
        let table = names(text("DataTableName"), '.').filter(|names| matches!(names.len(), 1 | 2));
        let malformed = |form: &str| invalid(format!("{form}; put a name with special characters in double quotes."));
        Ok(CopyCommand {
            table: table.ok_or_else(|| malformed("DataTableName must be TABLE or SCHEMA.TABLE"))?,
            columns: names(text("DataTableColumns"), ',')
                .ok_or_else(|| malformed("DataTableColumns must be a comma-separated list of names"))?,
            ..options(text("CopyOptions"))?
        })
    }
}

/// The names of SQL in a list. As in PostgreSQL, only one in quotes keeps its capitals.
fn names(text: &str, separator: char) -> Option<Vec<String>> {
    let mut names = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        if !names.is_empty() {
            rest = rest.strip_prefix(separator)?.trim_start();
        }
        let name = NAME.find(rest)?.as_str();
        let quoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"'));
        names.push(quoted.map_or_else(|| name.to_ascii_lowercase(), |name| name.replace("\"\"", "\"")));
        rest = rest[name.len()..].trim_start();
    }
    Some(names)
}

fn options(text: &str) -> Result<CopyCommand, ApiError> {
    let text = text.to_ascii_uppercase();
    let tokens: Vec<&str> =
        TOKEN.find_iter(&text).map(|token| token.as_str()).filter(|token| !["FORMAT", "AS"].contains(token)).collect();
    let mut rest = tokens.as_slice();
    let mut case_sensitive = None;
    let mut decompresses = false;
    let mut time_unit = "";
    while let [option, after @ ..] = rest {
        rest = match (*option, after) {
            ("JSON", [paths @ ("'AUTO'" | "'AUTO IGNORECASE'"), after @ ..]) => {
                case_sensitive = Some(*paths == "'AUTO'");
                after
            }
            ("GZIP" | "ZSTD", _) => {
                decompresses = true;
                after
            }
            ("TIMEFORMAT", [unit @ ("'EPOCHSECS'" | "'EPOCHMILLISECS'"), after @ ..]) => {
                time_unit = if *unit == "'EPOCHSECS'" { "seconds" } else { "milliseconds" };
                after
            }
            ("TIMEFORMAT", ["'AUTO'" | "'YYYY-MM-DD HH:MI:SS'" | "'YYYY-MM-DDTHH:MI:SS'", after @ ..]) => after,
            ("DATEFORMAT", ["'AUTO'" | "'YYYY-MM-DD'", after @ ..]) => after,
            ("REGION", [region, after @ ..]) if region.starts_with('\'') => after,
            ("MAXERROR", [count, after @ ..]) if count.parse::<u32>().is_ok() => after,
            ("COMPUPDATE" | "STATUPDATE", ["ON" | "OFF" | "TRUE" | "FALSE" | "PRESET", after @ ..]) => after,
            ("COMPUPDATE" | "STATUPDATE" | "MANIFEST", _) => after,
            _ => return Err(refusal(option)),
        };
    }
    let case_sensitive =
        case_sensitive.ok_or_else(|| unsupported("delimited text, which COPY loads by default", USE_JSON))?;
    Ok(CopyCommand { case_sensitive, decompresses, time_unit, ..CopyCommand::default() })
}

fn refusal(option: &str) -> ApiError {
    let instead = match option {
        "JSON" => return unsupported("JSONPaths files and 'noshred' in CopyOptions", USE_JSON),
        "TIMEFORMAT" | "DATEFORMAT" => {
            return unsupported(&format!("this {option}"), "use 'auto', and send ISO 8601 or Unix timestamps");
        }
        "CSV" | "DELIMITER" | "FIXEDWIDTH" | "AVRO" | "PARQUET" | "ORC" | "SHAPEFILE" => USE_JSON,
        _ if option.starts_with('\'') => {
            return invalid("CopyOptions contains a quoted string that does not belong to any option.");
        }
        _ => {
            "remove the option. Values are loaded unchanged, and records that do not fit the table go to the error \
             output"
        }
    };
    unsupported(&format!("{} in CopyOptions", excerpt(option)), instead)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn any_host_is_taken_but_one_of_redshift() {
        let database = Database { server: "[::1]:6432", name: "shop", options: "?sslmode=verify-full" };
        assert_eq!(Database::parse("jdbc:postgresql://[::1]:6432/shop?ssl=true"), Ok(database));
        assert!(Database::parse("jdbc:postgresql://redshift-copy.eu-west-1.rds.amazonaws.com/shop").is_ok());
        for (url, expected) in [
            ("jdbc:redshift://db:5439/shop", "Amazon Redshift"),
            ("jdbc:postgresql://a.eu-west-1.redshift.amazonaws.com:5439/shop", "Amazon Redshift"),
            ("jdbc:postgresql://a.eu-west-1.Redshift-Serverless.amazonaws.com:5439/shop", "Amazon Redshift"),
            ("jdbc:postgresql://ada:hush@db/shop", "without credentials"),
            ("jdbc:postgresql://db/shop?sslmode=require&password=hush", "without credentials"),
            ("jdbc:postgresql://db/shop;PWD=hush", "without credentials"),
            ("postgres://db/shop", "jdbc:postgresql://"),
        ] {
            let text = Database::parse(url).unwrap_err().message.unwrap();
            assert!(text.contains(expected) && !text.contains("hush"), "{url}: {text}");
        }
    }

    #[test]
    fn options_that_would_make_other_rows_are_refused_by_name() {
        let usual = options("FORMAT AS JSON 'auto' gzip region 'eu-west-1' COMPUPDATE OFF STATUPDATE maxerror as 9;");
        assert_eq!(usual, Ok(CopyCommand { case_sensitive: true, decompresses: true, ..CopyCommand::default() }));
        for (format, time_unit) in [("auto", ""), ("epochsecs", "seconds"), ("epochmillisecs", "milliseconds")] {
            let parsed = options(&format!("timeformat '{format}' json'auto ignorecase'"));
            assert_eq!(parsed, Ok(CopyCommand { time_unit, ..CopyCommand::default() }));
        }
        for (given, expected) in [
            ("", "delimited text"),
            ("delimiter '|'", "DELIMITER"),
            ("format as csv", "CSV"),
            ("json 's3://lake/paths.json'", "JSONPaths"),
            ("json 'auto' truncatecolumns", "TRUNCATECOLUMNS"),
            ("json 'auto' dateformat 'DD.MM.YYYY'", "DATEFORMAT"),
            ("json 'auto' credentials 'HUSH'", "CREDENTIALS"),
            ("json 'auto' 'HUSH", "not belong to any option"),
        ] {
            let text = options(given).unwrap_err().message.unwrap();
            assert!(text.contains(expected) && !text.contains("HUSH"), "{given}: {text}");
        }
    }

    #[test]
    fn plain_names_lose_their_capitals() {
        assert_eq!(names(r#" Id ,größe, "At" "#, ',').unwrap(), ["id", "größe", "At"]);
        for malformed in ["a,", ",a", "a b", "\"a", "\"\"", "a;b"] {
            assert_eq!(names(malformed, ','), None, "{malformed}");
        }
    }

    proptest! {
        #[test]
        fn names_in_quotes_stay_as_they_are(given in prop::collection::vec("[aÄ\"., ]{1,6}", 0..4)) {
            let quoted: Vec<_> = given.iter().map(|name| format!("\"{}\"", name.replace('"', "\"\""))).collect();
            prop_assert_eq!(names(&quoted.join("."), '.'), Some(given));
        }
    }
}

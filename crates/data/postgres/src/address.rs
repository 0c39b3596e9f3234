//! The addresses of tables and of servers, and names in SQL. Pure.
//!
//! Holds: no error repeats a part of an address, because a misplaced password may be anywhere in it.

use std::net::Ipv6Addr;

use percent_encoding::percent_decode_str;

/// PostgreSQL cuts longer names.
pub(crate) const NAME_BYTES_MAX: usize = 63;
pub(crate) const REDSHIFT: &str = "Amazon Redshift is not supported, because it does not enforce unique keys: deliver to \
    PostgreSQL, or to a bucket from which Redshift loads";
const DEFAULT_PORT: u16 = 5432;
const TABLE_FORM: &str = "specify a PostgreSQL table as postgres://HOST[:PORT]/DATABASE/SCHEMA.TABLE";
const SERVER_FORM: &str = "specify a PostgreSQL server as postgres://HOST[:PORT][?sslmode=MODE], with the mode \
    `disable`, `prefer`, `require` or `verify-full`";

/// A table: `postgres://HOST[:PORT]/DATABASE/[SCHEMA.]TABLE`. Names keep their case, and may be percent-encoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    pub(crate) server: Server,
    pub(crate) database: String,
    pub(crate) schema: String,
    pub(crate) name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Server {
    pub(crate) host: String,
    port: u16,
}

/// As `sslmode` of libpq.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TlsMode {
    Disable,
    Prefer,
    Require,
    VerifyFull,
}

impl Address {
    /// Reads the destination of a delivery.
    pub fn parse(text: &str) -> Result<Address, String> {
        let (server, path) = Server::split(text, TABLE_FORM)?;
        if path.contains(['?', '#']) {
            return Err(
                "a table's address cannot contain options: set `sslmode` in the --url of its connection".to_owned()
            );
        }
        let ["", database, table] = path.split('/').collect::<Vec<_>>()[..] else { return Err(TABLE_FORM.to_owned()) };
        let (schema, table) = table.split_once('.').unwrap_or(("public", table));
        if table.contains('.') || path.contains('"') {
            return Err(format!("{TABLE_FORM}, without quotes, and with %2E for a dot within a name"));
        }
        Ok(Address { server, database: name(database)?, schema: name(schema)?, name: name(table)? })
    }

    /// Names the table without its server.
    pub fn table(&self) -> String {
        format!("{}.{}", quoted(&self.database), self.qualified())
    }

    /// Its host and port, in the form that `Outgoing` checks.
    pub fn url(&self) -> String {
        self.server.url()
    }

    /// The table in SQL.
    pub(crate) fn qualified(&self) -> String {
        self.in_schema(&self.name)
    }

    pub(crate) fn in_schema(&self, name: &str) -> String {
        format!("{}.{}", quoted(&self.schema), quoted(name))
    }
}

/// As [`Address::url`], for the address of a connection: `postgres://HOST[:PORT][?sslmode=MODE]`.
pub fn server_url(text: &str) -> Result<String, String> {
    Server::parse(text).map(|(server, _)| server.url())
}

impl Server {
    pub(crate) fn parse(text: &str) -> Result<(Server, TlsMode), String> {
        let (server, rest) = Server::split(text, SERVER_FORM)?;
        let mode = match rest.trim_start_matches('/') {
            "?sslmode=disable" => TlsMode::Disable,
            "" | "?sslmode=prefer" => TlsMode::Prefer,
            "?sslmode=require" => TlsMode::Require,
            "?sslmode=verify-full" => TlsMode::VerifyFull,
            _ => return Err(SERVER_FORM.to_owned()),
        };
        Ok((server, mode))
    }

    /// The server of an address, and what follows it.
    fn split<'t>(text: &'t str, form: &str) -> Result<(Server, &'t str), String> {
        let (scheme, rest) = thalweg_types::trim_invisible(text).split_once("://").ok_or(form)?;
        if rest.contains('@') {
            return Err(
                "a PostgreSQL address cannot contain a user or password: store them with `thalweg connection create`"
                    .to_owned(),
            );
        }
        let (authority, rest) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = match authority.rsplit_once(':').filter(|_| !authority.ends_with(']')) {
            Some((host, port)) => (host, port.parse().map_err(|_| form)?),
            None => (authority, DEFAULT_PORT),
        };
        let host = host.to_ascii_lowercase();
        let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => !host.is_empty() && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte)),
        };
        if host.contains(".amazonaws.com") && (host.contains(".redshift.") || host.contains(".redshift-serverless.")) {
            return Err(REDSHIFT.to_owned());
        }
        if !is_host || port == 0 || !matches!(&*scheme.to_ascii_lowercase(), "postgres" | "postgresql") {
            return Err(form.to_owned());
        }
        Ok((Server { host, port }, rest))
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{self}")
    }
}

impl std::fmt::Display for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

fn name(encoded: &str) -> Result<String, String> {
    let name = percent_decode_str(encoded).decode_utf8().ok().filter(|name| is_name(name));
    name.map(Into::into).ok_or_else(|| format!("{TABLE_FORM}, with names of 1 to {NAME_BYTES_MAX} bytes"))
}

pub(crate) fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

/// A name in SQL.
pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// A list in SQL.
pub(crate) fn listed(parts: impl IntoIterator<Item = String>) -> String {
    parts.into_iter().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_port_and_the_schema_have_defaults() {
        assert_eq!(
            Address::parse("postgresql://DB/shop/orders").unwrap(),
            Address::parse("postgres://db:5432/shop/public.orders").unwrap()
        );
        assert_eq!(server_url("postgres://[::1]/?sslmode=require").unwrap(), "http://[::1]:5432");
    }

    #[test]
    fn a_password_is_refused_and_not_repeated() {
        for rest in ["u:hunter2@db/a/b", "u:1/hunter2@db/a", "db/a/b?password=hunter2", "u:hunter2/a/b", "db?hunter2"] {
            let text = format!("postgres://{rest}");
            assert!(!Address::parse(&text).unwrap_err().contains("hunter2"));
            assert!(!server_url(&text).unwrap_err().contains("hunter2"));
        }
    }

    #[test]
    fn redshift_is_refused_by_name() {
        assert_eq!(Address::parse("postgres://a.b.us-east-1.redshift.amazonaws.com:5439/a/b").unwrap_err(), REDSHIFT);
        assert!(Address::parse("postgres://was.redshift.example/a/b").is_ok());
    }

    proptest! {
        #[test]
        fn any_name_has_an_address(name in "\\PC{1,15}") {
            let encoded = utf8_percent_encode(&name, NON_ALPHANUMERIC);
            let address = Address::parse(&format!("postgres://db/{encoded}/{encoded}.{encoded}")).unwrap();
            prop_assert_eq!([&address.database, &address.schema, &address.name], [&name; 3]);
        }
    }
}

//! The address of a table: `iceberg+https://HOST[:PORT][/PATH]/NAMESPACE.TABLE`.

use percent_encoding::percent_decode_str;

const FORM: &str = "use iceberg+https://HOST[:PORT][/PATH]/NAMESPACE.TABLE";

/// A table of a REST catalog.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    catalog: String,
    /// At least one level.
    pub(crate) namespace: Vec<String>,
    pub(crate) name: String,
}

impl Address {
    /// Reads an address. No error repeats it, because it may have a password.
    pub fn parse(text: &str) -> Result<Address, String> {
        let malformed = |fault: &str| format!("the address of the Iceberg table {fault}: {FORM}");
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let scheme = match scheme.to_ascii_lowercase().as_str() {
            "iceberg+http" => "http",
            "iceberg+https" => "https",
            _ => return Err(malformed("has an unsupported scheme")),
        };
        if rest.contains('@') {
            return Err("the address of the Iceberg table contains credentials: store them in a connection".to_owned());
        }
        if rest.contains(['?', '#']) {
            return Err(
                "the address of an Iceberg table cannot contain options: use settings such as `warehouse`".to_owned()
            );
        }
        let (catalog, table) = rest.trim_end_matches('/').rsplit_once('/').ok_or_else(|| malformed("has no table"))?;
        let url = format!("{scheme}://{}", catalog.trim_end_matches('/').trim_end_matches("/v1"));
        if catalog.starts_with('/') || !thalweg_egress::origin(&url).starts_with(scheme) {
            return Err(malformed("has no valid host and port"));
        }
        let names: Option<Vec<String>> = table.split('.').map(decoded_name).collect();
        let mut namespace = names.ok_or_else(|| malformed("has an empty or invalid name"))?;
        let name = namespace.pop().filter(|_| !namespace.is_empty()).ok_or_else(|| malformed("has no namespace"))?;
        Ok(Address { catalog: url, namespace, name })
    }

    /// `NAMESPACE.TABLE`.
    pub fn table(&self) -> String {
        format!("{}.{}", self.namespace.join("."), self.name)
    }

    /// The catalog, without `/v1`.
    pub fn url(&self) -> String {
        self.catalog.clone()
    }
}

fn decoded_name(encoded: &str) -> Option<String> {
    let name = percent_decode_str(encoded).decode_utf8().ok()?;
    (!name.trim_matches('.').is_empty() && !name.contains(char::is_control)).then(|| name.into_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_part_of_the_path_has_the_namespaces_and_the_table() {
        let address = Address::parse("iceberg+https://lake:8181/api/catalog/v1/eu.shop.big%20orders").unwrap();
        assert_eq!(address.url(), "https://lake:8181/api/catalog");
        assert_eq!(address.namespace, ["eu", "shop"]);
        assert_eq!(address.name, "big orders");
    }

    #[test]
    fn a_malformed_address_is_refused_and_not_repeated() {
        for rest in ["u:secret@h/a.b", "h/a.b?token=secret", "h/secret", "secret", "h:secret/a.b", "h/a..b", "/a.b"] {
            assert!(!Address::parse(&format!("iceberg+http://{rest}")).unwrap_err().contains("secret"));
        }
    }
}

//! The client's message of OAUTHBEARER (RFC 7628). Pure.

const SEPARATOR: char = '\u{1}';

/// A token of an issuer, and the role that the client has chosen with the SASL extension `role`.
pub(super) struct Bearer<'m> {
    pub(super) token: &'m str,
    pub(super) role: Option<&'m str>,
}

impl<'m> Bearer<'m> {
    /// Other extensions are ignored. So is the authorization identity, because the token decides.
    pub(super) fn parse(message: &'m str) -> Option<Bearer<'m>> {
        let (_, pairs) = message.split_once(SEPARATOR).filter(|(header, _)| header.starts_with(['n', 'y']))?;
        let value = |name: &str| pairs.split(SEPARATOR).find_map(|pair| pair.strip_prefix(name));
        let (scheme, token) = value("auth=")?.split_once(' ')?;
        // A token often comes straight from a file.
        let token = token.trim().trim_start_matches('\u{feff}');
        let role = value("role=").filter(|role| !role.is_empty());
        scheme.eq_ignore_ascii_case("bearer").then_some(Bearer { token, role })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_token_and_the_role_are_found_among_other_extensions(
            header in "n,(a=app)?,",
            token in "[a-zA-Z0-9._=-]{1,40}",
            ending in "(\r?\n)?",
            role in prop::option::of("[a-z-]{1,9}"),
        ) {
            let extension = role.as_ref().map_or_else(String::new, |role| format!("role={role}\x01"));
            let message = format!("{header}\x01auth=Bearer {token}{ending}\x01myrole=x\x01{extension}\x01");
            let bearer = Bearer::parse(&message).unwrap();
            prop_assert_eq!((bearer.token, bearer.role), (token.as_str(), role.as_deref()));
        }

        #[test]
        fn a_message_without_a_bearer_token_is_malformed(message in "(n,,)?\x01?(auth=)?(Basic )?.{0,5}\x01?") {
            prop_assert!(Bearer::parse(&message).is_none());
        }
    }
}

//! The `OutputKeyTemplate` of a channel, and the same in the expressions of Firehose, which deliveries use.

/// The template of a channel that has none.
pub(super) const DEFAULT: &str = "kinesis-channel/!{channel-name}/!{channel-id}/!{yyyy}/!{MM}/!{dd}/!{HH}/\
    !{channel-name}-!{channel-id}-!{yyyy}-!{MM}-!{dd}-!{HH}-!{mm}!{extension}";

/// A key has 1,024 characters at most, and its unique suffix up to 38.
const EXPANDED_CHARS_MAX: usize = 986;

/// How the objects of a channel are called: the prefix, a unique suffix, and the extension.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ObjectKeys {
    /// With expressions such as `!{timestamp:yyyy}`.
    pub prefix: String,
    /// Empty for that of the compression.
    pub extension: String,
}

/// The values of the variables that are the same for all objects.
pub(super) struct Names<'a> {
    pub(super) channel: &'a str,
    pub(super) id: &'a str,
    pub(super) stream: &'a str,
}

/// Reads a template, or says which rule it breaks.
pub(super) fn read(template: &str, names: &Names<'_>, is_compressed: bool) -> Result<ObjectKeys, String> {
    check_path(template)?;
    let (mut keys, mut rest, mut chars, mut has_extension) = (ObjectKeys::default(), template, 0, false);
    while let Some((before, variable)) = rest.split_once("!{") {
        let (variable, after) =
            variable.split_once('}').ok_or_else(|| rule("contains an unclosed variable placeholder"))?;
        keys.prefix.push_str(literal(before)?);
        let name = match variable {
            "channel-name" => names.channel,
            "channel-id" => names.id,
            "stream-name" => names.stream,
            "yyyy" | "yy" | "MM" | "dd" | "HH" | "mm" => {
                keys.prefix.push_str(&format!("!{{timestamp:{variable}}}"));
                chars += variable.len();
                ""
            }
            _ => {
                (keys.extension, has_extension) = (extension(variable, after)?.to_owned(), true);
                ""
            }
        };
        keys.prefix.push_str(name);
        (rest, chars) = (after, chars + before.len() + name.len());
    }
    keys.prefix.push_str(literal(rest)?);
    if is_compressed && !has_extension {
        return Err(rule("must end with !{extension} when compression is enabled"));
    }
    if chars + rest.len() + keys.extension.len() > EXPANDED_CHARS_MAX {
        return Err(rule(&format!("must not be longer than {EXPANDED_CHARS_MAX} characters when it is expanded")));
    }
    Ok(keys)
}

fn rule(text: &str) -> String {
    format!("OutputKeyTemplate {text}")
}

fn check_path(template: &str) -> Result<(), String> {
    if template.starts_with('/') {
        Err(rule("must not start with a slash (/)"))
    } else if template.contains("//") {
        Err(rule("must not contain consecutive slashes (//)"))
    } else if template.contains("..") || template.split('/').any(|segment| segment == ".") {
        Err(rule("must not contain two dots (..), or a segment that is a dot"))
    } else {
        Ok(())
    }
}

fn literal(text: &str) -> Result<&str, String> {
    if text.contains(['{', '}', ':']) { Err(rule("must not contain {, } or : outside of variables")) } else { Ok(text) }
}

/// The extension that a variable gives, after which the template has `after`.
fn extension<'v>(variable: &'v str, after: &str) -> Result<&'v str, String> {
    let is_literal = |text: &&str| {
        text.len() > 1 && text.starts_with('.') && text.bytes().all(|byte| byte == b'.' || byte.is_ascii_lowercase())
    };
    let given = if variable == "extension" { Some("") } else { variable.strip_prefix("extension:").filter(is_literal) };
    match given {
        None => Err(rule(&format!("contains invalid variable: !{{{variable}}}"))),
        Some(_) if !after.is_empty() => Err(rule("may contain only one extension, which must be at the end")),
        Some(given) => Ok(given),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NAMES: Names<'_> = Names { channel: "archive", id: "7f", stream: "orders" };

    #[test]
    fn variables_become_names_and_times() {
        let keys =
            read("!{stream-name}/day=!{yy}!{MM}/!{channel-name}-!{channel-id}!{extension:.json.gz}", &NAMES, true);
        let prefix = "orders/day=!{timestamp:yy}!{timestamp:MM}/archive-7f".to_owned();
        assert_eq!(keys, Ok(ObjectKeys { prefix, extension: ".json.gz".to_owned() }));
        assert_eq!(read(DEFAULT, &NAMES, true).unwrap().extension, "");
    }

    #[test]
    fn a_refusal_names_the_rule() {
        for (template, expected) in [
            ("a//b", "must not contain consecutive slashes (//)"),
            ("a/!{yyyy", "contains an unclosed variable placeholder"),
            ("!{partition-id}", "contains invalid variable: !{partition-id}"),
            ("!{extension:json}", "contains invalid variable"),
            ("!{extension}/a", "at the end"),
            ("/a", "must not start"),
            ("a/./b", "a dot"),
            ("{yyyy}", "outside of variables"),
            ("a", "must end with !{extension}"),
            (&format!("{}!{{yyyy}}!{{extension}}", "a".repeat(983)), "986"),
        ] {
            let error = read(template, &NAMES, true).unwrap_err();
            assert!(error.contains(expected), "{template}: {error}");
        }
    }

    proptest! {
        #[test]
        fn a_prefix_has_no_other_expressions_than_times(template in r"([a/.!{}:]|!\{yy\}|!\{channel-id\}|firehose|extension){0,8}") {
            if let Ok(keys) = read(&template, &NAMES, false) {
                let rest = keys.prefix.replace("!{timestamp:yy}", "");
                prop_assert!(!rest.contains('{'), "{}", keys.prefix);
            }
        }
    }
}

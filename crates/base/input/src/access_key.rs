//! Access keys in files.

use serde_json::Value;
use thalweg_types::trim_invisible;

use crate::text::{self, TextError};

const ID: &str = "AWS_ACCESS_KEY_ID";
const SECRET: &str = "AWS_SECRET_ACCESS_KEY";
const TOKEN: &str = "AWS_SESSION_TOKEN";
const DEFAULT_PROFILE: &str = "default";
/// What a file with an access key has to contain, for error messages.
pub const FORM: &str = "the file has no access key: it needs the lines `aws_access_key_id = ID` and \
    `aws_secret_access_key = SECRET`, in the section [default] if it has sections";

/// What a secret begins with that its node has sealed.
pub const SEALED: &str = "sealed:";
/// What to do if a program without the node's sealing key gets such a secret, for error messages.
pub const IS_SEALED: &str = "the secret is sealed, and only the `thalweg` command can decrypt it: create a key for \
     this program with `thalweg admin access-key create`";

/// Decodes a file with an access key. Unlike [`text::decode`], it replaces bytes that are not valid UTF-8, because a
/// comment may be in another encoding. [`parse`] and [`of_profile`] refuse a key that contains such a byte.
pub fn decode(file: &[u8]) -> Result<String, TextError> {
    match text::decode(file) {
        Err(TextError::Malformed { encoding: "UTF-8", .. }) => {
            Ok(String::from_utf8_lossy(file).trim_start_matches('\u{feff}').to_owned())
        }
        decoded => decoded,
    }
}

fn is_intact(value: &str) -> bool {
    !value.contains(char::REPLACEMENT_CHARACTER)
}

/// Id and secret in a file of AWS credentials, in the output of `thalweg admin access-key create`, or in the
/// commands that set the two variables.
pub fn parse(text: &str) -> Option<(String, String)> {
    if let Ok(Value::Object(object)) = serde_json::from_str(text) {
        let member = |name: &str| object.get(name)?.as_str().filter(|value| is_intact(value)).map(str::to_owned);
        return member("id").zip(member("secret"));
    }
    of_profile(text, DEFAULT_PROFILE).map(|key| (key.id, key.secret))
}

/// A key in a file of AWS credentials.
pub struct ProfileKey {
    /// Its id.
    pub id: String,
    /// Its secret.
    pub secret: String,
    /// The token of a temporary key.
    pub token: Option<String>,
}

/// The key in one section of such a file. Lines before all sections belong to `default`.
pub fn of_profile(text: &str, profile: &str) -> Option<ProfileKey> {
    let (mut id, mut secret, mut token) = (None, None, None);
    let mut is_ours = profile == DEFAULT_PROFILE;
    for line in text.lines().map(without_comment).map(trim_invisible) {
        if let Some(section) = line.strip_prefix('[') {
            is_ours = section.split_once(']').map_or(section, |(name, _)| name).trim() == profile;
            continue;
        }
        let line = ["export ", "set ", "$env:"].iter().find_map(|word| line.strip_prefix(word)).unwrap_or(line);
        let Some((name, value)) = line.split_once(|c: char| c == '=' || c.is_whitespace()).filter(|_| is_ours) else {
            continue;
        };
        let value = value.trim_start_matches(|c: char| c == '=' || c.is_whitespace()).trim_matches(['"', '\'']);
        let slot = match name.trim() {
            name if name.eq_ignore_ascii_case(ID) => &mut id,
            name if name.eq_ignore_ascii_case(SECRET) => &mut secret,
            name if name.eq_ignore_ascii_case(TOKEN) => &mut token,
            _ => continue,
        };
        *slot = Some(value.to_owned()).filter(|value| !value.is_empty());
    }
    let is_usable = [&id, &secret, &token].into_iter().flatten().all(|value| is_intact(value));
    is_usable.then_some(ProfileKey { id: id?, secret: secret?, token })
}

/// A comment begins with `#` or `;` after white space, unless that is quoted or begins the value.
fn without_comment(line: &str) -> &str {
    let begins_comment = |before: &&str| {
        let is_quoted = ['"', '\''].iter().any(|quote| before.matches(*quote).count() % 2 == 1);
        let mut words = before.split(|c: char| c == '=' || c.is_whitespace()).filter(|word| !word.is_empty());
        let is_complete = before.contains(']') || words.nth(1).is_some();
        before.ends_with(char::is_whitespace) && is_complete && !is_quoted
    };
    line.match_indices(['#', ';']).map(|(at, _)| &line[..at]).find(begins_comment).unwrap_or(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_read_however_it_was_saved() {
        let good = Some(("AKIA1".to_owned(), "s/+=1".to_owned()));
        for saved in [
            "# note\n[default]\naws_access_key_id = AKIA1\naws_secret_access_key = s/+=1\n",
            "[other]\naws_access_key_id=X\naws_secret_access_key=Y\n[default]\r\naws_access_key_id=AKIA1\r\naws_secret_access_key=s/+=1",
            "[default] # ours\naws_access_key_id = AKIA1 ; it's new\naws_secret_access_key = 's/+=1'\t# a # b\n",
            "AWS_ACCESS_KEY_ID      AKIA1\nAWS_SECRET_ACCESS_KEY  s/+=1\n",
            "export AWS_ACCESS_KEY_ID=\"AKIA1\"\nexport AWS_SECRET_ACCESS_KEY='s/+=1'\n",
            "{\"id\":\"AKIA1\",\"secret\":\"s/+=1\",\"description\":\"\"}\n",
        ] {
            assert_eq!(parse(saved), good, "{saved}");
        }
        for other in ["", "[other]\naws_access_key_id=X\naws_secret_access_key=Y", "aws_access_key_id = A", "{}"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }

    #[test]
    fn the_files_of_all_libraries_are_read_alike() {
        let folder = std::path::PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR").expect("cargo runs this"))
            .join("../../../tests/clients/conformance/credentials");
        let read = |name: &str| decode(&std::fs::read(folder.join(name)).unwrap()).unwrap();
        for row in read("expected.tsv").lines() {
            let mut cells = row.split('\t').map(str::to_owned);
            let name = cells.next().unwrap();
            assert_eq!(parse(&read(&name)), cells.next().zip(cells.next()), "{name}");
        }
    }

    #[test]
    fn a_secret_may_contain_the_signs_of_comments() {
        for (saved, secret) in [("#a;b#", "#a;b#"), ("'a #b'", "a #b"), ("a== # padded", "a==")] {
            assert_eq!(parse(&format!("{ID} = A\n{SECRET} = {saved}")).unwrap().1, secret);
        }
    }
}

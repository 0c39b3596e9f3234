//! Which member of a record fills a column.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::schema::folded;

/// How the members of records are found, at every level. These are the settings of the OpenX reader of Hive.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Matching {
    /// The names must have the same case. Columns of Glue are in lower case, so by default they need not.
    pub case_sensitive: bool,
    /// A member `a.b` fills the column `a_b`.
    pub dots_as_underscores: bool,
    /// The members that fill columns of other names, by column.
    pub members: BTreeMap<String, String>,
}

impl Matching {
    /// The member that the settings name for a column.
    pub(super) fn mapped(&self, column: &str) -> Option<&str> {
        self.members.iter().find(|(known, _)| folded(known) == folded(column)).map(|(_, member)| member.as_str())
    }

    /// A text that is the same for all names that may be [similar](Self::is_similar).
    pub(super) fn key<'n>(&self, name: &'n str) -> Cow<'n, str> {
        if self.dots_as_underscores { folded(name).replace('.', "_").into() } else { folded(name) }
    }

    /// Whether a member stands in for a wanted one with the same key.
    pub(super) fn is_similar(&self, member: &str, wanted: &str) -> bool {
        let is_same = |(given, own)| given == own || (given, own) == ('.', '_');
        !self.case_sensitive || member.chars().zip(wanted.chars()).all(is_same)
    }
}

/// The member that fills a column by default: the one of exactly its name, or else one whose name differs in case.
pub fn member<'m>(members: &'m Map<String, Value>, column: &str) -> Option<&'m Value> {
    let similar = || members.iter().find(|(name, _)| folded(name) == folded(column)).map(|(_, value)| value);
    members.get(column).or_else(similar)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn case_dots_and_other_names_count_as_the_settings_say() {
        let record = json!({"ID": 1, "id": 2, "Größe": 3, "ÄRA": 4, "a.b": 5, "Timestamp": 6});
        let found = |matching: &Matching, column: &str| {
            let columns = crate::parse_columns(&format!("{column} int")).unwrap();
            let mut picked = crate::Picked::default();
            crate::Picker::of_given(&columns, matching).pick(record.to_string().as_bytes(), &mut picked).unwrap();
            picked.get(0).number()?.parse::<i64>().ok()
        };
        let columns = ["id", "größe", "ära", "a_b", "ts", "i"];
        let usual = Matching::default();
        assert_eq!(columns.map(|name| found(&usual, name)), [Some(2), Some(3), Some(4), None, None, None]);
        let members = BTreeMap::from([("ts".to_owned(), "Timestamp".to_owned())]);
        let strict = Matching { case_sensitive: true, dots_as_underscores: true, members };
        assert_eq!(columns.map(|name| found(&strict, name)), [Some(2), None, None, Some(5), Some(6), None]);
    }
}

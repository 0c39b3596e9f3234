//! Which member of a record fills a column.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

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

/// Finds the member for one column.
#[derive(Debug)]
pub(crate) struct Member {
    pub(super) column: String,
    name: String,
    case_sensitive: bool,
    dots_as_underscores: bool,
}

impl Matching {
    pub(super) fn member(&self, column: &str) -> Member {
        let mapped = self.members.iter().find(|(known, _)| known.to_lowercase() == column.to_lowercase());
        Member {
            column: column.to_owned(),
            name: mapped.map_or(column, |(_, member)| member).to_owned(),
            case_sensitive: self.case_sensitive,
            dots_as_underscores: self.dots_as_underscores,
        }
    }
}

/// The member that fills a column by default: the one of exactly its name, or else one whose name differs in case.
pub fn member<'m>(members: &'m Map<String, Value>, column: &str) -> Option<&'m Value> {
    members.get(column).or_else(|| Matching::default().member(column).in_record(members))
}

impl Member {
    /// Its value. A member of exactly its name comes first.
    pub(super) fn in_record<'m>(&self, members: &'m Map<String, Value>) -> Option<&'m Value> {
        let similar = || members.iter().find(|(name, _)| self.is_called(name)).map(|(_, value)| value);
        members.get(&self.name).or_else(similar)
    }

    fn is_called(&self, name: &str) -> bool {
        let (mut given, mut own) = (name.chars(), self.name.chars());
        let is_same = |given: char, own: char| {
            given == own
                || (self.dots_as_underscores && (given, own) == ('.', '_'))
                || (!self.case_sensitive && given.to_lowercase().eq(own.to_lowercase()))
        };
        own.all(|own| given.next().is_some_and(|given| is_same(given, own))) && given.next().is_none()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn case_dots_and_other_names_count_as_the_settings_say() {
        let record = json!({"ID": 1, "id": 2, "Größe": 3, "ÄRA": 4, "a.b": 5, "Timestamp": 6});
        let found = |matching: &Matching, column| matching.member(column).in_record(record.as_object()?)?.as_i64();
        let columns = ["id", "größe", "ära", "a_b", "ts", "i"];
        let usual = Matching::default();
        assert_eq!(columns.map(|name| found(&usual, name)), [Some(2), Some(3), Some(4), None, None, None]);
        let members = BTreeMap::from([("ts".to_owned(), "Timestamp".to_owned())]);
        let strict = Matching { case_sensitive: true, dots_as_underscores: true, members };
        assert_eq!(columns.map(|name| found(&strict, name)), [Some(2), None, None, Some(5), Some(6), None]);
    }
}

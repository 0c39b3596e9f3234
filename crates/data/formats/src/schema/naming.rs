//! The columns of members that cannot have one of their own name.
//!
//! Query engines ignore case, and some names belong to Thalweg. So beside the column `e`, the member `E` has `E__2`, and
//! the member `_time` has `_time__2`.
//!
//! Holds: the names of the columns of one level alone tell their members, so a file needs no further description.

use std::borrow::Cow;
use std::collections::BTreeMap;

use super::Column;

/// The column with the members that no other column of its level holds, as a JSON object.
pub const REST: &str = "_rest";
/// The columns that every table of SQL has. Those of a delivery are among them.
pub(super) const TABLE_NAMES: [&str; 6] = ["_time", "_key", "_shard", "_seq", "_data", "_error"];
const BEFORE_NUMBER: &str = "__";

/// A name in lower case.
pub(crate) fn folded(name: &str) -> Cow<'_, str> {
    let is_lower = name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
    if is_lower { name.into() } else { name.to_lowercase().into() }
}

/// The name for the column of a member. `is_taken` gets names in lower case.
pub fn column_name(member: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let numbered = (2_u32..).map(|number| format!("{member}{BEFORE_NUMBER}{number}"));
    let is_free = |name: &String| !name.is_empty() && folded(name) != REST && !is_taken(&folded(name));
    std::iter::once(member.to_owned()).chain(numbered).find(is_free).expect("a level has few names")
}

/// The member of each of these columns.
pub(crate) fn member_names(columns: &[Column]) -> Vec<&str> {
    let names = || columns.iter().map(|column| column.name.as_str());
    let by_folded: BTreeMap<_, _> = names().map(|name| (folded(name), name)).collect();
    let is_displaced = |member: &str| match &*folded(member) {
        "" | REST => true,
        name => by_folded.get(name).map_or(TABLE_NAMES.contains(&name), |other| *other != member),
    };
    names().map(|name| without_number(name).filter(|member| is_displaced(member)).unwrap_or(name)).collect()
}

pub(super) fn is_numbered(name: &str) -> bool {
    without_number(name).is_some()
}

fn without_number(name: &str) -> Option<&str> {
    name.rsplit_once(BEFORE_NUMBER).filter(|(_, number)| number.parse::<u32>().is_ok()).map(|(member, _)| member)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_part_of_the_member_unless_its_name_was_taken() {
        let columns =
            crate::parse_columns("e int, E__2 int, _time__2 int, __2 int, a int, a__2 int, b__2 int").unwrap();
        assert_eq!(member_names(&columns), ["e", "E", "_time", "", "a", "a__2", "b__2"]);
    }
}

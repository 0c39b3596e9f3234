//! Reads the items of a table from a file, as people save them.
//!
//! A file is a series of JSON values: pages of a scan, lists of items, single items, or the lines of DynamoDB's export
//! to S3. Holds: a file whose last page announces another one is refused, because a lease that is missing would make its
//! shard begin anew.

use std::io::Read;
use std::path::Path;

use serde_json::{Value as Json, json};
use thalweg_types::visible;

use crate::exit::Failure;

/// Most bytes of a file. Indentation and UTF-16 make it several times as large as its table.
const FILE_BYTES_MAX: u64 = 128 * 1024 * 1024;
const HOW: &str = "save it with `aws dynamodb scan --table-name NAME --output json`";

/// The content of a file: `Items`, and `Table` and `Policy` if it has them.
pub(super) fn read(file: &Path) -> Result<Json, Failure> {
    let unread = |why: String| Failure::usage(format!("cannot load `{}`: {why}", visible(&file.to_string_lossy())));
    let source: Box<dyn Read> = match file == Path::new("-") {
        true => Box::new(std::io::stdin()),
        false => Box::new(std::fs::File::open(file).map_err(|error| unread(error.to_string()))?),
    };
    let mut bytes = Vec::new();
    source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| unread(error.to_string()))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(unread("the file is larger than 128 MiB, which is too large for a lease table".to_owned()));
    }
    parse(&thalweg_input::text::decode(&bytes).map_err(|error| unread(error.to_string()))?).map_err(unread)
}

fn parse(text: &str) -> Result<Json, String> {
    let (mut table, mut policy, mut items, mut continues) = (Json::Null, Json::Null, Vec::new(), None);
    for value in serde_json::Deserializer::from_str(text).into_iter::<Json>() {
        let value = value.map_err(|error| format!("it is not JSON ({error}); {HOW}"))?;
        for mut part in if let Json::Array(parts) = value { parts } else { vec![value] } {
            continues = ["NextToken", "LastEvaluatedKey"].into_iter().find(|member| !part[member].is_null());
            if let Some(Json::Array(page)) = part.get_mut("Items") {
                items.append(page);
                table = part.get_mut("Table").map_or(table, Json::take);
                policy = part.get_mut("Policy").map_or(policy, Json::take);
                continue;
            }
            let item = part.get_mut("Item").map(Json::take).unwrap_or(part);
            items.push(item);
        }
    }
    let has_types = |item: &Json| item.as_object().is_some_and(|attributes| attributes.values().all(Json::is_object));
    if let Some(place) = items.iter().position(|item| !has_types(item)) {
        let number = place + 1;
        return Err(format!(
            "item {number} has values without DynamoDB type descriptors, as in {{\"leaseKey\": {{\"S\": \"a\"}}}}; \
             {HOW}"
        ));
    }
    match continues {
        Some(member) => {
            Err(format!("the file contains only part of the table, because `{member}` is set; {HOW}, without a limit"))
        }
        None if items.is_empty() && table.is_null() => Err(format!("it has no items; {HOW}")),
        None => Ok(json!({ "Table": table, "Policy": policy, "Items": items })),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = r#"{"leaseKey":{"S":"a"}}"#;
    const B: &str = r#"{"leaseKey":{"S":"b"}}"#;

    #[test]
    fn pages_lists_lines_and_exports_give_the_same_items() {
        let forms = [
            format!(r#"{{"Items":[{A},{B}],"Count":2,"ScannedCount":2,"ConsumedCapacity":null}}"#),
            format!("{{\"Items\":[{A}],\"LastEvaluatedKey\":{A}}}\r\n{{\"Items\":[{B}]}}"),
            format!(r#"[{{"Items":[{A}],"NextToken":"x"}},{{"Items":[{B}]}}]"#),
            format!("[{A},{B}]"),
            format!("{A}\n{B}\n"),
            format!("{{\"Item\":{A}}}\n{{\"Item\":{B}}}\n"),
        ];
        for form in forms {
            assert_eq!(parse(&form).unwrap()["Items"].to_string(), format!("[{A},{B}]"), "{form}");
        }
    }

    #[test]
    fn a_file_that_may_lack_leases_is_refused() {
        for (text, said) in [
            (format!(r#"{{"Items":[{A}],"NextToken":"x"}}"#), "only part of the table"),
            (format!(r#"{{"Items":[{A},"#), "it is not JSON"),
            ("LEASEKEY\ta".to_owned(), "--output json"),
            (r#"[{"leaseKey":"a"}]"#.to_owned(), "item 1 has values without DynamoDB type"),
            ("7".to_owned(), "item 1 has values without DynamoDB type"),
            (String::new(), "no items"),
        ] {
            assert!(parse(&text).unwrap_err().contains(said), "{text}");
        }
    }
}

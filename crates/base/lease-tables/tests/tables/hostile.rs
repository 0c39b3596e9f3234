//! Random requests: each is answered or refused, and none panics. `PROPTEST_CASES` makes the run longer.

use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::{Value as Json, json};
use thalweg_lease_tables::{Operation, Request, Tables, Write};

use crate::support::{INDEX, Node, about, add_index, create, leases_of, n, s};

const TOKENS: &[&str] = &[
    "a",
    "leaseKey",
    "#a",
    ":a",
    "#",
    ":",
    "(",
    ")",
    ",",
    "=",
    "<>",
    "<=",
    ">",
    "+",
    "-",
    ".",
    "[",
    "é",
    " ",
    " AND ",
    " OR ",
    "NOT ",
    "SET ",
    " REMOVE ",
    " ADD ",
    "attribute_exists(",
    "begins_with(",
    "#a = :a",
    "\u{a0}",
];

fn any_json() -> impl Strategy<Value = Json> {
    let words = || select(&["S", "N", "B", "SS", "M", "L", "NULL", "app", "leaseKey", "1e125", "", "Value", "ADD"][..]);
    let leaf = prop_oneof![
        Just(Json::Null),
        any::<bool>().prop_map(Json::from),
        any::<i64>().prop_map(Json::from),
        words().prop_map(Json::from),
    ];
    leaf.prop_recursive(3, 8, 2, move |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Json::from),
            (words(), inner).prop_map(|(name, value)| json!({ name: value })),
        ]
    })
}

fn valid_requests() -> Vec<(&'static str, Json)> {
    let item = json!({ "leaseKey": s("0"), "leaseOwner": s("w"), "a": { "L": [n(1)] } });
    let update = json!({
        "Expected": { "leaseOwner": { "Value": s("w") } },
        "AttributeUpdates": { "n": { "Action": "ADD", "Value": n(1) } },
    });
    let page = json!({ "TableName": "app", "Limit": 1, "Segment": 0, "TotalSegments": 2, "ExclusiveStartKey": { "leaseKey": s("0") } });
    vec![
        ("CreateTable", create("new", "key")),
        ("UpdateTable", add_index("app", INDEX)),
        (
            "LoadTable",
            json!({ "TableName": "app", "Items": [item], "Replace": true, "Table": create("new", "leaseKey") }),
        ),
        ("PutItem", json!({ "TableName": "app", "Item": item })),
        ("UpdateItem", about("0", &update)),
        (
            "TransactWriteItems",
            json!({ "TransactItems": [{ "Update": about("0", &update) }], "ClientRequestToken": "t" }),
        ),
        ("Scan", page),
        ("Query", leases_of("w")),
    ]
}

/// The pointers to all parts of a value.
fn pointers(json: &Json, at: &str) -> Vec<String> {
    let inner: Vec<String> = match json {
        Json::Object(members) => {
            members.iter().flat_map(|(name, inner)| pointers(inner, &format!("{at}/{name}"))).collect()
        }
        Json::Array(elements) => {
            (0..).zip(elements).flat_map(|(n, inner)| pointers(inner, &format!("{at}/{n}"))).collect()
        }
        _ => Vec::new(),
    };
    inner.into_iter().chain([at.to_owned()]).collect()
}

fn node() -> Node {
    let mut node = Node::with_app();
    node.put(&json!({ "leaseKey": s("0"), "leaseOwner": s("w"), "a": n(1) }));
    node
}

proptest! {
    #![proptest_config(ProptestConfig { cases: ProptestConfig::default().cases * 8, ..ProptestConfig::default() })]

    #[test]
    fn any_expression_is_answered(tokens in prop::collection::vec(select(TOKENS), 0..10)) {
        let text = tokens.concat();
        for member in ["ConditionExpression", "UpdateExpression"] {
            let mut request = about("0", &json!({ member: text }));
            if text.contains("#a") {
                request["ExpressionAttributeNames"] = json!({ "#a": "a" });
            }
            if text.contains(":a") {
                request["ExpressionAttributeValues"] = json!({ ":a": n(1) });
            }
            drop(node().call("UpdateItem", &request));
        }
    }

    #[test]
    fn a_request_with_any_part_replaced_is_answered(
        (operation, mut request) in select(valid_requests()),
        part: Index,
        replacement in any_json(),
    ) {
        let pointer = part.get(&pointers(&request, "")).clone();
        *request.pointer_mut(&pointer).unwrap() = replacement;
        let mut node = node();
        drop(node.call(operation, &request));
        let mut saved = Vec::new();
        node.tables.encode(&mut saved);
        prop_assert_eq!(Tables::decode(&saved), Ok(node.tables));
    }

    #[test]
    fn any_bytes_are_refused(bytes in prop::collection::vec(any::<u8>(), 4..64), operation in select(Operation::ALL)) {
        prop_assert!(Request::parse(operation, &bytes).is_err());
        prop_assert!(Write::decode_all(&bytes).is_err() && Tables::decode(&bytes).is_err());
    }
}

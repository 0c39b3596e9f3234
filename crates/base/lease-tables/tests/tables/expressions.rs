//! What conditions and updates in expressions mean.

use serde_json::{Map, Value as Json, json};
use thalweg_lease_tables::limits::{EXPRESSION_DEPTH_MAX, VALUE_DEPTH_MAX};
use thalweg_lease_tables::{Operation, Request};

use crate::support::{Node, about, n, s};

fn node() -> Node {
    let mut node = Node::with_app();
    node.put(&json!({ "leaseKey": s("0"), "nine": n(9), "ten": n(10), "text": s("abc") }));
    node
}

/// An update with the placeholders that its expression uses.
fn request(member: &str, expression: &str) -> Json {
    let values = [(":one", n(1)), (":ab", s("ab"))].into_iter().filter(|(name, _)| expression.contains(name));
    let values: Map<String, Json> = values.map(|(name, value)| (name.to_owned(), value)).collect();
    about("0", &json!({ member: expression, "ExpressionAttributeValues": values, "ReturnValues": "UPDATED_NEW" }))
}

#[test]
fn conditions_compare_by_type_and_bind_as_in_dynamodb() {
    let holding = [
        "nine < ten AND ten >= ten AND ten > :one AND nine <= nine",
        "missing <> :one and text <> :one",
        "begins_with(text, :ab) AND text > :ab",
        "nine = nine OR nine = ten AND nine = ten",
        "NOT nine = ten AND NOT (attribute_exists(missing) OR attribute_not_exists(nine))",
    ];
    let failing = [
        "missing = missing",
        "text > :one",
        "text <= :one",
        "(nine = nine OR nine = ten) AND nine = ten",
        "not ten = ten",
    ];
    for expression in holding {
        assert_eq!(
            node().call("UpdateItem", &request("ConditionExpression", expression)),
            Ok(json!({})),
            "{expression}"
        );
    }
    for expression in failing {
        let refused = node().refused("UpdateItem", &request("ConditionExpression", expression));
        assert!(refused.starts_with("ConditionalCheckFailed"), "{expression}: {refused}");
    }
}

#[test]
fn all_parts_of_an_update_read_the_item_as_it_was() {
    let mut node = node();
    let update = "SET nine = ten, ten = nine, sum = ten + :one, rest = :one - ten REMOVE text add fresh :one";
    let changed = json!({ "nine": n(10), "ten": n(9), "sum": n(11), "rest": n(-9), "fresh": n(1) });
    assert_eq!(node.ok("UpdateItem", &request("UpdateExpression", update))["Attributes"], changed);
    assert_eq!(node.get("0").get("text"), None);
}

#[test]
fn parentheses_around_operands_and_sums_change_nothing() {
    let parse =
        |member, text: &str| Request::parse(Operation::UpdateItem, request(member, text).to_string().as_bytes());
    for (member, enclosed, plain) in [
        ("UpdateExpression", "SET n = (n + :one)", "SET n = n + :one"),
        ("UpdateExpression", "SET n = ((n) - (:one)), m = (:ab) REMOVE a", "SET n = n - :one, m = :ab REMOVE a"),
        ("UpdateExpression", "SET n=(n)+(m)", "SET n = n + m"),
        ("ConditionExpression", "NOT (a) = (:one) OR ((b) < c)", "NOT a = :one OR b < c"),
        ("ConditionExpression", "(attribute_exists((a)))", "attribute_exists(a)"),
        ("ConditionExpression", "begins_with((a), (:ab))", "begins_with(a, :ab)"),
    ] {
        assert_eq!(parse(member, enclosed).unwrap(), parse(member, plain).unwrap());
    }
    for wrong in ["SET n = (n + m", "SET n = (n))", "SET n = ()", "SET (n) = m", "SET n = (n + m) + m"] {
        assert!(parse("UpdateExpression", wrong).unwrap_err().message.contains("Syntax error"), "{wrong}");
    }
    for inner in ["n", "n + m"] {
        let deep = format!("SET n = {}{inner}{}", "(".repeat(2_000), ")".repeat(2_000));
        assert!(parse("UpdateExpression", &deep).unwrap_err().message.contains("nested more than"));
    }
}

#[test]
fn a_wrong_expression_is_refused_with_its_cause() {
    let cases = [
        ("ConditionExpression", "", "Invalid ConditionExpression: The expression can not be empty"),
        ("ConditionExpression", "nine =", "Syntax error; token: \"<EOF>\""),
        ("ConditionExpression", "nine = ten ten", "Syntax error; token: \"ten\""),
        ("ConditionExpression", "nine = :other", "not defined; attribute value: :other"),
        ("ConditionExpression", "#a = ten", "not defined; attribute name: #a"),
        ("ConditionExpression", "nine BETWEEN ten AND ten", "The operator BETWEEN is not supported"),
        ("ConditionExpression", "size(text) = :one", "The function size at this position is not supported"),
        ("ConditionExpression", "a.b = :one", "A path into a map or a list is not supported"),
        ("UpdateExpression", "SET a = :one SET b = :one", "can only be used once"),
        ("UpdateExpression", "SET a = :one REMOVE a", "Two document paths overlap"),
        ("UpdateExpression", "SET a = missing", "does not exist in the item"),
        ("UpdateExpression", "ADD text :one", "incorrect data type"),
        ("UpdateExpression", "DELETE text :ab", "DELETE from a set is not supported"),
    ];
    for (member, expression, said) in cases {
        let refused = node().refused("UpdateItem", &request(member, expression));
        assert!(refused.starts_with("ValidationException") && refused.contains(said), "{refused}");
    }
    let unused = about("0", &json!({ "ExpressionAttributeValues": { ":one": n(1) } }));
    assert!(node().refused("UpdateItem", &unused).contains("unused in expressions: keys: {:one}"));
}

/// The parser of JSON has a limit of its own, which an entry of the log must never reach.
#[test]
fn the_deepest_value_in_the_deepest_expression_fits_into_the_log() {
    let nested = |value_depth: usize, expression_depth: usize| {
        let value = (0..value_depth).fold(json!({ "SS": ["a"] }), |inner, _| json!({ "M": { "a": inner } }));
        let around = |inner| format!("nine = nine OR nine = ten AND {inner}");
        let expression =
            around((0..expression_depth).fold("a = :v".to_owned(), |inner, _| format!("({})", around(inner))));
        let check =
            about("0", &json!({ "ConditionExpression": expression, "ExpressionAttributeValues": { ":v": value } }));
        node().call("TransactWriteItems", &json!({ "TransactItems": [{ "ConditionCheck": check }] }))
    };
    assert_eq!(nested(VALUE_DEPTH_MAX, EXPRESSION_DEPTH_MAX), Ok(json!({})));
    assert!(nested(VALUE_DEPTH_MAX + 1, 0).unwrap_err().message.contains("Nesting Levels"));
    assert!(nested(0, EXPRESSION_DEPTH_MAX + 1).unwrap_err().message.contains("nested more than"));
}

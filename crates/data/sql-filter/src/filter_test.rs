//! Filters on single records. The tests of `thalweg sql` compare them with queries.

use proptest::prelude::*;

use thalweg_types::{Attributes, Header, Marks, OriginalKey, ShardId, UnixMillis};

use super::*;

const ORDER: &str = r#"{"status": "failed", "total": 12.5, "id": 9007199254740993, "paid": false, "coupon": null,
    "customer": {"landCode": "de"}, "at": "2026-12-20T06:00:00Z"}"#;

fn passes(filter: &str, data: &str) -> bool {
    passes_with(filter, data, &Attributes::NONE)
}

fn passes_with(filter: &str, data: &str, attributes: &Attributes) -> bool {
    let (shard, arrived) = (ShardId(3), UnixMillis(1_797_748_598_000));
    let record = RecordView {
        shard,
        arrived,
        partition_key: "customer-7",
        attributes: attributes.view(),
        data: data.as_bytes(),
    };
    filter.parse::<Filter>().unwrap().passes(record)
}

#[test]
fn comparisons_of_key_time_and_members_hold_as_in_a_query() {
    for filter in [
        "status = 'failed' AND total > 12",
        "100 > total and TOTAL between -1 and 12.5",
        "id = 9007199254740993 AND id <> 9007199254740992",
        "total > '9'",
        "NOT paid",
        "coupon IS NULL AND missing IS NULL AND customer IS NOT NULL",
        "customer.landcode IN ('at', 'de')",
        "_key LIKE 'customer-_' AND _key NOT LIKE 'customer\\_%' AND _data LIKE '%\"de\"%'",
        "_time = '2026-12-20T07:36:38+01:00' AND _time >= DATE '2026-12-20'",
        "at < TIMESTAMP '2026-12-20 06:00:01'",
        "_shard = 'shardId-000000000003'",
    ] {
        assert!(passes(filter, ORDER), "{filter}");
        assert!(!passes(&format!("NOT ({filter})"), ORDER), "{filter}");
    }
}

#[test]
fn a_function_states_the_unit_of_an_ambiguous_number() {
    let record = r#"{"at": 253402214400000}"#;
    assert!(passes("to_timestamp_millis(at) = '9999-12-31'", record));
    assert!(passes("DATE '1979-01-01' > TO_TIMESTAMP_MICROS(at)", record));
    for filter in ["to_timestamp_millis(at) > 5", "to_timestamp_millis(_key) > '2026-01-01'"] {
        assert!(filter.parse::<Filter>().is_err(), "{filter}");
    }
}

#[test]
fn null_keys_binary_keys_and_tombstones_are_visible() {
    let marked = |key, is_tombstone| Attributes::new(Marks { key, is_tombstone, ..Marks::default() }, []).unwrap();
    assert!(passes_with("_key IS NULL AND _tombstone AND _data IS NULL", "", &marked(OriginalKey::Null, true)));
    assert!(passes_with(r"_key = '\xff' AND NOT _tombstone", "{}", &marked(OriginalKey::Binary(b"\xff"), false)));
    assert!(passes("_tombstone = 7", r#"{"_tombstone": 7}"#));
}

#[test]
fn headers_and_the_time_of_the_producer_are_compared_and_are_null_where_missing() {
    let headers =
        [Header::new("tenant", "a"), Header::new("tenant", "b"), Header::new("n", "12"), Header::new("id", b"\xff")];
    let attributes = Attributes::new(Marks { producer_time_ms: Some(1_500), ..Marks::default() }, headers).unwrap();
    for filter in [
        "header('tenant') = 'b' AND HEADER('Tenant') IS NULL",
        "9 < header('n') AND header('n') LIKE '1%'",
        r"header('id') IN ('\xff')",
        "_producer_time = '1970-01-01T00:00:01.5Z'",
    ] {
        assert!(passes_with(filter, ORDER, &attributes), "{filter}");
        assert!(!passes(filter, ORDER) && !passes(&format!("NOT ({filter})"), ORDER), "{filter}");
    }
    for filter in ["header(tenant) = 'b'", "header('a', 'b') = 'b'", "header(DISTINCT 'a') = 'b'", "lower('a') = 'b'"] {
        assert!(matches!(filter.parse::<Filter>(), Err(FilterError::Unsupported(_))), "{filter}");
    }
}

#[test]
fn numbers_and_names_are_compared_as_they_are_written() {
    let record = r#"{"x": 94.95886283158103, "id": 18446744073709551615, "sum": {"net": 99999999999999.99}, "huge": 1e400,
        "e": "trade", "E": 17, "day": "20261228"}"#;
    for filter in [
        "x = 94.95886283158103 AND x < 94.95886283158104",
        "id = 18446744073709551615 AND id > 18446744073709551614 AND id <> '18446744073709551616'",
        "sum.net > 99999999999999.98 AND sum.net LIKE '%.99'",
        "huge > 1e399",
        r#"e = 'trade' AND "E" = 17"#,
        "day = DATE '2026-12-28'",
    ] {
        assert!(passes(filter, record), "{filter}");
    }
}

#[test]
fn what_is_missing_or_does_not_fit_is_unknown_also_when_negated() {
    for (filter, data) in
        [("coupon = 'a'", ORDER), ("status > 3", ORDER), ("total IN (1, NULL)", ORDER), ("total = 1", "no JSON")]
    {
        assert!(!passes(filter, data) && !passes(&format!("NOT ({filter})"), data), "{filter}");
        assert!(passes(&format!("{filter} OR _key = 'customer-7'"), data), "{filter}");
    }
}

#[test]
fn a_record_with_several_objects_passes_if_one_of_them_does() {
    let record = r#"{"a": 1, "b": 2} {"a": 2, "b": 1}"#;
    assert!(passes("a = 2 AND b = 1", record));
    assert!(!passes("a = 1 AND b = 1", record));
}

#[test]
fn a_refusal_names_the_part_and_what_filters_can_do() {
    let (long, deep) = (vec!["a = 1"; 500].join(" OR "), format!("{}a{}", "(".repeat(900), ")".repeat(900)));
    for (filter, said) in [
        ("status = failed", "cannot evaluate `failed`"),
        (r#"status = "failed""#, "single quotes"),
        ("_time > now() - interval '1 hour'", "cannot evaluate `now() - INTERVAL '1 hour'`"),
        ("_time > 'noon'", "`noon` is not a valid time"),
        ("a = 1; DROP", "not a valid condition"),
        ("", "not a valid condition"),
        (&long, "exceeds the maximum"),
        (&deep, "exceeds the maximum"),
    ] {
        let refused = filter.parse::<Filter>().unwrap_err().to_string();
        assert!(refused.contains(said), "{filter}: {refused}");
    }
}

#[test]
fn the_longest_chains_fit_the_stack_of_a_task() {
    assert!(passes(&(vec!["a"; 400].join(" OR ") + " OR NOT paid"), ORDER));
    assert!(vec!["a"; 1_000].join("+").parse::<Filter>().is_err());
    assert!(format!("a = {}", vec!["1"; 1_000].join("+")).parse::<Filter>().is_err());
}

#[test]
fn no_repetition_overflows_the_stack_or_keeps_the_parser_busy() {
    for (head, repeated, tail) in [
        ("", "INTERVAL ", "+"),
        ("", "INTERVAL INTERVAL INTERVAL CASE WHEN a OR ", "+"),
        ("", "NOT - ", ""),
        ("", "case NOT IN (1) OR ", "+"),
        ("", "CAST(", "a"),
        ("", "a.not(", "+"),
        ("a::", "ARRAY<", "int"),
        ("a::", "TABLE(a int, b ", "int"),
        ("a::int", "[]", ""),
        ("a", "::a", ""),
        ("a", " NOTNULL", ""),
        ("1", "+1", ""),
        ("a IN (SELECT 1 FROM ", "(", "a"),
        ("a IN (SELECT 1 FROM a", " JOIN or", ")"),
        ("a IN (SELECT 1,1", " UNION SELECT 1,1", ")"),
    ] {
        for count in [2, 7, 8, 40, 2_000 / repeated.len()] {
            let text = format!("{head}{}{tail}", repeated.repeat(count));
            assert!(text.parse::<Filter>().is_err(), "{text}");
        }
    }
    let times = ["TIMESTAMP WITH TIME ZONE '2026-12-20T06:00:00Z'"; 30].join(", ");
    assert!(passes(&format!("NOT (at NOT IN ({times})) AND {}a IS NULL", "a.".repeat(8)), ORDER));
}

proptest! {
    #[test]
    fn any_words_are_refused_or_evaluated(words in prop::collection::vec(prop::sample::select(&[
        "a", "a.b", "_time", "_key", "=", "<", "AND", "OR", "NOT", "(", ")", "IN", "LIKE", "'%'", "1", "-", "1e999", "IS",
        "NULL", ",", "BETWEEN", "TIMESTAMP", "'2026-01-01'", "true",
    ][..]), 0..9), data in ".{0,12}") {
        if words.join(" ").parse::<Filter>().is_ok() {
            let (filter, negated) = (words.join(" "), format!("NOT ({})", words.join(" ")));
            prop_assert!(!(passes(&filter, &data) && passes(&negated, &data)));
        }
    }
}

#[test]
fn a_value_of_another_type_is_ambiguous_unless_it_means_not_set() {
    let decided = |filter: &str, value: &str| {
        let data = format!(r#"{{"gone": {value}}}"#);
        let attributes = Attributes::NONE;
        let record = RecordView {
            shard: ShardId(0),
            arrived: UnixMillis(0),
            partition_key: "k",
            attributes: attributes.view(),
            data: data.as_bytes(),
        };
        let parsed = filter.parse::<Filter>().unwrap();
        let typed = parsed.passes_unless_ambiguous(record);
        if !filter.contains("DATE") {
            assert_eq!(parsed.untyped(true).passes_unless_ambiguous(record), typed.or(Some(false)), "as released");
        }
        typed
    };
    assert_eq!([decided("gone = true", "1"), decided("gone = 1", "true")], [None; 2]);
    assert_eq!(decided("gone = true OR gone = 1", "1"), Some(true));
    for unset in ["0", "false", "null", r#""""#] {
        for filter in ["gone = true", "gone = 1", "gone > DATE '2020-01-01'"] {
            assert_eq!(decided(filter, unset), Some(false), "{filter}: {unset}");
        }
    }
}

#[test]
fn an_incomparable_value_is_named_with_the_remedy_for_its_type() {
    let data = br#"{"del": 1, "meta": {"at": 86400000}}"#;
    let attributes = Attributes::NONE;
    let record = RecordView {
        shard: ShardId(0),
        arrived: UnixMillis(0),
        partition_key: "k",
        attributes: attributes.view(),
        data,
    };
    for (filter, reason) in [
        ("missing = 1 OR NOT del", "`del`, which is `1`, with a boolean: use a constant"),
        (
            "(del AND del = 2) OR meta.at < timestamp '2000-01-01 00:00:00'",
            "`meta.at`, which is `86400000`, with a time: set --time-unit",
        ),
    ] {
        let found = filter.parse::<Filter>().unwrap().why_incomparable(record, data);
        assert!(found.contains(reason), "{found}");
    }
}

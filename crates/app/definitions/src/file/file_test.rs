//! What is written is read again, and what is wrong has its line.

use proptest::prelude::*;
use serde_json::json;

use crate::values::normal;
use crate::{Definitions, Kind, Present, Sources};

/// Has one variable, and no file.
impl Sources for () {
    fn variable(&self, name: &str) -> Option<String> {
        (name == "SET").then(|| "whsec_hush\r\n".to_owned())
    }

    fn file(&self, path: &str) -> Result<String, String> {
        Err(format!("no {path}"))
    }
}

const TEXT: &str = r#"(?s).{1,12}|([ a:#'"\n\t{},\[\]!&*|>?\\-]|no|null|1|<<|\$\{){1,6}"#;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn any_text_time_and_size_is_read_as_it_was_written(name in TEXT, text in TEXT, number in 1..1u64 << 20, shift in 0..25) {
        let values = normal(json!({"tags": {name: text}, "encryption_key": text, "max_size": number << shift, "retention": number}));
        let key = (Kind::Stream, "010".to_owned());
        let file = Present { entries: [(key.clone(), values.clone())].into(), ..Present::default() }.to_file();
        let read = Definitions::parse(&file, &()).map(|read| read.entries[&key].values.clone());
        prop_assert_eq!(read, Ok(values), "{}", file);
    }

    #[test]
    fn no_text_makes_the_reader_panic(text in r"(streams:|triggers:|headers:|tags:|env|a|\n|  | |:|-|\[|\]|\{|\}|&x |\*x|<<|\?|,){0,24}") {
        if let Ok(read) = Definitions::parse(&text, &()) {
            let _ = crate::Plan::new(&read, &Present::default(), true);
        }
    }
}

#[test]
fn a_mistake_has_its_line_and_its_remedy() {
    for (text, line, said) in [
        ("streams:\n  a:\n    shard: 4", 3, "did you mean `shards`"),
        ("streams:\n  a:\n  shards: 4", 3, "indent it further"),
        ("streams:\n  a: {shards:4}", 2, "a space after the colon"),
        ("streams:\n  - name: a", 1, "without a dash"),
        ("streams:\n  a:\n  a:", 3, "specified twice"),
        ("streams: {a: }\n---\nstreams: {a: }", 3, "already defined in line 1"),
        ("streams:\n  a:\n    shards: four", 3, "a whole number"),
        ("streams:\n  a: b: c", 2, "invalid YAML"),
        ("streams:\n\0  a:", 2, "NUL"),
        ("streams:\n  a:\n    shards:\u{a0}4\n    mode: on-demand", 3, "no-break space"),
        ("groups:\n  billing:", 2, "orders/billing"),
        ("connections:\n  a:\n    secret: hush", 3, "{env: VARIABLE}"),
        ("connections:\n  a:\n    key_id: ${KEY}", 3, "{env: VARIABLE}"),
        ("connections:\n  a:\n    secret: {file: key.txt}", 3, "no key.txt"),
    ] {
        let mistakes = Definitions::parse(text, &()).err().unwrap();
        assert!(mistakes[0].line == line && mistakes[0].text.contains(said), "{text}: {mistakes:?}");
        assert!(!mistakes[0].text.contains("hush"));
    }
}

#[test]
fn anchors_share_settings_within_a_bound() {
    let read =
        Definitions::parse("x-big: &big {shards: 8, replicas: 3}\nstreams: {a: {<<: *big, shards: 2}}", &()).unwrap();
    assert_eq!(read.entries[&(Kind::Stream, "a".to_owned())].values, json!({"shards": 2, "replication": 3}));

    let doubling: String = (0..30).map(|n| format!("x-{0}: &n{0} [*n{n}, *n{n}]\n", n + 1)).collect();
    let refused = Definitions::parse(&format!("x-0: &n0 {}\n{doubling}", "a".repeat(9_000)), &()).err().unwrap();
    assert!(refused[0].text.contains("too large"));
}

#[test]
fn secrets_of_similar_names_get_different_variables() {
    let entries = ["a-b", "a.b"].map(|name| ((Kind::Connection, name.to_owned()), json!({"secret": "***"})));
    let file = Present { entries: entries.into(), ..Present::default() }.to_file();
    assert!(file.contains("{env: CONNECTION_A_B_SECRET}") && file.contains("{env: CONNECTION_A_B_SECRET_}"), "{file}");
}

#[test]
fn the_manual_names_every_setting() {
    let page = std::fs::read_to_string("../../../docs/reference/definitions.md").unwrap();
    for table in Kind::ALL.map(Kind::table) {
        let row = page.lines().find(|line| line.starts_with(&format!("| `{}`", table.section))).unwrap();
        table
            .settings
            .iter()
            .for_each(|setting| assert!(row.contains(&format!("`{}`", setting.name)), "{}", setting.name));
    }
}

//! The tables agree with AWS's published model.
//!
//! `model.txt` has one line for each operation, written by `model.py` from botocore's copy of the model. The
//! tables are always compared with that file; the file is compared with the version of botocore that wrote it.

use std::fmt::{Display, Write as _};

use thalweg_aws_protocol::Operation;
use thalweg_aws_protocol::model::{Bounds, Shape, StructShape, TextShape};

const FIXTURE: &str = include_str!("model.txt");

#[test]
fn the_tables_say_what_the_published_model_says() {
    let mut lines: Vec<_> =
        Operation::ALL.iter().map(|operation| line(operation, operation.input(), operation.output())).collect();
    lines.sort_unstable();
    let expected: Vec<_> = FIXTURE.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), 57);
    for (line, expected) in lines.iter().zip(&expected) {
        assert_eq!(line, expected);
    }
    assert_eq!(lines.len(), expected.len());
}

#[test]
fn the_fixture_is_what_botocore_has() {
    crate::sign_python::run("contract/model.py", b"");
}

#[test]
fn operations_are_found_by_their_exact_name_only() {
    for operation in Operation::ALL {
        assert_eq!(Operation::by_name(operation.name()), Some(*operation));
    }
    for unknown in ["", "ListStream", "liststreams", "ListStreams "] {
        assert_eq!(Operation::by_name(unknown), None);
    }
}

#[test]
fn every_pattern_compiles() {
    let shapes = Operation::ALL.iter().flat_map(|operation| [Some(operation.input()), operation.output()]);
    let count = pattern_checks(shapes.flatten());
    assert!(count > 100, "{count}");
}

/// Uses all patterns of these structures, and returns their number.
pub(crate) fn pattern_checks(shapes: impl Iterator<Item = &'static StructShape>) -> usize {
    let mut count = 0;
    for shape in shapes {
        patterns(&Shape::Struct(shape), &mut |text| {
            let pattern = text.pattern.unwrap();
            assert!(!pattern.matches("\n"), "{}", pattern.text());
            count += 1;
        });
    }
    count
}

fn patterns(shape: &Shape, found: &mut dyn FnMut(&TextShape)) {
    match shape {
        Shape::Text(text) if text.pattern.is_some_and(|pattern| pattern.text() != "[^:*]*") => found(text),
        Shape::List(list) => patterns(list.member, found),
        Shape::Struct(shape) => shape.members.iter().for_each(|member| patterns(&member.shape, found)),
        _ => {}
    }
}

/// An operation as the file has it.
pub(crate) fn line(name: impl Display, input: &StructShape, output: Option<&'static StructShape>) -> String {
    let output = output.map_or_else(|| "none".to_owned(), structure);
    format!("{name} {} -> {output}", structure(input))
}

fn structure(shape: &StructShape) -> String {
    let mut members: Vec<_> = shape.members.iter().collect();
    members.sort_unstable_by_key(|member| member.name);
    let members: Vec<_> = members
        .iter()
        .map(|member| format!("{}{}:{}", member.name, if member.required { "!" } else { "" }, written(&member.shape)))
        .collect();
    format!("{}{{{}}}", shape.name, members.join(","))
}

fn written(shape: &Shape) -> String {
    match shape {
        Shape::Bool => "boolean".to_owned(),
        Shape::Int(int) => format!("{}{}", if int.long { "long" } else { "integer" }, range(int.bounds)),
        Shape::Text(text) => written_text(text),
        Shape::Blob(bounds) => format!("blob{}", range(*bounds)),
        Shape::Time => "timestamp".to_owned(),
        Shape::List(list) => format!("list<{}>{}", written(list.member), range(list.size)),
        Shape::Map(map) => {
            let side = |length, pattern| written_text(&TextShape { length, pattern, values: &[] });
            let (key, value) = (side(map.key, map.key_pattern), side(map.value, map.value_pattern));
            format!("map<{key},{value}>{}", range(map.size))
        }
        Shape::Struct(shape) => structure(shape),
    }
}

fn written_text(text: &TextShape) -> String {
    let mut written = format!("string{}", range(text.length));
    if let Some(pattern) = text.pattern {
        write!(written, "~{}~", pattern.text()).unwrap();
    }
    if !text.values.is_empty() {
        let mut values = text.values.to_vec();
        values.sort_unstable();
        write!(written, "({})", values.join("|")).unwrap();
    }
    written
}

fn range(bounds: Bounds) -> String {
    let side = |side: Option<i64>| side.map_or_else(String::new, |limit| limit.to_string());
    if bounds == Bounds::NONE { String::new() } else { format!("[{}..{}]", side(bounds.min), side(bounds.max)) }
}

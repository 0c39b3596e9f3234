//! The tables of Firehose agree with AWS's published model, as those of Kinesis do.

use thalweg_aws_protocol::FirehoseOperation;

use crate::contract::model::{line, pattern_checks};

#[test]
fn the_tables_say_what_the_published_model_says() {
    let mut lines: Vec<_> =
        FirehoseOperation::ALL.iter().map(|operation| line(operation, operation.input(), operation.output())).collect();
    lines.sort_unstable();
    let expected: Vec<_> = include_str!("model.txt").lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines.len(), 12);
    for (line, expected) in lines.iter().zip(&expected) {
        assert_eq!(line, expected);
    }
    assert_eq!(lines.len(), expected.len());
}

#[test]
fn every_pattern_compiles() {
    let shapes = FirehoseOperation::ALL.iter().flat_map(|operation| [Some(operation.input()), operation.output()]);
    let count = pattern_checks(shapes.flatten());
    assert!(count > 100, "{count}");
}

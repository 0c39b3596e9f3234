//! Reads the requests that read items. Every read is consistent, whatever `ConsistentRead` says.

use super::old_style::{self, either};
use super::{Page, Question, table_name};
use crate::condition::{Comparison, Condition, Operand};
use crate::expression::Placeholders;
use crate::members::Members;
use crate::{Refusal, Value};

const SEGMENTS_MAX: u32 = 1_000_000;

pub(super) fn get(from: &mut Members) -> Result<Question, Refusal> {
    let mut placeholders = Placeholders::read(from)?;
    let projection = placeholders.projection(from)?;
    placeholders.finish()?;
    from.optional::<bool>("ConsistentRead")?;
    Ok(Question::Get { table: table_name(from)?, key: from.required("Key")?, projection })
}

pub(super) fn scan(from: &mut Members) -> Result<Question, Refusal> {
    let placeholders = Placeholders::read(from)?;
    let page = page(from, placeholders, "ScanFilter")?;
    match (from.within("Segment", 0, SEGMENTS_MAX)?, from.within("TotalSegments", 1, SEGMENTS_MAX)?) {
        (None, None) => Ok(Question::Scan { page, segment: 0, segments: 1 }),
        (Some(segment), Some(segments)) if segment < segments => Ok(Question::Scan { page, segment, segments }),
        _ => Err(Refusal::invalid(
            "Segment and TotalSegments must be specified together, and Segment must be less than TotalSegments",
        )),
    }
}

pub(super) fn query(from: &mut Members) -> Result<Question, Refusal> {
    let index = from.optional("IndexName")?.ok_or_else(|| Refusal::unsupported("A query without IndexName"))?;
    let mut placeholders = Placeholders::read(from)?;
    let Some(Condition::Compare(Operand::Name(attribute), Comparison::Eq, Operand::Value(Value::S(value)))) =
        either(placeholders.condition(from, "KeyConditionExpression")?, old_style::key_condition(from)?)?
    else {
        return Err(Refusal::unsupported("A KeyConditionExpression other than `attribute = :string`"));
    };
    if from.optional("ScanIndexForward")? == Some(false) {
        return Err(Refusal::unsupported("A query in descending order"));
    }
    Ok(Question::Query { page: page(from, placeholders, "QueryFilter")?, index, attribute, value })
}

fn page(from: &mut Members, mut placeholders: Placeholders, old_filter: &str) -> Result<Page, Refusal> {
    let filter = either(placeholders.condition(from, "FilterExpression")?, old_style::condition(from, old_filter)?)?;
    let projection = placeholders.projection(from)?;
    placeholders.finish()?;
    from.optional::<bool>("ConsistentRead")?;
    let selections = [
        ("COUNT", true),
        ("ALL_ATTRIBUTES", false),
        ("ALL_PROJECTED_ATTRIBUTES", false),
        ("SPECIFIC_ATTRIBUTES", false),
    ];
    Ok(Page {
        table: table_name(from)?,
        after: from.optional("ExclusiveStartKey")?,
        limit: from.within("Limit", 1, i32::MAX as u32)?.map_or(usize::MAX, |limit| limit as usize),
        filter,
        projection,
        only_count: from.word("Select", &selections)? == Some(true),
    })
}

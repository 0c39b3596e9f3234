//! The tags of producers, and those that Kinesis adds for readers.

use crate::MatroskaError;
use crate::ebml::{Element, Head, child, children, element, id, without};

/// Readers trust the tags whose names begin so. Those of a producer are dropped.
pub const AWS_TAG_PREFIX: &str = "AWS_KINESISVIDEO_";

/// An element with these names and texts.
pub fn tags_element<'t>(tags: impl IntoIterator<Item = (&'t str, &'t str)>) -> Vec<u8> {
    let simple = |(name, text): (&str, &str)| {
        element(
            id::SIMPLE_TAG,
            &[element(id::TAG_NAME, name.as_bytes()), element(id::TAG_TEXT, text.as_bytes())].concat(),
        )
    };
    element(id::TAGS, &element(id::TAG, &tags.into_iter().flat_map(simple).collect::<Vec<_>>()))
}

/// Where the cluster begins in the content of a fragment. Further tags go there.
pub fn cluster_offset(content: &[u8]) -> Result<usize, MatroskaError> {
    let mut offset = 0;
    loop {
        let head = Head::read(&content[offset..])?.ok_or(MatroskaError::Cut)?;
        offset += match head.id {
            id::CLUSTER => return Ok(offset),
            id::SEGMENT => head.len,
            _ => Element::read(&content[offset..])?.whole.len(),
        };
    }
}

/// The element for a body of tags, without those of AWS. Empty if none is left.
pub(crate) fn of_producer(body: &[u8]) -> Result<Vec<u8>, MatroskaError> {
    let mut kept = Vec::new();
    for tag in children(&without(body, &[])?) {
        let tag = tag?;
        let mut own = Vec::new();
        for inner in children(tag.body) {
            let inner = inner?;
            if inner.id == id::SIMPLE_TAG
                && !child(inner.body, id::TAG_NAME)?.is_some_and(|name| name.starts_with(AWS_TAG_PREFIX.as_bytes()))
            {
                own.extend(inner.whole);
            }
        }
        if !own.is_empty() {
            kept.extend(element(id::TAG, &[without(tag.body, &[id::SIMPLE_TAG])?, own].concat()));
        }
    }
    Ok(if kept.is_empty() { kept } else { element(id::TAGS, &kept) })
}

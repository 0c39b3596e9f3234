//! Checks that a message has all that its lengths and counts claim, without allocating anything.
//!
//! In a *flexible* version, each length is a number of variable size, and each structure ends with tagged fields.

use bytes::Buf;

/// Most entries of all lists of a request together. Each takes about a hundred bytes when it is decoded.
pub(crate) const ENTRIES_MAX: usize = 100_000;
const CUT_OFF: &str = "it is truncated";

/// A part of a message.
#[derive(Clone, Copy)]
pub(super) enum Field {
    /// Numbers of this many bytes together.
    Fixed(usize),
    Text,
    Blob,
    /// A list of structures with these fields.
    List(&'static [Field]),
    /// A list of numbers or strings.
    Values(&'static Field),
    /// From this version on.
    Since(i16, &'static Field),
    /// Up to this version.
    Until(i16, &'static Field),
    /// A tag and the size of its value. The library ignores the declared size of a tag that it knows, so after a wrong
    /// size it would decode other lists than those that were checked.
    Tagged(usize, usize),
}

/// Returns the number of entries in all lists.
pub(super) fn check(body: &[u8], fields: &[Field], version: i16, is_flexible: bool) -> Result<usize, &'static str> {
    let mut walk = Walk { rest: body, version, is_flexible, entries_left: ENTRIES_MAX };
    walk.pass_structure(fields)?;
    Ok(ENTRIES_MAX - walk.entries_left)
}

/// The size of the tagged fields at the start of these bytes.
pub(super) fn tagged_bytes(bytes: &[u8]) -> Result<usize, &'static str> {
    let mut walk = Walk { rest: bytes, version: 0, is_flexible: true, entries_left: ENTRIES_MAX };
    walk.pass_structure(&[])?;
    Ok(bytes.len() - walk.rest.len())
}

struct Walk<'b> {
    rest: &'b [u8],
    version: i16,
    is_flexible: bool,
    entries_left: usize,
}

impl Walk<'_> {
    fn pass_structure(&mut self, fields: &[Field]) -> Result<(), &'static str> {
        fields.iter().try_for_each(|field| self.pass(*field))?;
        let tagged = if self.is_flexible { self.varint()? } else { 0 };
        for _ in 0..self.admit(tagged)? {
            let tag = self.varint()?;
            let bytes = self.varint()?;
            if fields.iter().any(|field| matches!(*field, Field::Tagged(known, size) if known == tag && size != bytes))
            {
                return Err("a tagged field has the wrong size");
            }
            self.skip(bytes)?;
        }
        Ok(())
    }

    fn pass(&mut self, field: Field) -> Result<(), &'static str> {
        let bytes = match field {
            Field::Fixed(bytes) => bytes,
            Field::Text if !self.is_flexible => self.rest.try_get_i16().map_err(|_| CUT_OFF)?.max(0) as usize,
            Field::Text | Field::Blob => self.length()?,
            Field::List(fields) => return (0..self.entries()?).try_for_each(|_| self.pass_structure(fields)),
            Field::Values(field) => return (0..self.entries()?).try_for_each(|_| self.pass(*field)),
            Field::Since(first, field) if self.version >= first => return self.pass(*field),
            Field::Until(last, field) if self.version <= last => return self.pass(*field),
            Field::Since(..) | Field::Until(..) | Field::Tagged(..) => 0,
        };
        self.skip(bytes)
    }

    fn skip(&mut self, bytes: usize) -> Result<(), &'static str> {
        self.rest.split_off(..bytes).map(drop).ok_or(CUT_OFF)
    }

    fn entries(&mut self) -> Result<usize, &'static str> {
        let count = self.length()?;
        self.admit(count)
    }

    fn admit(&mut self, count: usize) -> Result<usize, &'static str> {
        self.entries_left = self.entries_left.checked_sub(count).ok_or("its lists have more than 100,000 entries")?;
        Ok(count)
    }

    /// Null counts as empty.
    fn length(&mut self) -> Result<usize, &'static str> {
        match self.is_flexible {
            true => Ok(self.varint()?.saturating_sub(1)),
            false => Ok(self.rest.try_get_i32().map_err(|_| CUT_OFF)?.max(0) as usize),
        }
    }

    fn varint(&mut self) -> Result<usize, &'static str> {
        let mut number = 0u32;
        for shift in (0..u32::BITS).step_by(7) {
            let byte = self.rest.try_get_u8().map_err(|_| CUT_OFF)?;
            number |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(number as usize);
            }
        }
        Err("a length has more than five bytes")
    }
}

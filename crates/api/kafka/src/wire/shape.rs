//! Checks that a message has all that its lengths and counts claim, without allocating anything.

use bytes::Buf;

/// Most entries of all lists of a request together. Each takes about a hundred bytes when it is decoded.
const ENTRIES_MAX: usize = 100_000;
const CUT_OFF: &str = "it is truncated";

/// A part of a message.
#[derive(Clone, Copy)]
pub(super) enum Field {
    /// Numbers of this many bytes together.
    Fixed(usize),
    Text,
    Blob,
    List(&'static [Field]),
    /// From this version on.
    Since(i16, &'static Field),
    /// Up to this version.
    Until(i16, &'static Field),
}

pub(super) fn check(body: &[u8], fields: &[Field], version: i16) -> Result<(), &'static str> {
    let mut walk = Walk { rest: body, version, entries_left: ENTRIES_MAX };
    fields.iter().try_for_each(|field| walk.pass(*field))
}

struct Walk<'b> {
    rest: &'b [u8],
    version: i16,
    entries_left: usize,
}

impl Walk<'_> {
    fn pass(&mut self, field: Field) -> Result<(), &'static str> {
        // A negative length stands for null.
        let bytes = match field {
            Field::Fixed(bytes) => bytes,
            Field::Text => self.rest.try_get_i16().map_err(|_| CUT_OFF)?.max(0) as usize,
            Field::Blob => self.count()?,
            Field::List(fields) => {
                let count = self.count()?;
                self.entries_left =
                    self.entries_left.checked_sub(count).ok_or("its lists have more than 100,000 entries")?;
                return (0..count).flat_map(|_| fields).try_for_each(|field| self.pass(*field));
            }
            Field::Since(first, field) if self.version >= first => return self.pass(*field),
            Field::Until(last, field) if self.version <= last => return self.pass(*field),
            Field::Since(..) | Field::Until(..) => 0,
        };
        self.rest.split_off(..bytes).map(drop).ok_or(CUT_OFF)
    }

    fn count(&mut self) -> Result<usize, &'static str> {
        Ok(self.rest.try_get_i32().map_err(|_| CUT_OFF)?.max(0) as usize)
    }
}

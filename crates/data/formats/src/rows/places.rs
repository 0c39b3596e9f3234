//! Where a column has values and nulls, until it is written.
//!
//! Parquet keeps nulls and lists apart from the values, as two numbers a place. The definition level says how many of the
//! columns around the place, and of the value itself, are there. The repetition level says which list goes on; 0 begins a
//! new row.
//!
//! Holds: memory grows with the values that records have, not with rows times columns. Equal places share one entry, and
//! a null is noted only in its own column, not in those within it.

/// The two numbers of a place.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Levels {
    pub(super) definition: i16,
    pub(super) repetition: i16,
}

/// One place of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    /// A value of its own, a null or an empty list. The columns within it have no place for it.
    End(Levels),
    /// An object, or the first element of a list. The columns within it have its content.
    First,
    /// Likewise, a further element of the same list.
    Further,
}

/// The places of one column.
#[derive(Debug, Default)]
pub(crate) struct Places {
    runs: Vec<(Place, u16)>,
    /// The number of runs and the length of the last one before the current record.
    kept: (usize, u16),
}

impl Places {
    pub(super) fn push(&mut self, place: Place) {
        match self.runs.last_mut() {
            Some((last, length)) if *last == place && *length < u16::MAX => *length += 1,
            _ => self.runs.push((place, 1)),
        }
    }

    /// Keeps the places of the current record, or removes them.
    pub(super) fn end_record(&mut self, keeps: bool) {
        if keeps {
            self.kept = (self.runs.len(), self.runs.last().map_or(0, |(_, length)| *length));
            return;
        }
        self.runs.truncate(self.kept.0);
        if let Some((_, length)) = self.runs.last_mut() {
            *length = self.kept.1;
        }
    }

    /// Takes all places, with the nulls of the columns around this one between them.
    pub(super) fn take_within(&mut self, outer: &[Place]) -> Vec<Place> {
        let runs = std::mem::take(self).runs.into_iter();
        let mut own = runs.flat_map(|(place, length)| std::iter::repeat_n(place, length.into())).peekable();
        let mut all = Vec::with_capacity(outer.len());
        for place in outer {
            if let Place::End(_) = place {
                all.push(*place);
                continue;
            }
            all.push(own.next().expect("each object and element has added a place"));
            while let Some(further) = own.next_if_eq(&Place::Further) {
                all.push(further);
            }
        }
        all
    }

    #[cfg(test)]
    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(self.runs.as_slice())
    }
}

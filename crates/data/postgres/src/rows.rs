//! Converts records to rows. Pure.
//!
//! Holds: memory grows with the values that records have, not with rows times columns.

use std::ops::Range;

use thalweg_formats::{Json, Picked, RecordColumn, Unfit};
use thalweg_sink::{Record, Refusal};
use thalweg_types::{RecordView, visible};

use crate::layout::Layout;
use crate::value::{Kind, utc};

/// Characters of a value that a reason repeats.
const SHOWN_CHARS: usize = 64;

/// The rows of one record.
#[derive(Clone, Default)]
pub(crate) struct Converted {
    /// As in [`Refusal`].
    pub(crate) index: usize,
    text: String,
    /// First those that all rows share, such as `_seq`. Those of a row are in the order of their columns.
    cells: Vec<Cell>,
    shared_cells: usize,
    objects: Vec<Object>,
}

#[derive(Clone)]
struct Cell {
    column: u16,
    is_null: bool,
    text: Range<u32>,
}

#[derive(Clone)]
struct Object {
    cells: Range<u32>,
    deletes: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Row<'r> {
    text: &'r str,
    cells: [&'r [Cell]; 2],
    pub(crate) deletes: bool,
}

impl<'r> Row<'r> {
    /// `None` if the record lacks the member, and `Some(None)` for null.
    pub(crate) fn get(&self, column: usize) -> Option<Option<&'r str>> {
        let find = |cells: &'r [Cell]| cells.get(cells.binary_search_by_key(&column, |cell| cell.column.into()).ok()?);
        let cell = self.cells.into_iter().find_map(find)?;
        Some((!cell.is_null).then(|| &self.text[wide(&cell.text)]))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.cells.into_iter().flatten().map(|cell| cell.text.len()).sum()
    }
}

fn wide(range: &Range<u32>) -> Range<usize> {
    range.start as usize..range.end as usize
}

/// The rows of the records that fit, and the reasons of the others.
pub(crate) fn convert<'r>(
    layout: &Layout,
    records: impl Iterator<Item = (usize, &'r Record)>,
) -> (Vec<Converted>, Vec<Refusal>) {
    let mut converted = Vec::new();
    let mut refused = Vec::new();
    let mut picked = Picked::default();
    let mut scratch = Converted::default();
    for (index, record) in records {
        match scratch.fill(layout, record, &mut picked) {
            // A clone has no spare capacity.
            Ok(()) => converted.push(Converted { index, ..scratch.clone() }),
            Err(reason) => refused.push(Refusal { index, reason }),
        }
    }
    (converted, refused)
}

/// The values of JSON in a record.
pub(crate) fn objects(data: &[u8]) -> impl Iterator<Item = serde_json::Result<Json<'_>>> {
    serde_json::Deserializer::from_slice(data).into_iter()
}

impl Converted {
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        self.objects.iter().map(|object| self.row(object))
    }

    fn row(&self, object: &Object) -> Row<'_> {
        Row {
            text: &self.text,
            cells: [&self.cells[wide(&object.cells)], &self.cells[..self.shared_cells]],
            deletes: object.deletes,
        }
    }

    fn fill(&mut self, layout: &Layout, record: &Record, picked: &mut Picked) -> Result<(), String> {
        self.text.clear();
        self.cells.clear();
        self.objects.clear();
        let shard = record.sequence_number.shard();
        for (at, source) in &layout.of_record {
            let text = match (source, &layout.columns[*at].kind) {
                (RecordColumn::Time, Kind::Integer) => Some(record.arrived.0.to_string()),
                (RecordColumn::Time, _) => utc(record.arrived.0.cast_signed().saturating_mul(1_000)),
                (RecordColumn::Key, _) => Some(record.partition_key.clone()),
                (RecordColumn::Shard, Kind::Integer) => Some(shard.0.to_string()),
                (RecordColumn::Shard, _) => Some(shard.to_string()),
                (RecordColumn::Seq, _) => Some(record.sequence_number.to_string()),
            };
            self.push(*at, text.as_deref());
        }
        self.shared_cells = self.cells.len();
        for object in objects(&record.data) {
            let object = object.map_err(|error| Unfit::NotJson { reason: error.to_string() }.to_string())?;
            let data = object.as_written().as_bytes();
            picked.clear();
            layout.picker.pick(data, picked).map_err(|unfit| unfit.to_string())?;
            let view = RecordView {
                shard,
                arrived: record.arrived,
                partition_key: &record.partition_key,
                attributes: record.attributes.view(),
                data,
            };
            self.add_row(layout, picked, layout.delete_where.as_ref().is_some_and(|filter| filter.passes(view)))?;
        }
        if self.objects.is_empty() { Err(Unfit::NoObject { found: "empty" }.to_string()) } else { Ok(()) }
    }

    fn add_row(&mut self, layout: &Layout, picked: &Picked, deletes: bool) -> Result<(), String> {
        let start = self.cells.len() as u32;
        for (place, at) in layout.picked.iter().copied().enumerate() {
            let is_wanted = layout.is_filled[at] && (!deletes || layout.identifying().any(|column| column == at));
            let Some(value) = picked.present(place).filter(|_| is_wanted) else { continue };
            let column = &layout.columns[at];
            let text = (!value.is_null()).then(|| column.kind.convert(value)).transpose().map_err(|misfit| {
                let shown: String = value.as_written().chars().take(SHOWN_CHARS).collect();
                format!("column `{}` is {}, and {} {misfit}", visible(&column.name), column.declared, visible(&shown))
            })?;
            self.push(at, text.as_deref());
        }
        let object = Object { cells: start..self.cells.len() as u32, deletes };
        if object.cells.is_empty() && !deletes {
            return Err("the record fills no column of the table".to_owned());
        }
        if let Some(at) = layout.identifying().find(|at| self.row(&object).get(*at).flatten().is_none()) {
            let name = visible(&layout.columns[at].name);
            return Err(format!("the record has no value for `{name}`, which --key or --newer names"));
        }
        self.objects.push(object);
        Ok(())
    }

    fn push(&mut self, column: usize, text: Option<&str>) {
        let start = self.text.len() as u32;
        self.text.push_str(text.unwrap_or_default());
        self.cells.push(Cell { column: column as u16, is_null: text.is_none(), text: start..self.text.len() as u32 });
    }
}

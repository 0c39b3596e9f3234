//! Converts records to rows. Pure.
//!
//! Holds: memory grows with the values that records have, not with rows times columns.

use std::borrow::Cow;
use std::ops::Range;

use thalweg_formats::{Json, Picked, REST, RecordColumn, Unfit, key_bytes, key_text};
use thalweg_mapping::RowFacts;
use thalweg_sink::positions::Offset;
use thalweg_sink::{Record, Refusal};
use thalweg_types::{RecordView, SequenceNumber, UnixMillis, visible};

use crate::layout::Layout;
use crate::order::Action;
use crate::value::{Kind, bytea, utc};

/// Characters of a value that a reason repeats.
const SHOWN_CHARS: usize = 64;
const TOMBSTONE: &str = "the record is a Kafka tombstone: set --tombstones delete to delete its row";

/// Orders the records of all shards: the arrival time, the offset, and the number within an aggregated record.
pub(crate) type Place = [i64; 3];

/// The rows of one record.
pub(crate) struct Converted {
    /// As in [`Refusal`].
    pub(crate) index: usize,
    pub(crate) sequence_number: SequenceNumber,
    sub_sequence_number: u32,
    pub(crate) arrived: UnixMillis,
    pub(crate) unchanged: Option<Box<Unchanged>>,
    values: Values,
}

/// The values that a change event omits, and that the row must keep.
pub(crate) struct Unchanged {
    pub(crate) columns: Vec<usize>,
    /// A JSON object whose keys are the omitted fields that `_rest` stores.
    pub(crate) rest: Option<String>,
}

#[derive(Clone, Default)]
struct Values {
    text: String,
    /// First those that all rows share, such as `_seq`. Those of a row are in the order of their columns.
    cells: Vec<Cell>,
    shared_cells: usize,
    objects: Vec<Object>,
    /// The names of the fields without a column, in `text`.
    unmapped: Vec<Range<u32>>,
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
    pub(crate) record: &'r Converted,
    cells: [&'r [Cell]; 2],
    pub(crate) action: Action,
}

impl<'r> Row<'r> {
    /// `None` if the record lacks the field, and `Some(None)` for null.
    pub(crate) fn get(&self, column: usize) -> Option<Option<&'r str>> {
        let cell = find_cell(self.cells, column)?;
        Some((!cell.is_null).then(|| &self.record.values.text[wide(&cell.text)]))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.cells.into_iter().flatten().map(|cell| cell.text.len()).sum()
    }
}

fn find_cell(cells: [&[Cell]; 2], column: usize) -> Option<&Cell> {
    cells.into_iter().find_map(|cells| cells.get(cells.binary_search_by_key(&column, |cell| cell.column.into()).ok()?))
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
    let mut scratch = Values::default();
    for (index, record) in records {
        match scratch.fill(layout, record, &mut picked) {
            Ok(()) => converted.push(Converted {
                index,
                sequence_number: record.sequence_number,
                sub_sequence_number: record.sub_sequence_number.unwrap_or_default(),
                arrived: record.arrived,
                unchanged: unchanged(layout, &record.facts.unchanged, &mut picked).map(Box::new),
                // A clone has no spare capacity.
                values: scratch.clone(),
            }),
            Err(reason) => refused.push(Refusal { index, reason }),
        }
    }
    (converted, refused)
}

/// The values of JSON in a record.
pub(crate) fn objects(data: &[u8]) -> impl Iterator<Item = serde_json::Result<Json<'_>>> {
    serde_json::Deserializer::from_slice(data).into_iter()
}

/// Finds the columns of omitted fields by the same rules as those of present fields.
fn unchanged(layout: &Layout, fields: &[String], picked: &mut Picked) -> Option<Unchanged> {
    if fields.is_empty() {
        return None;
    }
    let object: serde_json::Value = fields.iter().map(|field| (field.as_str(), true)).collect();
    picked.clear();
    layout.picker.pick(object.to_string().as_bytes(), picked).expect("the text is a JSON object");
    let mut unchanged = Unchanged { columns: Vec::new(), rest: None };
    for (place, at) in layout.picked.iter().copied().enumerate() {
        let Some(value) = picked.present(place).filter(|_| layout.is_filled[at]) else { continue };
        unchanged.columns.push(at);
        if layout.columns[at].name == REST {
            unchanged.rest = Some(value.as_written().to_owned());
        }
    }
    (!unchanged.columns.is_empty()).then_some(unchanged)
}

impl Converted {
    pub(crate) fn rows(&self) -> impl Iterator<Item = Row<'_>> {
        let write = if self.unchanged.is_some() { Action::Update } else { Action::Upsert };
        self.values.objects.iter().map(move |object| Row {
            record: self,
            cells: self.values.cells_of(object),
            action: if object.deletes { Action::Delete } else { write },
        })
    }

    pub(crate) fn has_one_row(&self) -> bool {
        self.values.objects.len() == 1
    }

    /// Calls `keeps` once for each row, in order.
    pub(crate) fn retain_rows(&mut self, mut keeps: impl FnMut() -> bool) {
        self.values.objects.retain(|_| keeps());
    }

    pub(crate) fn place(&self) -> Place {
        [self.arrived.0, Offset::from(self.sequence_number).0, self.sub_sequence_number.into()].map(u64::cast_signed)
    }

    pub(crate) fn unmapped(&self) -> impl Iterator<Item = &str> {
        self.values.unmapped.iter().map(|name| &self.values.text[wide(name)])
    }
}

impl Values {
    fn cells_of(&self, object: &Object) -> [&[Cell]; 2] {
        [&self.cells[wide(&object.cells)], &self.cells[..self.shared_cells]]
    }

    fn fill(&mut self, layout: &Layout, record: &Record, picked: &mut Picked) -> Result<(), String> {
        self.text.clear();
        self.cells.clear();
        self.objects.clear();
        self.unmapped.clear();
        let attributes = record.attributes.view();
        if record.data.is_empty() && attributes.marks().is_tombstone {
            return Err(TOMBSTONE.to_owned());
        }
        let filled = layout.columns.iter().zip(&layout.is_filled).filter(|(_, is_filled)| **is_filled);
        record.facts.check_operation(filled.map(|(column, _)| column.name.as_str()))?;
        let shard = record.sequence_number.shard();
        for (at, source) in &layout.of_record {
            let text = match (source, &layout.columns[*at].kind) {
                (RecordColumn::Time, Kind::Integer) => Some(record.arrived.0.to_string()),
                (RecordColumn::Time, _) => utc(record.arrived.0.cast_signed().saturating_mul(1_000)),
                (RecordColumn::Key, Kind::Bytes) => key_bytes(&record.partition_key, attributes).map(bytea),
                (RecordColumn::Key, _) => key_text(&record.partition_key, attributes).map(Cow::into_owned),
                (RecordColumn::Shard, Kind::Integer) => Some(shard.0.to_string()),
                (RecordColumn::Shard, _) => Some(shard.to_string()),
                (RecordColumn::Seq, _) => Some(record.sequence_number.to_string()),
            };
            self.push(*at, text.as_deref());
        }
        self.shared_cells = self.cells.len();
        let unfit = || Unfit::of_record(&record.data).to_string();
        for object in objects(&record.data) {
            let object = object.map_err(|_| unfit())?;
            let data = object.as_written().as_bytes();
            picked.clear();
            layout.picker.pick(data, picked).map_err(|_| unfit())?;
            let view =
                RecordView { shard, arrived: record.arrived, partition_key: &record.partition_key, attributes, data };
            let deletes = match (record.facts.delete_matches.get(self.objects.len()), &layout.delete_where) {
                _ if record.facts.deletes(self.objects.len()) => true,
                (Some(matches), _) => *matches,
                (None, Some(filter)) => filter
                    .passes_unless_ambiguous(view)
                    .ok_or_else(|| format!("--delete-where {}", filter.why_incomparable(view, data)))?,
                (None, None) => false,
            };
            self.add_row(layout, picked, &record.facts, deletes)?;
        }
        if self.objects.is_empty() { Err(Unfit::NoObject { found: "empty" }.to_string()) } else { Ok(()) }
    }

    fn add_row(&mut self, layout: &Layout, picked: &Picked, facts: &RowFacts, deletes: bool) -> Result<(), String> {
        for name in picked.unmapped().filter(|_| !deletes) {
            if layout.refuses_unmapped {
                return Err(Unfit::of_unmapped(name).to_string());
            }
            let name = self.store(name);
            self.unmapped.push(name);
        }
        let start = self.cells.len() as u32;
        for (place, at) in layout.picked.iter().copied().enumerate() {
            let is_wanted = layout.is_filled[at] && (!deletes || layout.identifying().any(|column| column == at));
            let Some(value) = picked.present(place).filter(|_| is_wanted) else { continue };
            let column = &layout.columns[at];
            let text = (!value.is_null())
                .then(|| column.kind.convert(value, facts, column.target))
                .transpose()
                .map_err(|misfit| {
                    let shown: String = value.as_written().chars().take(SHOWN_CHARS).collect();
                    format!(
                        "column `{}` is {}, and {} {misfit}",
                        visible(&column.name),
                        column.declared,
                        visible(&shown)
                    )
                })?;
            self.push(at, text.as_deref());
        }
        let object = Object { cells: start..self.cells.len() as u32, deletes };
        if object.cells.is_empty() && !deletes && facts.unchanged.is_empty() {
            return Err("no field of the record matches a column of the table".to_owned());
        }
        // A tombstone, and often a change event, contains only the key of the row that it deletes.
        let newer = layout.newer.filter(|_| !facts.deletes(self.objects.len()));
        let mut required = layout.key.iter().copied().chain(newer);
        if let Some(at) = required.find(|at| find_cell(self.cells_of(&object), *at).is_none_or(|cell| cell.is_null)) {
            let name = visible(&layout.columns[at].name);
            return Err(format!("the record has no value for `{name}`, which --key or --newer requires"));
        }
        self.objects.push(object);
        Ok(())
    }

    fn push(&mut self, column: usize, text: Option<&str>) {
        let cell = Cell { column: column as u16, is_null: text.is_none(), text: self.store(text.unwrap_or_default()) };
        self.cells.push(cell);
    }

    fn store(&mut self, text: &str) -> Range<u32> {
        let start = self.text.len() as u32;
        self.text.push_str(text);
        start..self.text.len() as u32
    }
}

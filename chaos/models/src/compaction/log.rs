//! A shard's log, and the records that can be read from the part of it that a replica or a copy stores.

/// A value or a tombstone. The offset also stands for the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Record {
    pub(super) offset: u8,
    pub(super) key: u8,
    pub(super) is_tombstone: bool,
}

/// The value of each key.
pub(super) type Table = [Option<u8>; 2];

impl Record {
    pub(super) fn apply_to(self, table: &mut Table) {
        table[usize::from(self.key)] = (!self.is_tombstone).then_some(self.offset);
    }
}

pub(super) fn table_of(records: &[Record]) -> Table {
    let mut table = Table::default();
    records.iter().for_each(|record| record.apply_to(&mut table));
    table
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Entry {
    Data(Record),
    /// A batch of the base that replaces all entries below the index `cut`.
    Base {
        cut: u8,
        record: Option<Record>,
        closes: bool,
    },
}

/// The log indexes that are stored, one bit each.
pub(super) type Stored = u32;

/// All indexes below `end`.
pub(super) fn below(end: u8) -> Stored {
    (1 << end) - 1
}

/// All entries that were ever committed, including trimmed ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Log(pub(super) Vec<Entry>);

impl Log {
    pub(super) fn end(&self) -> u8 {
        self.0.len() as u8
    }

    /// The cut of the newest base of which all batches are stored.
    pub(super) fn base(&self, stored: Stored) -> Option<u8> {
        let mut newest = None;
        let mut incomplete = None;
        for (index, entry) in self.0.iter().enumerate() {
            match *entry {
                Entry::Base { cut, .. } if stored & (1 << index) == 0 => incomplete = Some(cut),
                Entry::Base { cut, closes: true, .. } if incomplete != Some(cut) => newest = Some(cut),
                _ => {}
            }
        }
        newest
    }

    /// The cut of the base that has no closing batch yet, and its last record.
    pub(super) fn growing(&self) -> Option<(u8, Record)> {
        match *self.0.iter().rfind(|entry| matches!(entry, Entry::Base { .. }))? {
            Entry::Base { cut, record, closes: false } => Some((cut, record?)),
            _ => None,
        }
    }

    /// The newest complete base, or else the `inherited` records, followed by the uncompacted records.
    pub(super) fn records(&self, stored: Stored, inherited: Vec<Record>) -> Vec<Record> {
        let base = self.base(stored);
        let mut records = if base.is_some() { Vec::new() } else { inherited };
        let mut tail = Vec::new();
        let uncompacted = stored & !below(base.unwrap_or(0));
        for (index, entry) in self.0.iter().enumerate() {
            match *entry {
                Entry::Base { cut, record, .. } if base == Some(cut) => records.extend(record),
                Entry::Data(record) if uncompacted & (1 << index) != 0 => tail.push(record),
                _ => {}
            }
        }
        records.append(&mut tail);
        records
    }
}

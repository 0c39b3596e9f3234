//! Lists the objects of an archive, and reads what their footers say. A session reads each footer once.

use std::collections::{BTreeMap, HashSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, Fields};
use datafusion::parquet::arrow::arrow_reader::{ArrowReaderMetadata, ArrowReaderOptions};
use datafusion::parquet::errors::ParquetError;
use datafusion::parquet::file::metadata::RowGroupMetaData;
use datafusion::parquet::file::statistics::Statistics;
use futures::future::ready;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::ObjectMeta;
use object_store::path::Path;
use parking_lot::Mutex;
use thalweg_client::{SequenceNumber, UnixMillis};

use super::Archive;
use super::names::Name;
use super::objects::{ObjectFile, unreadable};
use crate::SqlError;
use crate::arrays::millis;
use crate::rows::{SEQ, TIME};

const FOOTERS_AT_ONCE: usize = 64;
/// Footers are kept whole up to this size in all. A scan fetches the others again.
const KEPT_FOOTER_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The objects of the last survey.
pub(crate) type Surveyed = Mutex<BTreeMap<Path, Arc<Object>>>;

/// An object of Parquet that says which records it has.
#[derive(Clone, Debug)]
pub(crate) struct Object {
    pub(super) meta: ObjectMeta,
    pub(super) name: Name,
    pub(super) rows: u64,
    /// When its records arrived.
    pub(super) times: RangeInclusive<UnixMillis>,
    /// `None` if it has no statistics.
    pub(super) numbers: Option<RangeInclusive<SequenceNumber>>,
    /// A column without any value has the type null.
    pub(super) fields: Fields,
    pub(super) footer: Option<ArrowReaderMetadata>,
}

/// An object of the delivery whose records cannot be read from it.
#[derive(Debug)]
pub(super) struct Unusable {
    pub(super) path: String,
    /// Its records arrived within these times.
    pub(super) times: RangeInclusive<UnixMillis>,
    pub(super) why: String,
}

#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The oldest first.
    pub(super) objects: Vec<Arc<Object>>,
    pub(super) unusable: Vec<Unusable>,
    /// One of the objects that a deleted delivery of another name has left in the same folder.
    pub(super) orphan: Option<ObjectMeta>,
}

impl Archive {
    pub(super) async fn survey(&self) -> Result<Survey, SqlError> {
        let mut orphan = None;
        let named = |meta: ObjectMeta| {
            let name = self.names.parse(meta.location.as_ref());
            if name.is_none() && orphan.is_none() && self.names.is_orphan(meta.location.as_ref()) {
                orphan = Some(meta.clone());
            }
            ready(Ok(name.map(|name| (meta, name))))
        };
        let listed = self.store.list(Some(&self.folder)).try_filter_map(named).try_collect::<Vec<_>>().await;
        let listed = listed.map_err(|error| {
            SqlError::Failed(format!("cannot list the objects of delivery `{}`: {error}", self.delivery))
        })?;
        let mut examined = stream::iter(listed).map(|(meta, name)| self.examine(meta, name)).buffered(FOOTERS_AT_ONCE);
        let mut survey = Survey { orphan, ..Survey::default() };
        let mut shared = HashSet::<Fields>::new();
        let mut footer_bytes = 0;
        while let Some(found) = examined.try_next().await? {
            match found {
                Ok(mut object) => {
                    footer_bytes += object.footer.as_ref().map_or(0, |footer| footer.metadata().memory_size());
                    object.footer.take_if(|_| footer_bytes > KEPT_FOOTER_BYTES_MAX);
                    object.fields = shared.get(&object.fields).unwrap_or(&object.fields).clone();
                    shared.insert(object.fields.clone());
                    survey.objects.push(Arc::new(object));
                }
                Err(unusable) => survey.unusable.push(unusable),
            }
        }
        survey.objects.sort_by_cached_key(|object| (object.first(), object.meta.location.clone()));
        *self.surveyed.lock() =
            survey.objects.iter().map(|object| (object.meta.location.clone(), object.clone())).collect();
        Ok(survey)
    }

    /// Fails if the trouble is that of the storage, and not of this object.
    async fn examine(&self, meta: ObjectMeta, name: Name) -> Result<Result<Object, Unusable>, SqlError> {
        let known = self.surveyed.lock().get(&meta.location).filter(|known| known.meta == meta).cloned();
        if let Some(known) = known {
            return Ok(Ok(Object::clone(&known)));
        }
        // Storage may round its times down to seconds.
        let times = name.planned..=UnixMillis(written(&meta).max(name.planned).0 + 999);
        let path = meta.location.to_string();
        let unusable = |why: &str| Ok(Err(Unusable { path: path.clone(), times: times.clone(), why: why.to_owned() }));
        if name.is_lines && (self.extension.is_empty() || !path.ends_with(&self.extension)) {
            return unusable("is not Parquet");
        }
        let mut file = ObjectFile { store: self.store.clone(), object: meta.clone(), statement: Arc::default() };
        match ArrowReaderMetadata::load_async(&mut file, ArrowReaderOptions::new()).await {
            Ok(footer) if [SEQ, TIME].iter().all(|name| footer.schema().column_with_name(name).is_some()) => {
                Ok(Ok(Object::of(meta, name, footer)))
            }
            Ok(_) => unusable("lacks the column _seq or _time"),
            Err(ParquetError::External(error))
                if matches!(error.downcast_ref::<object_store::Error>(), Some(object_store::Error::Generic { .. })) =>
            {
                Err(unreadable(&meta, error))
            }
            Err(error) => unusable(&format!("cannot be read ({error})")),
        }
    }
}

impl Object {
    fn of(meta: ObjectMeta, name: Name, footer: ArrowReaderMetadata) -> Object {
        let groups = footer.metadata().row_groups();
        let has_values = |group: &RowGroupMetaData, leaf| {
            let chunk = group.column(leaf);
            chunk.statistics().and_then(Statistics::null_count_opt) != Some(chunk.num_values().cast_unsigned())
        };
        let leaves = 0..footer.parquet_schema().num_columns();
        let mut filled = leaves.map(|leaf| groups.iter().any(|group| has_values(group, leaf)));
        Object {
            meta,
            name,
            rows: footer.metadata().file_metadata().num_rows().cast_unsigned(),
            times: hull(groups.iter().map(arrivals)).unwrap_or(UnixMillis(0)..=UnixMillis(i64::MAX.cast_unsigned())),
            numbers: hull(groups.iter().map(numbers)),
            fields: footer.schema().fields().iter().map(|field| as_filled(field, &mut filled)).collect(),
            footer: Some(footer.clone()),
        }
    }

    pub(super) fn first(&self) -> UnixMillis {
        *self.times.start()
    }

    pub(super) fn last(&self) -> UnixMillis {
        *self.times.end()
    }
}

pub(super) fn written(meta: &ObjectMeta) -> UnixMillis {
    UnixMillis(meta.last_modified.timestamp_millis().try_into().unwrap_or(0))
}

/// Some objects have a text for a member that is always null, and that must not turn the numbers of others into texts.
/// `filled` says for each leaf in turn whether it has a value.
fn as_filled(field: &Field, filled: &mut dyn Iterator<Item = bool>) -> Field {
    field.clone().with_data_type(match field.data_type() {
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(|field| as_filled(field, filled)).collect()),
        DataType::List(element) => DataType::List(as_filled(element, filled).into()),
        DataType::Map(entry, is_sorted) => DataType::Map(as_filled(entry, filled).into(), *is_sorted),
        leaf => match (filled.next(), leaf) {
            (Some(false), DataType::Utf8) => DataType::Null,
            _ => leaf.clone(),
        },
    })
}

fn hull<T: Ord + Copy>(ranges: impl Iterator<Item = Option<RangeInclusive<T>>>) -> Option<RangeInclusive<T>> {
    let ranges: Vec<_> = ranges.collect::<Option<_>>()?;
    Some(*ranges.iter().map(RangeInclusive::start).min()?..=*ranges.iter().map(RangeInclusive::end).max()?)
}

fn statistics<'g>(group: &'g RowGroupMetaData, name: &str) -> Option<&'g Statistics> {
    group.columns().iter().find(|column| column.column_path().parts() == [name])?.statistics()
}

pub(super) fn arrivals(group: &RowGroupMetaData) -> Option<RangeInclusive<UnixMillis>> {
    let Statistics::Int64(micros) = statistics(group, TIME)? else { return None };
    Some(millis(*micros.min_opt()?)..=millis(*micros.max_opt()?))
}

fn numbers(group: &RowGroupMetaData) -> Option<RangeInclusive<SequenceNumber>> {
    let number = |text: &[u8]| std::str::from_utf8(text).ok()?.parse().ok();
    let texts = statistics(group, SEQ)?;
    Some(number(texts.min_bytes_opt()?)?..=number(texts.max_bytes_opt()?)?)
}

#[cfg(test)]
impl Object {
    /// An object with a record for each of these milliseconds.
    pub(super) fn example(times: RangeInclusive<u64>, version: u64, folder: &str) -> Arc<Object> {
        let (first, last) = times.into_inner();
        let location = Path::from(folder);
        Arc::new(Object {
            meta: ObjectMeta { location, last_modified: Default::default(), size: 1, e_tag: None, version: None },
            name: Name { folder: folder.to_owned(), version, planned: UnixMillis(first), is_lines: false },
            rows: last - first + 1,
            times: UnixMillis(first)..=UnixMillis(last),
            numbers: None,
            fields: Fields::empty(),
            footer: None,
        })
    }
}

//! Values of JSON as arrays of Arrow, by the rules with which a delivery writes Parquet. Pure.

use std::sync::Arc;

use datafusion::arrow::array::{
    Array, ArrayRef, BooleanArray, Decimal128Array, Float64Array, Int64Array, ListArray, MapArray, NullArray,
    StringArray, StructArray,
};
use datafusion::arrow::buffer::{NullBuffer, OffsetBuffer};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, Field, FieldRef, Fields, TimeUnit};
use thalweg_client::UnixMillis;
use thalweg_formats::{Column, ColumnType, Json, Picked, Picker, Scalar, Unfit};

use crate::statement::Caveats;
use crate::widening::{self, Needs};

/// All times are instants, and are shown in UTC.
pub(crate) const UTC: &str = "+00:00";

const BY_ITS_TYPE: &str = "the array is made for its type";

/// A value, and the row that it belongs to.
pub(crate) type Placed<'v> = (usize, Json<'v>);

/// What the conversion of a batch finds beside its values.
#[derive(Debug)]
pub(crate) struct Remarks {
    /// For each row, why it does not fit.
    pub(crate) reasons: Vec<Option<String>>,
    /// The columns that are too narrow, if they may widen.
    pub(crate) needs: Needs,
    pub(crate) caveats: Caveats,
    pub(crate) time_unit: Option<thalweg_formats::TimeUnit>,
    widens: bool,
    /// The column that is being converted.
    path: Vec<String>,
}

impl Remarks {
    pub(crate) fn new(reasons: Vec<Option<String>>, widens: bool) -> Remarks {
        Remarks { reasons, needs: Needs::new(), caveats: Caveats::default(), time_unit: None, widens, path: Vec::new() }
    }

    /// Converts a column, or a member of the present one.
    pub(crate) fn within<T>(&mut self, name: &str, convert: impl FnOnce(&mut Remarks) -> T) -> T {
        self.path.push(name.to_owned());
        let converted = convert(self);
        self.path.pop();
        converted
    }

    fn note_unfit(&mut self, row: usize, value: Json<'_>, kind: &ColumnType) {
        self.reasons[row].get_or_insert_with(|| Unfit::of_value(value, kind).within(&self.path.join(".")).to_string());
    }

    fn note_need(&mut self, values: &[Placed<'_>]) {
        if let Some(numbers) = widening::numbers(values.iter().map(|(_, value)| *value)) {
            widening::add(&mut self.needs, self.path.iter().map(|name| name.to_lowercase()).collect(), numbers);
        }
    }
}

/// The millisecond of a timestamp; 0 before 1970.
pub(crate) fn millis(micros: i64) -> UnixMillis {
    UnixMillis(u64::try_from(micros).unwrap_or(0) / 1_000)
}

pub(crate) fn field(column: &Column) -> Field {
    Field::new(column.name.to_lowercase(), data_type(&column.kind), true)
}

pub(crate) fn data_type(kind: &ColumnType) -> DataType {
    match kind {
        ColumnType::String => DataType::Utf8,
        ColumnType::Void => DataType::Null,
        ColumnType::Binary => DataType::Binary,
        ColumnType::Boolean => DataType::Boolean,
        ColumnType::TinyInt => DataType::Int8,
        ColumnType::SmallInt => DataType::Int16,
        ColumnType::Int => DataType::Int32,
        ColumnType::BigInt => DataType::Int64,
        ColumnType::Float => DataType::Float32,
        ColumnType::Double => DataType::Float64,
        ColumnType::Date => DataType::Date32,
        ColumnType::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
        ColumnType::Decimal { precision, scale } => DataType::Decimal128(*precision, scale.cast_signed()),
        ColumnType::Array(element) => DataType::List(element_field(element)),
        ColumnType::Map(key, value) => DataType::Map(entry_field(key, value), false),
        ColumnType::Struct(columns) => DataType::Struct(columns.iter().map(field).collect()),
    }
}

pub(crate) fn column(field: &Field) -> Column {
    Column { name: field.name().clone(), kind: kind(field.data_type()) }
}

/// The reverse of [`data_type`], for the objects of a delivery.
pub(crate) fn kind(of: &DataType) -> ColumnType {
    match of {
        DataType::Timestamp(..) => ColumnType::Timestamp,
        DataType::Decimal128(precision, scale) => {
            ColumnType::Decimal { precision: *precision, scale: scale.cast_unsigned() }
        }
        DataType::List(element) => ColumnType::Array(column(element).kind.into()),
        DataType::Struct(fields) => ColumnType::Struct(fields.iter().map(|field| column(field)).collect()),
        DataType::Map(entry, _) => match column(entry).kind {
            ColumnType::Struct(pair) if pair.len() == 2 => {
                ColumnType::Map(pair[0].kind.clone().into(), pair[1].kind.clone().into())
            }
            other => other,
        },
        simple => {
            use ColumnType::{BigInt, Binary, Boolean, Date, Double, Float, Int, SmallInt, TinyInt, Void};
            let kinds = [Binary, Boolean, TinyInt, SmallInt, Int, BigInt, Float, Double, Date, Void];
            kinds.into_iter().find(|kind| data_type(kind) == *simple).unwrap_or(ColumnType::String)
        }
    }
}

pub(crate) fn element_field(element: &ColumnType) -> FieldRef {
    Arc::new(Field::new_list_field(data_type(element), true))
}

fn entry_fields(key: &ColumnType, value: &ColumnType) -> Fields {
    vec![Field::new("key", data_type(key), false), Field::new("value", data_type(value), true)].into()
}

fn entry_field(key: &ColumnType, value: &ColumnType) -> FieldRef {
    Arc::new(Field::new("entries", DataType::Struct(entry_fields(key, value)), false))
}

/// The array of these values. One that does not fit becomes null.
pub(crate) fn array<'v>(values: &[Placed<'v>], kind: &ColumnType, remarks: &mut Remarks) -> ArrayRef {
    match kind {
        ColumnType::Struct(columns) => structs(values, kind, columns, remarks),
        ColumnType::Array(element) => {
            let (lists, nulls) = shaped(values, kind, Json::elements, remarks);
            let offsets = OffsetBuffer::from_lengths(lists.iter().map(|(_, list)| list.as_ref().map_or(0, Vec::len)));
            let elements = lists.iter().flat_map(|(row, list)| list.iter().flatten().map(|value| (*row, *value)));
            let elements = array(&elements.collect::<Vec<_>>(), element, remarks);
            Arc::new(ListArray::new(element_field(element), offsets, elements, nulls))
        }
        ColumnType::Map(key, value) => map(values, kind, (key, value), remarks),
        _ => {
            let widens = remarks.widens;
            let mut is_too_narrow = false;
            let time_unit = remarks.time_unit;
            let is_inferred_number = widens && widening::is_number(kind);
            let convert = |value: Json<'v>| {
                if is_inferred_number && value.is_code() {
                    return None;
                }
                let scalar = Scalar::convert_in(value, kind, time_unit);
                is_too_narrow |=
                    widens && (scalar.is_none() || widening::may_round(value, kind)) && widening::exceeds(value, kind);
                scalar
            };
            let (scalars, _) = shaped(values, kind, convert, remarks);
            if is_too_narrow {
                remarks.note_need(values);
            }
            if widens && *kind == ColumnType::String && values.iter().any(|(_, value)| value.number().is_some()) {
                remarks.caveats.extend([widening::text_notice(&remarks.path.join(".").to_lowercase())]);
            }
            simple(scalars.into_iter().map(|(_, scalar)| scalar), kind)
        }
    }
}

fn structs(values: &[Placed<'_>], kind: &ColumnType, columns: &[Column], remarks: &mut Remarks) -> ArrayRef {
    let picker = Picker::of_columns(columns, columns);
    let mut members = Picked::default();
    let mut starts = (0..).map(|object| object * columns.len());
    let pick =
        |value: Json<'_>| picker.pick(value.as_written().as_bytes(), &mut members).ok().and_then(|_| starts.next());
    let (objects, nulls) = shaped(values, kind, pick, remarks);
    let child = |(place, column): (usize, &Column)| {
        let member = |start: usize| members.get(start + place);
        let values: Vec<_> = objects.iter().map(|(row, start)| (*row, start.map_or(Json::NULL, member))).collect();
        remarks.within(&column.name, |remarks| array(&values, &column.kind, remarks))
    };
    let children = columns.iter().enumerate().map(child).collect();
    let fields = columns.iter().map(field).collect();
    Arc::new(StructArray::try_new_with_length(fields, children, nulls, values.len()).expect(BY_ITS_TYPE))
}

/// The values that `shape` accepts, and which of them are null.
fn shaped<'v, T>(
    values: &[Placed<'v>],
    kind: &ColumnType,
    mut shape: impl FnMut(Json<'v>) -> Option<T>,
    remarks: &mut Remarks,
) -> (Vec<(usize, Option<T>)>, Option<NullBuffer>) {
    let of = |(row, value): &Placed<'v>| {
        let found = if value.is_null() { None } else { shape(*value) };
        if found.is_none() && !value.is_null() {
            remarks.note_unfit(*row, *value, kind);
        }
        (*row, found)
    };
    let found: Vec<_> = values.iter().map(of).collect();
    let nulls = found.iter().map(|(_, found)| found.is_some()).collect();
    (found, Some(nulls))
}

fn map(
    values: &[Placed<'_>],
    kind: &ColumnType,
    (key, value): (&ColumnType, &ColumnType),
    remarks: &mut Remarks,
) -> ArrayRef {
    let (maps, nulls) = shaped(values, kind, |object| Scalar::entries(object, key), remarks);
    let offsets = OffsetBuffer::from_lengths(maps.iter().map(|(_, map)| map.as_ref().map_or(0, Vec::len)));
    let pairs = maps.into_iter().flat_map(|(row, map)| map.into_iter().flatten().map(move |pair| (row, pair)));
    let (keys, members): (Vec<_>, Vec<_>) = pairs.map(|(row, (key, member))| (Some(key), (row, member))).unzip();
    let children = vec![simple(keys.into_iter(), key), array(&members, value, remarks)];
    let entries = StructArray::new(entry_fields(key, value), children, None);
    Arc::new(MapArray::new(entry_field(key, value), offsets, entries, nulls, false))
}

fn simple<'v>(scalars: impl Iterator<Item = Option<Scalar<'v>>>, kind: &ColumnType) -> ArrayRef {
    macro_rules! of {
        ($array:ty, $variant:ident) => {
            scalars
                .map(|scalar| if let Some(Scalar::$variant(value)) = scalar { Some(value) } else { None })
                .collect::<$array>()
        };
    }
    let wanted = data_type(kind);
    let widest: &dyn Array = match kind {
        ColumnType::String | ColumnType::Binary => &of!(StringArray, Text),
        ColumnType::Void => &NullArray::new(scalars.count()),
        ColumnType::Boolean => &of!(BooleanArray, Boolean),
        ColumnType::Float | ColumnType::Double => &of!(Float64Array, Number),
        ColumnType::Decimal { .. } => &of!(Decimal128Array, Decimal).with_data_type(wanted.clone()),
        _ => &of!(Int64Array, Integer),
    };
    cast(widest, &wanted).expect(BY_ITS_TYPE)
}

//! Refuses a call of a function that would make a huge value from small arguments, before it takes the memory.
//!
//! DataFusion's memory pool counts only what sorts, groups and joins keep.

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{DataType, FieldRef, Int64Type};
use datafusion::error::Result;
use datafusion::execution::FunctionRegistry;
use datafusion::logical_expr::{
    ColumnarValue, Documentation, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
};
use datafusion::prelude::SessionContext;
use thalweg_input::size;

use crate::SqlError;

/// Three times the largest record.
const VALUE_BYTES_MAX: u64 = 32 * 1024 * 1024;
/// What an element of a list counts as at least.
const ELEMENT_BYTES: u64 = 8;

/// How the size of a result follows from the arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Growth {
    RepeatText,
    Pad,
    Replace,
    Range,
    RepeatElement,
    Resize,
}

const GROWING: [(&str, Growth); 8] = [
    ("repeat", Growth::RepeatText),
    ("lpad", Growth::Pad),
    ("rpad", Growth::Pad),
    ("replace", Growth::Replace),
    ("range", Growth::Range),
    ("generate_series", Growth::Range),
    ("array_repeat", Growth::RepeatElement),
    ("array_resize", Growth::Resize),
];

/// Replaces the functions of a session that grow with ones that check first.
pub(crate) fn bound(session: &SessionContext, memory_bytes: u64) -> Result<()> {
    for (name, growth) in GROWING {
        let inner = ScalarUDF::clone(&*session.udf(name)?);
        session.register_udf(Bounded { inner, growth, batch_bytes_max: memory_bytes.max(VALUE_BYTES_MAX) }.into());
    }
    Ok(())
}

/// An argument for all rows of a batch. A constant is kept once.
struct Argument(ArrayRef);

impl Argument {
    fn new(value: &ColumnarValue) -> Result<Argument> {
        let mut values = value.clone().into_array(1)?;
        if let DataType::Dictionary(_, kind) = values.data_type().clone() {
            values = cast(&values, &kind)?;
        }
        Ok(Argument(if values.data_type().is_integer() { cast(&values, &DataType::Int64)? } else { values }))
    }

    /// `None` if the row has a null.
    fn index(&self, row: usize) -> Option<usize> {
        row.checked_rem(self.0.len()).filter(|index| self.0.is_valid(*index))
    }

    fn number(&self, row: usize) -> Option<i64> {
        Some(self.0.as_primitive_opt::<Int64Type>()?.value(self.index(row)?))
    }

    fn text(&self, row: usize) -> Option<&str> {
        let index = self.index(row)?;
        match self.0.data_type() {
            DataType::Utf8 => Some(self.0.as_string::<i32>().value(index)),
            DataType::LargeUtf8 => Some(self.0.as_string::<i64>().value(index)),
            _ => Some(self.0.as_string_view_opt()?.value(index)),
        }
    }

    fn element_bytes(&self, row: usize) -> u64 {
        let of_list = || {
            let elements = self.0.as_list_opt::<i32>()?.value(self.index(row)?);
            Some(elements.len() as u64 * ELEMENT_BYTES)
        };
        self.text(row).map(|text| text.len() as u64).or_else(of_list).unwrap_or(0).max(ELEMENT_BYTES)
    }
}

impl Growth {
    /// About the bytes of the result in a row; `None` if it is null, empty, no larger than its input, or unknown.
    fn bytes(self, arguments: &[Argument], row: usize) -> Option<u64> {
        let text = |nth: usize| arguments.get(nth)?.text(row);
        let number = |nth: usize| arguments.get(nth)?.number(row);
        let element = |nth: usize| arguments.get(nth).map_or(ELEMENT_BYTES, |argument| argument.element_bytes(row));
        let times = |bytes: u64| Some(u64::try_from(number(1)?).ok()?.saturating_mul(bytes));
        match self {
            Growth::RepeatText => times(text(0)?.len() as u64),
            Growth::Pad => times(1),
            Growth::RepeatElement => times(element(0)),
            Growth::Resize => times(element(2)),
            Growth::Replace => {
                let added = text(2)?.len().checked_sub(text(1)?.len()).filter(|added| *added > 0)?;
                Some(text(0)?.len() as u64 + text(0)?.matches(text(1)?).count() as u64 * added as u64)
            }
            Growth::Range => {
                let span = if arguments.len() == 1 { number(0)? } else { number(1)?.saturating_sub(number(0)?) };
                let count = span.checked_div(number(2).unwrap_or(1))?;
                Some(u64::try_from(count).ok()?.saturating_mul(ELEMENT_BYTES))
            }
        }
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Bounded {
    inner: ScalarUDF,
    growth: Growth,
    batch_bytes_max: u64,
}

impl Bounded {
    fn check(&self, arguments: &[Argument]) -> Result<(), SqlError> {
        let refusal = |what: &str, most: u64, remedy: &str| {
            let most = size::format(most);
            SqlError::Limit(format!(
                "the result of {}() is too large: the limit {what} is {most}; {remedy}",
                self.name()
            ))
        };
        let rows = arguments.iter().map(|argument| argument.0.len()).max().unwrap_or(0);
        let mut batch_bytes = 0;
        for bytes in (0..rows).filter_map(|row| self.growth.bytes(arguments, row)) {
            if bytes > VALUE_BYTES_MAX {
                return Err(refusal("per value", VALUE_BYTES_MAX, "use smaller values"));
            }
            batch_bytes += bytes;
        }
        if batch_bytes > self.batch_bytes_max {
            return Err(refusal("per batch of rows", self.batch_bytes_max, "use smaller values, or raise --memory"));
        }
        Ok(())
    }
}

impl ScalarUDFImpl for Bounded {
    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        self.check(&call.args.iter().map(Argument::new).collect::<Result<Vec<_>>>()?)?;
        self.inner.invoke_with_args(call)
    }

    fn name(&self) -> &str {
        self.inner.name()
    }

    fn aliases(&self) -> &[String] {
        self.inner.aliases()
    }

    fn signature(&self) -> &Signature {
        self.inner.signature()
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.inner.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.inner.return_type(types)
    }

    fn return_field_from_args(&self, arguments: ReturnFieldArgs) -> Result<FieldRef> {
        self.inner.return_field_from_args(arguments)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.inner.documentation()
    }
}

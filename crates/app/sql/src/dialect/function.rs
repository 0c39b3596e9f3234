//! A function of SQL from a closure over arrays.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{ArrayRef, AsArray, StringArray};
use datafusion::arrow::compute::{CastOptions, cast_with_options};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::error::Result;
use datafusion::logical_expr::expr::schema_name_from_exprs;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
};

type Compute = dyn Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync;

/// Within a statement, functions with the same name and arguments must compute the same: DataFusion calls only one.
pub(crate) struct Function {
    name: String,
    signature: Signature,
    returns: DataType,
    /// The type of the result where it depends on the arguments.
    returns_for: fn(&[DataType]) -> Option<DataType>,
    is_cast: bool,
    compute: Box<Compute>,
}

impl Function {
    /// A function of one or more arguments of any type.
    pub(crate) fn new(
        name: &'static str,
        returns: DataType,
        compute: impl Fn(&[ArrayRef]) -> Result<ArrayRef> + Send + Sync + 'static,
    ) -> Function {
        let signature = Signature::variadic_any(Volatility::Stable);
        Function {
            name: name.to_owned(),
            signature,
            returns,
            returns_for: |_| None,
            is_cast: false,
            compute: Box::new(compute),
        }
    }

    /// A function from a text to a text, which keeps nulls.
    pub(crate) fn of_text(name: &'static str, map: impl Fn(&str) -> String + Send + Sync + 'static) -> Function {
        Function::new(name, DataType::Utf8, move |values| {
            Ok(Arc::new(as_texts(&values[0])?.iter().map(|text| text.map(&map)).collect::<StringArray>()))
        })
    }

    /// Returns its first argument. The optimizer does not see through it.
    pub(super) fn identity(name: &'static str) -> Function {
        Function::new(name, DataType::Null, |values| Ok(values[0].clone())).returning(|kinds| kinds.first().cloned())
    }

    /// For a function that exists with several types for the same arguments.
    pub(super) fn named_by_type(self) -> Function {
        Function { name: format!("{}<{}>", self.name, self.returns), ..self }
    }

    pub(crate) fn with_arguments(self, count: usize) -> Function {
        Function { signature: Signature::any(count, Volatility::Stable), ..self }
    }

    pub(crate) fn returning(self, returns_for: fn(&[DataType]) -> Option<DataType>) -> Function {
        Function { returns_for, ..self }
    }

    /// Its column has the name of its first argument, as that of a cast has.
    pub(crate) fn named_as_cast(self) -> Function {
        Function { is_cast: true, ..self }
    }

    pub(crate) fn call(self, arguments: impl Into<Vec<Expr>>) -> Expr {
        ScalarUDF::from(self).call(arguments.into())
    }
}

/// A cast that fails for a value that does not fit.
pub(crate) fn strictly(values: &ArrayRef, kind: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(values, kind, &CastOptions { safe: false, ..CastOptions::default() })?)
}

pub(crate) fn as_texts(values: &ArrayRef) -> Result<StringArray> {
    Ok(strictly(values, &DataType::Utf8)?.as_string().clone())
}

/// The text of a constant, also within casts to other types of text.
pub(super) fn constant_text(expression: &Expr) -> Option<&str> {
    match expression {
        Expr::Literal(value, _) => value.try_as_str().flatten(),
        Expr::Cast(cast) if cast.field.data_type().is_string() => constant_text(&cast.expr),
        _ => None,
    }
}

impl ScalarUDFImpl for Function {
    fn name(&self) -> &str {
        &self.name
    }

    fn schema_name(&self, arguments: &[Expr]) -> Result<String> {
        if self.is_cast {
            return Ok(schema_name_from_exprs(arguments.get(..1).unwrap_or_default())?);
        }
        let names: Vec<_> = arguments.iter().map(|argument| argument.schema_name().to_string()).collect();
        Ok(format!("{}({})", self.name, names.join(",")))
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok((self.returns_for)(arguments).unwrap_or_else(|| self.returns.clone()))
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result = (self.compute)(&ColumnarValue::values_to_arrays(&call.args)?)?;
        if call.args.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_))) {
            return Ok(ScalarValue::try_from_array(&result, 0)?.into());
        }
        Ok(result.into())
    }
}

impl fmt::Debug for Function {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.name)
    }
}

impl PartialEq for Function {
    fn eq(&self, other: &Function) -> bool {
        self.name == other.name && self.returns == other.returns
    }
}

impl Eq for Function {}

impl Hash for Function {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.name.hash(state);
    }
}

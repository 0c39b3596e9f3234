//! Constants in a syntax tree. Pure.

use datafusion::arrow::datatypes::DECIMAL128_MAX_PRECISION;
use datafusion::sql::sqlparser::ast::{Array, Expr, UnaryOperator, Value};

use super::syntax::template;
use crate::SqlError;

pub(crate) fn text(text: impl Into<String>) -> Expr {
    Expr::value(Value::SingleQuotedString(text.into()))
}

pub(crate) fn null() -> Expr {
    Expr::value(Value::Null)
}

pub(crate) fn list(elements: Vec<Expr>) -> Expr {
    Expr::Array(Array { elem: elements, named: true })
}

pub(crate) fn text_of(expression: &Expr) -> Option<&str> {
    match expression {
        Expr::Value(constant) => match &constant.value {
            Value::SingleQuotedString(text) | Value::EscapedStringLiteral(text) => Some(text),
            _ => None,
        },
        _ => None,
    }
}

/// The precision and the scale of a number without an exponent, if a decimal can hold it.
pub(super) fn decimal_size(number: &str) -> Option<(u8, i8)> {
    let unsigned = number.strip_prefix('-').unwrap_or(number);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let precision = (whole.trim_start_matches('0').len() + fraction.len()).max(1);
    let is_plain = whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit());
    (is_plain && precision <= DECIMAL128_MAX_PRECISION.into()).then_some((precision as u8, fraction.len() as i8))
}

/// A decimal with all digits of this number.
pub(crate) fn decimal(number: &str) -> Option<Expr> {
    let (precision, scale) = decimal_size(number)?;
    Some(template(&format!("CAST($1 AS DECIMAL({precision}, {scale}))"), [text(number)]))
}

/// Makes a decimal of a number that DataFusion would read as a double with other digits.
pub(super) fn keep_digits(expression: &mut Expr) {
    match expression {
        Expr::Nested(inner) | Expr::UnaryOp { op: UnaryOperator::Minus, expr: inner } => keep_digits(inner),
        Expr::Value(constant) => {
            let Value::Number(number, _) = &constant.value else { return };
            let digits = |number: &str| number.replace('.', "").trim_matches('0').to_owned();
            let is_kept = number.parse::<u64>().is_ok()
                || number.parse::<f64>().is_ok_and(|double| digits(&double.to_string()) == digits(number));
            if !is_kept && let Some(exact) = decimal(number) {
                *expression = exact;
            }
        }
        _ => {}
    }
}

/// The elements of an array as Postgres writes it, such as `{a,"b c",NULL}`.
pub(crate) fn elements(array: &str) -> Result<Vec<Option<String>>, SqlError> {
    let wrong = || SqlError::Invalid(format!("`{array}` is not a one-dimensional array: write ARRAY[…]"));
    let mut rest = array.trim().strip_prefix('{').and_then(|rest| rest.strip_suffix('}')).ok_or_else(wrong)?.trim();
    let mut found = Vec::new();
    while !rest.is_empty() {
        let (element, after) = first_element(rest).ok_or_else(wrong)?;
        found.push(element);
        rest = match after.trim_start() {
            "" => "",
            more => more.strip_prefix(',').filter(|more| !more.is_empty()).ok_or_else(wrong)?.trim_start(),
        };
    }
    Ok(found)
}

fn first_element(elements: &str) -> Option<(Option<String>, &str)> {
    let Some(quoted) = elements.strip_prefix('"') else {
        let (plain, rest) = elements.split_at(elements.find([',', '{', '}', '"', '\\']).unwrap_or(elements.len()));
        let plain = Some(plain.trim_end()).filter(|plain| !plain.is_empty())?;
        return Some(((!plain.eq_ignore_ascii_case("null")).then(|| plain.to_owned()), rest));
    };
    let mut element = String::new();
    let mut letters = quoted.chars();
    loop {
        match letters.next()? {
            '"' => return Some((Some(element), letters.as_str())),
            '\\' => element.push(letters.next()?),
            letter => element.push(letter),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_array_is_read_with_its_quotes_or_refused() {
        let found = elements(r#"{ a b , "c,\"d", null, "NULL"}"#).unwrap();
        assert_eq!(found, [Some("a b".into()), Some("c,\"d".into()), None, Some("NULL".into())]);
        assert!(["{{1},{2}}", "{a,}", "{,a}", "{\"a}", "a"].iter().all(|array| elements(array).is_err()));
    }
}

//! Turns the text of a filter into a [`Condition`], with the parser that queries use.

use std::cmp::Ordering;

use sqlparser::ast::{
    self, BinaryOperator, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, UnaryOperator,
};
use sqlparser::dialect::PostgreSqlDialect;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, Tokenizer};
use thalweg_formats::{ColumnType, Number, Scalar, TimeUnit};
use thalweg_types::visible;

use crate::condition::{Condition, Constant, Operand};
use crate::effort::{BoundedDialect, has_long_comparison};
use crate::like::Pattern;

/// Also bounds the depth of a chain of operators, which the parser does not.
const BYTES_MAX: usize = 2_048;
/// Levels of parentheses and the like. The parser needs a large frame of the stack for each.
const DEPTH_MAX: usize = 12;
/// The functions that state the unit of a numeric time. Queries have the same ones.
const TIME_FUNCTIONS: [(&str, TimeUnit); 4] = [
    ("to_timestamp_seconds", TimeUnit::Seconds),
    ("to_timestamp_millis", TimeUnit::Milliseconds),
    ("to_timestamp_micros", TimeUnit::Microseconds),
    ("to_timestamp_nanos", TimeUnit::Nanoseconds),
];

/// Why a text is no filter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// It is too long or too deep.
    #[error("the filter exceeds the maximum of {BYTES_MAX} bytes, or is nested too deeply")]
    Size,
    /// It is no expression of SQL.
    #[error("the filter is not a valid condition such as `status = 'failed' AND total > 100`: {}", visible(.0))]
    Syntax(String),
    /// It has more than comparisons.
    #[error(
        "a filter cannot evaluate `{}`: it can compare a field, _key, _time, _shard, _data, _producer_time or \
         header('NAME') with a constant, using =, <>, <, <=, >, >=, IN, BETWEEN, LIKE or IS NULL; a string needs single \
         quotes",
        visible(.0)
    )]
    Unsupported(String),
    /// `_time` is compared with something else than a time.
    #[error("`{}` is not a valid time such as '2026-12-20T06:36:38Z'", visible(.0))]
    Time(String),
}

/// The condition, and the names of the members that it needs.
pub(crate) fn parse(text: &str) -> Result<(Condition, Vec<String>), FilterError> {
    if text.len() > BYTES_MAX {
        return Err(FilterError::Size);
    }
    let syntax = |error| match error {
        ParserError::RecursionLimitExceeded => FilterError::Size,
        ParserError::TokenizerError(why) | ParserError::ParserError(why) => FilterError::Syntax(why),
    };
    let text = &crate::with_plain_spaces(text);
    let tokens = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location();
    let tokens = tokens.map_err(|error| syntax(error.into()))?;
    if has_long_comparison(&tokens) {
        return Err(FilterError::Syntax("it has too many words without AND or OR between them".to_owned()));
    }
    let dialect = BoundedDialect::for_tokens(tokens.len());
    let mut parser = Parser::new(&dialect).with_recursion_limit(DEPTH_MAX).with_tokens_with_locations(tokens);
    let expression = parser.parse_expr().map_err(syntax)?;
    parser.expect_token(&Token::EOF).map_err(syntax)?;
    let mut members = Members::default();
    Ok((members.condition(&expression)?, members.0))
}

/// The names of the members so far.
#[derive(Default)]
struct Members(Vec<String>);

impl Members {
    fn condition(&mut self, expression: &Expr) -> Result<Condition, FilterError> {
        let negated_if = |negated: bool, inner| if negated { Condition::Not(Box::new(inner)) } else { inner };
        Ok(match expression {
            Expr::Nested(inner) => self.condition(inner)?,
            Expr::UnaryOp { op: UnaryOperator::Not, expr } => negated_if(true, self.condition(expr)?),
            Expr::BinaryOp { op: op @ BinaryOperator::And, .. } => Condition::And(self.chain(expression, op)?),
            Expr::BinaryOp { op: op @ BinaryOperator::Or, .. } => Condition::Or(self.chain(expression, op)?),
            Expr::BinaryOp { left, op, right } => {
                let (accepts, mirrored) = comparison(op).ok_or_else(|| unsupported(expression))?;
                match constant(right) {
                    Ok(_) | Err(FilterError::Time(_)) => self.compare(left, accepts, right)?,
                    Err(_) if constant(left).is_ok() => self.compare(right, mirrored, left)?,
                    Err(error) => return Err(error),
                }
            }
            Expr::IsNull(inner) => Condition::IsNull(self.operand(inner)?),
            Expr::IsNotNull(inner) => negated_if(true, Condition::IsNull(self.operand(inner)?)),
            Expr::InList { expr, list, negated } => {
                let any = list.iter().map(|item| self.compare(expr, Ordering::is_eq, item));
                negated_if(*negated, Condition::Or(any.collect::<Result<_, _>>()?))
            }
            Expr::Between { expr, negated, low, high } => {
                let both = vec![self.compare(expr, Ordering::is_ge, low)?, self.compare(expr, Ordering::is_le, high)?];
                negated_if(*negated, Condition::And(both))
            }
            Expr::Like { negated, any: false, expr, pattern, escape_char: None } => {
                let (Constant::Text(pattern), operand) = (constant(pattern)?, self.operand(expr)?) else {
                    return Err(unsupported(expression));
                };
                if matches!(operand, Operand::Time | Operand::ProducerTime) {
                    return Err(unsupported(expression));
                }
                negated_if(*negated, Condition::Like(operand, Pattern::new(&pattern).ok_or(FilterError::Size)?))
            }
            _ => match self.operand(expression)? {
                member @ (Operand::Member(..) | Operand::Tombstone(_)) => {
                    Condition::Compare(member, Ordering::is_eq, Constant::Boolean(true))
                }
                _ => return Err(unsupported(expression)),
            },
        })
    }

    /// The parts of `a AND b AND c`, which the parser nests to the left.
    fn chain(&mut self, mut rest: &Expr, operator: &BinaryOperator) -> Result<Vec<Condition>, FilterError> {
        let mut parts = Vec::new();
        while let Expr::BinaryOp { left, op, right } = rest
            && op == operator
        {
            parts.push(&**right);
            rest = left;
        }
        parts.into_iter().chain([rest]).rev().map(|part| self.condition(part)).collect()
    }

    fn compare(&mut self, operand: &Expr, accepts: Accepts, other: &Expr) -> Result<Condition, FilterError> {
        let (field, unit) =
            TIME_FUNCTIONS.iter().find_map(|(name, unit)| Some((argument(operand, name)?, *unit))).unzip();
        let operand = match self.operand(field.unwrap_or(operand))? {
            found if unit.is_none() || matches!(found, Operand::Member(..)) => found,
            _ => return Err(unsupported(operand)),
        };
        let is_time = unit.is_some() || matches!(operand, Operand::Time | Operand::ProducerTime);
        let constant = match constant(other)? {
            Constant::Text(text) if is_time => Constant::Time(micros(&text)?, unit),
            Constant::Number(_) | Constant::Boolean(_) if is_time => return Err(FilterError::Time(other.to_string())),
            Constant::Time(micros, _) => Constant::Time(micros, unit),
            constant => constant,
        };
        Ok(Condition::Compare(operand, accepts, constant))
    }

    fn operand(&mut self, expression: &Expr) -> Result<Operand, FilterError> {
        match expression {
            Expr::Nested(inner) => self.operand(inner),
            Expr::Identifier(name) => Ok(match name.value.to_lowercase().as_str() {
                "_time" => Operand::Time,
                "_key" => Operand::Key,
                "_shard" => Operand::Shard,
                "_data" => Operand::Data,
                "_producer_time" => Operand::ProducerTime,
                "_tombstone" => Operand::Tombstone(self.place(name)),
                "_seq" | "_error" => return Err(unsupported(expression)),
                _ => self.member(name, &[]),
            }),
            Expr::CompoundIdentifier(names) if !names.is_empty() => Ok(self.member(&names[0], &names[1..])),
            _ => match argument(expression, "header").map(constant) {
                Some(Ok(Constant::Text(name))) => Ok(Operand::Header(name)),
                _ => Err(unsupported(expression)),
            },
        }
    }

    fn member(&mut self, name: &Ident, path: &[Ident]) -> Operand {
        Operand::Member(self.place(name), path.iter().map(|name| name.value.clone()).collect())
    }

    fn place(&mut self, name: &Ident) -> usize {
        let known = self.0.iter().position(|known| *known == name.value);
        known.unwrap_or_else(|| {
            self.0.push(name.value.clone());
            self.0.len() - 1
        })
    }
}

/// The only argument, if the expression is a call of this function.
fn argument<'e>(expression: &'e Expr, function: &str) -> Option<&'e Expr> {
    let Expr::Function(call) = expression else { return None };
    let FunctionArguments::List(list) = &call.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(argument))] = &list.args[..] else { return None };
    // The text shows anything else that the call has, such as DISTINCT or OVER.
    call.to_string().eq_ignore_ascii_case(&format!("{function}({argument})")).then_some(argument)
}

type Accepts = fn(Ordering) -> bool;

/// What an operator accepts, and what it accepts if its sides change places.
fn comparison(operator: &BinaryOperator) -> Option<(Accepts, Accepts)> {
    Some(match operator {
        BinaryOperator::Eq => (Ordering::is_eq, Ordering::is_eq),
        BinaryOperator::NotEq => (Ordering::is_ne, Ordering::is_ne),
        BinaryOperator::Lt => (Ordering::is_lt, Ordering::is_gt),
        BinaryOperator::LtEq => (Ordering::is_le, Ordering::is_ge),
        BinaryOperator::Gt => (Ordering::is_gt, Ordering::is_lt),
        BinaryOperator::GtEq => (Ordering::is_ge, Ordering::is_le),
        _ => return None,
    })
}

fn constant(expression: &Expr) -> Result<Constant, FilterError> {
    let number = |sign: &str, digits: &str| {
        let text = format!("{sign}{digits}");
        Number::parse(&text).is_some().then_some(Constant::Number(text)).ok_or_else(|| unsupported(expression))
    };
    match expression {
        Expr::Value(value) => match &value.value {
            ast::Value::Null => Ok(Constant::Null),
            ast::Value::Boolean(is_true) => Ok(Constant::Boolean(*is_true)),
            ast::Value::Number(digits, _) => number("", digits),
            ast::Value::SingleQuotedString(text) => Ok(Constant::Text(text.clone())),
            _ => Err(unsupported(expression)),
        },
        Expr::UnaryOp { op: UnaryOperator::Minus, expr } => match &**expr {
            Expr::Value(ast::ValueWithSpan { value: ast::Value::Number(digits, _), .. }) => number("-", digits),
            _ => Err(unsupported(expression)),
        },
        Expr::TypedString(typed) if matches!(typed.data_type, DataType::Timestamp(..) | DataType::Date) => {
            Ok(Constant::Time(micros(&typed.value.value.clone().into_string().unwrap_or_default())?, None))
        }
        _ => Err(unsupported(expression)),
    }
}

pub(crate) fn micros(text: &str) -> Result<i64, FilterError> {
    match Scalar::of_text(text, &ColumnType::Timestamp) {
        Some(Scalar::Integer(micros)) if text.contains('-') => Ok(micros),
        _ => Err(FilterError::Time(text.to_owned())),
    }
}

fn unsupported(expression: &Expr) -> FilterError {
    FilterError::Unsupported(expression.to_string())
}

//! The limits of a statement, which refuse it before it has taken much stack, time or memory.
//!
//! [`depth`] measures its tokens, [`tables`] its syntax tree, and [`functions`] the arguments of the functions whose result
//! can be far larger than they are. [`planning`] bounds the time. What they cannot foresee ends only
//! the [`process`](crate::process) of the statement.
//!
//! Holds: a text is checked before a parser without bounds gets it.

mod depth;
pub(crate) mod functions;
pub(crate) mod planning;
pub(crate) mod stopping;
pub(crate) mod tables;

use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
use datafusion::sql::sqlparser::parser::{Parser, ParserError};
use datafusion::sql::sqlparser::tokenizer::Tokenizer;
use thalweg_input::size;
use thalweg_sql_filter::BoundedDialect;

use crate::SqlError;

const TEXT_BYTES_MAX: usize = 2 * 1024 * 1024;
/// DataFusion copies, compares and drops expressions recursively, with a frame of the stack for each level.
const DEPTH_MAX: usize = 1_500;
/// The limit that the parsers of DataFusion have.
const NESTING_MAX: usize = 50;
/// The parser reads each argument twice, so its time doubles with each call within a call.
const CALLS_MAX: usize = 20;
/// A short statement gets the attempts of one with so many tokens, because the parser reads some functions twice.
const TOKENS_MIN: usize = 2_000;

/// Refuses a text that is too long or too deep. Other mistakes are left to the parser, which says where they are.
pub(crate) fn check_text(text: &str) -> Result<(), SqlError> {
    check_length(text)?;
    let Ok(tokens) = Tokenizer::new(&PostgreSqlDialect {}, text).tokenize_with_location() else { return Ok(()) };
    if depth::of(tokens.iter().map(|found| &found.token)) > DEPTH_MAX {
        return Err(SqlError::Limit(format!(
            "the statement is too deep: the limit is {DEPTH_MAX} operators in a chain, such as OR, + or ::; use IN \
             (…) or VALUES for a long list"
        )));
    }
    if depth::of_calls(tokens.iter().map(|found| &found.token)) > CALLS_MAX {
        return Err(SqlError::Limit(format!(
            "the statement is nested too deeply: the limit is {CALLS_MAX} nested function calls; compute \
             the inner ones in a subquery"
        )));
    }
    let _step = planning::Step::begin();
    let dialect = BoundedDialect::for_tokens(tokens.len().max(TOKENS_MIN));
    let mut parser = Parser::new(&dialect).with_recursion_limit(NESTING_MAX).with_tokens_with_locations(tokens);
    if matches!(parser.parse_statements(), Err(ParserError::RecursionLimitExceeded)) || dialect.is_exhausted() {
        return Err(SqlError::Limit(format!(
            "the statement is nested too deeply, or has a syntax error in a deeply nested part: the limit is \
             {NESTING_MAX} levels, and a subquery counts as two; split it up using WITH"
        )));
    }
    Ok(())
}

/// Refuses a text that is too long.
pub(crate) fn check_length(text: &str) -> Result<(), SqlError> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    let most = size::format(TEXT_BYTES_MAX as u64);
    Err(SqlError::Limit(format!(
        "the SQL text is too long: the limit is {most}; put long lists into a stream, and join it"
    )))
}

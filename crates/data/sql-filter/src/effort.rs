//! Bounds the stack and the time that the parser of SQL takes for a filter.
//!
//! The parser's own limit of depth does not count types, intervals and joins within each other. It also tries several
//! readings of a keyword, so a few dozen words could keep a node busy for years.
//!
//! Holds: no text that is a filter reaches these bounds.

use std::any::TypeId;
use std::cell::Cell;

use sqlparser::ast::Expr;
use sqlparser::dialect::{Dialect, PostgreSqlDialect, Precedence};
use sqlparser::keywords::Keyword;
use sqlparser::parser::{Parser, ParserError};
use sqlparser::tokenizer::{Token, TokenWithSpan};

const POSTGRES: PostgreSqlDialect = PostgreSqlDialect {};
/// The longest comparison has six: `at BETWEEN TIMESTAMP WITH TIME ZONE '…'`.
const WORDS_MAX: usize = 8;
/// Attempts to parse an operand, for each token of the text.
const ATTEMPTS_PER_TOKEN: usize = 4;

/// Whether a comparison has more words than any in a filter. Words before an open parenthesis count within it too.
pub(crate) fn has_long_comparison(tokens: &[TokenWithSpan]) -> bool {
    // The table of a join may have any name, also `OR`.
    let is_join = |found: &&TokenWithSpan| matches!(&found.token, Token::Word(word) if word.keyword == Keyword::JOIN);
    let is_from = |found: &TokenWithSpan| matches!(&found.token, Token::Word(word) if word.keyword == Keyword::FROM);
    if tokens.iter().any(is_from) && tokens.iter().filter(is_join).count() > WORDS_MAX {
        return true;
    }
    let mut outer = Vec::new();
    let mut words = 0;
    let mut previous = &Token::EOF;
    for token in tokens.iter().map(|found| &found.token).filter(|token| !matches!(token, Token::Whitespace(_))) {
        let before_parenthesis = outer.last().copied().unwrap_or(0);
        match token {
            Token::Word(word) if word.keyword == Keyword::NOT || *previous == Token::Period => {}
            Token::Word(word) if matches!(word.keyword, Keyword::AND | Keyword::OR) => words = before_parenthesis,
            Token::Comma => words = before_parenthesis,
            Token::Word(_) | Token::LBracket => words += 1,
            Token::LParen => outer.push(words),
            Token::RParen => words = outer.pop().unwrap_or(words),
            _ => {}
        }
        if words > WORDS_MAX {
            return true;
        }
        previous = token;
    }
    false
}

/// The dialect of Postgres for a parser that has its tokens. It gives up after a number of attempts, as if the text were
/// too deep.
#[derive(Debug)]
pub struct BoundedDialect {
    attempts_left: Cell<usize>,
}

impl BoundedDialect {
    /// With enough attempts for a text of so many tokens.
    pub fn for_tokens(count: usize) -> BoundedDialect {
        BoundedDialect { attempts_left: Cell::new((count + 1) * ATTEMPTS_PER_TOKEN) }
    }

    /// Whether the parser has used all attempts.
    pub fn is_exhausted(&self) -> bool {
        self.attempts_left.get() == 0
    }
}

macro_rules! as_postgres {
    ($($question:ident)*) => { $(fn $question(&self) -> bool { POSTGRES.$question() })* };
}

impl Dialect for BoundedDialect {
    fn parse_prefix(&self, _: &mut Parser) -> Option<Result<Expr, ParserError>> {
        let left = self.attempts_left.replace(self.attempts_left.get().saturating_sub(1));
        (left == 0).then_some(Err(ParserError::RecursionLimitExceeded))
    }

    fn dialect(&self) -> TypeId {
        POSTGRES.dialect()
    }

    fn is_identifier_start(&self, letter: char) -> bool {
        POSTGRES.is_identifier_start(letter)
    }

    fn is_identifier_part(&self, letter: char) -> bool {
        POSTGRES.is_identifier_part(letter)
    }

    fn is_reserved_for_identifier(&self, keyword: Keyword) -> bool {
        POSTGRES.is_reserved_for_identifier(keyword)
    }

    fn get_next_precedence(&self, parser: &Parser) -> Option<Result<u8, ParserError>> {
        POSTGRES.get_next_precedence(parser)
    }

    fn prec_value(&self, precedence: Precedence) -> u8 {
        POSTGRES.prec_value(precedence)
    }

    // Without names of arguments that are expressions, for which the parser would read each argument twice.
    as_postgres! {
        supports_unicode_string_literal supports_filter_during_aggregation supports_group_by_expr allow_extract_custom
        allow_extract_single_quotes supports_create_index_with_clause supports_explain_with_utility_options
        supports_listen_notify supports_factorial_operator supports_bitwise_shift_operators supports_comment_on
        supports_load_extension supports_named_fn_args_with_colon_operator
        supports_empty_projections supports_nested_comments supports_string_escape_constant
        supports_numeric_literal_underscores supports_array_typedef_with_brackets supports_geometric_types
        supports_set_names supports_alter_column_type_using supports_notnull_operator supports_interval_options
        supports_insert_table_alias supports_create_table_like_parenthesized supports_select_wildcard_with_alias
        supports_comma_separated_trim supports_xml_expressions supports_comment_optimizer_hint
    }
}

#[cfg(test)]
mod tests {
    use sqlparser::keywords::ALL_KEYWORDS;
    use sqlparser::tokenizer::Tokenizer;

    use super::*;

    #[test]
    fn a_member_with_the_name_of_a_keyword_is_parsed_as_in_a_query() {
        for name in ALL_KEYWORDS {
            for text in [format!("{name} < -1 OR NOT a.{name} NOTNULL"), format!("{name}.a LIKE 'b' AND {name} IN (1)")]
            {
                let tokens = Tokenizer::new(&POSTGRES, &text).tokenize().unwrap();
                let parse = |dialect: &dyn Dialect| Parser::new(dialect).with_tokens(tokens.clone()).parse_expr().ok();
                assert_eq!(parse(&BoundedDialect::for_tokens(tokens.len())), parse(&POSTGRES), "{text}");
            }
        }
    }
}

//! Estimates the depth of a syntax tree from its tokens, without recursion. Pure.
//!
//! The parser makes `a OR b OR c` a tree with a level for each operator, and its own limit does not count these.

use datafusion::sql::sqlparser::keywords::Keyword;
use datafusion::sql::sqlparser::tokenizer::Token;

/// The levels that a word counts as with which types and intervals nest, because each takes a large frame of the parser.
const TYPE_LEVELS: usize = 10;

/// What separates the parts of a statement, from the weakest binding to the strongest.
#[derive(Clone, Copy)]
enum Rank {
    Statement,
    Table,
    List,
    Or,
    And,
    Operator,
}

/// Parts with separators of one rank between them.
#[derive(Clone, Copy, Default)]
struct Chain {
    levels: u32,
    deepest_part: u32,
}

/// What has been read within a pair of brackets, or between `CASE` and `END`.
#[derive(Default)]
struct Bracket([Chain; Rank::Operator as usize + 1]);

impl Bracket {
    fn separate(&mut self, rank: Rank, levels: usize) {
        for stronger in (rank as usize + 1..self.0.len()).rev() {
            let ended = std::mem::take(&mut self.0[stronger]);
            self.0[stronger - 1].add_part(ended.levels + ended.deepest_part);
        }
        self.0[rank as usize].levels += levels as u32;
    }

    fn depth(mut self) -> u32 {
        self.separate(Rank::Statement, 0);
        self.0[Rank::Statement as usize].deepest_part
    }

    fn around(mut self, inner: Bracket) -> Bracket {
        self.0[Rank::Operator as usize].add_part(inner.depth() + 1);
        self
    }
}

impl Chain {
    fn add_part(&mut self, depth: u32) {
        self.deepest_part = self.deepest_part.max(depth);
    }
}

/// The depth of the deepest statement.
pub(super) fn of<'t>(tokens: impl Iterator<Item = &'t Token>) -> usize {
    let mut outer: Vec<Bracket> = Vec::new();
    let mut current = Bracket::default();
    for token in tokens {
        let keyword = if let Token::Word(word) = token { word.keyword } else { Keyword::NoKeyword };
        if let Some((rank, levels)) = separator(token, keyword) {
            current.separate(rank, levels);
        }
        if matches!(token, Token::LParen | Token::LBracket) || keyword == Keyword::CASE {
            outer.push(std::mem::take(&mut current));
        } else if (matches!(token, Token::RParen | Token::RBracket) || keyword == Keyword::END)
            && let Some(bracket) = outer.pop()
        {
            current = bracket.around(current);
        }
    }
    outer.into_iter().rfold(current, |inner, bracket| bracket.around(inner)).depth() as usize
}

/// The most calls of functions that are within each other.
pub(super) fn of_calls<'t>(tokens: impl Iterator<Item = &'t Token>) -> usize {
    use Keyword as K;
    let conditions = [K::AND, K::OR, K::NOT, K::IN, K::EXISTS, K::WHEN, K::THEN, K::ELSE, K::CAST];
    let clauses = [K::SELECT, K::FROM, K::JOIN, K::ON, K::WHERE, K::AS, K::UNION, K::ALL];
    let mut open = Vec::new();
    let mut deepest = 0;
    let mut is_after_name = false;
    for token in tokens.filter(|token| !matches!(token, Token::Whitespace(_))) {
        if *token == Token::LParen {
            let calls = open.last().copied().unwrap_or(0) + usize::from(is_after_name);
            deepest = deepest.max(calls);
            open.push(calls);
        } else if *token == Token::RParen {
            open.pop();
        }
        is_after_name = matches!(token, Token::Word(word) if !conditions.contains(&word.keyword) && !clauses.contains(&word.keyword));
    }
    deepest
}

/// The rank of a token that separates, and the levels that it adds.
fn separator(token: &Token, keyword: Keyword) -> Option<(Rank, usize)> {
    use Keyword as K;
    Some(match (token, keyword) {
        (Token::SemiColon, _) => (Rank::Statement, 0),
        (_, K::UNION | K::EXCEPT | K::INTERSECT | K::MINUS | K::JOIN | K::PIVOT | K::UNPIVOT) => (Rank::Table, 1),
        (Token::Comma, _) | (_, K::WHEN | K::THEN | K::ELSE) => (Rank::List, 0),
        (_, K::OR | K::XOR) => (Rank::Or, 1),
        (_, K::AND) => (Rank::And, 1),
        (_, K::INTERVAL | K::ARRAY | K::TABLE) => (Rank::Operator, TYPE_LEVELS),
        (_, K::IS | K::NOT | K::NOTNULL | K::IN | K::LIKE | K::ILIKE | K::SIMILAR | K::ZONE | K::OPERATOR) => {
            (Rank::Operator, 1)
        }
        (Token::Word(_) | Token::Number(..) | Token::SingleQuotedString(_) | Token::Placeholder(_), _) => return None,
        (Token::Whitespace(_) | Token::Period | Token::LParen | Token::RParen | Token::RBracket, _) => return None,
        _ => (Rank::Operator, 1),
    })
}

#[cfg(test)]
mod tests {
    use datafusion::sql::sqlparser::dialect::PostgreSqlDialect;
    use datafusion::sql::sqlparser::tokenizer::Tokenizer;
    use proptest::prelude::*;

    use super::*;

    fn depth(text: &str) -> usize {
        of(Tokenizer::new(&PostgreSqlDialect {}, text).tokenize().unwrap().iter())
    }

    proptest! {
        #[test]
        fn a_chain_has_a_level_for_each_operator_and_a_list_has_none(
            part in prop::sample::select(&["a", "(a = 1 AND b)", "f(1, 'x OR y')", "CASE WHEN a THEN 1 END", "(SELECT 1, 2)"][..]),
            operator in prop::sample::select(&[" OR ", " AND ", " + ", " || ", " UNION "][..]),
            count in 1..50_usize,
        ) {
            let chain = vec![part; count].join(operator);
            prop_assert_eq!(depth(&chain), depth(part) + count - 1);
            prop_assert_eq!(depth(&format!("({chain}){operator}{chain}")), depth(part) + 2 * count);
            // A union goes on across the commas between its columns.
            let further = if operator == " UNION " { count - 1 } else { 0 };
            prop_assert_eq!(depth(&format!("{chain}, {chain}; {chain}")), depth(&chain) + further);
        }
    }
}

//! The expressions of DynamoDB, as far as they name attributes at the top of an item.
//!
//! ```text
//! condition = all { OR all }          all = term { AND term }
//! term      = NOT term │ ( condition ) │ operand (= <> < <= > >=) operand │ begins_with(operand, operand)
//!           │ attribute_exists(name) │ attribute_not_exists(name)
//! update    = { SET name = value, … │ REMOVE name, … │ ADD name :value, … }
//! value     = operand [(+ -) operand] │ ( value )
//! operand   = name │ :value │ ( operand )          name = word │ #placeholder
//! ```
//! Holds: time and memory are bounded by the limits on the length of an expression, on its depth, and on what its
//! placeholders stand for.

mod placeholders;
mod tokens;

use crate::Refusal;
use crate::condition::{Comparison, Condition, Operand};
use crate::limits::{EXPRESSION_BYTES_MAX, EXPRESSION_DEPTH_MAX};
use crate::members::Members;
use crate::refusal::excerpt;
use crate::update::{Update, Updates};
pub(crate) use placeholders::Placeholders;
use tokens::Tokens;

const COMPARISONS: [(&str, Comparison); 6] = [
    ("=", Comparison::Eq),
    ("<>", Comparison::Ne),
    ("<", Comparison::Lt),
    ("<=", Comparison::Le),
    (">", Comparison::Gt),
    (">=", Comparison::Ge),
];
const KEYWORDS: [&str; 9] = ["AND", "OR", "NOT", "BETWEEN", "IN", "SET", "REMOVE", "ADD", "DELETE"];

impl Placeholders {
    /// The condition in a member of the request.
    pub(crate) fn condition(&mut self, from: &mut Members, member: &str) -> Result<Option<Condition>, Refusal> {
        self.parse(from, member, |parser| parser.condition(0))
    }

    /// The changes in `UpdateExpression`.
    pub(crate) fn updates(&mut self, from: &mut Members) -> Result<Option<Updates>, Refusal> {
        self.parse(from, "UpdateExpression", |parser| parser.updates())
    }

    /// The names in `ProjectionExpression`.
    pub(crate) fn projection(&mut self, from: &mut Members) -> Result<Option<Vec<String>>, Refusal> {
        self.parse(from, "ProjectionExpression", |parser| parser.separated(",", Parser::name))
    }

    fn parse<T>(
        &mut self,
        from: &mut Members,
        member: &str,
        whole: impl FnOnce(&mut Parser<'_>) -> Result<T, Refusal>,
    ) -> Result<Option<T>, Refusal> {
        let Some(text) = from.optional::<String>(member)? else { return Ok(None) };
        let mut parser = Parser { tokens: Tokens::new(&text), placeholders: self };
        let parsed = match text.len() {
            0 => Err(Refusal::invalid("The expression can not be empty")),
            1..=EXPRESSION_BYTES_MAX => whole(&mut parser).and_then(|parsed| parser.tokens.end().map(|()| parsed)),
            _ => Err(Refusal::invalid(format!("Expression size has exceeded {EXPRESSION_BYTES_MAX} bytes"))),
        };
        parsed.map(Some).map_err(|refusal| Refusal::invalid(format!("Invalid {member}: {refusal}")))
    }
}

struct Parser<'a> {
    tokens: Tokens<'a>,
    placeholders: &'a mut Placeholders,
}

impl Parser<'_> {
    fn separated<T>(
        &mut self,
        separator: &str,
        mut element: impl FnMut(&mut Self) -> Result<T, Refusal>,
    ) -> Result<Vec<T>, Refusal> {
        let mut elements = vec![element(self)?];
        while self.tokens.take(separator) {
            elements.push(element(self)?);
        }
        Ok(elements)
    }

    fn condition(&mut self, depth: usize) -> Result<Condition, Refusal> {
        let all = |parser: &mut Self| Ok(joined(parser.separated("AND", |parser| parser.term(depth))?, Condition::All));
        Ok(joined(self.separated("OR", all)?, Condition::Any))
    }

    fn term(&mut self, depth: usize) -> Result<Condition, Refusal> {
        check_depth(depth)?;
        if self.tokens.take("NOT") {
            return Ok(Condition::Not(Box::new(self.term(depth + 1)?)));
        }
        let enclosed = if self.tokens.take_group() {
            self.condition(depth + 1)?
        } else if self.tokens.take_call("attribute_exists") {
            Condition::Exists(self.enclosed(Self::name)?)
        } else if self.tokens.take_call("attribute_not_exists") {
            Condition::Absent(self.enclosed(Self::name)?)
        } else if self.tokens.take_call("begins_with") {
            let whole = self.operand()?;
            self.tokens.expect(",")?;
            Condition::Compare(whole, Comparison::BeginsWith, self.operand()?)
        } else {
            return self.comparison();
        };
        self.tokens.expect(")")?;
        Ok(enclosed)
    }

    fn comparison(&mut self) -> Result<Condition, Refusal> {
        let left = self.operand()?;
        if let Some(operator) = ["BETWEEN", "IN"].into_iter().find(|operator| self.tokens.take(operator)) {
            return Err(Refusal::unsupported(format_args!("The operator {operator}")));
        }
        let found = COMPARISONS.into_iter().find(|(symbol, _)| self.tokens.take(symbol));
        let (_, comparison) = found.ok_or_else(|| self.tokens.syntax_error())?;
        Ok(Condition::Compare(left, comparison, self.operand()?))
    }

    fn updates(&mut self) -> Result<Updates, Refusal> {
        let (mut updates, mut seen) = (Updates::new(), Vec::new());
        while seen.is_empty() || self.tokens.end().is_err() {
            let clause = ["SET", "REMOVE", "ADD", "DELETE"].into_iter().find(|clause| self.tokens.take(clause));
            let clause = clause.ok_or_else(|| self.tokens.syntax_error())?;
            if seen.contains(&clause) {
                return Err(Refusal::invalid(format!("The \"{clause}\" section can only be used once")));
            }
            seen.push(clause);
            for (name, update) in self.separated(",", |parser| Ok((parser.name()?, parser.update(clause)?)))? {
                if updates.contains_key(&name) {
                    return Err(Refusal::invalid(format!("Two document paths overlap: [{}]", excerpt(&name))));
                }
                updates.insert(name, update);
            }
        }
        Ok(updates)
    }

    /// What follows the name of an attribute in a clause.
    fn update(&mut self, clause: &str) -> Result<Update, Refusal> {
        match clause {
            "SET" => {
                self.tokens.expect("=")?;
                self.value(0)
            }
            "REMOVE" => Ok(Update::Remove),
            "ADD" if self.tokens.peek().starts_with(':') => {
                Update::add(self.placeholders.value(self.tokens.advance())?)
            }
            "ADD" => Err(self.tokens.syntax_error()),
            _ => Err(Refusal::unsupported("DELETE from a set")),
        }
    }

    /// The right side of an assignment.
    fn value(&mut self, depth: usize) -> Result<Update, Refusal> {
        check_depth(depth)?;
        if self.tokens.take_group() {
            let value = self.value(depth + 1)?;
            return self.tokens.expect(")").map(|()| value);
        }
        let first = self.operand()?;
        Ok(match ["+", "-"].into_iter().find(|sign| self.tokens.take(sign)) {
            Some("+") => Update::Sum(first, self.operand()?),
            Some(_) => Update::Difference(first, self.operand()?),
            None => Update::Set(first),
        })
    }

    fn operand(&mut self) -> Result<Operand, Refusal> {
        self.enclosed(|parser| match parser.tokens.peek().starts_with(':') {
            true => parser.placeholders.value(parser.tokens.advance()).map(Operand::Value),
            false => parser.name().map(Operand::Name),
        })
    }

    /// An element with or without parentheses around it.
    fn enclosed<T>(&mut self, element: impl FnOnce(&mut Self) -> Result<T, Refusal>) -> Result<T, Refusal> {
        let opened = self.tokens.take_all("(");
        check_depth(opened)?;
        let element = element(self)?;
        (0..opened).try_for_each(|_| self.tokens.expect(")")).map(|()| element)
    }

    fn name(&mut self) -> Result<String, Refusal> {
        let token = self.tokens.peek();
        let is_word = token.starts_with(|first: char| first.is_ascii_alphabetic())
            && !KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(token));
        let name = match token.starts_with('#') {
            true => self.placeholders.name(token)?,
            false if is_word => token.to_owned(),
            false => return Err(self.tokens.syntax_error()),
        };
        self.tokens.advance();
        match self.tokens.peek() {
            "(" => Err(Refusal::unsupported(format_args!("The function {} at this position", excerpt(token)))),
            "." | "[" => Err(Refusal::unsupported("A path into a map or a list")),
            _ => Ok(name),
        }
    }
}

fn check_depth(depth: usize) -> Result<(), Refusal> {
    match depth <= EXPRESSION_DEPTH_MAX {
        true => Ok(()),
        false => {
            Err(Refusal::invalid(format!("The expression is nested more than {EXPRESSION_DEPTH_MAX} levels deep")))
        }
    }
}

fn joined(mut conditions: Vec<Condition>, join: fn(Vec<Condition>) -> Condition) -> Condition {
    if conditions.len() == 1 { conditions.remove(0) } else { join(conditions) }
}

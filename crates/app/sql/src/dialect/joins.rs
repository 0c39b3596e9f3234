//! The keys of outer joins with `USING`. Pure.
//!
//! Such a key has the value of the side that has a row. DataFusion takes the left side for its name, and for `*` the side
//! that is first in the alphabet.

use std::mem::take;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    ExcludeSelectItem, Expr, Ident, JoinConstraint, JoinOperator, ObjectName, OrderBy, OrderByKind, Query, Select,
    SelectItem, SelectItemQualifiedWildcardKind, SetExpr, TableFactor, TableWithJoins, VisitMut, VisitorMut,
    WildcardAdditionalOptions,
};

use super::syntax::{folded, joined, template};
use crate::SqlError;

/// The sides whose rows stay without a partner.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kept {
    Neither,
    Left,
    Right,
    Both,
}

/// A key, whose value is the first of these columns that is not null.
struct Key {
    name: Ident,
    columns: Vec<Expr>,
}

pub(super) fn rewrite(body: &mut SetExpr, order: Option<&mut OrderBy>) -> Result<(), SqlError> {
    match body {
        SetExpr::Select(select) => rewrite_select(select, order).ok_or_else(|| {
            SqlError::invalid(
                "this outer join with NATURAL or USING is not supported: join with ON, and select coalesce(a.id, b.id)",
            )
        }),
        SetExpr::SetOperation { left, right, .. } => rewrite(left, None).and_then(|()| rewrite(right, None)),
        _ => Ok(()),
    }
}

/// `None` if the syntax does not show which tables have the keys.
fn rewrite_select(select: &mut Select, order: Option<&mut OrderBy>) -> Option<()> {
    let is_wildcard = |item: &SelectItem| matches!(item, SelectItem::Wildcard(_));
    let has_wildcard = select.projection.iter().any(is_wildcard);
    let kept = select.from.iter_mut().map(most_kept).max().unwrap_or(Kept::Neither);
    if kept == Kept::Neither || (kept == Kept::Left && !has_wildcard) {
        return Some(());
    }
    let mut keys = Vec::new();
    let mut all_columns = Vec::new();
    for tables in &mut select.from {
        keys.extend(merge_keys(tables, &mut all_columns)?);
    }
    let expanded = take(&mut select.projection).into_iter().flat_map(|item| match item {
        _ if is_wildcard(&item) => all_columns.clone(),
        SelectItem::UnnamedExpr(Expr::Identifier(name)) => {
            vec![find(&keys, &name).map_or(SelectItem::UnnamedExpr(Expr::Identifier(name)), Key::item)]
        }
        other => vec![other],
    });
    select.projection = expanded.collect();
    resolve(select, &keys);
    if let Some(OrderBy { kind: OrderByKind::Expressions(sorted), .. }) = order {
        for by in sorted.iter_mut().filter(|by| !select.projection.iter().any(|item| is_named(item, &by.expr))) {
            resolve(by, &keys);
        }
    }
    Some(())
}

fn is_named(item: &SelectItem, name: &Expr) -> bool {
    let own = match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias),
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(path)) => path.last(),
        _ => None,
    };
    matches!(name, Expr::Identifier(name) if own.map(folded) == Some(folded(name)))
}

/// The constraint of a join that goes by the names of columns.
fn by_names(join: &mut JoinOperator) -> Option<(Kept, &mut JoinConstraint)> {
    let (kept, constraint) = match join {
        JoinOperator::Join(it) | JoinOperator::Inner(it) => (Kept::Neither, it),
        JoinOperator::Left(it) | JoinOperator::LeftOuter(it) => (Kept::Left, it),
        JoinOperator::Right(it) | JoinOperator::RightOuter(it) => (Kept::Right, it),
        JoinOperator::FullOuter(it) => (Kept::Both, it),
        _ => return None,
    };
    matches!(constraint, JoinConstraint::Using(_) | JoinConstraint::Natural).then_some((kept, constraint))
}

fn most_kept(tables: &mut TableWithJoins) -> Kept {
    let within = |table: &mut TableFactor| match table {
        TableFactor::NestedJoin { table_with_joins, .. } => most_kept(table_with_joins),
        _ => Kept::Neither,
    };
    tables.joins.iter_mut().fold(within(&mut tables.relation), |most, join| {
        by_names(&mut join.join_operator).map_or(most, |(kept, _)| most.max(kept)).max(within(&mut join.relation))
    })
}

/// Turns `USING` into `ON` for the keys that it returns, and appends what `*` stands for.
fn merge_keys(tables: &mut TableWithJoins, all_columns: &mut Vec<SelectItem>) -> Option<Vec<Key>> {
    let first = qualifier(&tables.relation)?;
    let mut keys = Vec::new();
    let mut others = Vec::new();
    for (nth, join) in tables.joins.iter_mut().enumerate() {
        let table = qualifier(&join.relation)?;
        resolve(&mut join.join_operator, &keys);
        let Some((kept, constraint)) = by_names(&mut join.join_operator) else {
            others.push(wildcard(table, []));
            continue;
        };
        let JoinConstraint::Using(names) = constraint else { return None };
        let names: Vec<_> = names.iter().flat_map(parts).collect();
        if nth == 0 {
            keys.extend(names.iter().map(|name| Key { name: name.clone(), columns: vec![column(&first, name)] }));
        }
        let mut conditions = Vec::new();
        for key in keys.iter_mut().filter(|key| names.iter().any(|name| key.is(name))) {
            conditions.push(key.join(column(&table, &key.name), kept));
        }
        if conditions.len() == names.len() {
            *constraint = JoinConstraint::On(joined(conditions, "AND"));
        } else if kept > Kept::Left || !conditions.is_empty() {
            return None;
        }
        others.push(wildcard(table, &names));
    }
    all_columns.extend(keys.iter().map(Key::item));
    all_columns.push(wildcard(first, keys.iter().map(|key| &key.name)));
    all_columns.extend(others);
    Some(keys)
}

fn parts(name: &ObjectName) -> Vec<Ident> {
    name.0.iter().filter_map(|part| part.as_ident().cloned()).collect()
}

fn qualifier(table: &TableFactor) -> Option<Vec<Ident>> {
    match table {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. }
        | TableFactor::UNNEST { alias: Some(alias), .. } => Some(vec![alias.name.clone()]),
        TableFactor::Table { name, args: None, .. } => Some(parts(name)),
        _ => None,
    }
}

fn column(table: &[Ident], name: &Ident) -> Expr {
    Expr::CompoundIdentifier(table.iter().chain([name]).cloned().collect())
}

fn wildcard<'n>(table: Vec<Ident>, without: impl IntoIterator<Item = &'n Ident>) -> SelectItem {
    let without = without.into_iter().map(|name| vec![Ident::new(folded(name))].into()).collect();
    let options =
        WildcardAdditionalOptions { opt_exclude: Some(ExcludeSelectItem::Multiple(without)), ..Default::default() };
    SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table.into()), options)
}

fn find<'k>(keys: &'k [Key], name: &Ident) -> Option<&'k Key> {
    keys.iter().find(|key| key.is(name))
}

impl Key {
    fn is(&self, name: &Ident) -> bool {
        folded(&self.name) == folded(name)
    }

    fn value(&self) -> Expr {
        if let [only] = &self.columns[..] {
            return only.clone();
        }
        let places: Vec<_> = (1..=self.columns.len()).map(|nth| format!("${nth}")).collect();
        template(&format!("coalesce({})", places.join(", ")), &self.columns)
    }

    fn item(&self) -> SelectItem {
        match self.columns.len() {
            1 => SelectItem::UnnamedExpr(self.value()),
            _ => SelectItem::ExprWithAlias { expr: self.value(), alias: self.name.clone() },
        }
    }

    /// Adds the column of the next table, and returns the condition of the join.
    fn join(&mut self, right: Expr, kept: Kept) -> Expr {
        let condition = template("$1 = $2", [self.value(), right.clone()]);
        match kept {
            Kept::Neither | Kept::Left => {}
            Kept::Right => self.columns = vec![right],
            Kept::Both => self.columns.push(right),
        }
        condition
    }
}

/// Puts the values of keys in the place of their names. In a subquery, DataFusion refuses such a name as ambiguous.
fn resolve(tree: &mut impl VisitMut, keys: &[Key]) {
    let _ = tree.visit(&mut Resolver { keys, depth: 0 });
}

struct Resolver<'k> {
    keys: &'k [Key],
    depth: usize,
}

impl VisitorMut for Resolver<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expression: &mut Expr) -> ControlFlow<()> {
        if let Expr::Identifier(name) = expression
            && let Some(key) = find(self.keys, name).filter(|_| self.depth == 0)
        {
            *expression = key.value();
        }
        ControlFlow::Continue(())
    }
}

//! What the conditions of a query say about the records that it needs. Pure.
//!
//! Holds: every record for which the conditions can be true is within the bounds. A condition that is not understood bounds
//! nothing.

use std::borrow::Cow;
use std::collections::BTreeSet;

use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use thalweg_client::{HashKey, HashRange, SequenceNumber, ShardId, UnixMillis};
use thalweg_types::limits::PARTITION_KEY_CHARS_MAX;

use crate::rows::{KEY, SEQ, SHARD, TIME};

const NANOS_PER_MILLI: i128 = 1_000_000;

/// `None` stands for no bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) since: Option<UnixMillis>,
    /// The first time that is outside.
    pub(crate) until: Option<UnixMillis>,
    pub(crate) keys: Option<BTreeSet<String>>,
    pub(crate) shards: Option<BTreeSet<String>>,
}

impl Bounds {
    /// The bounds of the records that meet all conditions.
    pub(crate) fn of(conditions: &[Expr]) -> Bounds {
        conditions.iter().map(of_condition).fold(Bounds::default(), Bounds::and)
    }

    pub(crate) fn has_shard(&self, shard: ShardId) -> bool {
        self.shards.as_ref().is_none_or(|shards| shards.contains(&shard.to_string()))
    }

    /// Whether one of the keys may hash into a range. The `_key` of a binary key is not its partition key.
    pub(crate) fn may_hash_into(&self, range: &HashRange) -> bool {
        let may_be_binary = |key: &str| key.starts_with("\\x") || !(1..=PARTITION_KEY_CHARS_MAX).contains(&key.len());
        let may_hash = |key: &String| may_be_binary(key) || range.contains(HashKey::of_partition_key(key));
        self.keys.as_ref().is_none_or(|keys| keys.iter().any(may_hash))
    }

    /// `key` is only computed if the keys are bounded.
    pub(crate) fn has_key<'k>(&self, key: impl FnOnce() -> Option<Cow<'k, str>>) -> bool {
        self.keys.as_ref().is_none_or(|keys| key().is_some_and(|key| keys.contains(&*key)))
    }

    /// Whether any time from `first` to `last` is within the bounds.
    pub(crate) fn overlaps(&self, first: UnixMillis, last: UnixMillis) -> bool {
        self.since.is_none_or(|since| since <= last) && self.until.is_none_or(|until| first < until)
    }

    fn and(self, other: Bounds) -> Bounds {
        fn tighter<T>(one: Option<T>, other: Option<T>, join: fn(T, T) -> T) -> Option<T> {
            match (one, other) {
                (Some(one), Some(other)) => Some(join(one, other)),
                (one, other) => one.or(other),
            }
        }
        Bounds {
            since: tighter(self.since, other.since, Ord::max),
            until: tighter(self.until, other.until, Ord::min),
            keys: tighter(self.keys, other.keys, |one, other| &one & &other),
            shards: tighter(self.shards, other.shards, |one, other| &one & &other),
        }
    }

    fn or(self, other: Bounds) -> Bounds {
        let union = |(mut one, other): (BTreeSet<String>, BTreeSet<String>)| {
            one.extend(other);
            one
        };
        Bounds {
            since: self.since.zip(other.since).map(|(one, other)| one.min(other)),
            until: self.until.zip(other.until).map(|(one, other)| one.max(other)),
            keys: self.keys.zip(other.keys).map(union),
            shards: self.shards.zip(other.shards).map(union),
        }
    }
}

fn of_condition(condition: &Expr) -> Bounds {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::And, right }) => of_condition(left).and(of_condition(right)),
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Or, right }) => of_condition(left).or(of_condition(right)),
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => {
            let mirrored = || of_comparison(right, op.swap()?, left);
            of_comparison(left, *op, right).or_else(mirrored).unwrap_or_default()
        }
        Expr::InList(within) if !within.negated => {
            let each =
                within.list.iter().map(|item| of_comparison(&within.expr, Operator::Eq, item).unwrap_or_default());
            each.reduce(Bounds::or).unwrap_or_default()
        }
        _ => Bounds::default(),
    }
}

fn of_comparison(operand: &Expr, operator: Operator, constant: &Expr) -> Option<Bounds> {
    let Expr::Literal(constant, _) = constant else { return None };
    let text = || constant.try_as_str().flatten().filter(|_| operator == Operator::Eq);
    let only = || text().map(|text| BTreeSet::from([text.to_owned()]));
    Some(match column(operand)? {
        TIME => of_time(operator, nanos(constant)?),
        KEY => Bounds { keys: only(), ..Bounds::default() },
        SHARD => Bounds { shards: only(), ..Bounds::default() },
        SEQ => {
            let number: SequenceNumber = text()?.parse().ok()?;
            let (since, shards) = (number.record_secs() * 1_000, Some(BTreeSet::from([number.shard().to_string()])));
            Bounds { since: Some(UnixMillis(since)), until: Some(UnixMillis(since + 1_000)), keys: None, shards }
        }
        _ => return None,
    })
}

/// The name of a column, also within a cast that changes no value.
fn column(operand: &Expr) -> Option<&str> {
    match operand {
        Expr::Column(column) => Some(&column.name),
        Expr::Cast(cast) => {
            let name = column(&cast.expr)?;
            let is_same = match cast.field.data_type() {
                DataType::Timestamp(unit, zone) => {
                    name == TIME
                        && *unit != TimeUnit::Second
                        && matches!(zone.as_deref(), None | Some("+00:00" | "UTC"))
                }
                DataType::Utf8View | DataType::LargeUtf8 => name != TIME,
                _ => false,
            };
            is_same.then_some(name)
        }
        _ => None,
    }
}

fn nanos(constant: &ScalarValue) -> Option<i128> {
    let (count, unit) = match constant {
        ScalarValue::TimestampSecond(count, _) => (count, 1_000_000_000),
        ScalarValue::TimestampMillisecond(count, _) => (count, NANOS_PER_MILLI),
        ScalarValue::TimestampMicrosecond(count, _) => (count, 1_000),
        ScalarValue::TimestampNanosecond(count, _) => (count, 1),
        _ => return None,
    };
    Some(i128::from((*count)?) * unit)
}

/// Records arrive at whole milliseconds.
fn of_time(operator: Operator, nanos: i128) -> Bounds {
    let first_from = |nanos: i128| {
        let millis = u128::try_from(nanos).unwrap_or(0).div_ceil(NANOS_PER_MILLI as u128);
        Some(UnixMillis(u64::try_from(millis).unwrap_or(u64::MAX)))
    };
    let (since, until) = match operator {
        Operator::Eq => (first_from(nanos), first_from(nanos + 1)),
        Operator::Gt => (first_from(nanos + 1), None),
        Operator::GtEq => (first_from(nanos), None),
        Operator::Lt => (None, first_from(nanos)),
        Operator::LtEq => (None, first_from(nanos + 1)),
        _ => (None, None),
    };
    Bounds { since, until, ..Bounds::default() }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::{binary_expr, col, lit};
    use proptest::prelude::*;

    use super::*;

    /// A condition, and its value for each arrival time below 8 ms and each of the keys `0`, `1` and `2`.
    type Table = (Expr, Vec<bool>);

    fn table(condition: Expr, holds: impl Fn(i64, &str) -> bool) -> Table {
        (condition, records().map(|(millis, key)| holds(millis, &key)).collect())
    }

    fn records() -> impl Iterator<Item = (i64, String)> {
        (0..8).flat_map(|millis| (0..3).map(move |key| (millis, key.to_string())))
    }

    fn conditions() -> impl Strategy<Value = Table> {
        type Compare = fn(&i64, &i64) -> bool;
        let operators: [(Operator, Compare); 6] = [
            (Operator::Eq, i64::eq),
            (Operator::NotEq, i64::ne),
            (Operator::Lt, i64::lt),
            (Operator::LtEq, i64::le),
            (Operator::Gt, i64::gt),
            (Operator::GtEq, i64::ge),
        ];
        let time = (0..6usize, -2..18i64, any::<bool>()).prop_map(move |(operator, halves, is_mirrored)| {
            let ((operator, holds), micros) = (operators[operator], halves * 500);
            let constant = lit(ScalarValue::TimestampMicrosecond(Some(micros), None));
            match is_mirrored {
                true => {
                    table(binary_expr(constant, operator, col(TIME)), |millis, _| holds(&micros, &(millis * 1_000)))
                }
                false => {
                    table(binary_expr(col(TIME), operator, constant), |millis, _| holds(&(millis * 1_000), &micros))
                }
            }
        });
        let key = (prop::collection::vec("[0-3]", 1..3), any::<bool>()).prop_map(|(keys, negated)| {
            let condition = col(KEY).in_list(keys.iter().map(lit).collect(), negated);
            table(condition, |_, key| keys.iter().any(|known| known == key) != negated)
        });
        prop_oneof![time, key].prop_recursive(3, 8, 2, |inner| {
            (inner.clone(), inner, 0..3).prop_map(|((one, ones), (other, others), kind)| {
                let joined =
                    |join: fn(bool, bool) -> bool| ones.iter().zip(&others).map(|(a, b)| join(*a, *b)).collect();
                match kind {
                    0 => (one.and(other), joined(|a, b| a && b)),
                    1 => (one.or(other), joined(|a, b| a || b)),
                    _ => (!one, joined(|a, _| !a)),
                }
            })
        })
    }

    proptest! {
        #[test]
        fn no_record_that_meets_a_condition_is_outside_its_bounds((condition, holds) in conditions()) {
            let bounds = Bounds::of(&[condition]);
            for ((millis, key), holds) in records().zip(holds) {
                let arrived = UnixMillis(millis as u64);
                let has_key = bounds.has_key(|| Some(key.as_str().into()));
                prop_assert!(!holds || (bounds.overlaps(arrived, arrived) && has_key), "{millis} {key}");
            }
        }
    }
}

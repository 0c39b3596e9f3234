//! What a node does about an object that was begun, from what the shards say. Pure.
//!
//! The model in `chaos/models` calls the same functions, with small numbers as positions.
//!
//! Holds: an object is written again only if no shard has moved past its records, because it would lack those.

/// The note of a shard, as a node knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Noted<Plan> {
    /// It has none, or the node does not hold the shard.
    Nothing,
    /// The shard has records for this object.
    Part(u64),
    /// The shard is the home of this object.
    Plan(u64, Plan),
}

/// What a node has gathered about a shard of a plan, other than its home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartFacts<P> {
    /// Its last record in the object; `None` if the shard has expired.
    pub last: Option<P>,
    /// Its position, if it has one.
    pub done: Option<P>,
    /// Whether it cannot be claimed: it is delivered to its end, or has expired a moment ago.
    pub is_refused: bool,
    /// Whether the catalog has it after that claim.
    pub still_exists: bool,
}

/// What is left to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Completion {
    /// The object is written, perhaps again, and then the shards move.
    Write,
    /// The object exists. The shards that are behind move.
    Move,
}

/// The plan of an object, from the note of its home shard right after a claim. Without one, the object's parts are void:
/// the plan is complete, or can no longer be noted.
pub fn plan_of<Plan>(object: u64, home: Noted<Plan>) -> Option<Plan> {
    match home {
        Noted::Plan(noted, plan) if noted == object => Some(plan),
        _ => None,
    }
}

/// Whether the node has to claim a shard before it gathers its [`PartFacts`]. What it knows may be older than the plan,
/// unless it names the object.
pub fn must_claim<Plan>(object: u64, known: &Noted<Plan>) -> bool {
    !matches!(known, Noted::Part(noted) if *noted == object)
}

/// What is left of a plan that stands in its home shard.
pub fn decide<P: Ord>(others: &[PartFacts<P>]) -> Completion {
    let has_moved = |part: &PartFacts<P>| {
        let is_finished = part.is_refused && part.still_exists;
        part.last.is_some() && (is_finished || part.done >= part.last)
    };
    if others.iter().any(has_moved) { Completion::Move } else { Completion::Write }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEHIND: PartFacts<u8> = PartFacts { last: Some(5), done: Some(4), is_refused: false, still_exists: true };

    #[test]
    fn a_part_is_void_unless_its_home_has_the_plan_of_the_same_object() {
        let homes = [Noted::Nothing, Noted::Part(1), Noted::Plan(2, "other"), Noted::Plan(1, "own")];
        assert_eq!(homes.map(|home| plan_of(1, home)), [None, None, None, Some("own")]);
    }

    #[test]
    fn a_node_relies_only_on_a_note_that_names_the_object() {
        let known = [Noted::Nothing, Noted::Part(2), Noted::Plan(2, ()), Noted::Part(1)];
        assert_eq!(known.map(|known| must_claim(1, &known)), [true, true, true, false]);
    }

    #[test]
    fn an_object_is_written_as_long_as_no_shard_has_moved() {
        assert_eq!(decide::<u8>(&[]), Completion::Write);
        assert_eq!(decide(&[BEHIND, PartFacts { done: None, ..BEHIND }]), Completion::Write);
    }

    #[test]
    fn one_shard_that_has_moved_proves_that_the_object_exists() {
        for (done, is_refused) in [(Some(5), false), (Some(9), false), (None, true)] {
            assert_eq!(decide(&[BEHIND, PartFacts { done, is_refused, ..BEHIND }]), Completion::Move);
        }
    }

    #[test]
    fn a_shard_that_has_expired_proves_nothing() {
        assert_eq!(decide(&[PartFacts { last: None, ..BEHIND }]), Completion::Write);
        assert_eq!(decide(&[PartFacts { is_refused: true, still_exists: false, ..BEHIND }]), Completion::Write);
    }
}

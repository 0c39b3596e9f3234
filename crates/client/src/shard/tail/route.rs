//! The choice of the node that a tail asks next. Pure.
//!
//! It is the known leader first, then the other replicas in turn. A node that a refusal named as the leader comes
//! before all. The node that failed last is skipped if there is another one. An election makes earlier failures void: a
//! follower ends its tails when it becomes the leader, and the former leader may be too slow to notice that it is not.

use thalweg_types::ShardId;

use crate::routing::Image;

#[derive(Clone, Debug, Default)]
pub(super) struct Route {
    turn: usize,
    failed: Option<String>,
    /// The newest term that was known when the failed attempt began.
    failed_term: Option<u64>,
    hint: Option<String>,
}

impl Route {
    /// The same, for one attempt: a hint is followed once.
    pub(super) fn for_one_attempt(&mut self) -> Route {
        Route { hint: self.hint.take(), ..self.clone() }
    }

    pub(super) fn choose(&self, image: &Image, shard: ShardId) -> String {
        if let Some(hint) = &self.hint {
            return hint.clone();
        }
        if self.failed_term.is_some_and(|term| term < image.leader_term(shard)) {
            return image.candidate(shard, 0);
        }
        let mut candidates = image.candidates(shard);
        if candidates.len() > 1 {
            candidates.retain(|address| Some(address) != self.failed.as_ref());
        }
        candidates.get(self.turn % candidates.len().max(1)).cloned().unwrap_or_default()
    }

    /// A node named the leader.
    pub(super) fn follow(&mut self, leader: Option<String>) {
        self.hint = leader;
    }

    /// A node did not answer as it should, in an attempt that began in `term`.
    pub(super) fn pass_over(&mut self, address: &str, term: Option<u64>) {
        self.failed_term = term;
        if self.failed.replace(address.to_owned()).is_some() {
            self.turn += 1;
        }
    }

    /// A page came.
    pub(super) fn reset(&mut self) {
        *self = Route::default();
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::HashRange;

    use super::*;
    use crate::ShardDescription;
    use crate::testing::{image, shard};

    #[test]
    fn the_leader_comes_first_then_the_others_in_turn_and_a_hint_before_all_once() {
        let image = image(1, vec![shard(0, HashRange::FULL, &[], false)]);
        let mut route = Route::default();
        let mut asked = Vec::new();
        for _ in 0..4 {
            let address = route.for_one_attempt().choose(&image, ShardId(0));
            route.pass_over(&address, None);
            asked.push(address);
        }
        assert_eq!(asked, ["n1:1", "n2:1", "n3:1", "n1:1"]);
        route.follow(Some("n9:1".to_owned()));
        assert_eq!(route.for_one_attempt().choose(&image, ShardId(0)), "n9:1");
        assert_ne!(route.for_one_attempt().choose(&image, ShardId(0)), "n9:1");
        route.reset();
        assert_eq!(route.for_one_attempt().choose(&image, ShardId(0)), "n1:1");
    }

    #[test]
    fn a_node_that_has_failed_is_asked_again_if_it_was_elected_since() {
        let elected = ShardDescription { leader_term: 2, ..shard(0, HashRange::FULL, &[], false) };
        let image = image(1, vec![elected]);
        let mut route = Route::default();
        route.pass_over("n1:1", Some(1));
        assert_eq!(route.choose(&image, ShardId(0)), "n1:1");
        route.pass_over("n1:1", Some(2));
        assert_ne!(route.choose(&image, ShardId(0)), "n1:1");
    }
}

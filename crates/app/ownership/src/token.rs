//! Compares the cluster's [`Claim`] with the tokens at a location. Pure.
//!
//! A cluster writes its token and then lists all tokens. If a copy does the same in the same epoch, at least one of the two
//! sees the other. Afterwards the cluster that is behind always finds a later epoch.

use thalweg_backup::owners::Token;
use thalweg_catalog::Claim;

/// What the tokens show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No other cluster has a token as new as this one's.
    Ours,
    /// Another cluster has continued from the same catalog.
    Rival,
    /// This is not the storage to which the cluster has written.
    Lost,
}

/// `claim` must be at least as new as the listing.
pub fn judge(tokens: &[Token], claim: Claim) -> Verdict {
    if tokens.iter().any(|token| token.epoch >= claim.epoch && *token != Token::of(claim)) {
        Verdict::Rival
    } else if tokens.is_empty() && claim.is_used() && claim.foreign_after.is_none() {
        Verdict::Lost
    } else {
        Verdict::Ours
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use thalweg_types::UnixMillis;

    use super::*;

    /// A cluster, and how far it is in a renewal.
    #[derive(Clone, Copy)]
    struct Cluster {
        claim: Claim,
        step: u8,
        renewals: u32,
    }

    /// One step of what the controller's leader does.
    fn step(cluster: &mut Cluster, tokens: &mut Vec<Token>, token: u64) {
        let is_ours = judge(tokens, cluster.claim) == Verdict::Ours;
        cluster.step = match cluster.step {
            0 | 2 if !is_ours => 0,
            1 => {
                tokens.push(Token::of(cluster.claim));
                2
            }
            3 => {
                cluster.claim = Claim { epoch: cluster.claim.epoch + 1, token, ..cluster.claim };
                cluster.renewals += 1;
                4
            }
            4 => {
                tokens.retain(|token| token.epoch + 1 >= cluster.claim.epoch);
                0
            }
            step => step + 1,
        };
    }

    proptest! {
        /// The first renewal confirms the token from before the copy was made, which both have.
        #[test]
        fn of_two_copies_at_most_one_confirms_a_token_of_its_own(turns in prop::collection::vec(0usize..2, 0..80)) {
            let claim = Claim { epoch: 7, token: 99, confirmed_until: UnixMillis(1), ..Claim::default() };
            let mut clusters = [Cluster { claim, step: 0, renewals: 0 }; 2];
            let mut tokens = vec![Token { epoch: 6, value: 98 }];
            turns.into_iter().for_each(|turn| step(&mut clusters[turn], &mut tokens, turn as u64));
            prop_assert!(clusters.iter().any(|cluster| cluster.renewals <= 1));
        }
    }

    #[test]
    fn storage_without_a_token_is_only_right_before_the_first_one_and_after_a_take_over() {
        let used = Claim { epoch: 3, confirmed_until: UnixMillis(1), ..Claim::default() };
        let verdicts =
            [Claim::default(), used, Claim { foreign_after: Some(2), ..used }].map(|claim| judge(&[], claim));
        assert_eq!(verdicts, [Verdict::Ours, Verdict::Lost, Verdict::Ours]);
    }
}

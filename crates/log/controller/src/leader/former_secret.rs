//! Ends the validity of a [secret of the cluster](thalweg_catalog::FormerSecret) that was replaced.

use std::time::Duration;

use thalweg_catalog::{Catalog, Command, FORMER_SECRET_LIFE_MS};
use thalweg_types::UnixMillis;
use tokio::time::Instant;

/// The replacement that this leader sees, and since when.
#[derive(Default)]
pub(crate) struct FormerSecretEnd(Option<(UnixMillis, Instant)>);

impl FormerSecretEnd {
    /// The command that ends the validity, once it is due. The time of the replacement may come from a clock that was
    /// ahead, so no leader waits for longer than the secret may live.
    pub(crate) fn due(&mut self, catalog: &Catalog, now: UnixMillis) -> Option<Command> {
        let former = catalog.cluster().and_then(|cluster| cluster.former_secret.as_ref());
        let Some(replaced_at) = former.map(|former| former.replaced_at) else {
            self.0 = None;
            return None;
        };
        let seen = self.0.filter(|(at, _)| *at == replaced_at).map_or_else(Instant::now, |(_, since)| since);
        self.0 = Some((replaced_at, seen));
        let is_due = now.0.saturating_sub(replaced_at.0) >= FORMER_SECRET_LIFE_MS
            || seen.elapsed() >= Duration::from_millis(FORMER_SECRET_LIFE_MS);
        is_due.then_some(Command::RetireSecret { replaced_at })
    }
}

#[cfg(test)]
mod tests {
    use thalweg_catalog::Secret;

    use super::*;
    use crate::testing::{NOW, cluster};

    #[tokio::test(start_paused = true)]
    async fn a_replaced_secret_ends_after_its_time_whatever_the_clocks_say() {
        let mut catalog = cluster(3);
        let mut leader = FormerSecretEnd::default();
        assert_eq!(leader.due(&catalog, NOW), None);
        let replace = |catalog: &mut Catalog, secret: &str, now: u64| {
            catalog.apply(&Command::ReplaceSecret { secret: Secret::new(secret), now: UnixMillis(now) })
        };
        replace(&mut catalog, "second", NOW.0).unwrap();
        assert_eq!(leader.due(&catalog, UnixMillis(NOW.0 + FORMER_SECRET_LIFE_MS - 1)), None);
        let end = leader.due(&catalog, UnixMillis(NOW.0 + FORMER_SECRET_LIFE_MS)).unwrap();
        catalog.apply(&end).unwrap();
        assert!(leader.due(&catalog, NOW).is_none() && catalog.cluster().unwrap().former_secret.is_none());

        // The next leader's clock is a day behind.
        replace(&mut catalog, "third", NOW.0 + 86_400_000).unwrap();
        assert_eq!(leader.due(&catalog, NOW), None);
        tokio::time::advance(Duration::from_millis(FORMER_SECRET_LIFE_MS)).await;
        assert!(leader.due(&catalog, NOW).is_some());
    }
}

//! Raises the catalog's [feature level](FeatureLevel) when all nodes run a version that supports it.
//!
//! Afterwards older versions cannot join. So the leader first leaves the operator time to return to the older
//! version. A cluster that is younger than this time has no version to return to, and is raised at once.

use std::time::Duration;

use thalweg_catalog::{Catalog, Command, FeatureLevel};
use thalweg_types::UnixMillis;
use tokio::time::Instant;

use super::hub::ClusterView;

/// Since when this leader has seen that all nodes support a higher level than the catalog's.
#[derive(Default)]
pub(crate) struct Upgrade {
    complete_since: Option<Instant>,
}

impl Upgrade {
    /// Whether all nodes are upgraded, and the leader leaves the operator time to return to the older version.
    pub(crate) fn is_in_rollback_window(&self) -> bool {
        self.complete_since.is_some()
    }

    /// The command that raises the level, once it is due.
    pub(crate) fn due(
        &mut self,
        catalog: &Catalog,
        view: &ClusterView,
        rollback_window: Duration,
        now: UnixMillis,
    ) -> Option<Command> {
        let to = common_level(catalog, view).filter(|level| *level > catalog.feature_level());
        let Some(to) = to else {
            self.complete_since = None;
            return None;
        };
        let formed_at = catalog.cluster()?.formed_at;
        let is_new = now.0.saturating_sub(formed_at.0) < rollback_window.as_millis() as u64;
        let is_due = is_new || self.complete_since.get_or_insert_with(Instant::now).elapsed() >= rollback_window;
        is_due.then_some(Command::RaiseFeatureLevel { to })
    }
}

/// The highest level that all nodes support; `None` while one of them is out of contact. A dead node does not
/// count: when it returns with an older version, it is refused.
fn common_level(catalog: &Catalog, view: &ClusterView) -> Option<FeatureLevel> {
    let levels = catalog.nodes().filter(|node| node.is_alive()).map(|node| view.feature_levels.get(&node.id).copied());
    levels.min().flatten()
}

#[cfg(test)]
mod tests {
    use thalweg_types::NodeId;

    use super::*;
    use crate::testing::with_orders;

    const WINDOW: Duration = Duration::from_secs(60);
    const LONG_AFTER: UnixMillis = UnixMillis(1_000_000_000);

    fn view(levels: [u32; 3]) -> ClusterView {
        let feature_levels = (1..).map(NodeId).zip(levels.map(FeatureLevel)).collect();
        ClusterView { feature_levels, ..ClusterView::default() }
    }

    #[tokio::test(start_paused = true)]
    async fn the_level_rises_when_all_nodes_have_had_it_for_the_rollback_window() {
        let mut catalog = with_orders(3, 1);
        let mut upgrade = Upgrade::default();
        let mut due = |catalog: &Catalog, levels| upgrade.due(catalog, &view(levels), WINDOW, LONG_AFTER);
        assert_eq!(due(&catalog, [2, 2, 1]), None);
        assert_eq!(due(&catalog, [2, 2, 2]), None);
        tokio::time::advance(WINDOW / 2).await;
        assert_eq!(due(&catalog, [2, 1, 2]), None, "a node went back to the older version");
        tokio::time::advance(WINDOW / 2).await;
        assert_eq!(due(&catalog, [2, 2, 3]), None, "so the window begins again");
        tokio::time::advance(WINDOW).await;
        let raise = due(&catalog, [2, 2, 3]).unwrap();
        assert_eq!(raise, Command::RaiseFeatureLevel { to: FeatureLevel(2) });
        catalog.apply(&raise).unwrap();
        assert_eq!(due(&catalog, [2, 2, 2]), None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_cluster_is_raised_at_once_but_not_without_the_word_of_every_node() {
        let catalog = with_orders(3, 1);
        let formed_at = catalog.cluster().unwrap().formed_at;
        let due = |view: &ClusterView| Upgrade::default().due(&catalog, view, WINDOW, formed_at);
        assert!(due(&view([2, 2, 2])).is_some());
        let mut without_one = view([2, 2, 2]);
        without_one.feature_levels.remove(&NodeId(3));
        assert!(due(&without_one).is_none());
    }
}

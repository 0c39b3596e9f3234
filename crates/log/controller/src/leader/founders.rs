//! The nodes that form a cluster register one after the other. Some decisions have to wait for all of them.

use std::sync::Arc;
use std::time::Duration;

use thalweg_catalog::Catalog;
use tokio::sync::watch;

/// The wait is limited, so that a founder that has failed does not keep the others from serving.
const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn have_registered(catalog: &Catalog) -> bool {
    catalog.controller_voters().iter().all(|voter| catalog.node(*voter).is_some())
}

/// A shard that is created before the founders have registered would start with too few replicas, and could
/// acknowledge records that are on only one disk.
pub(super) async fn await_registration(catalog: &watch::Sender<Arc<Catalog>>) {
    let mut catalog = catalog.subscribe();
    let registered = catalog.wait_for(|catalog| have_registered(catalog));
    let _ = tokio::time::timeout(REGISTRATION_TIMEOUT, registered).await.is_ok();
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::testing::{formed, register};

    #[tokio::test(start_paused = true)]
    async fn the_wait_ends_with_the_last_founder_or_after_the_timeout() {
        let interval = Duration::from_millis(100);
        for (registering, expected) in [(3, 3 * interval), (2, REGISTRATION_TIMEOUT)] {
            let catalog = watch::Sender::new(Arc::new(formed(3)));
            let began = Instant::now();
            let register_founders = async {
                for node in 1..=registering {
                    sleep(interval).await;
                    catalog.send_modify(|catalog| register(Arc::make_mut(catalog), node));
                }
            };
            let wait = async {
                await_registration(&catalog).await;
                began.elapsed()
            };
            assert_eq!(tokio::join!(wait, register_founders).0, expected);
        }
    }
}

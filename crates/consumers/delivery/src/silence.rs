//! Notices calls that a destination has not answered for long, so that operators see the cause before a timeout ends them.

use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::watch;

/// After this time without an answer, a delivery counts as failing. The call goes on.
const OVERDUE_AFTER: Duration = Duration::from_secs(30);

/// Counts the overdue calls of one delivery. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Silence(watch::Sender<usize>);

/// One overdue call, until it ends or is cancelled.
struct Overdue<'a>(&'a watch::Sender<usize>);

impl Drop for Overdue<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|calls| *calls -= 1);
    }
}

impl Silence {
    /// Awaits one call of the destination.
    pub(crate) async fn watch<T>(&self, call: impl Future<Output = T>) -> T {
        let mut call = std::pin::pin!(call);
        if let Ok(answer) = tokio::time::timeout(OVERDUE_AFTER, &mut call).await {
            return answer;
        }
        self.0.send_modify(|calls| *calls += 1);
        let _overdue = Overdue(&self.0);
        call.await
    }

    /// Reports a problem when a call becomes overdue, and an empty one when none is any more.
    pub(crate) async fn report(&self, set_problem: impl Fn(String)) -> Infallible {
        let mut overdue = self.0.subscribe();
        loop {
            // Waiting cannot fail, because `self` is a sender.
            let _ = overdue.wait_for(|calls| *calls > 0).await;
            set_problem(format!(
                "the destination has not answered for more than {OVERDUE_AFTER:?}: check it, and the network to it"
            ));
            let _ = overdue.wait_for(|calls| *calls == 0).await;
            set_problem(String::new());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_that_hangs_is_a_problem_from_its_thirtieth_second_to_its_end() {
        let silence = Silence::default();
        let began = Instant::now();
        let reports = RefCell::new(Vec::new());
        let calls = async {
            for secs in [20, 20, 100, 1] {
                silence.watch(sleep(Duration::from_secs(secs))).await;
            }
        };
        let note = |text: String| reports.borrow_mut().push((began.elapsed().as_secs(), text.contains("not answered")));
        tokio::select! {
            () = calls => {}
            never = silence.report(note) => match never {},
        }
        assert_eq!(reports.take(), [(70, true), (140, false)]);
    }
}

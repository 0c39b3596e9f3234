//! Notices calls that a destination has not answered for long, so that operators see the cause before a timeout ends them.

use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::{Notify, watch};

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
        self.watch_steps(call, &Notify::new()).await
    }

    /// Awaits a call with many steps. Its time starts again whenever `progress` is notified.
    pub(crate) async fn watch_steps<T>(&self, call: impl Future<Output = T>, progress: &Notify) -> T {
        let mut call = std::pin::pin!(call);
        let mut overdue = None;
        loop {
            tokio::select! {
                biased;
                answer = &mut call => return answer,
                () = progress.notified() => overdue = None,
                () = tokio::time::sleep(OVERDUE_AFTER), if overdue.is_none() => {
                    self.0.send_modify(|calls| *calls += 1);
                    overdue = Some(Overdue(&self.0));
                }
            }
        }
    }

    /// Reports a problem when a call becomes overdue, and an empty one when none is any more.
    pub(crate) async fn report(&self, set_problem: impl Fn(String)) -> Infallible {
        let mut overdue = self.0.subscribe();
        loop {
            // Waiting cannot fail, because `self` is a sender.
            let _ = overdue.wait_for(|calls| *calls > 0).await;
            set_problem(format!(
                "the destination has not responded for more than {OVERDUE_AFTER:?}: check the destination and the \
                 network"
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
        let note =
            |text: String| reports.borrow_mut().push((began.elapsed().as_secs(), text.contains("not responded")));
        tokio::select! {
            () = calls => {}
            never = silence.report(note) => match never {},
        }
        assert_eq!(reports.take(), [(70, true), (140, false)]);
    }
}

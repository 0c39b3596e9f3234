//! Runs work while this node leads the controller and the catalog asks for it.

use thalweg_catalog::Catalog;

use crate::Site;

impl Site {
    /// Runs `work` for what `due` returns. When that changes, the work is dropped, and begins again. Ends with the node.
    pub(crate) async fn while_leading<T, F>(&self, due: impl Fn(&Catalog) -> Option<T>, work: impl Fn(T) -> F)
    where
        T: Clone + PartialEq,
        F: Future<Output = ()>,
    {
        let (mut catalog, mut terms, mut leads) =
            (self.node.catalog.clone(), self.node.job_terms.clone(), self.node.leads_controller.clone());
        let due_now = || {
            let leads = *self.node.leads_controller.borrow();
            due(&self.catalog()).filter(|_| leads)
        };
        loop {
            let task = due_now();
            let mut working = Box::pin(async {
                if let Some(task) = task.clone() {
                    work(task).await;
                }
                std::future::pending::<()>().await;
            });
            while due_now() == task {
                let changed = tokio::select! {
                    biased;
                    changed = catalog.changed() => changed,
                    changed = terms.changed() => changed,
                    changed = leads.changed() => changed,
                    () = &mut working => Ok(()),
                };
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

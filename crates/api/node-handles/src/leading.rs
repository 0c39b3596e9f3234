//! Runs work while this node leads the controller and the catalog asks for it.

use thalweg_catalog::Catalog;

use crate::NodeHandles;

impl NodeHandles {
    /// Runs `work` for what `due` returns. When that changes, the work is dropped and begins again. `idle` is called
    /// whenever the node no longer has any such work. Ends with the node.
    pub async fn while_leading<T, F>(&self, due: impl Fn(&Catalog) -> Option<T>, work: impl Fn(T) -> F, idle: impl Fn())
    where
        T: Clone + PartialEq,
        F: Future<Output = ()>,
    {
        let (mut catalog, mut terms, mut leads) =
            (self.catalog.clone(), self.job_terms.clone(), self.leads_controller.clone());
        let due_now = || {
            let leads = *self.leads_controller.borrow();
            let catalog = self.catalog.borrow().clone();
            if leads { due(&catalog) } else { None }
        };
        loop {
            let task = due_now();
            let mut working = Box::pin(async {
                match task.clone() {
                    Some(task) => work(task).await,
                    None => idle(),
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

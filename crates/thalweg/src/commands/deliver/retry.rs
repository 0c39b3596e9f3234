//! `thalweg deliver retry`: delivers the records of the error output again.

use clap::Args;
use thalweg_client::deliveries::DestinationKind;
use thalweg_client::readers::ReaderKind;
use thalweg_definitions::delivery_check;

use super::LOOK;
use crate::commands::job::NameArgs;
use crate::connection::Connection;
use crate::exit::{Exit, Failure};
use crate::output::{print_facts, tell};

#[derive(Args, Debug)]
pub(crate) struct RetryArgs {
    /// Exit with code 1 if records remain in the error output
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    job: NameArgs,
}

pub(super) async fn run(RetryArgs { strict, job: args }: RetryArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open()?;
    let deliveries = cluster.client().deliveries();
    if cluster.health_of(ReaderKind::Delivery, &args.name).await.is_some_and(|health| health.partial_counts) {
        warn_of_duplicates(&cluster, &args.name).await;
    }
    let (mut records, mut refused, mut after) = (0, 0, String::new());
    let mut skipped = 0;
    let mut skipped_records = 0;
    let mut superseded = 0;
    let mut waiting = 0;
    loop {
        let retrying = deliveries.retry(&args.name, &after);
        let retried = cluster.change(format!("delivering records of `{}` again", args.name), LOOK, retrying).await?;
        (records, refused) = (records + retried.records, refused + retried.refused);
        skipped += retried.skipped_objects;
        skipped_records += retried.skipped_records;
        superseded += retried.superseded;
        waiting += retried.waiting;
        after = retried.next;
        if after.is_empty() {
            break;
        }
    }
    if skipped > 0 {
        tell(&format!(
            "objects skipped: {skipped}. They may belong to a deleted delivery of this name. To retry them, both \
             your access key and the one that created the delivery must have access to all streams"
        ));
    }
    if skipped_records > 0 {
        tell(&format!(
            "records removed without a row: {skipped_records}. They were removed from the error output, because \
             the delivery's current options, such as --where, skip them"
        ));
    }
    if superseded > 0 {
        tell(&format!(
            "obsolete entries removed: {superseded}. The delivery has processed their records again, or later \
             records have replaced them"
        ));
    }
    if waiting > 0 {
        tell(&format!(
            "warning: records postponed: {waiting}. The delivery may still reprocess them from the stream: run \
             `thalweg deliver flush`, then `thalweg deliver retry`"
        ));
    }
    if records + skipped + superseded + waiting == 0 {
        tell(
            "the error output has no records. If its objects were deleted or moved, the state `refusing` can last \
             until the delivery has worked for an hour without a refusal",
        );
    }
    let delivered = records - refused - skipped_records;
    let object = serde_json::json!({
        "delivery": args.name,
        "delivered": delivered,
        "records": records,
        "refused": refused,
        "skipped_objects": skipped,
        "skipped_records": skipped_records,
        "superseded": superseded,
        "waiting": waiting,
    });
    let facts = [("delivered again", delivered.to_string()), ("refused again", refused.to_string())];
    print_facts(args.output.format(), &facts, &object)?;
    if strict && refused + waiting + skipped > 0 {
        let text =
            format!("records remain in the error output: `thalweg deliver flush {} --strict` shows why", args.name);
        return Err(Failure::new(Exit::Generic, text).into());
    }
    Ok(())
}

/// Warns if a retry and a seek would both write the refused records. Only a table knows which records it has.
pub(super) async fn warn_of_duplicates(cluster: &Connection, name: &str) {
    let client = cluster.advisory_client();
    let settings = client.deliveries().describe(name).await.ok().and_then(|described| described.delivery?.settings);
    if settings.is_some_and(|settings| !DestinationKind::of(&settings.to).is_table())
        && delivery_check::has_refused(&client, name).await
    {
        tell(
            "warning: if a seek delivers refused records again, delete their objects from the error output, because \
             a retry would duplicate them",
        );
    }
}

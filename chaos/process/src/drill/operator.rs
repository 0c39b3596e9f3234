//! The procedures of the manual, as `thalweg` commands.
//!
//! If the program is an earlier release that lacks a command, the operator follows the manual of that release. So the
//! drill can show that it finds a fault in a program that has it.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use tokio::time::{Instant, sleep};

use super::clients::QUEUE;
use super::journal::Journal;
use super::ledger::Stream;
use super::outside::{self, HOOK, LAKE};
use super::pipeline;
use super::plan::Plan;
use super::servers::POSTGRES_USER;
use super::site::{Region, Site};
use super::tables::{self, Tables};
use crate::key_file::KEY_NAME;

/// The folder of the delivery to the bucket.
pub(super) const ARCHIVE: &str = "lake/archive/";
/// The name of the trigger.
pub(super) const TRIGGER: &str = "mail";
const DELIVERIES: [&str; 3] = ["archive", "rows", "lake"];
const WEBHOOK_SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n";
/// The options of the compacted topic. Rounds follow each other within seconds, and tombstones expire within an episode.
const COMPACTED: &str = "--kafka-setting cleanup.policy=compact --kafka-setting min.cleanable.dirty.ratio=0.01 \
                         --kafka-setting delete.retention.ms=20000";
/// Pause before a command is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// The operator of a seed.
#[derive(Debug)]
pub(super) struct Operator {
    pub(super) shares_location: bool,
    database: String,
    patience: Duration,
    journal: Arc<Journal>,
}

impl Operator {
    pub(super) fn new(plan: &Plan, tables: &Tables, patience: Duration, journal: Arc<Journal>) -> Operator {
        Operator { shares_location: plan.shares_location(), database: tables.database.clone(), patience, journal }
    }

    /// The bucket and prefix of a region's tiering.
    pub(super) fn tiering(&self, region: Region) -> String {
        if self.shares_location { region.backups() } else { format!("cold/{}", region.name()) }
    }

    /// Gives a new cluster what no backup contains: the secrets of connections, and storage for tiering.
    pub(super) async fn prepare(&self, site: &Site) -> anyhow::Result<()> {
        let connections = [
            format!("default --url {} --key-id drill", outside::url()),
            format!("db --url {}?sslmode=disable --key-id {POSTGRES_USER}", tables::postgres_url()),
            format!("catalog --url {}", tables::catalog_url()),
        ];
        for connection in connections {
            self.insist(site, &format!("connection put {connection}"), "secret\n").await?;
        }
        self.insist(site, &format!("tiering create s3://{}", self.tiering(site.region)), "").await
    }

    /// Repeats a command until it succeeds. A new cluster refuses some commands until it has raised its feature level.
    async fn insist(&self, site: &Site, line: &str, input: &str) -> anyhow::Result<()> {
        let deadline = Instant::now() + self.patience;
        loop {
            match site.run_with(line, input).await {
                Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                ended => return ended,
            }
        }
    }

    pub(super) async fn create_streams_and_jobs(&self, site: &Site) -> anyhow::Result<()> {
        let database = &self.database;
        let deliver = "--stream payments --every 3s --to";
        let mut encrypted = String::new();
        if site.encrypts {
            // Later sites skip this step, because a restored stream must stay encrypted without it.
            self.insist(site, "admin encryption enable", "").await?;
            encrypted = format!("--encryption-key {KEY_NAME}");
        }
        let lines = [
            format!("stream create payments --shards 2 {encrypted}"),
            "stream create signups".to_owned(),
            "stream create events --partitions 2".to_owned(),
            "stream create clicks --keep-local 4s".to_owned(),
            format!("stream create profiles --partitions 2 {encrypted} {}", if site.compacts { COMPACTED } else { "" }),
            format!("queue create {QUEUE} --stream signups --visibility 10s --max-receives 0"),
            format!("deliver create archive {deliver} s3://{ARCHIVE}"),
            format!("deliver create rows {deliver} {}/{database}/payments --connection db", tables::postgres_url()),
            format!(
                "deliver create lake {deliver} iceberg+{}/{database}.payments --connection catalog --location \
                 s3://{LAKE}/iceberg",
                tables::catalog_url()
            ),
        ];
        for line in lines.into_iter().chain(pipeline::SETUP.map(str::to_owned)) {
            site.run(&line).await?;
        }
        let url = format!("{}/{HOOK}", outside::url());
        site.run_with(&format!("trigger create {TRIGGER} --stream signups --url {url} --secret-file -"), WEBHOOK_SECRET)
            .await
    }

    pub(super) async fn schedule_backups(&self, site: &Site) -> anyhow::Result<()> {
        site.run(&format!("backup schedule create s3://{} --every 3s", site.region.backups())).await
    }

    /// Lets a cluster without streams follow `source`, by its id.
    pub(super) async fn follow(&self, standby: &Site, source: &Site) -> anyhow::Result<()> {
        let id = source.cluster_id().await?;
        standby.run(&format!("standby follow s3://{} --source-cluster {id}", source.region.backups())).await
    }

    /// Lets a cluster follow the location of `source`, which also contains the backups of a lost cluster.
    pub(super) async fn follow_the_writer(&self, standby: &Site, source: &Site) -> anyhow::Result<()> {
        if let Err(error) = standby.run(&format!("standby follow s3://{}", source.region.backups())).await {
            self.journal.finding(format_args!("{error:#}"));
            return self.follow(standby, source).await;
        }
        Ok(())
    }

    /// Lets the standby discard what it has, and follow a source that was replaced or rolled back.
    pub(super) async fn follow_again(&self, standby: &Site, source: &Site) -> anyhow::Result<()> {
        standby.run("standby stop --yes").await?;
        self.follow(standby, source).await
    }

    /// Restores a backup of the site's region into the empty site, and resumes its jobs.
    pub(super) async fn restore(&self, site: &Site, backup: &str) -> anyhow::Result<()> {
        site.run(&format!("backup restore s3://{} {backup} --with-jobs", site.region.backups())).await?;
        self.resume_jobs(site).await
    }

    /// Opens the standby in place of its source, and resumes its jobs.
    pub(super) async fn open_and_take_over(&self, standby: &Site) -> anyhow::Result<()> {
        let option = if standby.offers("standby open", "--take-over").await? { "--take-over" } else { "" };
        standby.run(&format!("standby open {option}")).await?;
        self.resume_jobs(standby).await
    }

    async fn resume_jobs(&self, site: &Site) -> anyhow::Result<()> {
        site.run_with(&format!("trigger change {TRIGGER} --secret-file -"), WEBHOOK_SECRET).await?;
        site.run(&format!("trigger resume {TRIGGER}")).await?;
        for queue in [QUEUE, pipeline::QUEUE] {
            site.run(&format!("queue resume {queue}")).await?;
        }
        for delivery in DELIVERIES {
            site.run(&format!("deliver resume {delivery}")).await?;
        }
        Ok(())
    }

    /// Makes a cluster that has started from a snapshot the production cluster, before clients return.
    pub(super) async fn continue_from_snapshot(&self, site: &Site) -> anyhow::Result<()> {
        if site.offers("admin", "rolled-back").await? {
            site.run("admin rolled-back --yes").await?;
        }
        if site.offers("admin", "take-over").await? {
            return site.run("admin take-over --yes").await;
        }
        site.run("admin confirm-move").await?;
        site.run("tiering claim --yes").await
    }

    /// Uses a copy for a test: deletes production's jobs and one stream in it, and releases the hold.
    pub(super) async fn experiment_in(&self, copy: &Site) -> anyhow::Result<()> {
        copy.run(&format!("trigger delete {TRIGGER} --yes")).await?;
        copy.run(&format!("stream delete {} --now --yes", Stream::Payments.name())).await?;
        copy.run("admin confirm-move").await
    }

    /// Gives up a lost object of the tiered stream.
    pub(super) async fn abandon(&self, site: &Site, key: &str) -> anyhow::Result<()> {
        if site.offers("tiering", "abandon").await? {
            let (_, name) = key.split_once("/tiered/").context("it is a tiered object")?;
            return site.run(&format!("tiering abandon tiered/{name} --yes")).await;
        }
        let last_arrival = key.rsplit('/').next().and_then(|name| name.split('-').nth(2)?.parse::<i64>().ok());
        let before = jiff::Timestamp::from_millisecond(last_arrival.context("the object's name has no time")? + 1)?;
        site.run(&format!("stream trim {} --before {before} --yes", Stream::Clicks.name())).await
    }

    /// Appends to `site` the records that only `returned` has.
    pub(super) async fn put_remainder(&self, site: &Site, returned: &Site) -> anyhow::Result<()> {
        let option = if site.compacts { "--overwrite" } else { "" };
        site.run(&format!("standby remainder --source-endpoint {} --put {option}", returned.endpoints())).await
    }
}

//! The episodes: what goes wrong, what the operator does about it, and what must hold meanwhile.
//!
//! Holds: each episode begins and ends with a production site, running clients and a standby that follows.

use anyhow::Context;

use super::Drill;
use super::clients::Clients;
use super::ledger::{self, RecordId, Stream};
use super::operator::TRIGGER;
use super::outside::{Action, Outage};
use super::plan::Episode;
use super::site::Site;

/// Free space of a full disk. Even with the reserve file of 120 MiB, it is below the reserve of a node.
const FULL_DISK_FREE_KIB: u64 = 30 * 1024;
/// Words with which `status` reports a cluster that is not the owner.
const NOT_THE_OWNER: [&str; 3] = ["held", "holds", "taken over"];

impl Drill {
    /// Plays an episode during a rotation of the encryption key, and checks everything after it.
    pub(super) async fn play(&mut self, episode: Episode) -> anyhow::Result<()> {
        self.sites.rotate_key()?;
        match episode {
            Episode::Restore => self.restore(1).await?,
            Episode::RestoreTwice => self.restore(2).await?,
            Episode::Rollback => self.roll_back(false).await?,
            Episode::CopyReplaces => self.roll_back(true).await?,
            Episode::Copy => self.copy(false).await?,
            Episode::CopyKeepsAddress => self.copy(true).await?,
            Episode::Rehearsal => self.rehearsal().await?,
            Episode::Failover => self.failover().await?,
            Episode::ReturningSite => self.returning_site().await?,
            Episode::Failback => self.failback().await?,
            Episode::LostObject => self.lost_object().await?,
            Episode::TieringOutage => self.tiering_outage().await?,
            Episode::BucketOutage => self.bucket_outage().await?,
            Episode::LeaderlessShard => self.leaderless_shard().await?,
            Episode::FullDisk => self.full_disk().await?,
        }
        self.settle().await
    }

    async fn settle(&mut self) -> anyhow::Result<()> {
        self.protected = self.checks.settle(&self.production, &self.standby).await?;
        Ok(())
    }

    /// Waits until new records have reached every destination.
    async fn flow(&self) -> anyhow::Result<()> {
        self.checks.await_writes(&self.production).await?;
        self.checks.await_readers(&self.production).await
    }

    /// Kills production under load, and then its clients.
    async fn lose_production(&mut self) -> anyhow::Result<()> {
        self.production.kill().await?;
        self.clients.stop().await;
        Ok(())
    }

    async fn start_clients(&mut self) -> anyhow::Result<()> {
        self.clients = Clients::start(&self.production, &self.checks, &self.journal).await?;
        Ok(())
    }

    /// Installs an empty cluster in the region that production is not in.
    async fn install_second_site(&mut self) -> anyhow::Result<Site> {
        let site = self.sites.create(self.production.region.other(), 1).await?;
        self.operator.prepare(&site).await?;
        Ok(site)
    }

    /// Replaces the standby, which was opened or lost, by a new one.
    async fn replace_standby(&mut self) -> anyhow::Result<()> {
        self.standby.kill().await?;
        self.standby = self.install_second_site().await?;
        self.operator.follow(&self.standby, &self.production).await?;
        self.operator.schedule_backups(&self.standby).await
    }

    /// Checks that new records of these streams reach the standby. It has to be opened for that.
    async fn expect_protected(&self, streams: &[Stream]) -> anyhow::Result<()> {
        self.checks.await_writes(&self.production).await?;
        let point = self.checks.await_backup_of(&self.production, streams).await?;
        self.checks.open_and_read(&self.standby, &point, streams).await
    }

    async fn restore(&mut self, times: usize) -> anyhow::Result<()> {
        let point = self.protected.clone();
        for _ in 0..times {
            self.flow().await?;
            self.lose_production().await?;
            self.checks.ledger().lock().rewind(point.at);
            self.production = self.sites.create(self.production.region, 1).await?;
            self.operator.prepare(&self.production).await?;
            self.operator.restore(&self.production, &point.backup).await?;
            self.start_clients().await?;
        }
        self.operator.schedule_backups(&self.production).await?;
        self.checks.await_backup(&self.production).await?;
        self.operator.follow_again(&self.standby, &self.production).await
    }

    /// Production continues from a snapshot, on its own machines or on `new_machines`.
    async fn roll_back(&mut self, new_machines: bool) -> anyhow::Result<()> {
        let snapshot = self.sites.snapshot(&self.production).await?;
        self.settle().await?;
        self.lose_production().await?;
        self.checks.ledger().lock().rewind(snapshot.at);
        if new_machines {
            self.production = self.sites.copy(&self.production, &snapshot, false).await?;
        } else {
            self.production.roll_back(&snapshot).await?;
            self.production.start().await?;
        }
        self.operator.continue_from_snapshot(&self.production).await?;
        self.start_clients().await?;
        self.checks.await_backup(&self.production).await?;
        let symptom = "the standby has records that its source has lost";
        self.checks.expect_alarm(&self.standby, symptom, &["rolled back", "set back"]).await?;
        self.operator.follow_again(&self.standby, &self.production).await
    }

    async fn copy(&mut self, keeps_address: bool) -> anyhow::Result<()> {
        let snapshot = self.sites.snapshot(&self.production).await?;
        let mut copy = self.sites.copy(&self.production, &snapshot, keeps_address).await?;
        self.checks.expect_alarm(&copy, "a copy runs", &NOT_THE_OWNER).await?;
        self.tempt(&copy).await?;
        self.checks.expect_passive(&copy, "a copy", &[]);
        self.operator.experiment_in(&copy).await?;
        self.checks.await_backup(&self.production).await?;
        self.flow().await?;
        self.checks.expect_passive(&copy, "after `admin confirm-move`, a copy", &[]);
        copy.kill().await
    }

    /// Gives the jobs of a site that is not the owner records to work on, and as much time as production's jobs need.
    ///
    /// The records are not in the ledger, so a destination does not count them.
    async fn tempt(&self, site: &Site) -> anyhow::Result<()> {
        for stream in Stream::ALL {
            // A site that refuses the record is harmless too.
            site.attempt(&format!(r#"put {} {{"id":-1}} --key stray"#, stream.name()), "").await?;
        }
        self.flow().await
    }

    async fn rehearsal(&mut self) -> anyhow::Result<()> {
        self.expect_protected(&Stream::ALL).await?;
        let resume = format!("trigger resume {TRIGGER}");
        self.checks.expect_failure(&self.standby, &resume, "the trigger lacks its secret").await?;
        self.checks.await_backup(&self.production).await?;
        self.checks.expect_alarm(&self.standby, "both sites accept writes", &["source", "other site"]).await?;
        self.replace_standby().await
    }

    /// The standby becomes production. The lost site takes the place of the standby until that is replaced.
    async fn switch_sites(&mut self) -> anyhow::Result<()> {
        std::mem::swap(&mut self.production, &mut self.standby);
        self.operator.open_and_take_over(&self.production).await?;
        self.start_clients().await?;
        self.checks.await_backup(&self.production).await.map(drop)
    }

    /// Loses production with records that are in no backup, and switches the sites. Returns the remainder.
    async fn lose_site(&mut self) -> anyhow::Result<Vec<RecordId>> {
        self.outside.set_outage(Outage::BackupUploads);
        self.checks.await_writes(&self.production).await?;
        self.lose_production().await?;
        self.outside.set_outage(Outage::None);
        let remainder = self.checks.ledger().lock().rewind(self.protected.at);
        self.switch_sites().await?;
        Ok(remainder)
    }

    async fn failover(&mut self) -> anyhow::Result<()> {
        self.lose_site().await?;
        self.replace_standby().await
    }

    async fn returning_site(&mut self) -> anyhow::Result<()> {
        let remainder = self.lose_site().await?;
        self.outside.take_actions(&self.standby.addresses());
        self.standby.start().await?;
        let returned = &self.standby;
        self.checks.expect_alarm(returned, "a site has returned after a takeover", &NOT_THE_OWNER).await?;
        self.checks.ledger().lock().put_remainder(&remainder);
        self.operator.put_remainder(&self.production, returned).await?;
        self.tempt(returned).await?;
        // It still owns the locations of its region, and backs up its remainder there.
        let allowed = [Action::ChangesBackups, Action::ChangesTieredObjects];
        self.checks.expect_passive(returned, "the returning site", &allowed);
        self.replace_standby().await
    }

    async fn failback(&mut self) -> anyhow::Result<()> {
        self.failover().await?;
        self.settle().await?;
        self.clients.stop().await;
        let point = self.checks.await_backup(&self.production).await?;
        self.production.kill().await?;
        // The point is after the last acknowledgement, so every record stays promised.
        self.checks.ledger().lock().rewind(point.at);
        self.switch_sites().await?;
        self.standby = self.install_second_site().await?;
        self.operator.follow_the_writer(&self.standby, &self.production).await?;
        self.operator.schedule_backups(&self.standby).await
    }

    /// Pauses the backups until records that no backup has are tiered, and returns the key of their object.
    async fn tier_without_backups(&self) -> anyhow::Result<String> {
        self.outside.set_outage(Outage::BackupUploads);
        let first_unsaved = self.checks.ledger().lock().next_id();
        let uploads = self.outside.uploads();
        let folder = format!("{}/tiered/", self.operator.tiering(self.production.region));
        let is_unsaved = |key: &String| {
            let ids = ledger::ids_in(&self.outside.get(key).unwrap_or_default());
            ids.first().is_some_and(|id| *id >= first_unsaved)
        };
        // A shard writes its next object only after the records of the previous one have left the disks.
        let tiered = async || {
            let written = self.outside.written(&folder, &self.production.addresses(), uploads);
            let mut unsaved = written.into_iter().filter(is_unsaved);
            Ok(unsaved.next().filter(|_| unsaved.next().is_some()).ok_or("no records are tiered".to_owned()))
        };
        self.checks.wait(&self.production, tiered).await
    }

    async fn lost_object(&mut self) -> anyhow::Result<()> {
        let key = self.tier_without_backups().await?;
        // A backup that is retrying its uploads may have the records in memory.
        self.production.kill().await?;
        let lost = ledger::ids_in(&self.outside.lose(&key).context("the object was just listed")?);
        self.checks.ledger().lock().give_up(&lost);
        self.journal.note(format_args!("lost {key} with the records {lost:?}"));
        self.outside.set_outage(Outage::None);
        self.production.start().await?;
        let tail = format!("tail {} --from oldest --no-follow", Stream::Clicks.name());
        self.checks.expect_failure(&self.production, &tail, "an object is lost").await?;
        self.checks.expect_alarm(&self.production, "a tiered object is lost", &["missing", "damaged"]).await?;
        if self.operator.shares_location {
            let backup = format!("backup create s3://{}", self.production.region.backups());
            self.checks.expect_failure(&self.production, &backup, "an object that it names is lost").await?;
        }
        self.expect_protected(&Stream::UNTIERED).await?;
        self.operator.abandon(&self.production, &key).await?;
        self.checks.await_backup(&self.production).await?;
        self.replace_standby().await
    }

    async fn tiering_outage(&mut self) -> anyhow::Result<()> {
        let folder = format!("{}/tiered", self.operator.tiering(self.production.region));
        self.outside.set_outage(Outage::Below(folder));
        self.production.kill().await?;
        self.production.start().await?;
        self.checks.expect_alarm(&self.production, "the tiering storage is down", &["tier"]).await?;
        self.expect_protected(&Stream::UNTIERED).await?;
        self.outside.set_outage(Outage::None);
        self.replace_standby().await
    }

    async fn bucket_outage(&mut self) -> anyhow::Result<()> {
        self.outside.set_outage(Outage::Below(String::new()));
        self.checks.await_writes(&self.production).await?;
        let down = "the buckets are down";
        tokio::try_join!(
            self.checks.expect_alarm(&self.production, down, &["\"archive\""]),
            self.checks.expect_alarm(&self.production, down, &["backup"]),
            self.checks.expect_alarm(&self.standby, down, &["standby"]),
        )?;
        self.outside.set_outage(Outage::None);
        Ok(())
    }

    async fn leaderless_shard(&mut self) -> anyhow::Result<()> {
        self.production.run("stream create scratch --shards 3 --replication 1").await?;
        self.production.nodes[2].kill().await?;
        self.checks.expect_alarm(&self.production, "a shard has lost its only node", &["out of contact"]).await?;
        self.expect_protected(&Stream::ALL).await?;
        self.production.start().await?;
        self.production.run("stream delete scratch --yes").await?;
        self.replace_standby().await
    }

    async fn full_disk(&mut self) -> anyhow::Result<()> {
        for node in &self.production.nodes {
            node.disk().fill(FULL_DISK_FREE_KIB).await?;
        }
        self.checks.await_refusal(&self.production).await?;
        self.checks.expect_alarm(&self.production, "a full disk refuses every write", &["disk is full"]).await?;
        self.production.nodes.iter().try_for_each(|node| node.disk().empty())
    }
}

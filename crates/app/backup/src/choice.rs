//! Which backup a restore takes if it is given no id. Pure.
//!
//! Holds: it is never one of single streams in place of one of all. It is partial only if it is a scheduled backup that has
//! carried over what it could not copy, and so has at least what the backups before it have. After a loss, the new cluster
//! often makes backups to the same place, so the newest one is not taken for granted where clusters differ.

use std::collections::BTreeMap;

use thalweg_types::StreamName;

use crate::{Backup, Listed, ManifestError};

impl Backup {
    /// Whether it contains all of these streams.
    pub fn has_streams(&self, names: &[StreamName]) -> bool {
        names.iter().all(|name| self.stream(name).is_some())
    }
}

impl Listed {
    /// The backup from which to restore these streams, or all if none is named. One backup must contain them all,
    /// because positions are consistent only within a backup.
    pub fn to_restore(self, streams: &[StreamName]) -> Result<Backup, ManifestError> {
        let has_stream = |backup: &&Backup| backup.has_streams(streams);
        if !self.backups.is_empty() && streams.len() > 1 && !self.backups.iter().any(|backup| has_stream(&backup)) {
            let unknown = streams.iter().find(|name| self.backups.iter().all(|backup| backup.stream(name).is_none()));
            return Err(unknown
                .cloned()
                .map_or(ManifestError::NeverTogether, |stream| ManifestError::NowhereStream { stream }));
        }
        let has_holes = |backup: &Backup| backup.is_partial() && !backup.lists_everything();
        let (partial, whole): (Vec<Backup>, Vec<Backup>) = self.backups.into_iter().partition(has_holes);
        if let (None, Some(partial)) = (whole.iter().find(has_stream), partial.iter().rfind(has_stream)) {
            return Err(ManifestError::OnlyPartial { id: partial.id.clone() });
        }
        let wants_all = streams.is_empty() && whole.iter().any(|backup| backup.all_streams);
        let backups = whole.iter().filter(|backup| backup.all_streams || !wants_all);
        let backups = backups.filter(|backup| streams.len() < 2 || has_stream(backup)).cloned().collect();
        let newest = Listed { backups, ..self }.newest(streams.first())?;

        let records = |backup: &Backup| -> u64 {
            let wanted = backup.streams.iter().filter(|found| streams.is_empty() || streams.contains(&found.name));
            wanted.map(|found| found.records).sum()
        };
        // A backup without streams does not name its cluster, and may be an early one of the same.
        let others = partial.iter().chain(&whole);
        let others = others.filter(|other| other.cluster != newest.cluster && !other.streams.is_empty());
        let is_empty = newest.all_streams && records(&newest) == 0;
        let mut rivals: Vec<&Backup> =
            others.filter(|other| wants_all && other.all_streams || is_empty && records(other) > 0).collect();
        if rivals.is_empty() {
            return Ok(newest);
        }
        rivals.sort_by_key(|rival| wants_all && rival.all_streams);
        let by_cluster: BTreeMap<&str, &Backup> = rivals.into_iter().map(|rival| (&*rival.cluster, rival)).collect();
        let told = |backup: &Backup| format!("{} ({} records)", backup.id, records(backup));
        Err(ManifestError::Ambiguous { candidates: by_cluster.into_values().chain([&newest]).map(told).collect() })
    }
}

#[cfg(test)]
mod tests {
    use thalweg_types::StreamId;

    use super::*;
    use crate::StreamInBackup;

    fn of_one(id: &str, cluster: &str, records: u64) -> Backup {
        let stream = StreamInBackup {
            name: "orders".parse().unwrap(),
            stream_id: StreamId(1),
            sha256: String::new(),
            shards: 1,
            records,
            bytes: 0,
            missing_shards: Vec::new(),
            stale: None,
            abandoned_records: 0,
            encryption_keys: Vec::new(),
            replica_warnings: [].into(),
        };
        Backup { id: id.to_owned(), cluster: cluster.to_owned(), streams: vec![stream], ..Backup::default() }
    }

    fn of_all(id: &str, cluster: &str, records: u64) -> Backup {
        Backup { all_streams: true, ..of_one(id, cluster, records) }
    }

    fn empty(id: &str) -> Backup {
        Backup { streams: Vec::new(), ..of_all(id, "", 0) }
    }

    fn chosen(backups: &[Backup], stream: Option<&str>) -> String {
        let listed = Listed { backups: backups.to_vec(), ..Listed::default() };
        let stream = stream.map(|name| name.parse().unwrap());
        listed.to_restore(stream.as_slice()).map_or_else(|error| error.to_string(), |backup| backup.id)
    }

    #[test]
    fn the_newest_backup_of_all_streams_comes_before_later_ones_of_single_streams() {
        let backups = [empty("0"), of_all("1", "a", 9), of_all("2", "a", 9), of_one("3", "a", 0)];
        assert_eq!([chosen(&backups, None), chosen(&backups, Some("orders"))], ["2", "3"]);
        assert_eq!(chosen(&[of_one("1", "a", 9), of_one("2", "b", 0)], None), "2");
    }

    #[test]
    fn an_id_is_demanded_if_the_new_cluster_has_made_a_backup_too() {
        for (newest, stream) in [(empty("9"), None), (of_all("9", "b", 1), None), (of_all("9", "b", 0), Some("orders"))]
        {
            let refused = chosen(&[of_all("1", "a", 50), of_all("2", "a", 100), newest], stream);
            assert!(refused.contains("2 (100 records) or 9 ("), "{refused}");
        }
    }

    #[test]
    fn a_stale_stream_does_not_send_the_restore_of_the_others_back_to_an_older_backup() {
        let mut stale = of_all("2", "a", 9);
        stale.streams[0].missing_shards = vec![thalweg_types::ShardId(0)];
        stale.streams[0].stale = Some(crate::Stale { complete_until_ms: 1, why: String::new() });
        assert!(stale.is_partial());
        assert_eq!(chosen(&[of_all("1", "a", 9), stale], None), "2");
    }

    #[test]
    fn a_partial_backup_is_never_chosen_and_takes_the_place_of_no_other() {
        let partial = Backup { missing_streams: vec!["bills".parse().unwrap()], ..of_one("2", "a", 9) };
        let backups = [of_one("1", "a", 9), partial];
        for stream in [None, Some("orders")] {
            assert_eq!(chosen(&backups, stream), "1");
            assert!(chosen(&backups[1..], stream).contains("specify its id"));
        }
        assert!(crate::superseded(&backups, 1, None).is_empty());
    }
}

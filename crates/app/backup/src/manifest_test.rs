//! Which backup is found, and which files are refused.

use super::*;

fn backup() -> Backup {
    let (id, cluster, streams) = ("b1".to_owned(), "c".to_owned(), Vec::new());
    Backup { format: FORMAT, id, created_ms: 7, cluster, streams, ..Backup::default() }
}

/// `20270115T080000Z-…` for hour 8.
fn id(hour: u32) -> String {
    format!("20270115T{hour:02}0000Z-3f9a1c2b")
}

#[test]
fn a_newest_backup_that_cannot_be_read_is_named_instead_of_taking_an_older_one() {
    let newest = |readable: &[u32], unreadable: &[String]| {
        let backups = readable.iter().map(|hour| Backup { id: id(*hour), ..backup() }).collect();
        let damaged = |id: &String| ManifestError::Damaged { object: id.clone(), what: "cut".to_owned() };
        let unreadable = unreadable.iter().map(|id| (id.clone(), damaged(id))).collect();
        Listed { backups, unreadable, ..Listed::default() }
            .newest(None)
            .map(|found| found.id)
            .map_err(|error| error.to_string())
    };
    assert_eq!(newest(&[7, 8], &[id(6)]), Ok(id(8)), "an older one is damaged");
    let refused = newest(&[7, 8], &[id(9), id(6)]).unwrap_err();
    assert!(refused.starts_with(&format!("{}: cut; this is the newest backup", id(9))), "{refused}");
    assert!(refused.ends_with(&format!("such as {}", id(8))), "{refused}");
    assert!(newest(&[], &[id(9)]).unwrap_err().ends_with("name another backup"));
    assert_eq!(newest(&[7], &["notes".to_owned(), format!("._{}", id(9))]), Ok(id(7)), "other files");
    assert_eq!(newest(&[], &["notes".to_owned()]), Err("there is no backup here".to_owned()));
}

#[test]
fn the_newest_backup_that_has_a_stream_is_found() {
    let entry = |name: &str| StreamInBackup {
        name: name.parse().unwrap(),
        stream_id: StreamId(1),
        sha256: String::new(),
        shards: 1,
        records: 0,
        bytes: 0,
        missing_shards: Vec::new(),
        stale: None,
        abandoned_records: 0,
        encryption_keys: Vec::new(),
        replica_warnings: [].into(),
    };
    let with = |hour, streams: &[&str]| {
        let streams = streams.iter().map(|name| entry(name)).collect();
        Backup { id: id(hour), streams, ..backup() }
    };
    let newest = |stream: &str, unreadable: &[String]| {
        let backups = vec![with(6, &["orders"]), with(7, &["orders", "bills"]), with(8, &["bills"])];
        let damaged = |id: &String| ManifestError::Damaged { object: id.clone(), what: "cut".to_owned() };
        let unreadable = unreadable.iter().map(|id| (id.clone(), damaged(id))).collect();
        let found = Listed { backups, unreadable, ..Listed::default() }.newest(Some(&stream.parse().unwrap()));
        found.map(|found| found.id).map_err(|error| error.to_string())
    };
    assert_eq!((newest("orders", &[]), newest("bills", &[id(7)])), (Ok(id(7)), Ok(id(8))));
    assert!(newest("other", &[]).unwrap_err().contains("no backup here has a stream `other`"));
    assert!(newest("orders", &[id(9)]).unwrap_err().contains("this is the newest"), "it may have the stream");
}

#[test]
fn a_file_that_an_editor_has_saved_reads_like_the_written_one() {
    let text = String::from_utf8(encode(&backup()).0.to_vec()).unwrap();
    for saved in [text.clone(), text.replace('\n', "\r\n"), format!("\u{feff}{text}\n"), text.trim_end().to_owned()] {
        assert_eq!(decode::<Backup>("x", saved.as_bytes(), None).unwrap(), backup(), "{saved:?}");
    }
}

#[test]
fn a_cut_or_changed_file_is_damaged_and_a_later_format_is_named() {
    let text = String::from_utf8(encode(&backup()).0.to_vec()).unwrap();
    for bad in [&text[..text.len() / 2], &text.replace("\"c\"", "\"d\""), "", "{}\n"] {
        assert!(matches!(decode::<Backup>("x", bad.as_bytes(), None), Err(ManifestError::Damaged { .. })), "{bad:?}");
    }
    assert!(decode::<Backup>("x", text.as_bytes(), Some("00")).is_err(), "another object names another content");
    let (later, _) = encode(&Backup { format: 9, ..backup() });
    assert!(matches!(decode::<Backup>("x", &later, None), Err(ManifestError::Format { found: 9, .. })));
}

#[test]
fn a_topic_has_a_format_that_earlier_versions_refuse() {
    let format = |settings: &str| {
        let definition = format!(
            r#"{{"id":1,"name":"orders","retention_hours":24,"replication":1,"durability":"fsync",
            "record_bytes_max":1000,"created_at":0,"trimmed_until":0,"shards":[]{settings}}}"#
        );
        StreamContent::new(String::new(), StreamId(1), serde_json::from_str(&definition).unwrap(), Vec::new()).format
    };
    assert_eq!([format(""), format(r#","settings":{"partitions":4}"#)], [1, 3]);
    let with = |values: &str| format(&format!(r#","settings":{{"partitions":4,"kafka":{{"values":{{{values}}}}}}}"#));
    assert_eq!([with(r#""segment.ms":"1000""#), with(r#""cleanup.policy":"compact,delete""#)], [3, 5]);
}

#[test]
fn a_stream_whose_partitions_have_changed_has_a_format_that_earlier_versions_refuse() {
    let shard = serde_json::json!({
        "id": ShardId(0), "range": thalweg_types::HashRange::FULL, "created_at": 0, "opened_at": 0,
        "offsets": {"layout": "unpartitioned"},
    });
    let definition = format!(
        r#"{{"id":1,"name":"orders","retention_hours":24,"replication":1,"durability":"fsync",
        "record_bytes_max":1000,"created_at":0,"trimmed_until":0,"shards":[{shard}]}}"#
    );
    let content =
        StreamContent::new(String::new(), StreamId(1), serde_json::from_str(&definition).unwrap(), Vec::new());
    assert_eq!(content.format, 5);
}

/// The last line break may turn into other white space, which does not count.
#[test]
fn every_flipped_bit_is_detected_or_changes_nothing() {
    let (content, _) = encode(&backup());
    for bit in 0..content.len() * 8 {
        let mut flipped = content.to_vec();
        flipped[bit / 8] ^= 1 << (bit % 8);
        match decode::<Backup>("b1", &flipped, None) {
            Ok(read) => assert_eq!(encode(&read).0, content, "bit {bit}"),
            Err(error) => assert!(matches!(error, ManifestError::Damaged { .. }), "bit {bit}: {error}"),
        }
    }
}

//! Video streams: their one shard, their version, and retention below a day.

use proptest::prelude::*;
use thalweg_catalog::{
    Applied, Catalog, CatalogOperation, Command, FeatureLevel, LimitsProfile, NewStream, Refusal, RetentionChange,
    Rules, StreamMode, StreamPatch, StreamSettings, VideoPatch, VideoSettings,
};

use crate::support::{START, ask, at_hour, cluster, cluster_with_stream, create_stream, name, plan, split, stream};

fn camera(shards: u32) -> NewStream {
    let video = Some(VideoSettings { retention_hours: Some(2), ..VideoSettings::default() });
    NewStream {
        settings: Box::new(StreamSettings { video, ..StreamSettings::default() }),
        ..NewStream::named(name("s"), shards)
    }
}

fn cluster_with_camera() -> Catalog {
    let mut catalog = cluster(&["a", "b", "c"]);
    create_stream(&mut catalog, camera(1), START);
    catalog
}

fn update(patch: StreamPatch) -> CatalogOperation {
    CatalogOperation::UpdateStream { stream: name("s"), patch: Box::new(patch), rules: Rules::Free }
}

fn update_video(patch: VideoPatch) -> CatalogOperation {
    update(StreamPatch { video: Some(patch), ..StreamPatch::default() })
}

fn retain(hours: u32) -> CatalogOperation {
    update_video(VideoPatch { retention_hours: Some(hours), ..VideoPatch::default() })
}

fn rename(device_name: &str, expected_version: u64) -> CatalogOperation {
    let device_name = Some(device_name.to_owned());
    update_video(VideoPatch { device_name, expected_version: Some(expected_version), ..VideoPatch::default() })
}

#[test]
fn a_video_stream_refuses_what_would_stop_its_camera() {
    let catalog = &mut cluster_with_camera();
    let before = stream(catalog).clone();
    for (operation, refusal) in [
        (CatalogOperation::CreateStream(NewStream { name: name("t"), ..camera(2) }), Refusal::VideoShards),
        (update(StreamPatch { mode: Some(StreamMode::OnDemand), ..StreamPatch::default() }), Refusal::VideoShards),
        (update(StreamPatch { limits: Some(LimitsProfile::Kinesis), ..StreamPatch::default() }), Refusal::VideoLimits),
        (update(StreamPatch { record_bytes_max: Some(4_096), ..StreamPatch::default() }), Refusal::VideoRecordBytes),
        (rename(&"x".repeat(129), 1), Refusal::VideoText),
        (retain(8_761), Refusal::RetentionTooLong { hours: 8_761 }),
    ] {
        assert_eq!(ask(catalog, operation, START), Err(refusal));
    }
    let scale = Command::StartScaling { stream: name("s"), target: 2, rules: Rules::Free, now: START };
    for command in [plan(catalog, split(0), START), scale] {
        assert_eq!(catalog.apply(&command), Err(Refusal::VideoShards));
    }
    assert_eq!(*stream(catalog), before);
}

#[test]
fn a_change_needs_a_video_stream_with_the_expected_version() {
    let catalog = &mut cluster_with_camera();
    assert_eq!(ask(catalog, rename("door", 1), START), Ok(Applied::Changed));
    assert_eq!(ask(catalog, rename("gate", 1), START), Err(Refusal::VideoVersion { seen: 1, version: 2 }));
    assert_eq!(ask(catalog, rename("door", 2), START), Ok(Applied::Unchanged));
    assert!(!rename("door", 2).is_idempotent());
    assert_eq!(ask(&mut cluster_with_stream(1), retain(2), START), Err(Refusal::NotVideo { stream: name("s") }));
}

#[test]
fn video_waits_until_all_nodes_know_it() {
    for operation in [CatalogOperation::CreateStream(camera(1)), rename("door", 1)] {
        assert_eq!(operation.command(&cluster(&["a"]), START, 7).unwrap().feature_level(), FeatureLevel::MANAGED_JOBS);
    }
}

#[test]
fn a_longer_retention_brings_no_video_back() {
    let catalog = &mut cluster_with_camera();
    assert!(retain(48).gives_up_by_time());
    ask(catalog, retain(48), at_hour(30)).unwrap();
    assert_eq!(stream(catalog).trim_horizon(at_hour(30)), at_hour(6));
}

proptest! {
    #[test]
    fn retention_is_reported_as_asked_and_each_change_raises_the_version(
        changes in prop::collection::vec((22..27_u32, any::<bool>()), 1..8),
    ) {
        let catalog = &mut cluster_with_camera();
        let mut asked = 2;
        let mut version = 1;
        for (hours, is_native) in changes {
            let native = CatalogOperation::SetRetention { stream: name("s"), hours, change: RetentionChange::Set };
            ask(catalog, if is_native && hours >= 24 { native } else { retain(hours) }, START).unwrap();
            version += u64::from(hours != asked);
            asked = hours;
            let stream = stream(catalog);
            prop_assert_eq!((stream.asked_retention_hours(), stream.retention_hours), (asked, asked.max(24)));
            prop_assert_eq!(stream.settings.video.as_ref().unwrap().version, version);
        }
    }
}

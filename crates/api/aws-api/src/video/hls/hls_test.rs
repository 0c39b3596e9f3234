//! Tokens, playlists and their cache.

use std::collections::BTreeMap;
use std::sync::Arc;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use thalweg_access::Auth;
use thalweg_aws_protocol::token::{ShardIteratorToken, TokenKey};
use thalweg_catalog::Catalog;
use thalweg_types::{ShardId, StreamId};

use super::*;
use crate::testing;

fn number(index: u32) -> SequenceNumber {
    SequenceNumber::new(UnixMillis(1_000), ShardId(0), index.into(), 0, UnixMillis(1_000))
}

fn session(mode: PlaybackMode, segments: u32) -> Session {
    Session {
        mode,
        first: number(1),
        range: TimeRange::default(),
        segments,
        has_dates: true,
        began: UnixMillis(0),
        target_secs: None,
    }
}

/// Segments with these durations and configurations.
fn laid(all: Vec<(u64, u64)>) -> Vec<Segment> {
    let mut end = 0;
    let place = |(sequence, (duration_ticks, configuration))| {
        let start_ticks = end;
        end += duration_ticks;
        Segment {
            number: number(sequence),
            configuration,
            sequence,
            start_ticks,
            duration_ticks,
            bytes: 1,
            is_key: sequence % 4 == 1,
            date: UnixMillis(7),
        }
    };
    (1..).zip(all).map(place).collect()
}

fn segments() -> impl Strategy<Value = Vec<Segment>> {
    vec((0..400_000_u64, 0..2_u64), 1..20).prop_map(laid)
}

fn text_at(playlist: &mut Playlist, stored: &[Segment], now_ms: u64) -> String {
    for segment in stored {
        if Some(segment.number) > playlist.last_fragment() && playlist.wants_more(UnixMillis(now_ms)) {
            playlist.push(*segment);
        }
    }
    playlist.media(|_, granted| format!("{granted:?}"))
}

/// What a player takes each media sequence number for: discontinuities, init and URL.
fn as_played(text: &str) -> BTreeMap<u32, String> {
    let tag = |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.parse::<u32>().ok()).unwrap_or(0);
    let mut discontinuities = tag("#EXT-X-DISCONTINUITY-SEQUENCE:");
    let mut map = None;
    let mut played = Vec::new();
    for line in text.lines() {
        discontinuities += u32::from(line == "#EXT-X-DISCONTINUITY");
        map = line.strip_prefix("#EXT-X-MAP:").or(map);
        if let Some(duration) = line.strip_prefix("#EXTINF:") {
            assert!(
                duration.trim_end_matches(',').parse::<f64>().unwrap().round() as u32 <= tag("#EXT-X-TARGETDURATION:")
            );
        }
        played.extend((!line.starts_with('#')).then(|| format!("{discontinuities} {} {line}", map.unwrap())));
    }
    (tag("#EXT-X-MEDIA-SEQUENCE:")..).zip(played).collect()
}

proptest! {
    #[test]
    fn a_live_playlist_keeps_its_target_duration_its_entries_and_a_key_frame(all in segments(), window in 1..6_u32) {
        let mut live = Playlist::new(Session { target_secs: Some(1), ..session(PlaybackMode::Live, window) });
        let mut seen = BTreeMap::new();
        for stored in 1..=all.len() {
            let text = text_at(&mut live, &all[..stored], 0);
            prop_assert!(text.contains("#EXT-X-TARGETDURATION:1\n") && live.segments()[0].is_key);
            for (sequence, entry) in as_played(&text) {
                prop_assert_eq!(seen.entry(sequence).or_insert(entry.clone()).clone(), entry);
            }
        }
        prop_assert!(seen.keys().copied().eq(1..=seen.len() as u32));
    }

    #[test]
    fn a_sliding_playlist_is_always_the_end_of_the_whole_one(all in segments(), window in 1..6_usize) {
        let whole = text_at(&mut Playlist::new(session(PlaybackMode::OnDemand, all.len() as u32)), &all, 0);
        prop_assert!(whole.ends_with("#EXT-X-ENDLIST\n") && whole.contains("TIME:1970-01-01T00:00:00.007Z\n"));
        let mut live = Playlist::new(session(PlaybackMode::Live, window as u32));
        for stored in 1..=all.len() {
            let expected = as_played(&whole).into_iter().take(stored).skip(stored.saturating_sub(window));
            prop_assert_eq!(as_played(&text_at(&mut live, &all[..stored], 0)), BTreeMap::from_iter(expected));
        }
    }

    #[test]
    fn a_node_that_joins_a_replay_has_the_same_playlist(all in segments(), pauses in vec(0..5_000_u64, 1..9)) {
        let new = || Playlist::new(session(PlaybackMode::LiveReplay, 5));
        let mut following = new();
        let mut now = 0;
        for pause in pauses {
            now += pause;
            prop_assert_eq!(text_at(&mut following, &all, now), text_at(&mut new(), &all, now));
        }
    }

    #[test]
    fn later_fragments_do_not_change_a_session_on_demand(all in segments(), stored: Index, limit in 1..30_u32) {
        let mut first = Playlist::new(session(PlaybackMode::OnDemand, limit));
        text_at(&mut first, &all[..=stored.index(all.len())], 0);
        first.fix_length();
        prop_assert_eq!(text_at(&mut Playlist::new(first.session), &all, 0), text_at(&mut first, &all, 0));
    }

    #[test]
    fn a_token_opens_only_unchanged_in_time_and_in_its_cluster(id: u64, count: u32, ticks: u64, at: Index) {
        let key = TokenKey::new("secret");
        let viewer = Viewer::new(&Catalog::new(), StreamId(id), Some("key"), UnixMillis(10));
        let live = Granted::Session(session(PlaybackMode::Live, count));
        for granted in [live, Granted::Init(number(count), ticks), Granted::Segment(number(count), count, ticks)] {
            let link = viewer.link(&key, PlayerFile::Segment, granted);
            let text = link.split_once('=').unwrap().1;
            prop_assert_eq!(Token::open(&key, text, UnixMillis(9)), Ok(Token(viewer.clone(), granted)));
            prop_assert_eq!(Token::open(&key, text, UnixMillis(10)), Err(refused("has expired")));
            prop_assert!(Token::open(&TokenKey::new("other"), text, UnixMillis(9)).is_err());
            prop_assert!(ShardIteratorToken::open(&key, text).is_err());
            let (head, tail) = text.split_at(at.index(text.len()));
            let changed = [head, if tail.starts_with('A') { "B" } else { "A" }, &tail[1..]].concat();
            prop_assert!(Token::open(&key, head, UnixMillis(9)).is_err());
            prop_assert!(Token::open(&key, &changed, UnixMillis(9)).is_err());
        }
    }
}

#[test]
fn a_replay_begins_with_three_segments_and_goes_on_at_their_pace() {
    let all = laid(vec![(180_000, 0); 9]);
    let mut replay = Playlist::new(session(PlaybackMode::LiveReplay, 9));
    assert_eq!([0, 1_999, 2_000, 6_000].map(|now| as_played(&text_at(&mut replay, &all, now)).len()), [3, 3, 4, 6]);
}

#[test]
fn a_session_ends_with_its_key_even_if_another_gets_the_same_id() {
    let catalog = testing::catalog(None, None, json!("unlimited"));
    let viewer = |key| Viewer::new(&catalog, StreamId(7), key, UnixMillis(1));
    let mut later = json!(catalog);
    later["access_keys"]["someone"]["created_at"] = 2.into();
    let plays = |catalog: &Catalog| viewer(Some("someone")).check_key(catalog, Auth::Required, UnixMillis(5)).is_ok();
    assert!(plays(&catalog) && !plays(&Catalog::new()) && !plays(&serde_json::from_value(later).unwrap()));
    for (field, value, goes_on) in
        [("expires_at", json!(6), true), ("expires_at", json!(5), false), ("secret", json!("new"), false)]
    {
        let mut changed = json!(catalog);
        changed["access_keys"]["someone"][field] = value;
        assert_eq!(plays(&serde_json::from_value(changed).unwrap()), goes_on, "{field}");
    }
    assert_eq!(
        [Auth::Optional, Auth::Required].map(|auth| viewer(None).check_key(&catalog, auth, UnixMillis(5)).is_ok()),
        [true, false]
    );
}

#[test]
fn the_cache_is_bounded_and_keeps_what_is_in_use() {
    let playlists = Playlists::default();
    let modest =
        Arc::downgrade(&playlists.get_or("modest", StreamId(0), Playlist::new(session(PlaybackMode::Live, 5))));
    let get = |id| {
        Arc::downgrade(&playlists.get_or(
            "greedy",
            StreamId(id),
            Playlist::new(session(PlaybackMode::Live, SEGMENTS_MAX)),
        ))
    };
    let all: Vec<_> = (0..100).flat_map(|id| [get(id), get(0)]).step_by(2).collect();
    let kept = all.iter().filter(|playlist| playlist.strong_count() > 0).count();
    assert!(kept * SEGMENTS_MAX as usize * size_of::<Segment>() <= cache::BYTES_MAX);
    assert_eq!([0, 1, 99].map(|id| all[id].strong_count()), [1, 0, 1]);
    assert_eq!(modest.strong_count(), 1);
}

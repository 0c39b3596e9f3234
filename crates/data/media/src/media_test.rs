//! Generated Matroska, whole, cut and damaged, on its way to MP4.

use mp4_atom::{Decode, Moof, TrunSamples};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;

use crate::ebml::{UNKNOWN_SIZE, element, id};
use crate::*;

const CUTTINGS: [Cutting; 2] = [Cutting::AtClusters, Cutting::AtKeyFrames];

#[derive(Clone, Debug, PartialEq)]
struct Picture {
    millis: i64,
    is_key: bool,
    data: Vec<u8>,
}

fn open(id: u32) -> Vec<u8> {
    [&id.to_be_bytes()[..], &[UNKNOWN_SIZE]].concat()
}

fn heading() -> Vec<u8> {
    let track = |number: u8, codec: &str, private: &[u8]| {
        let members = [
            (id::TRACK_NUMBER, &[number][..]),
            (id::TRACK_TYPE, &[number]),
            (id::CODEC, codec.as_bytes()),
            (id::CODEC_PRIVATE, private),
        ];
        element(id::TRACK, &members.map(|(id, body)| element(id, body)).concat())
    };
    let tracks = [track(1, "V_MPEG4/ISO/AVC\0", &[1, 100, 0, 31, 255, 224, 0]), track(2, "A_AAC", &[0x12, 0x10])];
    [element(id::EBML, &[]), open(id::SEGMENT), element(id::VOID, &[0; 9]), element(id::TRACKS, &tracks.concat())]
        .concat()
}

/// Pictures of an odd size stand in a group. Each is followed by sound.
fn cluster(pictures: &[Picture], has_size: bool) -> Vec<u8> {
    let mut body = element(id::TIMESTAMP, &pictures[0].millis.to_be_bytes());
    for Picture { millis, is_key, data } in pictures {
        let [high, low] = ((millis - pictures[0].millis) as i16).to_be_bytes();
        let block = |track: u8, flags: u8| [&[0x80 | track, high, low, flags][..], data].concat();
        body.extend(if data.len() % 2 == 0 {
            element(id::SIMPLE_BLOCK, &block(1, u8::from(*is_key) << 7))
        } else {
            let reference = element(if *is_key { id::VOID } else { id::REFERENCE }, &[1]);
            element(id::BLOCK_GROUP, &[reference, element(id::BLOCK, &block(1, 0))].concat())
        });
        body.extend(element(id::SIMPLE_BLOCK, &block(2, 0)));
    }
    if has_size { element(id::CLUSTER, &body) } else { [open(id::CLUSTER), body].concat() }
}

prop_compose! {
    /// Pictures at uneven times, some of them reordered, and their file.
    fn recordings(count: usize)(
        drawn in vec((20..150_i64, prop::bool::weighted(0.2), vec(any::<u8>(), 1..9)), 1..count),
        in_cluster in 1..20_usize,
        has_sizes: bool,
    ) -> (Vec<Picture>, Vec<u8>) {
        let mut millis = 0;
        let mut pictures = Vec::new();
        for (pause, is_key, data) in drawn {
            pictures.push(Picture { millis, is_key, data });
            millis += pause;
        }
        pictures.chunks_exact_mut(3).for_each(|three| three.swap(1, 2));
        let file = heading().into_iter().chain(pictures.chunks(in_cluster).flat_map(|some| cluster(some, has_sizes))).collect();
        (pictures, file)
    }
}

fn fragments(file: &[u8], cutting: Cutting, piece_bytes: usize) -> (Vec<NewFragment>, Option<MatroskaError>) {
    let mut fragmenter = Fragmenter::new(cutting);
    let mut whole = Vec::new();
    for piece in file.chunks(piece_bytes).map(Some).chain([None]) {
        match piece {
            Some(piece) => fragmenter.push(piece),
            None => fragmenter.end(),
        }
        while let Some(step) = fragmenter.next_step().transpose() {
            match step {
                Ok(Step::Whole(fragment)) => whole.push(fragment),
                Ok(Step::Began(_)) => {}
                Err(error) => return (whole, Some(error)),
            }
        }
    }
    (whole, None)
}

/// Reads the segments back, and checks that each begins where the last one ends.
fn played(fragments: &[NewFragment]) -> Vec<Picture> {
    let mut pictures = Vec::new();
    let mut ticks = 0;
    for NewFragment { content, facts, .. } in fragments.iter().filter(|one| one.facts.duration_ticks > 0) {
        let segment = Movie::new(content).unwrap().segment(facts, 1, ticks).unwrap();
        let traf = Moof::decode(&mut &segment[..]).unwrap().traf.remove(0);
        assert_eq!(traf.tfdt.unwrap().base_media_decode_time, ticks + mp4::DELAY_TICKS as u64);
        let end = ticks + u64::from(facts.duration_ticks);
        let mut rest = &segment[traf.trun[0].data_offset.unwrap() as usize..];
        let TrunSamples::Explicit(samples) = &traf.trun[0].samples else { panic!("no samples") };
        for sample in samples {
            let data = rest.split_off(..sample.size.unwrap() as usize).unwrap().to_vec();
            let millis = (ticks as i64 + sample.cts.unwrap() - mp4::DELAY_TICKS) / 90;
            pictures.push(Picture { millis, is_key: sample.flags == Some(0x0200_0000), data });
            ticks += u64::from(sample.duration.unwrap());
        }
        assert_eq!(ticks, end);
    }
    pictures
}

proptest! {
    #[test]
    fn pictures_keep_their_bytes_and_times_however_they_are_cut((pictures, file) in recordings(100), piece in 1..300_usize) {
        for cutting in CUTTINGS {
            let (fragments, error) = fragments(&file, cutting, piece);
            prop_assert_eq!((&played(&fragments), error), (&pictures, None));
            let has_key_frames = fragments[1..].iter().all(|one| one.facts.starts_with_key_frame);
            prop_assert!(has_key_frames || cutting == Cutting::AtClusters);
        }
    }

    #[test]
    fn input_that_is_cut_at_any_byte_gives_only_whole_pictures((pictures, file) in recordings(4), cutting in 0..2_usize) {
        for end in 0..file.len() {
            prop_assert!(pictures.starts_with(&played(&fragments(&file[..end], CUTTINGS[cutting], 1_000).0)));
        }
        prop_assert_eq!(fragments(&file[..file.len() - 1], CUTTINGS[cutting], 7).1, Some(MatroskaError::Cut));
    }

    #[test]
    fn damaged_input_has_one_result_and_causes_no_panic(
        (_, file) in recordings(12),
        rounds in vec(vec(any::<(Index, u8)>(), 1..4), 10),
        forged: (i64, u32, u64),
    ) {
        for (changes, cutting) in rounds.iter().zip(CUTTINGS.into_iter().cycle()) {
            let damaged = |bytes: &[u8]| {
                let mut bytes = bytes.to_vec();
                changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
                bytes
            };
            let result = fragments(&damaged(&file), cutting, 10_000);
            prop_assert_eq!(&result, &fragments(&damaged(&file), cutting, 3));
            for NewFragment { content, facts, .. } in result.0 {
                if let Ok(movie) = Movie::new(&damaged(&content)) {
                    let _ = movie.segment(&Facts { origin_ticks: forged.0, ..facts }, 0, 0);
                    let _ = movie.segment(&Facts { duration_ticks: forged.1, ..facts }, 0, forged.2 / 3);
                    prop_assert!(movie.init().is_ok());
                }
            }
        }
    }
}

#[test]
fn oversized_elements_are_refused_by_their_heads() {
    let huge = [0x01, 0, 0, 1, 0, 0, 0, 0];
    let begun = [open(id::CLUSTER), element(id::TIMESTAMP, &[0]), vec![id::SIMPLE_BLOCK as u8]].concat();
    for before in [&id::CLUSTER.to_be_bytes()[..], &begun] {
        let file = [&heading()[..], before, &huge].concat();
        assert_eq!(fragments(&file, Cutting::AtClusters, 100), (vec![], Some(MatroskaError::TooLarge)));
    }
    assert_eq!(fragments(b"\0\0\0 ftypisom", Cutting::AtClusters, 1).1, Some(MatroskaError::OtherFormat));
}

#[test]
fn a_fragment_keeps_the_tags_of_its_producer_but_none_of_aws() {
    let tags = tags_element([("AWS_KINESISVIDEO_FRAGMENT_NUMBER", "1"), ("door", "open")]);
    let file = [heading(), tags, cluster(&[Picture { millis: 0, is_key: true, data: vec![1] }], false)].concat();
    let content = fragments(&file, Cutting::AtClusters, 100).0.remove(0).content;
    assert!(content[..cluster_offset(&content).unwrap()].ends_with(&tags_element([("door", "open")])));
    assert_eq!(Movie::new(&content).unwrap().codecs(), "avc1.64001f,mp4a.40.2");
    assert_eq!(fragments(&content, Cutting::AtClusters, 100).0[0].content, content);
}

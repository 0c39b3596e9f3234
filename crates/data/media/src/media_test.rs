//! Generated Matroska, whole, cut and damaged, on its way to MP4.

use mp4_atom::{Decode, Moof, Moov, StszSamples, TrunSamples};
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
        pictures.as_chunks_mut::<3>().0.iter_mut().for_each(|three| three.swap(1, 2));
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

/// Reads the pictures of a regular file back.
fn indexed(file: &[u8], mut index: &[u8]) -> Vec<Picture> {
    let track = Moov::decode(&mut index).unwrap().trak.remove(0);
    let table = track.mdia.minf.stbl;
    let StszSamples::Different { sizes } = table.stsz.samples else { panic!("no sizes") };
    let mut steps = table.stts.entries.iter().flat_map(|run| vec![run.sample_delta; run.sample_count as usize]);
    let offsets = table.ctts.unwrap().entries;
    let mut offsets = offsets.iter().flat_map(|run| vec![run.sample_offset; run.sample_count as usize]);
    let key_frames = table.stss.unwrap().entries;
    let mut ticks = -(track.edts.unwrap().elst.unwrap().entries[0].media_time.unwrap() as i64);
    let mut pictures = Vec::new();
    for (chunk, at) in table.stsc.entries.iter().zip(table.co64.unwrap().entries) {
        let mut rest = &file[at as usize..];
        for _ in 0..chunk.samples_per_chunk {
            let data = rest.split_off(..sizes[pictures.len()] as usize).unwrap().to_vec();
            let millis = (ticks + offsets.next().filter(|offset| *offset >= 0).unwrap()) / 90;
            pictures.push(Picture { millis, is_key: key_frames.contains(&(pictures.len() as u32 + 1)), data });
            ticks += i64::from(steps.next().unwrap());
        }
    }
    pictures
}

proptest! {
    #[test]
    fn a_regular_file_has_the_same_pictures_at_the_same_times((pictures, file) in recordings(60), cutting in 0..2_usize) {
        let mut regular = RegularMp4::default();
        let mut bytes = RegularMp4::head(0);
        for NewFragment { content, facts, .. } in fragments(&file, CUTTINGS[cutting], 1_000).0 {
            bytes.extend(regular.append(&Movie::new(&content).unwrap(), &facts).unwrap());
        }
        prop_assert_eq!(indexed(&bytes, &regular.index().unwrap()), pictures);
    }

    #[test]
    fn each_frame_is_in_one_part_of_its_fragment((_, file) in recordings(30), count in 1..6_u16) {
        for NewFragment { content, facts, .. } in fragments(&file, Cutting::AtKeyFrames, 1_000).0 {
            let samples = |count: u16| {
                let mut tracks = [Vec::new(), Vec::new()];
                for nth in 0..count {
                    let segment = Movie::new(&content).unwrap().part(&facts, nth, count).segment(&facts, 1, 7).unwrap();
                    for traf in Moof::decode(&mut &segment[..]).unwrap().traf {
                        let TrunSamples::Explicit(samples) = &traf.trun[0].samples else { panic!("no samples") };
                        tracks[traf.tfhd.track_id as usize - 1].extend(samples.iter().map(|one| (one.size, one.cts)));
                    }
                }
                tracks
            };
            prop_assert_eq!(samples(count), samples(1));
        }
    }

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
                    let mut regular = RegularMp4::default();
                    let _ = regular.append(&movie, &facts).and_then(|_| regular.index());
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

#[test]
fn each_kind_of_lacing_is_unpacked() {
    let cases: [(u8, &[u8], [usize; 3]); 3] =
        [(2, &[255, 45, 2], [300, 2, 7]), (4, &[], [5, 5, 5]), (6, &[0x41, 44, 0xBD], [300, 298, 7])];
    for (flags, lengths, sizes) in cases {
        let frames: Vec<Vec<u8>> = (0..).zip(sizes).map(|(byte, size)| vec![byte; size]).collect();
        let whole = element(id::SIMPLE_BLOCK, &[&[0x82, 0, 0, flags, 2][..], lengths, &frames.concat()].concat());
        assert_eq!(block::Block::read(ebml::Element::read(&whole).unwrap()).unwrap().frames().unwrap(), frames);
    }
}

#[test]
fn an_outage_ends_a_fragment_or_is_recorded_in_its_cluster() {
    let pictures = [0, 40, 8_040, 8_080].map(|millis| Picture { millis, is_key: millis == 0, data: vec![1] });
    let file = [heading(), cluster(&pictures, true)].concat();
    let cut = fragments(&file, Cutting::AtKeyFrames, 100).0;
    assert_eq!(Vec::from_iter(cut.iter().map(|one| (one.follows_jump, one.facts.duration_ticks))), [(true, 7_200); 2]);
    assert_eq!(fragments(&file, Cutting::AtClusters, 100).0[0].pause, Pause { offset_ms: 40, length_ms: 8_000 });
}

#[test]
fn mp4_keeps_the_aspect_ratio_that_the_container_declares() {
    for (width, height, expected) in [(16_u8, 9_u8, Some((768, 576))), (4, 3, None), (0, 0, None)] {
        let sizes = [(id::WIDTH, 64), (id::HEIGHT, 48), (id::DISPLAY_WIDTH, width), (id::DISPLAY_HEIGHT, height)];
        let fields = [
            element(id::TRACK_NUMBER, &[1]),
            element(id::TRACK_TYPE, &[1]),
            element(id::CODEC, b"V_MPEG4/ISO/AVC"),
            element(id::CODEC_PRIVATE, &[1, 100, 0, 31, 255, 224, 0]),
            element(id::VIDEO, &sizes.map(|(id, size)| element(id, &[size])).concat()),
        ];
        let header = Header::new(&[], &[], &element(id::TRACK, &fields.concat())).unwrap();
        let mp4_atom::Codec::Avc1(entry) = header.lead().played().unwrap().entry else { panic!("expected H.264") };
        assert_eq!(entry.pasp.map(|pasp| (pasp.h_spacing, pasp.v_spacing)), expected);
    }
}

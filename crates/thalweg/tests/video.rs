//! `thalweg video` with generated Matroska, whose frames are texts.

use std::io::Write;
use std::process::{Child, Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use thalweg_client::{Client, Options, UnixMillis};
use thalweg_memory::Share;
use thalweg_video::media::Cutting;
use thalweg_video::{Timecodes, Upload, UploadOptions};

use crate::with_cluster::{Dev, text};

fn element(id: &[u8], body: &[u8]) -> Vec<u8> {
    [id, &(0x4000 | body.len() as u16).to_be_bytes(), body].concat()
}

/// One track of H.264 with this level and a frame each second.
fn header(level: u8) -> Vec<u8> {
    let track = [
        element(b"\xD7", &[1]),
        element(b"\x83", &[1]),
        element(b"\x86", b"V_MPEG4/ISO/AVC"),
        element(b"\x63\xA2", &[1, 100, 0, level, 255, 224, 0]),
        element(b"\x23\xE3\x83", &1_000_000_000_u32.to_be_bytes()),
    ];
    let tracks = element(b"\x16\x54\xAE\x6B", &element(b"\xAE", &track.concat()));
    [element(b"\x1A\x45\xDF\xA3", &[]), b"\x18\x53\x80\x67\xFF".to_vec(), tracks].concat()
}

/// A key frame at each of these seconds.
fn frames(seconds: &[u8]) -> Vec<u8> {
    let cluster = |second: &u8| {
        let time = element(b"\xE7", &(u32::from(*second) * 1_000).to_be_bytes());
        let block = element(b"\xA3", &[&b"\x81\0\0\x80picture"[..], &[*second]].concat());
        element(b"\x1F\x43\xB6\x75", &[time, block].concat())
    };
    seconds.iter().flat_map(cluster).collect()
}

fn recording(seconds: &[u8]) -> Vec<u8> {
    [header(31), frames(seconds)].concat()
}

fn start(dev: &Dev, line: &str, input: &[u8]) -> Child {
    let mut command = dev.command(&line.split(' ').chain(["--timeout", "120s"]).collect::<Vec<_>>());
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.as_mut().unwrap().write_all(input).unwrap();
    child
}

fn run(dev: &Dev, line: &str, input: &[u8], code: i32, told: &str) -> Output {
    let output = start(dev, line, input).wait_with_output().unwrap();
    assert!(output.status.code() == Some(code) && text(&output.stderr).contains(told), "{line}: {output:?}");
    output
}

/// The seconds of the frames in a clip.
fn pictures(clip: &Output) -> Vec<u8> {
    clip.stdout.windows(8).filter(|bytes| bytes.starts_with(b"picture")).map(|bytes| bytes[7]).collect()
}

fn objects(dev: &Dev, arguments: &[&str]) -> Vec<Value> {
    dev.ok(arguments).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_footage_between_newer_uploads_is_found_also_after_a_restore() {
    let dev = &Dev::start(1, &[]);
    run(dev, "video put door", &recording(&[0]), 0, "created `door`");
    let deadline = Duration::from_secs(120);
    let client = Client::connect(Options { request_timeout: deadline, ..Options::new([dev.endpoint()]) }).unwrap();
    let door = client.streams().describe(&"door".parse().unwrap()).await.unwrap();
    for (day, seconds) in [(5, 0..110), (1, 0..3), (6, 0..255), (7, 0..10)] {
        let options = UploadOptions {
            cutting: Cutting::AtClusters,
            timecodes: Timecodes::Since(UnixMillis(day * 86_400_000)),
            deadline,
            random: u128::from(day) << 32,
            memory: Share::new(1 << 20),
        };
        let mut upload = Upload::new(&client, &door.name, door.id, options);
        upload.push(&recording(&Vec::from_iter(seconds)), None).unwrap();
        upload.end();
        while upload.next_ack().await.unwrap().is_some() {}
    }
    let folder = tempfile::tempdir().unwrap();
    let location = folder.path().to_str().unwrap();
    dev.ok(&["backup", "create", location]);
    dev.ok(&["backup", "restore", location, "--stream", "door", "--as", "copy"]);
    for (stream, from) in [("door", "oldest"), ("copy", "1970-01-02T00:00:00Z")] {
        let clip = format!("video clip {stream} --clock producer --from {from} --for 1m");
        assert_eq!(pictures(&run(dev, &clip, b"", 0, "wrote")), [0, 1, 2]);
    }
}

#[test]
fn a_recording_continues_in_the_shard_that_follows_a_rollback() {
    let dev = &Dev::start(1, &[]);
    run(dev, "video put door", &recording(&[0, 1]), 0, "created `door`");
    dev.ok(&["admin", "rolled-back", "--yes"]);
    run(dev, "video put door", &recording(&[2, 3]), 0, "");
    assert_eq!(objects(dev, &["stream", "shards", "door"]).len(), 2);
    assert_eq!(pictures(&run(dev, "video clip door --from -1h --clock server", b"", 0, "wrote")), [0, 1, 2, 3]);
}

#[test]
fn a_recording_is_listed_with_its_gaps_and_a_clip_says_what_it_covers() {
    let dev = &Dev::start(1, &[]);
    run(dev, "video put door --max-size 1MiB --retention 2d", &recording(&[0, 1, 2, 100, 101]), 0, "created `door`");
    let listed = objects(dev, &["video", "ls"]).remove(0);
    assert!(listed["codecs"] == "H.264" && listed["size_limit_bytes"] == 1 << 20 && listed["retention_hours"] == 48);
    let ranges = objects(dev, &["video", "ls", "door", "--clock", "producer"]);
    assert!(ranges.len() == 2 && ranges[0]["gap_after_ms"] == 97_000, "{ranges:?}");
    let part = run(dev, "video clip door --from oldest --for 2s --clock producer", b"", 0, "wrote 2s of video");
    assert_eq!(pictures(&part), [0, 1]);
    let nothing = run(dev, "video clip door --from -2h --for 2m", b"", 3, listed["newest"].as_str().unwrap());
    assert!(nothing.stdout.is_empty());

    run(dev, "video put door --retention 7d", &[header(40), frames(&[7])].concat(), 0, "a different retention");
    for clock in ["server", "producer"] {
        let first = run(dev, &format!("video clip door --from -1h --clock {clock}"), b"", 4, "ends early");
        assert_eq!(pictures(&first), [0, 1, 2, 100, 101]);
        let option = text(&first.stderr).rsplit('`').nth(1).unwrap();
        assert_eq!(pictures(&run(dev, &format!("video clip door {option}"), b"", 0, "wrote")), [7]);
    }
}

#[test]
fn a_mistake_gets_its_remedy_and_leaves_no_stream() {
    let dev = &Dev::start(1, &[]);
    run(dev, "video put door", b"", 2, "is empty");
    run(dev, "video put door", b"\0\0\0 ftypisom", 2, "-f matroska");
    run(dev, "video put door", &header(31), 2, "no frame");
    assert_eq!(dev.ok(&["stream", "ls"]), "");
    dev.ok(&["stream", "create", "orders"]);
    dev.ok(&["stream", "create", "door", "--video"]);
    for (line, code, told) in [
        ("video put orders", 4, "not a video stream"),
        ("video clip gate --from -1h", 3, "thalweg video ls"),
        ("video clip door --from -1h", 3, "has no video"),
        ("video clip door --from -1h --regular", 2, "name a file"),
        ("video clip door --from -1h -o door.mkv", 2, "always MP4"),
        ("put door hello", 4, "thalweg video put"),
        ("tail door --no-follow", 4, "thalweg video clip"),
        ("stream split door 0", 2, "one shard"),
    ] {
        run(dev, line, b"", code, told);
    }
}

#[test]
fn frames_are_written_when_the_input_stalls_and_after_a_signal() {
    let dev = &Dev::start(1, &[]);
    let clip = || pictures(&dev.run(&["video", "clip", "door", "--from", "oldest", "--timeout", "120s"]));
    let mut put = start(dev, "video put door", &recording(&[0, 1]));
    let began = Instant::now();
    while clip() != [0, 1] {
        assert!(began.elapsed() < Duration::from_secs(120));
    }
    kill_process(Pid::from_child(&put), Signal::INT).unwrap();
    put.stdin.take().unwrap().write_all(&frames(&[2])).unwrap();
    let ended = put.wait_with_output().unwrap();
    assert!(ended.status.success() && text(&ended.stderr).contains("no size limit"), "{ended:?}");
    assert_eq!(clip(), [0, 1, 2]);
}

#[test]
fn an_applied_video_stream_is_exported_and_goes_on_after_a_restore_under_another_name() {
    let dev = &Dev::start(1, &[]);
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("thalweg.yaml");
    for settings in ["device_name: old", "device_name: porch, asked_retention_hours: 0"] {
        std::fs::write(&file, format!("streams: {{door: {{video: true, {settings}}}}}")).unwrap();
        dev.ok(&["apply", "-f", file.to_str().unwrap(), "--yes"]);
    }
    let exported = dev.ok(&["export"]);
    assert!(
        ["video: true", "device_name: porch", "asked_retention_hours: 0"].iter().all(|line| exported.contains(line)),
        "{exported}"
    );

    run(dev, "video put door", &recording(&[0, 1]), 0, "recording H.264");
    let backups = tempfile::tempdir().unwrap();
    let place = backups.path().to_str().unwrap();
    dev.ok(&["backup", "create", place]);
    dev.ok(&["backup", "restore", place, "--stream", "door", "--as", "copy", "--retention", "7d"]);
    let video = objects(dev, &["stream", "describe", "copy"])[0]["video"].clone();
    assert!(
        video["device_name"] == "porch" && video["version"] == 3 && video["asked_retention_hours"].is_null(),
        "{video}"
    );
    run(dev, "video put copy", &recording(&[2]), 0, "recording H.264");
    assert_eq!(pictures(&run(dev, "video clip copy --from oldest", b"", 0, "wrote 3s")), [0, 1, 2]);
}

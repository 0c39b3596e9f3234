"""The conversation of PutMedia, and uploads that overlap."""

from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from random import Random
from unittest.mock import patch

import pytest

from account import START, Stream
from cluster import KEY
from films import SECONDS, film, header, output
from matroska import AWS, block, cluster, coded_frames, open_cluster, tag
from put_media import RefusedError, Upload, signed


def test_each_acknowledgement_arrives_while_the_body_is_open(stream):
    with stream.upload({"Expect": "100-continue"}) as upload:
        upload.send(header() + open_cluster(2_000) + block(b"one"))
        assert upload.until("BUFFERING")["FragmentTimecode"] == 2_000
        assert stream.numbers() == []
        upload.send(block(b"two", 40) + tag(f"{AWS}END_OF_FRAGMENT", ""))
        assert upload.until("RECEIVED")["FragmentTimecode"] == 2_000
        persisted = upload.until("PERSISTED")
        assert persisted["FragmentTimecode"] == 2_000
        assert coded_frames(stream.media([persisted["FragmentNumber"]])) == [b"one", b"two"]


def test_an_upload_by_arn_with_absolute_timecodes_needs_no_start(stream):
    headers = {"x-amzn-stream-arn": stream.describe()["StreamARN"], "x-amzn-fragment-timecode-type": "ABSOLUTE"}
    with Upload(stream.address, headers, KEY) as upload:
        upload.persist(header() + cluster(START * 1_000 + 500, block(b"frame")))
    assert [fragment["ProducerTimestamp"].timestamp() for fragment in stream.listed()] == [START + 0.5]


def test_the_headers_of_the_c_producer_are_accepted_over_http_2(stream):
    url = f"http://{stream.address}/putMedia"
    headers = {"x-amzn-stream-name": stream.name, "x-amzn-fragment-timecode-type": "ABSOLUTE"}
    with patch("botocore.auth.SIGNED_HEADERS_BLACKLIST", []):
        headers = signed(url, headers | {"connection": "keep-alive", "transfer-encoding": "chunked"}, KEY)
    assert "connection;host;transfer-encoding" in headers["Authorization"]
    curl = ["curl", "-sS", "--noproxy", "*", "--http2-prior-knowledge", "-X", "POST", "-T", "-", url]
    answer = output(curl + [f"-H{name}: {value}" for name, value in headers.items()], film("plain"))
    assert answer.count(b"PERSISTED") == SECONDS, answer


def test_a_producer_that_wants_no_acknowledgements_is_stored(stream):
    stream.put_media(film("plain"), {"x-amzn-fragment-acknowledgment-required": "0"})
    assert len(stream.numbers()) == SECONDS


def test_long_fragments_falling_times_and_a_second_header_are_accepted(stream):
    data = header() + cluster(9_000, block(b"a"), block(b"b", 30_000)) + cluster(0, block(b"c"))
    numbers = stream.put_media(data + header() + cluster(0, block(b"d")))
    assert coded_frames(stream.media(numbers)) == [b"a", b"b", b"c", b"d"]


def test_the_tags_of_a_producer_are_kept_unless_they_have_the_names_of_aws(stream):
    tags = tag("ROOM", "Küche") + tag(f"{AWS}ERROR_ID", "5000")
    stream.put_media(header() + tags + cluster(0, block(b"a")) + cluster(40, block(b"b")))
    first, second = islice(stream.follow(), 2)
    assert first.tags["ROOM"] == "Küche"
    assert f"{AWS}ERROR_ID" not in first.tags
    assert "ROOM" not in second.tags


@pytest.mark.parametrize("name", ["x-amzn-fragment-timecode-type", "x-amzn-producer-start-timestamp"])
def test_a_wrong_header_is_refused_by_name(stream, name):
    with pytest.raises(RefusedError, match=f"400 InvalidArgumentException.*{name}"):
        stream.upload({name: "soon"})


def test_no_upload_goes_into_a_missing_stream_or_one_of_records(node):
    for name in ("missing", "ready"):
        with pytest.raises(RefusedError, match="404 ResourceNotFoundException"):
            Stream(node, name).upload()
    assert node.records("ready") == []


def test_listing_and_reading_agree_among_overlapping_uploads_torn_fragments_and_foreign_records(stream):
    [first] = stream.put_media(header() + cluster(0, block(b"first")))
    start = {"StreamName": stream.name, "ShardId": "shardId-000000000000", "ShardIteratorType": "TRIM_HORIZON"}
    iterator = stream.kinesis.get_shard_iterator(**start)["ShardIterator"]
    begin, part, _ = (record["Data"] for record in stream.kinesis.get_records(ShardIterator=iterator)["Records"])

    def write(seed):
        random = Random(seed)
        frames = [random.randbytes(random.choice([10, 5_000, 1_200_000])) for _ in range(8)]
        clusters = b"".join(cluster(nth * 1_000, block(frame)) for nth, frame in enumerate(frames))
        numbers = stream.put_media(header() + clusters)
        assert numbers == sorted(numbers, key=int)
        return dict(zip(numbers, frames, strict=True))

    with ThreadPoolExecutor(3) as pool:
        writers = pool.map(write, range(3))
        for data in [begin, part, b"foreign", begin] * 5:
            stream.kinesis.put_record(StreamName=stream.name, PartitionKey="other", Data=data)
    written = {first: b"first"} | {number: frame for writer in writers for number, frame in writer.items()}
    numbers = sorted(written, key=int)
    assert stream.numbers() == stream.numbers(page=4) == numbers
    for fragment, number in zip(islice(stream.follow(), len(numbers)), numbers, strict=True):
        assert (fragment.number, fragment.frames) == (number, [written[number]])
    assert [stream.followed(1, "FRAGMENT_NUMBER", AfterFragmentNumber=one)[0] for one in numbers[:-1]] == numbers[1:]

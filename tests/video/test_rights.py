"""Signatures, the rights of access keys, and what the token of a playlist opens."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from urllib.error import HTTPError
from urllib.parse import parse_qsl, urlencode
from urllib.request import Request

import pytest
from botocore.exceptions import ResponseStreamingError

from account import START, Stream, between, fetch, links, refusal, status_of
from cluster import KEY, eventually
from films import SECONDS, film, header, seconds
from put_media import RefusedError, Upload, errors_in, numbers_in, signed

UNSIGNED = {
    "c-producer": {},
    "java-producer": {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"},
    "java-sdk": {"x-amz-content-sha256": "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"},
}
OTHER_SERVICES = {
    "kinesis": {"X-Amz-Target": "Kinesis_20131202.ListStreams", "Content-Type": "application/x-amz-json-1.1"},
    "firehose": {"X-Amz-Target": "Firehose_20150804.ListDeliveryStreams", "Content-Type": "application/x-amz-json-1.1"},
    "dynamodb": {"X-Amz-Target": "DynamoDB_20120810.ListTables", "Content-Type": "application/x-amz-json-1.0"},
}
OTHER_PATHS = """/createStream /describeStream /listStreams /updateStream /updateDataRetention /deleteStream /tagStream
    /untagStream /listTagsForStream /getDataEndpoint /getMedia /getMediaForFragmentList /listFragments /getClip
    /getHLSStreamingSessionURL"""


def post(stream, path, headers, body, service="kinesisvideo"):
    url = f"http://{stream.address}{path}"
    return Request(url, body, signed(url, {"Content-Type": "application/json"} | headers, KEY, service))


def hashed(body):
    return {"x-amz-content-sha256": sha256(body).hexdigest()}


def not_refused(requests):
    """Those that get no error about their signature. A node delays that error, so they wait side by side."""

    def outcome(request):
        try:
            return fetch(request).decode()
        except HTTPError as error:
            return f"{error.headers['x-amzn-errortype']} {error.read().decode()}"

    with ThreadPoolExecutor(len(requests)) as pool:
        outcomes = zip(requests, pool.map(outcome, requests), strict=True)
    return [(request.full_url, text) for request, text in outcomes if "InvalidSignatureException" not in text]


@pytest.mark.parametrize("signer", UNSIGNED)
def test_only_put_media_takes_an_unsigned_body(stream, signer):
    unsigned = UNSIGNED[signer]
    assert len(stream.put_media(film("plain"), unsigned)) == SECONDS
    body = json.dumps({"StreamName": stream.name}).encode()
    requests = [post(stream, "/2015-03-31/event-source-mappings/", unsigned, b"{}", "lambda")]
    for path in OTHER_PATHS.split():
        assert status_of(post(stream, path, hashed(body), body)) in (200, 400), path
        requests.append(post(stream, path, unsigned, body))
    for service, headers in OTHER_SERVICES.items():
        assert status_of(post(stream, "/", headers | hashed(b"{}"), b"{}", service)) == 200
        requests += [
            post(stream, path, headers | unsigned, b"{}", service) for path in ("/", "/putMedia", "/putMedia/x")
        ]
    assert not_refused(requests) == []


@pytest.mark.parametrize("signer", UNSIGNED)
def test_put_media_needs_a_valid_signature(node, stream, signer):
    headers = {"x-amzn-stream-name": stream.name, "x-amzn-fragment-timecode-type": "ABSOLUTE"}
    known, secret = node.new_key(stream.name, "PutRecords")
    for key in (None, (known, "another secret"), ("AKIAUNKNOWN000000000", secret)):
        with pytest.raises(RefusedError, match=r"^40[13] "):
            Upload(stream.address, headers | UNSIGNED[signer], key)


def test_put_media_verifies_a_body_that_is_signed(stream):
    headers = {"x-amzn-stream-name": stream.name, "x-amzn-fragment-timecode-type": "ABSOLUTE"} | hashed(film("plain"))
    assert status_of(post(stream, "/putMedia", headers, film("h265"))) in (401, 403)
    assert stream.numbers() == []
    assert fetch(post(stream, "/putMedia", headers, film("plain"))).count(b"PERSISTED") == SECONDS


def test_a_camera_only_writes_and_a_viewer_only_reads(node, stream):
    camera = replace(stream, key=node.new_key(stream.name, "PutRecords"))
    viewer = replace(stream, key=node.new_key(stream.name, "GetRecords"))
    stranger = replace(stream, key=node.new_key("other-*", "*"))
    numbers = camera.put_media(film("plain"))
    for denied in (viewer, stranger):
        with pytest.raises(RefusedError, match="401 NotAuthorizedException"):
            denied.upload()
    reads = [Stream.listed, Stream.clip, lambda one: links(one.hls())]
    for read in [*reads, lambda one: one.followed(1), lambda one: one.media(numbers)]:
        assert read(viewer)
        for denied in (camera, stranger):
            with refusal("NotAuthorized"):
                read(denied)

    arn = stream.describe()["StreamARN"]
    version = {"CurrentVersion": stream.describe()["Version"]}
    changes = {
        "update_stream": version | {"DeviceName": "mine"},
        "update_data_retention": version | {"Operation": "DECREASE_DATA_RETENTION", "DataRetentionChangeInHours": 1},
        "tag_stream": {"Tags": {"a": "b"}},
        "untag_stream": {"TagKeyList": ["a"]},
        "delete_stream": {},
    }
    for denied in (camera, viewer, stranger):
        with refusal("NotAuthorized"):
            denied.create()
        for method, arguments in changes.items():
            with refusal("NotAuthorized"):
                getattr(denied.control, method)(StreamARN=arn, **arguments)
    assert stranger.control.list_streams()["StreamInfoList"] == []


def test_a_token_reads_only_its_stream_and_range(node, stream):
    other = Stream(node).create()
    for one in (stream, other):
        one.put_media(film("plain"))

    def last_segment(master):
        path, query = links(*links(master))[-1].split("?")
        return path, dict(parse_qsl(query))

    master = stream.hls(selector=between(START, START + 1))
    path, own = last_segment(master)
    assert status_of(f"{path}?{urlencode(own)}") == 200
    [(name, token)] = parse_qsl(master.split("?")[1])
    for _, foreign in map(last_segment, (stream.hls(), other.hls())):
        assert status_of(f"{path}?{urlencode(foreign | {name: token})}") in (400, 401, 403)
    for name, text in own.items():
        for at in range(0, len(text) - 1, 5):
            changed = text[:at] + ("1" if text[at] == "0" else "0") + text[at + 1 :]
            assert status_of(f"{path}?{urlencode(own | {name: changed})}") in (400, 401, 403)
    assert token not in (node.folder / "log").read_text()


def test_deleting_a_key_ends_its_playback_and_uploads(node, stream):
    guest = replace(stream, key=node.new_key(stream.name, "*"))
    with guest.upload() as upload:
        number = upload.persist(header() + seconds(0, 1))
        media = guest.follow()
        assert next(media).number == number
        master = guest.hls()
        urls = [master, *links(master), *links(*links(master))]
        node.run("admin", "access-key", "delete", guest.key[0])
        eventually(lambda: status_of(master) != 200)
        upload.send(seconds(1, 6))
        acks = upload.all_acks()
    assert {status_of(url) for url in urls} <= {401, 403}
    assert errors_in(acks)
    assert numbers_in(acks) == stream.numbers() == [number]
    stream.put_media(film("plain"))
    with suppress(ResponseStreamingError):
        for fragment in media:
            assert not fragment.frames

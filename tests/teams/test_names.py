"""No method of any API shows team A the name of a stream of team B, or whether such a stream exists."""

import re
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count

import pytest

from methods import APIS, filled
from put_media import RefusedError, Upload
from resources import PLAUSIBLE, add_jobs, by_arn, by_id, by_job, by_name
from teams import Node

STREAMS_OF_B = re.compile(rb"team-b-(?:records|camera|hose)")
# The IDs of requests and of Kafka's group members.
RANDOM_ID = re.compile(rb"[0-9a-f-]{32,36}")

# Kafka's epochs count the seconds since the start of 2026.
EPOCHS_SINCE = 1_767_225_600


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with closing(Node(tmp_path_factory.mktemp("names"))) as node:
        node.team_a = node.add_team("team-a")
        node.team_b = node.add_team("team-b")
        node.team_b.aws("kinesis").put_record(StreamName=node.team_b.stream, PartitionKey="k", Data=b"data")
        node.jobs_of_b = add_jobs(node, node.team_b, "job")
        yield node


def requests(node, api, variants):
    """Every method with each variant of the names, unless that leads to a request that it already has."""
    for method in APIS[api].all(node):
        distinct = {repr(filled(method.fields, PLAUSIBLE | names)): names for names in variants}
        yield from ((method, names) for names in distinct.values())


def responses(team, requests):
    """Sends several at once, because a node waits for a newer catalog before it reports that something is missing."""

    def response_to(method, names):
        return method.send(team.address, team.key, method.prepare(filled(method.fields, PLAUSIBLE | names)))

    # A heartbeat adds a member to its group, which would change other responses while they are being requested.
    joins = {nth: response_to(*it) for nth, it in enumerate(requests) if "ConsumerGroupHeartbeat" in it[0].name}
    with ThreadPoolExecutor(24) as threads:
        return list(threads.map(lambda nth, it: joins.get(nth) or response_to(*it), count(), requests))


def normalized(response):
    """The metadata of a gRPC error is in random order."""
    now = int(time.time()) - EPOCHS_SINCE
    for epoch in range(now - 600, now + 60):
        response = response.replace(epoch.to_bytes(4, "big"), b"")
    return sorted(RANDOM_ID.sub(b"", response))


@pytest.mark.parametrize("api", APIS)
def test_a_refusal_does_not_tell_an_existing_stream_from_a_missing_one(node, api):
    streams = ["team-b-records", "team-b-camera", "team-b-hose"]
    variants = [by_job(job) | by(stream) for stream in streams for job in ("job", stream) for by in (by_name, by_arn)]
    existing = [
        (it, names) for it, names in requests(node, api, variants) if "team-b" in repr(filled(it.fields, names))
    ]
    missing = [
        (it, {field: name.replace("team-b", "team-c") for field, name in names.items()}) for it, names in existing
    ]
    both = zip(existing, responses(node.team_a, existing), responses(node.team_a, missing), strict=True)
    faults = [
        f"{method.name} {filled(method.fields, names)}: {one} or {other}"
        for (method, names), one, other in both
        if normalized(one.replace(b"team-b", b"team-c")) != normalized(other)
    ]
    assert len(existing) > 50
    assert not faults, "\n".join(faults)


@pytest.mark.parametrize("header", ["x-amzn-stream-name", "x-amzn-stream-arn"])
def test_put_media_does_not_tell_an_existing_stream_from_a_missing_one(node, header):
    arn = node.team_b.aws("kinesisvideo").describe_stream(StreamName="team-b-camera")["StreamInfo"]["StreamARN"]

    def refusal(team):
        stream = (arn if header.endswith("arn") else "team-b-camera").replace("team-b", team)
        with pytest.raises(RefusedError) as refused:
            Upload(node.team_a.address, {header: stream, "x-amzn-fragment-timecode-type": "ABSOLUTE"}, node.team_a.key)
        return str(refused.value).replace(team, "")

    assert refusal("team-b") == refusal("team-c")


@pytest.mark.parametrize("api", APIS)
def test_no_response_names_a_stream_of_another_team(node, api):
    """None of these requests contains the name of a stream of B."""
    jobs = by_job("job") | node.jobs_of_b
    tags = [{"ResourceARN": jobs["QueueARN"]}, {"ResourceARN": jobs["ChannelARN"]}]
    ids = [by_id(stream_id) for stream_id in range(node.team_b.stream_id, node.team_b.stream_id + 3)]
    own = [by_name(node.team_a.stream), by_arn(node.team_a.stream)]
    variants = [{}, jobs, *tags, *ids, *(jobs | it for it in [*ids, *own]), own[0] | ids[0]]
    # A's own stream must outlast the test.
    sent = [
        (method, names)
        for method, names in requests(node, api, variants)
        if not (re.search("DeleteStream|DeleteTopics", method.name) and "team-a" in repr(names))
    ]
    received = responses(node.team_a, sent)
    faults = [
        f"{method.name} {filled(method.fields, names)}: {response}"
        for (method, names), response in zip(sent, received, strict=True)
        if STREAMS_OF_B.search(response)
    ]
    assert b"team-a-records" in b"".join(received)
    assert not faults, "\n".join(faults)

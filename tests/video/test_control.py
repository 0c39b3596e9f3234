"""The control operations with boto3."""

import time

import pytest
from botocore.exceptions import ClientError

from account import Stream, refusal
from cluster import eventually


def test_a_stream_is_described_as_it_was_created(node):
    settings = {"DeviceName": "door", "MediaType": "video/h264,audio/aac", "DataRetentionInHours": 48}
    began = time.time()
    stream = Stream(node).create(**settings)
    described = stream.describe()
    assert described.items() >= settings.items()
    created = described["CreationTime"].timestamp()
    assert began - 1 <= created <= time.time()
    arn = f"arn:aws:kinesisvideo:us-east-1:000000000000:stream/{stream.name}/{round(created * 1_000)}"
    assert described["StreamARN"] == arn
    assert stream.control.describe_stream(StreamARN=arn)["StreamInfo"] == described
    endpoint = stream.control.get_data_endpoint(StreamARN=arn, APIName="PUT_MEDIA")["DataEndpoint"]
    assert endpoint == f"http://{stream.address}"


def test_video_streams_share_the_names_of_all_streams_and_are_listed_apart(node, stream):
    for taken in (stream, Stream(node, "ready")):
        with refusal("ResourceInUse"):
            taken.create()
    names = [Stream(node, f"listed-{nth}").create().name for nth in range(3)]
    condition = {"ComparisonOperator": "BEGINS_WITH", "ComparisonValue": "listed-"}
    pages = stream.control.get_paginator("list_streams").paginate(StreamNameCondition=condition, MaxResults=2)
    assert [[one["StreamName"] for one in page["StreamInfoList"]] for page in pages] == [names[:2], names[2:]]
    listed = [one["StreamName"] for one in stream.control.list_streams()["StreamInfoList"]]
    assert "ready" not in listed
    assert [one["stream"] for one in node.run("video", "ls")] == listed


def test_a_change_needs_the_current_version(node):
    stream = Stream(node).create(DeviceName="door", MediaType="video/h264")
    before = stream.describe()
    version = {"StreamARN": before["StreamARN"], "CurrentVersion": before["Version"]}
    stream.control.update_stream(**version, DeviceName="gate")
    with refusal("VersionMismatch"):
        stream.control.update_stream(**version, DeviceName="yard")
    with refusal("VersionMismatch"):
        stream.control.update_data_retention(
            **version, Operation="INCREASE_DATA_RETENTION", DataRetentionChangeInHours=1
        )
    with refusal("VersionMismatch"):
        stream.control.delete_stream(**version)
    assert stream.describe() | {"Version": before["Version"]} == before | {"DeviceName": "gate"}


def test_a_retention_below_a_day_is_reported_as_asked_and_kept_as_a_day(node):
    stream = Stream(node).create(DataRetentionInHours=0)

    def change(direction, hours):
        version = {"StreamName": stream.name, "CurrentVersion": stream.describe()["Version"]}
        operation = {"Operation": f"{direction}_DATA_RETENTION", "DataRetentionChangeInHours": hours}
        stream.control.update_data_retention(**version, **operation)
        kept = stream.kinesis.describe_stream_summary(StreamName=stream.name)["StreamDescriptionSummary"]
        return stream.describe()["DataRetentionInHours"], kept["RetentionPeriodHours"]

    assert stream.describe()["DataRetentionInHours"] == 0
    assert change("INCREASE", 50) == (50, 50)
    assert change("DECREASE", 48) == (2, 24)
    for direction, hours in [("DECREASE", 3), ("INCREASE", 8_759)]:
        with refusal("InvalidArgument"):
            change(direction, hours)
    node.run("stream", "change", stream.name, "--retention", "3d")
    assert stream.describe()["DataRetentionInHours"] == 72


def test_tags_are_added_replaced_and_removed(node):
    stream = Stream(node).create(Tags={"site": "mill", "team": "river"})
    stream.control.tag_stream(StreamName=stream.name, Tags={"site": "weir", "floor": "2"})
    stream.control.untag_stream(StreamName=stream.name, TagKeyList=["team"])
    assert stream.tags() == {"site": "weir", "floor": "2"}


def test_the_arn_of_a_deleted_stream_does_not_name_its_successor(stream):
    arn = stream.describe()["StreamARN"]
    stream.control.delete_stream(StreamARN=arn)
    eventually(lambda: stream.cluster.attempt("stream", "describe", stream.name).returncode == 3)
    for call in (stream.describe, stream.tags, stream.listed, stream.clip, stream.hls, lambda: stream.followed(1)):
        with refusal("ResourceNotFound") as refused:
            call()
        assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 404
    stream.create()
    with refusal("ResourceNotFound"):
        stream.control.delete_stream(StreamARN=arn)


@pytest.mark.parametrize(("name", "hours"), [("a b", 24), ("n" * 129, 24), ("long", 8_761), ("negative", -1)])
def test_a_wrong_name_or_retention_is_refused(node, name, hours):
    with refusal("InvalidArgument"):
        Stream(node, name).create(DataRetentionInHours=hours)


def test_every_other_operation_is_refused_by_name(stream):
    served = {"ListStreams", "UpdateDataRetention", "GetDataEndpoint"}
    served |= {f"{verb}Stream" for verb in ("Create", "Describe", "Update", "Delete", "Tag", "Untag", "ListTagsFor")}
    served |= {"ListFragments", "GetMediaForFragmentList", "GetClip", "GetHLSStreamingSessionURL"}
    for api in (stream.control, stream.archive):
        for method, operation in api.meta.method_to_api_mapping.items():
            if operation not in served:
                with pytest.raises(ClientError) as refused:
                    getattr(api, method)()
                assert operation.lower() in refused.value.response["Error"]["Message"].lower()
                assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] < 500

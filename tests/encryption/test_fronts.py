"""What the AWS APIs report about encryption, with and without keys."""

import pytest

from aws_calls import OWNED_KEY, active, aws_error, create_firehose, get_records, subscribed_records
from cluster import eventually
from keyed import key_line
from webhook import Webhook

KEY_ARN = "arn:aws:kms:us-east-1:000000000000:key/payments"


def connected(cluster, moto):
    moto.client("s3").create_bucket(Bucket="lake")
    moto.connect(cluster, "aws")
    return cluster


@pytest.fixture(scope="module")
def cluster(start_shared_cluster, moto):
    started = connected(start_shared_cluster(keys=[key_line("payments")]), moto)
    started.run("admin", "encryption", "enable")
    return started


def put_types(kinesis, stream):
    """Writes two records, and returns the encryption types of PutRecord and PutRecords."""
    record = {"Data": b"x", "PartitionKey": "k"}
    results = kinesis.put_record(StreamName=stream, **record), kinesis.put_records(StreamName=stream, Records=[record])
    return types(results)


def types(records):
    return [record.get("EncryptionType") for record in records]


def encryption(cluster, stream):
    described = cluster.report("stream", "describe", stream)["encryption"]
    return described["state"], described["key"]


def firehose_reports(firehose, name):
    """The encryption status, and what PutRecord and PutRecordBatch report."""
    described = firehose.describe_delivery_stream(DeliveryStreamName=name)["DeliveryStreamDescription"]
    return (
        described["DeliveryStreamEncryptionConfiguration"]["Status"],
        firehose.put_record(DeliveryStreamName=name, Record={"Data": b"x"})["Encrypted"],
        firehose.put_record_batch(DeliveryStreamName=name, Records=[{"Data": b"x"}] * 8)["Encrypted"],
    )


def notices(cluster):
    return str(cluster.report("status")["notices"])


def test_marks_are_echoed_until_encryption_is_enabled_and_then_take_effect(start_cluster, moto):
    cluster = connected(start_cluster(keys=[key_line()]), moto)
    kinesis, video = cluster.aws("kinesis"), cluster.aws("kinesisvideo")
    kinesis.create_stream(StreamName="orders", ShardCount=1)
    active(kinesis, "orders")
    kinesis.start_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    video.create_stream(StreamName="door", KmsKeyId="alias/door")
    firehose = create_firehose(cluster, "clicks", **OWNED_KEY)
    assert active(kinesis, "orders") == ("KMS", "alias/aws/kinesis")
    assert put_types(kinesis, "orders") == types(get_records(kinesis, "orders")) == ["KMS"] * 2
    assert firehose_reports(firehose, "clicks") == ("ENABLED", True, True)
    assert active(kinesis, "firehose.clicks") == ("NONE", None)
    assert "`clicks` is marked, not encrypted" in notices(cluster)

    cluster.run("admin", "encryption", "enable")
    for stream in "orders", "door", "firehose.clicks":
        assert encryption(cluster, stream) == ("encrypted", "default")
    assert put_types(kinesis, "orders") == ["KMS"] * 2
    assert types(get_records(kinesis, "orders")) == [None, None, "KMS", "KMS"]
    assert firehose_reports(firehose, "clicks") == ("ENABLED", True, True)
    assert "marked, not encrypted" not in notices(cluster)

    cluster.run("admin", "encryption", "enable", "--all")
    kinesis.stop_stream_encryption(StreamName="orders", EncryptionType="KMS", KeyId="alias/aws/kinesis")
    firehose.stop_delivery_stream_encryption(DeliveryStreamName="clicks")
    video.create_stream(StreamName="yard")
    assert active(kinesis, "orders") == active(kinesis, "ready") == ("KMS", "default")
    assert put_types(kinesis, "orders") == ["KMS"] * 2
    assert firehose_reports(firehose, "clicks") == ("ENABLED", True, True)
    assert video.describe_stream(StreamName="yard")["StreamInfo"]["KmsKeyId"] == "default"


def test_each_record_reports_how_it_is_stored(cluster):
    kinesis = cluster.aws("kinesis")
    key = {"StreamName": "mixed", "EncryptionType": "KMS", "KeyId": "alias/payments"}
    cluster.run("stream", "create", "mixed", "--shards", "1")
    written = put_types(kinesis, "mixed")
    kinesis.start_stream_encryption(**key)
    assert active(kinesis, "mixed") == ("KMS", "alias/payments")
    written += put_types(kinesis, "mixed")
    kinesis.stop_stream_encryption(**key)
    assert active(kinesis, "mixed") == ("NONE", None)
    written += put_types(kinesis, "mixed")
    assert written == [None, None, "KMS", "KMS", None, None]
    assert types(get_records(kinesis, "mixed")) == types(subscribed_records(kinesis, "mixed")) == written


def test_an_unknown_key_is_refused_if_there_is_no_default_key(cluster):
    kinesis = cluster.aws("kinesis")
    with aws_error("KMSNotFoundException", "typo"):
        kinesis.start_stream_encryption(StreamName="ready", EncryptionType="KMS", KeyId="typo")
    assert active(kinesis, "ready") == ("NONE", None)
    with aws_error("KMSNotFoundException", "typo"):
        cluster.aws("kinesisvideo").create_stream(StreamName="refused", KmsKeyId="typo")
    with aws_error("InvalidKMSResourceException", "default"):
        create_firehose(cluster, "refused", **OWNED_KEY)


def test_firehose_starts_and_stops_encrypting_its_stream(cluster):
    key = {"DeliveryStreamEncryptionConfigurationInput": {"KeyType": "CUSTOMER_MANAGED_CMK", "KeyARN": KEY_ARN}}
    firehose = create_firehose(cluster, "views", **key)
    eventually(lambda: firehose_reports(firehose, "views") == ("ENABLED", True, True))
    assert encryption(cluster, "firehose.views") == ("encrypted", "payments")
    firehose.stop_delivery_stream_encryption(DeliveryStreamName="views")
    eventually(lambda: firehose_reports(firehose, "views") == ("DISABLED", False, False))
    firehose.start_delivery_stream_encryption(DeliveryStreamName="views", **key)
    eventually(lambda: firehose_reports(firehose, "views") == ("ENABLED", True, True))


def test_settings_that_never_encrypt_get_a_notice(cluster):
    create_firehose(cluster, "lake", {"EncryptionConfiguration": {"KMSEncryptionConfig": {"AWSKMSKeyARN": KEY_ARN}}})
    cluster.aws("dynamodb").create_table(
        TableName="leases",
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        BillingMode="PAY_PER_REQUEST",
        SSESpecification={"Enabled": True},
    )
    assert "the output of delivery `lake` is marked, not encrypted" in notices(cluster)
    eventually(lambda: "lease table `leases` is marked, not encrypted" in notices(cluster))


def test_a_new_dead_letter_stream_inherits_the_key_and_a_plain_one_gets_a_notice(cluster, moto):
    cluster.run("stream", "create", "source", "--encryption-key", "payments")
    options = ["--stream", "source", "--url", moto.url, "--dead-letters"]
    cluster.run("trigger", "create", "inherits", *options, "letters")
    assert encryption(cluster, "letters") == ("encrypted", "payments")
    assert "dead letters in `ready` are not" in cluster.attempt("trigger", "create", "leaks", *options, "ready").stderr
    assert "trigger `leaks` writes dead letters" in notices(cluster)
    assert "inherits" not in notices(cluster)


def test_an_error_that_quotes_a_record_is_shown_but_neither_stored_nor_logged(cluster):
    cluster.run("stream", "create", "quoted", "--encryption-key", "payments")
    cluster.put("quoted", [("k", "card-4111")])
    with Webhook() as webhook:
        webhook.refused.add("card-4111")
        cluster.run("trigger", "create", "quotes", "--stream", "quoted", "--from", "oldest", "--url", webhook.url)
        eventually(lambda: "card-4111" in str(cluster.report("trigger", "describe", "quotes")["health"]))
        webhook.refused.clear()
        eventually(lambda: "not stored" in str(cluster.report("trigger", "describe", "quotes")["health"]["last_error"]))
    assert "card-4111" not in cluster.log()

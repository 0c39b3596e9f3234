"""The metrics of a node, and the alerts and the dashboard that use them."""

import json
import os
import re
import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import boto3
import pytest
import yaml
from botocore.exceptions import ClientError

from chart import CHART, ROOT, files, manifests, of_kind
from records import connect
from statefulset import Pod, StatefulSet, wait_until

PAGE = ROOT / "docs" / "reference" / "metrics.md"
OPERATIONS = ROOT / "docs" / "operations.md"
TABLE = "| metric | type | labels | meaning |\n|---|---|---|---|\n"
# A day of retention left for the consumer, and counters that stand still.
HEALTHY = {
    "thalweg_ownership_disputed": "0x90",
    "thalweg_ready": "1x90",
    "thalweg_peers_expected": "2x90",
    "thalweg_shards_without_leader": "0x90",
    "thalweg_shards_under_replicated": "0x90",
    "thalweg_disk_full_in_seconds": "40000000x90",
    "thalweg_disk_takes_writes": "1x90",
    "thalweg_store_takes_writes": "1x90",
    "thalweg_store_damaged": "0x90",
    "thalweg_corrupt_entries_total": "3x90",
    "thalweg_groups_damaged": "0x90",
    "thalweg_agreement_disputed_shards": "0x90",
    "thalweg_agreement_catalog_disputed": "0x90",
    "thalweg_agreement_hiding_replicas": "0x90",
    "thalweg_agreement_failing_repairs": "0x90",
    "thalweg_agreement_unacknowledged_gaps": "0x90",
    "thalweg_kinesis_consumer_expires_in_milliseconds": "86400000x90",
    "thalweg_consumer_group_loses_records_in_seconds": "86400x90",
    "thalweg_consumer_group_lag_seconds": "1x90",
    "thalweg_consumer_group_members": "2x90",
    "thalweg_delivery_failures_total": "3x90",
    'thalweg_reader_state kind="trigger",state="active"': "1x90",
    # Lag alone is no trouble: a job may be told to gather its records.
    'thalweg_reader_lag_seconds kind="trigger"': "700x90",
    "thalweg_queue_dead_letters": "0x90",
    "thalweg_queue_full_shards": "0x90",
    "thalweg_stream_full": "0x90",
    "thalweg_backup_age_seconds": "35x90",
    "thalweg_backup_interval_seconds": "30x90",
    "thalweg_standby_behind_seconds": "45x90",
    "thalweg_memory_limit_bytes": "1000x90",
    "thalweg_memory_replicated_bytes": "200x90",
    "thalweg_connections_refused_total": "7x90",
    "thalweg_video_upload_errors_total": "4x90",
    "thalweg_peer_refusals_total": "2x90",
    "thalweg_clock_offset_seconds": "-0.2x90",
    # Prometheus evaluates tests as of 1970.
    "thalweg_certificate_expiry_timestamp_seconds": "7776000x90",
    "thalweg_kinesis_requests_total": "0+600x90",
    "thalweg_kinesis_errors_total": "0+1x90",
    'thalweg_kafka_errors_total reason="REBALANCE_IN_PROGRESS"': "0+600x90",
    'thalweg_kafka_errors_total reason="NOT_LEADER_OR_FOLLOWER"': "0 50x90",
    # A consumer of Kafka that commits and is no member.
    'thalweg_consumer_group_members stream="logs",group="flink"': "0x90",
    'thalweg_consumer_group_lag_seconds stream="logs",group="flink"': "4x90",
    'thalweg_reader_last_success_timestamp_seconds kind="group",stream="logs",reader="flink"': "0+60x90",
    "thalweg_appends_total": "0+600x90",
    "thalweg_read_pages_total": "0+600x90",
    "thalweg_errors_total": "0+1x90",
    "thalweg_quota_throttled_seconds_total": "0+3x90",
    'thalweg_quota_used resource="stored_bytes"': "80x90",
    'thalweg_quota_limit resource="stored_bytes"': "100x90",
    # A team may have as many streams as it is allowed.
    'thalweg_quota_used resource="streams"': "200x90",
    'thalweg_quota_limit resource="streams"': "200x90",
    "thalweg_access_key_expiry_seconds": "700000x90",
    "thalweg_oidc_issuer_up": "1x90",
    "thalweg_video_stopped": "0x90",
    'thalweg_encryption_problems reason="key_missing"': "0x90",
    'thalweg_problems topic="withdrawn",severity="error"': "0x90",
    # Most warnings raise no alert, and a topic with an alert of its own raises no second one.
    'thalweg_problems topic="shared_pools",severity="warning"': "1x90",
    'thalweg_problems topic="encryption_keys",severity="error"': "1x90",
}
# Labels of series that differ in more than their node.
LABELS = {
    "thalweg_kinesis_consumer_expires_in_milliseconds": 'stream="orders",consumer="billing"',
    "thalweg_consumer_group_loses_records_in_seconds": 'stream="orders",group="billing"',
    "thalweg_consumer_group_lag_seconds": 'stream="orders",group="billing"',
    "thalweg_consumer_group_members": 'stream="orders",group="billing"',
    "thalweg_delivery_failures_total": 'delivery="archive"',
    "thalweg_reader_state": 'stream="orders",reader="mail",',
    "thalweg_reader_lag_seconds": 'stream="orders",reader="mail",',
    "thalweg_queue_dead_letters": 'queue="crm"',
    "thalweg_queue_full_shards": 'queue="crm"',
    "thalweg_certificate_expiry_timestamp_seconds": 'file="certificate",subject="CN=node"',
    "thalweg_kinesis_errors_total": 'operation="PutRecord",reason="InternalFailureException"',
    "thalweg_errors_total": 'reason="TIMEOUT"',
    "thalweg_kafka_errors_total": 'request="Fetch",',
}
# For each alert: what one node reports, and the minutes after which the alert fires. The trouble begins at minute 0.
TROUBLE = {
    "ThalwegNodesMissing": ("thalweg_ready", "_x90", 5),
    "ThalwegNodeNotReady": ("thalweg_ready", "0x90", 10),
    "ThalwegNodeHasProblem": ('thalweg_problems topic="withdrawn",severity="error"', "1x90", 5),
    "ThalwegShardsWithoutLeader": ("thalweg_shards_without_leader", "4x90", 2),
    "ThalwegControllerWithoutLeader": ("thalweg_controller_leader", "0x90", 5),
    "ThalwegShardsUnderReplicated": ("thalweg_shards_under_replicated", "4x90", 15),
    "ThalwegDiskFullSoon": ("thalweg_disk_full_in_seconds", "80000x90", 30),
    "ThalwegNodeNearCapacity": ('thalweg_problems topic="disk_forecast",severity="warning"', "1x90", 30),
    "ThalwegLogTakesNoWrites": ("thalweg_disk_takes_writes", "0x90", 1),
    "ThalwegStoreTakesNoWrites": ("thalweg_store_takes_writes", "0x90", 5),
    "ThalwegSealingKeyLost": ("thalweg_sealing_key_lost", "1x90", 1),
    "ThalwegEncryptionKeyUnavailable": ('thalweg_encryption_problems reason="key_missing"', "1x90", 0),
    "ThalwegDecryptionFails": ('thalweg_encryption_problems reason="authentication_failed"', "1x90", 0),
    "ThalwegKmsUnreachable": ('thalweg_encryption_problems reason="kms_unreachable"', "1x90", 2),
    "ThalwegEncryptionKeyFileInvalid": ('thalweg_encryption_problems reason="key_file"', "1x90", 1),
    "ThalwegStoreDamaged": ("thalweg_store_damaged", "1x90", 0),
    "ThalwegDiskReturnsWrongBytes": ("thalweg_corrupt_entries_total", "0 1x90", 1),
    "ThalwegDamageNotRepaired": ("thalweg_groups_damaged", "1x90", 10),
    "ThalwegReplicasDisagree": ("thalweg_agreement_disputed_shards", "1x90", 1),
    "ThalwegRecordsHidden": ("thalweg_agreement_hiding_replicas", "1x90", 5),
    "ThalwegGapNotAcknowledged": ("thalweg_agreement_unacknowledged_gaps", "1x90", 1),
    "ThalwegConsumerLosesRecords": ("thalweg_kinesis_consumer_expires_in_milliseconds", "3500000x90", 1),
    "ThalwegGroupLosesRecords": ("thalweg_consumer_group_loses_records_in_seconds", "3500x90", 1),
    "ThalwegGroupWithoutWorkers": ("thalweg_consumer_group_members", "0x90", 5),
    "ThalwegGroupBehind": ("thalweg_consumer_group_lag_seconds", "700x90", 15),
    "ThalwegRecordsExpired": ('thalweg_reader_state kind="trigger",state="lost-records"', "1x90", 0),
    "ThalwegJobFails": ('thalweg_reader_state kind="trigger",state="failing"', "1x90", 10),
    "ThalwegJobBehind": ('thalweg_reader_state kind="trigger",state="late"', "1x90", 15),
    "ThalwegJobPaused": ('thalweg_reader_state kind="queue",state="paused"', "1x90", 60),
    "ThalwegOwnershipDisputed": ("thalweg_ownership_disputed", "1x90", 3),
    "ThalwegJobsHeld": ('thalweg_reader_state kind="delivery",state="held"', "1x90", 5),
    "ThalwegDeliveryHasUnmappedFields": ('thalweg_reader_state kind="delivery",state="unmapped-fields"', "1x90", 1),
    "ThalwegTableNeedsMaintenance": ('thalweg_reader_state kind="delivery",state="table-warning"', "1x90", 5),
    "ThalwegDeliveryRefusesRecords": ('thalweg_reader_state kind="delivery",state="refusing"', "1x90", 1),
    "ThalwegTriggerHasDeadLetters": ('thalweg_reader_state kind="trigger",state="dead-letters"', "1x90", 5),
    "ThalwegQueueWithoutWorkers": ('thalweg_reader_state kind="queue",state="no-workers"', "1x90", 10),
    "ThalwegKclWithoutWorkers": ('thalweg_reader_state kind="kcl",state="no-workers"', "1x90", 5),
    "ThalwegKclLosesRecords": ('thalweg_reader_state kind="kcl",state="expiring"', "1x90", 3),
    "ThalwegScheduleBehind": ('thalweg_reader_state kind="schedule",state="no-workers"', "1x90", 10),
    "ThalwegDeliveryFails": ("thalweg_delivery_failures_total", "0+10x90", 11),
    "ThalwegQueueHasDeadLetters": ("thalweg_queue_dead_letters", "3x90", 5),
    "ThalwegQueueFull": ("thalweg_queue_full_shards", "1x90", 5),
    "ThalwegBackupsLate": ("thalweg_backup_age_seconds", "200x90", 2),
    "ThalwegStandbyBehind": ("thalweg_standby_behind_seconds", "130x90", 3),
    "ThalwegStreamFull": ("thalweg_stream_full", "1x90", 1),
    "ThalwegTieringBehind": ("thalweg_tiering_behind_seconds", "400x90", 10),
    "ThalwegTieredObjectDamaged": ("thalweg_tiering_damaged", "1x90", 1),
    "ThalwegTieringDeletesNothing": ("thalweg_tiering_deletions_stopped", "1x90", 60),
    "ThalwegCompactionFails": ("thalweg_compaction_failing_shards", "1x90", 15),
    "ThalwegCompactionBehind": ("thalweg_compaction_overdue_seconds", "22000x90", 15),
    "ThalwegMemoryTakenByState": ("thalweg_memory_replicated_bytes", "300x90", 15),
    "ThalwegConnectionsRefused": ("thalweg_connections_refused_total", "0+5x90", 6),
    "ThalwegRequestsFail": ("thalweg_kinesis_errors_total", "0+30x90", 11),
    "ThalwegKafkaClientsFail": ('thalweg_kafka_errors_total reason="TOPIC_AUTHORIZATION_FAILED"', "0+10x90", 11),
    "ThalwegVideoUploadsFail": ("thalweg_video_upload_errors_total", "0+10x90", 11),
    "ThalwegPeersRefused": ("thalweg_peer_refusals_total", "0+10x90", 6),
    "ThalwegClocksDiffer": ("thalweg_clock_offset_seconds", "-45x90", 10),
    "ThalwegCertificateExpires": ("thalweg_certificate_expiry_timestamp_seconds", "1209500x90", 0),
    "ThalwegQuotaThrottles": ("thalweg_quota_throttled_seconds_total", "0+60x90", 17),
    "ThalwegQuotaNearlyFull": ('thalweg_quota_used resource="stored_bytes"', "95x90", 5),
    "ThalwegAccessKeyExpiring": ("thalweg_access_key_expiry_seconds", "600000x90", 5),
    "ThalwegIssuerUnreachable": ("thalweg_oidc_issuer_up", "0x90", 10),
    "ThalwegCameraStopped": ("thalweg_video_stopped", "1x90", 5),
}


def issuer(folder: Path, command: str) -> str:
    """The `setting` or a `token` of an issuer whose keys are in a file."""
    program = [sys.executable, str(ROOT / "tests/support/issuer.py"), str(folder / "issuer"), command]
    return subprocess.check_output(program, text=True).strip()


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Pod]:
    """A cluster of one node, with a certificate."""
    config = {"auth": "off", "outgoing_dir": str(tmp_path / "lake"), "outgoing_hosts": "127.0.0.1"}
    config["oidc_issuers"] = issuer(tmp_path, "setting")
    started = StatefulSet(manifests({"replicas": 1, "config": config}), tmp_path)
    try:
        started.wait_ready()
        yield started.pods[0]
    finally:
        started.close()


def use_every_part(node: Pod) -> Any:
    """Writes a record and reads it with a registered consumer, so that every metric has a value with its labels.

    Some have one only while the returned subscription is open.
    """
    kinesis = connect(node.address)
    node.run("quota", "create", "shop", "--prefix", "orders", "--write-rate", "10MiB", "--max-size", "2GiB")
    node.run("stream", "create", "orders", "--max-size", "1GiB")
    kinesis.put_record(StreamName="orders", Data=b"x", PartitionKey="k")
    stream = kinesis.describe_stream_summary(StreamName="orders")["StreamDescriptionSummary"]["StreamARN"]
    arn = kinesis.register_stream_consumer(StreamARN=stream, ConsumerName="billing")["Consumer"]["ConsumerARN"]

    def active() -> bool:
        described = kinesis.describe_stream_consumer(ConsumerARN=arn)["ConsumerDescription"]
        return bool(described["ConsumerStatus"] == "ACTIVE")

    wait_until("the consumer is active", active)
    with pytest.raises(ClientError):
        kinesis.delete_stream(StreamName="unknown")
    with pytest.raises(AssertionError):
        node.run("stream", "describe", "unknown")
    node.run("work", "orders", "--group", "billing", "--", "head", "-n", "1")
    wait_until("the group is measured", lambda: "consumer_group_lag_seconds{" in node.metrics())
    node.run("deliver", "create", "archive", "--stream", "orders", "--to", "file:///orders/", "--every", "0s")
    wait_until("the record is delivered", lambda: "delivery_records_total{" in node.metrics())
    node.run("put", "orders", '{"id": 1, "note": "has no column"}')
    parquet = ["--to", "file:///rows/", "--format", "parquet", "--columns", "id int", "--every", "0s"]
    node.run("deliver", "create", "rows", "--stream", "orders", *parquet)
    wait_until("the field is reported", lambda: "reader_unmapped_field_records{" in node.metrics())
    # No record follows, so the trigger makes no call.
    with socket.create_server(("127.0.0.1", 0)) as receiver:
        url = f"http://127.0.0.1:{receiver.getsockname()[1]}"
        node.run("trigger", "create", "mail", "--stream", "orders", "--url", url, "--from", "latest")
        wait_until("the trigger runs", lambda: "trigger_calls_total{" in node.metrics())
    node.run("queue", "create", "crm", "--stream", "orders")
    wait_until("the readers are assessed", lambda: "reader_state{" in node.metrics())
    node.run("backup", "schedule", "create", "file:///backups")
    node.run("tiering", "create", "file:///cold")
    node.run("stream", "change", "orders", "--keep-local", "1h")
    wait_until("tiering is measured", lambda: "tiering_behind_seconds{" in node.metrics())
    # Two black frames of H.264.
    node.run("video", "put", "camera", str(Path(__file__).with_name("camera.mkv")))
    wait_until("the camera is measured", lambda: "video_stopped{" in node.metrics())
    use_a_role_that_expires(node)
    report_as_the_kcl(node)
    create_a_lease_table(node)
    fail_as_a_client_of_kafka(node)
    place = {"ConsumerARN": arn, "ShardId": "shardId-000000000000", "StartingPosition": {"Type": "TRIM_HORIZON"}}
    subscription = kinesis.subscribe_to_shard(**place)["EventStream"]
    next(iter(subscription))
    return subscription


def use_a_role_that_expires(node: Pod) -> None:
    """Exchanges a token for a session."""
    trust = ["--issuer", "https://issuer.test", "--audience", "thalweg", "--subject", "app"]
    node.run("role", "create", "app", *trust, "--expires", "30d")
    (node.folder / "token").write_text(issuer(node.folder.parent, "token"))
    node.run("stream", "ls", variables={"THALWEG_TOKEN_FILE": str(node.folder / "token")})
    wait_until("the use is recorded", lambda: "access_key_expiry_seconds{" in node.metrics())


def report_as_the_kcl(node: Pod) -> None:
    """Sends a lag under a name that needs quoting, in a request that is large enough for boto3 to compress it."""
    session = boto3.session.Session(region_name="us-east-1", aws_access_key_id="test", aws_secret_access_key="test")
    cloudwatch = session.client("cloudwatch", endpoint_url=f"http://{node.address}:4567")
    dimensions = [{"Name": "Operation", "Value": "ProcessTask"}]
    lag = {"MetricName": "MillisBehindLatest", "Dimensions": dimensions, "Value": 7}
    cloudwatch.put_metric_data(Namespace='a"b\\', MetricData=[lag] * 200)
    assert 'kcl_lag_milliseconds{application="a\\"b\\\\",stream="",shard=""} 7\n' in node.metrics()
    with pytest.raises(ClientError, match=r"InvalidAction.*`ListMetrics`"):
        cloudwatch.list_metrics()


def fail_as_a_client_of_kafka(node: Pod) -> None:
    """Sends a heartbeat of version 0 for a member that has not joined."""
    # With a positive generation, a new coordinator would adopt the member as one of its predecessor's.
    generation = 0
    request = struct.pack(">hhih h1s i h1s", 12, 0, 1, -1, 1, b"g", generation, 1, b"m")
    with socket.create_connection((node.address, 4567), timeout=60) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        _, _, code = struct.unpack(">iih", connection.recv(10, socket.MSG_WAITALL))
    assert code != 0


def create_a_lease_table(node: Pod) -> None:
    """Creates the table of a KCL application."""
    session = boto3.session.Session(region_name="us-east-1", aws_access_key_id="test", aws_secret_access_key="test")
    session.client("dynamodb", endpoint_url=f"http://{node.address}:4567").create_table(
        TableName="billing",
        AttributeDefinitions=[{"AttributeName": "leaseKey", "AttributeType": "S"}],
        KeySchema=[{"AttributeName": "leaseKey", "KeyType": "HASH"}],
        BillingMode="PAY_PER_REQUEST",
    )


def table(exposition: str) -> str:
    """A row for each metric, from the text that Prometheus reads."""
    rows = []
    helps = dict(re.findall(r"^# HELP (\S+) (.*)$", exposition, re.MULTILINE))
    for name, kind in re.findall(r"^# TYPE (\S+) (\S+)$", exposition, re.MULTILINE):
        series = f"{name}_bucket" if kind == "histogram" else name
        sample = re.search(rf"^{series}(?:\{{(.*)\}})? \S+$", exposition, re.MULTILINE)
        assert sample, f"{name} has no value: use the part of the node that counts it"
        labels = ", ".join(f"`{label}`" for label in re.findall(r'(\w+)="', sample[1] or "") if label != "le")
        rows.append(f"| `{name}` | {kind} | {labels} | {helps[name].removesuffix('.')} |\n")
    return "".join(rows)


def test_the_page_lists_the_metrics_of_a_running_node(node: Pod) -> None:
    """docs/reference/metrics.md says what /metrics says."""
    # A standby has no streams, so no node has all metrics at one moment.
    node.run("standby", "follow", "file:///other-site")
    of_standby = "".join(line for line in node.metrics().splitlines(keepends=True) if "thalweg_standby_" in line)
    node.run("standby", "stop", "--yes")
    subscription = use_every_part(node)
    introduction, written = PAGE.read_text().split(TABLE)
    rows = table(node.metrics() + of_standby)
    subscription.close()
    if "UPDATE_GOLDEN" in os.environ:
        PAGE.write_text(introduction + TABLE + rows)
        written = rows
    assert written == rows, "regenerate it: UPDATE_GOLDEN=1 cargo test -p thalweg-chart-tests"


def test_only_the_token_of_the_service_monitor_opens_the_metrics(tmp_path: Path) -> None:
    """Prometheus reads a default installation, other pods do not, and the probes need no token."""
    installed = manifests({"replicas": 1, "serviceMonitor": {"enabled": True}})
    (endpoint,) = of_kind("ServiceMonitor", installed)["spec"]["endpoints"]
    secret = endpoint["authorization"]["credentials"]
    cluster = StatefulSet(installed, tmp_path)
    try:
        cluster.wait_ready()
        (node,) = cluster.pods
        assert node.get(endpoint["path"], endpoint["port"])[0] == 401
        token = files(installed)[secret["name"]][secret["key"]]
        assert node.get(endpoint["path"], endpoint["port"], token=token)[0] == 200
        assert "open to other machines without authentication" not in node.log()
    finally:
        cluster.close()


def rules() -> list[dict[str, Any]]:
    """The alert rules, as they are installed with the defaults of the chart."""
    monitored = manifests({"alerts": {"enabled": True}, "serviceMonitor": {"enabled": True}})
    (group,) = of_kind("PrometheusRule", monitored)["spec"]["groups"]
    found: list[dict[str, Any]] = group["rules"]
    return found


def plain_rules() -> list[dict[str, Any]]:
    """The same rules in the file for servers outside of Kubernetes."""
    (group,) = yaml.safe_load((CHART / "files" / "alerts.yaml").read_text())["groups"]
    found: list[dict[str, Any]] = group["rules"]
    return found


def dashboard_queries() -> list[str]:
    """The queries of the dashboard, with values for its variables."""
    dashboard = json.loads((CHART / "files" / "dashboard.json").read_text())
    queries = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    variables = {"$namespace": "default", "$job": "streams-thalweg-nodes", "$__rate_interval": "2m"}
    for variable, value in variables.items():
        queries = [query.replace(variable, value) for query in queries]
    return queries


def test_alerts_and_dashboard_use_only_metrics_of_the_page() -> None:
    """A renamed metric leaves no alert behind that can never fire."""
    known = set(re.findall(r"^\| `(\w+)`", PAGE.read_text(), re.MULTILINE))
    for query in [rule["expr"] for rule in rules() + plain_rules()] + dashboard_queries():
        named = {re.sub(r"_(bucket|sum|count)$", "", name) for name in re.findall(r"\bthalweg_\w+", query)}
        assert named, query
        assert named <= known, query


@pytest.mark.parametrize(
    "part",
    ["tiering", "compaction", "backup", "standby", "kafka", "quota", "access_key", "oidc", "video", "encryption"],
)
def test_the_dashboard_shows_each_part(part: str) -> None:
    """An operator who follows one of its alerts finds a panel."""
    assert any(f"thalweg_{part}_" in query for query in dashboard_queries())


def test_each_alert_leads_to_what_to_do() -> None:
    """The manual has a section for each alert, under the link that the alert carries."""
    sections = {
        f"docs/operations.md#{title.lower()}" for title in re.findall(r"^### (\w+)$", OPERATIONS.read_text(), re.M)
    }
    assert {rule["annotations"]["runbook_url"] for rule in rules()} == sections


def promtool(*arguments: str | Path) -> None:
    """Runs `promtool`, which must succeed."""
    done = subprocess.run(["promtool", *arguments], capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


def firing(minute: int, alerts: dict[str, int]) -> dict[str, Any]:
    """The expectation that just these alerts fire at this minute, each so many times."""
    samples = [{"labels": f'{{alertname="{name}"}}', "value": count} for name, count in alerts.items()]
    query = 'count by (alertname) (ALERTS{alertstate="firing"})'
    return {"expr": query, "eval_time": f"{minute}m", "exp_samples": samples}


def series(metric: str, pod: int) -> str:
    """The name of a series, with the labels that the service monitor gives it. More may follow `metric`."""
    metric, _, more = metric.partition(" ")
    place = f'namespace="default",job="streams-thalweg-nodes",pod="streams-thalweg-{pod}",instance="10.0.0.{pod}:4569"'
    usual = "" if "stream=" in more else LABELS.get(metric, "")
    return f"{metric}{{{place},{usual}{more}}}"


def test_the_chart_limits_each_rule_to_its_own_nodes() -> None:
    """Two releases may report to one Prometheus."""
    own = '{namespace="default",job="streams-thalweg-nodes"'
    for rule in rules():
        used = re.findall(r"\bthalweg_\w+(.{0,60})", rule["expr"])
        assert used and all(after.startswith(own) for after in used), rule["expr"]
        assert "instance" not in yaml.safe_dump(rule), rule["alert"]
    expected = [rule["expr"] for rule in rules() if rule["alert"] == "ThalwegNodesMissing"]
    assert expected[0].endswith(" < 3"), "the chart knows the number of nodes"


@pytest.mark.parametrize("rules", [rules(), plain_rules()], ids=["chart", "file"])
def test_an_alert_fires_for_its_trouble_only_and_in_time(tmp_path: Path, rules: list[dict[str, Any]]) -> None:
    """Prometheus itself evaluates the rules over an hour of a healthy cluster, and of one with each trouble."""
    assert {rule["alert"] for rule in rules} == set(TROUBLE)
    tests = []
    for alert, (metric, values, minutes) in {"": ("", "", 0), **TROUBLE}.items():
        reported = {series(name, pod): healthy for name, healthy in HEALTHY.items() for pod in range(3)}
        reported |= {series("thalweg_controller_leader", pod): f"{int(pod == 1)}x90" for pod in range(3)}
        expected = [firing(60, {})]
        if alert:
            reported[series(metric, 1)] = values
            expected = [firing(minutes, {alert: 1})] + ([firing(minutes - 1, {})] if minutes else [])
        inputs = [{"series": name, "values": values} for name, values in reported.items()]
        tests.append({"interval": "1m", "input_series": inputs, "promql_expr_test": expected})
    queries = [{"record": f"query_{number}", "expr": query} for number, query in enumerate(dashboard_queries())]
    groups = {"groups": [{"name": "alerts", "rules": rules}, {"name": "dashboard", "rules": queries}]}
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(groups))
    test = {"rule_files": ["rules.yaml"], "evaluation_interval": "1m", "tests": tests}
    (tmp_path / "test.yaml").write_text(yaml.safe_dump(test))
    promtool("check", "rules", tmp_path / "rules.yaml")
    promtool("test", "rules", tmp_path / "test.yaml")


@pytest.mark.parametrize(
    ("states", "alerts"), [(["active"], {}), (["paused"], {}), (["paused", "late"], {"ThalwegGroupBehind": 1})]
)
def test_only_a_late_group_is_behind(tmp_path: Path, states: list[str], alerts: dict[str, int]) -> None:
    """Workers may collect batches or pause, and a Kafka consumer may skip the older records of a partition."""
    watched = [rule for rule in plain_rules() if rule["alert"] == "ThalwegGroupBehind"]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "alerts", "rules": watched}]}))
    lag = series('thalweg_consumer_group_lag_seconds stream="a",group="b"', 1)
    shown = [series(f'thalweg_reader_state stream="a",reader="b",kind="group",state="{one}"', 2) for one in states]
    inputs = [{"series": lag, "values": "700x90"}, *({"series": one, "values": "1x90"} for one in shown)]
    tests = [{"interval": "1m", "input_series": inputs, "promql_expr_test": [firing(30, alerts)]}]
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": tests}))
    promtool("test", "rules", tmp_path / "test.yaml")


@pytest.mark.parametrize(
    ("metric", "values", "alerts"),
    [
        ('thalweg_consumer_group_lag_seconds stream="a",group="orders:billing"', "700x90", {"ThalwegGroupBehind": 1}),
        ('thalweg_consumer_group_lag_seconds stream="a",group="deliver:lake"', "700x90", {}),
        ('thalweg_reader_state stream="a",reader="b",kind="group",state="failing"', "1x90", {"ThalwegJobFails": 1}),
    ],
)
def test_alerts_cover_kafka_groups(tmp_path: Path, metric: str, values: str, alerts: dict[str, int]) -> None:
    """A colon in its name does not make a group a job, and refused commits raise an alert."""
    watched = [rule for rule in plain_rules() if rule["alert"] in ("ThalwegGroupBehind", "ThalwegJobFails")]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "alerts", "rules": watched}]}))
    inputs = [{"series": series(metric, 1), "values": values}]
    tests = [{"interval": "1m", "input_series": inputs, "promql_expr_test": [firing(15, alerts)]}]
    (tmp_path / "test.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": tests}))
    promtool("test", "rules", tmp_path / "test.yaml")

"""Programs that were written for Firehose and Redshift load PostgreSQL."""

import gzip
from unittest.mock import patch

import pytest

from aws import ACCOUNT, DENIED, RESOURCE, DeliveryStream, bucket, needs_terraform, refusal, role, started
from cluster import eventually
from database import PASSWORD, Shop, succeed

ORDERS = "CREATE TABLE orders (id int, note text)"
# The part of the password that every encoding leaves as it is.
SECRET = PASSWORD.partition(":")[0]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with started(tmp_path_factory) as account:
        yield account


@pytest.fixture
def orders(shop):
    shop.sql(ORDERS)
    return DeliveryStream(shop.cluster, shop.name, "Redshift")


def url(shop):
    return f"jdbc:postgresql://127.0.0.1:{shop.server.port}/postgres"


def copy(shop, options="json 'auto'", table="orders", **more):
    return {"DataTableName": f"{shop.name}.{table}", "CopyOptions": options, **more}


def redshift(shop, **changed):
    given = {"RoleARN": role("any"), "ClusterJDBCURL": url(shop), "Username": shop.name, "Password": PASSWORD}
    given |= {"CopyCommand": copy(shop), "S3Configuration": bucket(shop.name), **changed}
    return {member: value for member, value in given.items() if value is not None}


def test_a_delivery_stream_is_created_described_changed_and_deleted(cluster, shop, orders):
    orders.create(redshift(shop, CopyCommand=copy(shop, table="ORDERS")))
    orders.put(b'{"id": 1, "note": "a"}{"id": 2, "Note": "another case"}')
    assert eventually(lambda: shop.sql("TABLE orders ORDER BY id")) == [(1, "a"), (2, None)], "without a flush"
    orders.deliver(b"3|text", {"id": 4})
    assert shop.ids() == [1, 2, 4]
    assert cluster.refused(f"{shop.name}/refused") == [b"3|text"]

    shop.sql("""CREATE TABLE "New.Orders/ä" (id int, "Note" text, state text DEFAULT 'new')""")
    command = copy(shop, "FORMAT AS JSON 'auto ignorecase' GZIP", '"New.Orders/ä"', DataTableColumns='ID, "Note"')
    orders.update(CopyCommand=command)
    orders.tag()
    orders.deliver(gzip.compress(b'{"ID": 5, "note": "b", "state": "left out"}'))
    assert shop.sql('TABLE "New.Orders/ä"') == [(5, "b", "new")]
    given = redshift(shop, CopyCommand=command, Password=None, S3Configuration=None)
    assert (given | {"RetryOptions": {"DurationInSeconds": 3600}}).items() <= orders.destination().items()

    orders.delete()
    assert orders.is_gone()


def test_a_password_serves_only_its_address_and_its_user(shop, orders):
    orders.create(redshift(shop, Password="a wrong one")).put({"id": 1})
    assert "password" in orders.problem()
    orders.update(Password=PASSWORD)
    orders.deliver()
    verified = f"{url(shop)}?ssl=true"
    for change in [{"ClusterJDBCURL": verified}, {"Username": "analyst"}]:
        with refusal("Specify the Password again"):
            orders.update(**change)
    with refusal("63 bytes"):
        orders.update(Password="of a refused change", CopyCommand=copy(shop, table="x" * 64))
    orders.deliver({"id": 2})
    assert shop.ids() == [1, 2]
    orders.update(ClusterJDBCURL=verified, Password=PASSWORD)
    orders.put({"id": 3})
    eventually(lambda: "certificate" in orders.problem())


def test_a_delivery_stream_moves_from_a_bucket_to_a_table(cluster, shop, orders):
    DeliveryStream(cluster, shop.name, "ExtendedS3").create(bucket(shop.name)).deliver({"id": 1})
    orders.update(**redshift(shop, S3Configuration=None, S3Update=bucket(shop.name)))
    orders.deliver({"id": 2})
    assert shop.ids() == [2]


def test_no_answer_export_backup_or_log_has_the_password(cluster, shop, orders, tmp_path):
    shown = []
    # boto3 drops the members that its model lacks.
    orders.api.meta.events.register("after-call", lambda http_response, **_: shown.append(http_response.text))
    orders.create(redshift(shop)).deliver({"id": 1})
    orders.describe()
    shown += [
        succeed(cluster, *command) for command in [["export"], ["connection", "ls"], ["deliver", "describe", shop.name]]
    ]
    succeed(cluster, "backup", "create", str(tmp_path))
    saved = "".join(path.read_text(errors="replace") for path in tmp_path.rglob("*") if path.is_file())
    assert url(shop) in saved
    assert SECRET not in "".join([*shown, saved, (cluster.folder / "log").read_text()])


def test_what_is_unsupported_is_refused_by_name_and_leaves_nothing(shop, orders):
    for text, change in [
        ("Amazon Redshift", {"ClusterJDBCURL": url(shop).replace("postgresql", "redshift")}),
        ("without credentials", {"ClusterJDBCURL": f"{url(shop)}?password=hush"}),
        ("verify-full", {"ClusterJDBCURL": f"{url(shop)}?sslmode=verify-ca"}),
        (
            "a port of this node",
            {"ClusterJDBCURL": f"jdbc:postgresql://{shop.cluster.environment['THALWEG_ENDPOINT']}/db"},
        ),
        ("Username and Password", {"Password": None}),
        ("Username and Password", {"Username": None}),
        ("Secrets Manager", {"SecretsManagerConfiguration": {"Enabled": True}}),
        ("S3 backup", {"S3BackupMode": "Enabled", "S3BackupConfiguration": bucket("all")}),
        ("DELIMITER", {"CopyCommand": copy(shop, "delimiter '|'")}),
        ("DataTableName", {"CopyCommand": copy(shop, table="two words")}),
        ("63 bytes", {"CopyCommand": copy(shop, table="x" * 64)}),
    ]:
        with refusal(text):
            orders.create(redshift(shop, **change))
        assert orders.is_gone(), text


def test_a_team_uses_neither_the_password_nor_the_storage_of_another(cluster, shop, orders, tmp_path):
    with refusal("UsePlace:default", DENIED):
        DeliveryStream(cluster, shop.name, "Redshift", cluster.team(shop.name, "none")).create(redshift(shop))
    assert orders.is_gone()
    own = DeliveryStream(cluster, shop.name, "Redshift", cluster.team(shop.name, "default")).create(redshift(shop))
    own.update(CopyCommand=copy(shop, "json 'auto ignorecase'"))
    own.deliver({"ID": 1})
    assert shop.ids() == [1]

    [login] = own.own_connections()
    key = cluster.team("other")
    with refusal("Username and Password"):
        DeliveryStream(cluster, "other", "Redshift", key).create(redshift(shop, RoleARN=role(login), Password=None))
    with refusal("DeleteDelivery", DENIED):
        DeliveryStream(cluster, shop.name, "Redshift", key).delete()
    (tmp_path / "key").write_text("aws_access_key_id = {}\naws_secret_access_key = {}\n".format(*key))
    with patch.dict(cluster.environment, THALWEG_CREDENTIALS=str(tmp_path / "key")):
        cluster.run("stream", "create", "other")
        options = ["--stream", "other", "--to", f"{shop.url}/postgres/{shop.name}.orders", "--connection", login]
        assert f"UsePlace:{login}" in cluster.attempt("deliver", "create", "other", *options).stderr


@needs_terraform
def test_terraform_finds_no_difference_after_any_step(cluster, shop, orders):
    with cluster.terraform("postgres.tf", shop.name, url=url(shop)) as work:
        for step in (1, 2):
            shop.admin(f"ALTER USER {shop.name} PASSWORD 'password-{step}'")
            work.apply(step)
            orders.deliver({"id": step, "note": "a"})
        assert shop.sql("TABLE orders ORDER BY id") == [(1, None), (2, "a")]
        [(found, planned)] = work.import_again({f"{RESOURCE}.orders": orders.describe()["DeliveryStreamARN"]})
        # No API tells a password, so Terraform sets it again, as on AWS.
        found["redshift_configuration"][0]["password"] = "password-2"
        assert found == planned
    assert orders.is_gone()


def timeless(value):
    """A description without the times at which a cluster has got the thing."""
    if isinstance(value, dict):
        return {
            name: timeless(inner) for name, inner in value.items() if not name.endswith(("Timestamp", "LastModified"))
        }
    return [timeless(inner) for inner in value] if isinstance(value, list) else value


def test_a_delivery_stream_a_channel_and_a_mapping_survive_export_and_apply(server, tmp_path_factory):
    def described(cluster):
        stream = DeliveryStream(cluster, shop.name, "Redshift")
        return timeless(
            [
                stream.describe(),
                stream.api.list_tags_for_delivery_stream(**stream.named)["Tags"],
                cluster.client("kinesis").describe_channel(ChannelARN=channel["ChannelARN"])["ChannelDescription"],
                cluster.client("lambda").get_event_source_mapping(UUID=mapping["UUID"]) | {"ResponseMetadata": None},
            ]
        )

    with started(tmp_path_factory) as first, started(tmp_path_factory) as second:
        shop = Shop(first, server)
        shop.sql(ORDERS)
        stream = DeliveryStream(first, shop.name, "Redshift").create(redshift(shop))
        stream.update(CopyCommand=copy(shop, DataTableColumns="id"))
        stream.tag()
        source = first.on_demand("clicks")
        storage = {"BucketARN": "arn:aws:s3:::lake", "ExpectedBucketOwner": ACCOUNT, "CompressionType": "GZIP"}
        channel = first.client("kinesis").create_channel(
            ChannelName="clicks",
            ServiceExecutionRoleARN=role("any"),
            StreamConfigurationList=[{"StreamARN": source, "RecordConfiguration": {"RecordFormatType": "JSON"}}],
            S3DestinationConfiguration={"StorageConfiguration": storage},
        )["ChannelDescription"]
        succeed(first, "function", "create", "count")
        mapping = first.client("lambda").create_event_source_mapping(
            EventSourceArn=source,
            FunctionName="count",
            StartingPosition="TRIM_HORIZON",
            MaximumRetryAttempts=2,
            FilterCriteria={"Filters": [{"Pattern": '{"data": {"kind": ["view"]}}'}]},
            DestinationConfig={"OnFailure": {"Destination": "arn:aws:s3:::lake"}},
        )

        exported = first.attempt("export").stdout
        second.apply(exported, PASSWORD)
        assert second.attempt("export").stdout == exported
        assert described(second) == described(first)

        copied = DeliveryStream(second, shop.name, "Redshift")
        copied.update(CopyCommand=copy(shop))
        copied.deliver({"id": 1, "note": "a"})
        assert shop.sql("TABLE orders") == [(1, "a")]

"""Wrong settings are reported before the first record is delivered, and a refusal names its cause."""

import json
from contextlib import closing

import pytest

from database import succeed
from destinations import create, delivered
from registry import Registry

INVALID = 2
FRAMED_AVRO = "\0\0\0\0\1\2"


def apply(shop, *options, sections=None, **settings):
    settings = {"stream": shop.name, "to": shop.options()[3], "connection": shop.name, **settings}
    definitions = {"deliveries": {shop.name: settings}, **(sections or {})}
    ended = shop.cluster.attempt("apply", "-", *options, given=json.dumps(definitions))
    return ended.returncode, ended.stderr


def test_apply_and_its_dry_run_check_the_table_of_a_new_or_changed_delivery(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY)")
    for column in ("nope", "neither"):
        for options in (["--dry-run"], []):
            code, said = apply(shop, *options, key=[column])
            assert code == 0 and f'add "{column}"' in said and "without `errors`" in said, said


def test_a_dry_run_refuses_a_missing_connection_although_another_gets_a_secret(shop, tmp_path):
    (tmp_path / "secret").write_text("new")
    login = {"url": f"{shop.url}?sslmode=prefer", "key_id": shop.name, "secret": {"file": str(tmp_path / "secret")}}
    code, said = apply(shop, "--dry-run", sections={"connections": {shop.name: login}}, errors="s3://nope/")
    assert code == INVALID and "no connection `default`" in said, said


def test_a_dry_run_refuses_a_wrong_connection_unless_the_plan_changes_it(cluster, shop):
    web = f"{shop.name}-web"
    with closing(Registry()) as registry:
        succeed(cluster, "connection", "put", web, "--url", registry.url)
        for wrong in ({"registry": shop.name}, {"connection": web}):
            code, said = apply(shop, "--dry-run", **wrong)
            assert code == INVALID and said.splitlines()[-1] in apply(shop, **wrong)[1], said
    assert apply(shop, "--dry-run", sections={"streams": {"new": {}}}, stream="new", connection=web)[0] == INVALID
    code, said = apply(shop, "--dry-run", sections={"connections": {web: {"url": shop.url}}}, connection=web)
    assert code == 0 and "can be fully checked only after" in said, said


def test_a_dry_run_refuses_a_start_before_the_compaction_window(cluster):
    cluster.run("stream", "create", "state", "--partitions", "1", "--kafka-setting", "cleanup.policy=compact")
    for reader in ("groups: {state/g: {from: %s}}", "deliveries: {d: {stream: state, to: 'file:///d/', from: %s}}"):
        ended = cluster.attempt("apply", "-", "--dry-run", given=reader % "-30d")
        assert ended.returncode == INVALID and "compaction window" in ended.stderr, ended.stderr
        succeed(cluster, "apply", "-", "--dry-run", given=reader % "latest")


@pytest.mark.parametrize("mapping", [[], ["--map", "id=id"]])
def test_the_fields_of_a_delete_condition_are_checked(shop, mapping):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY)")
    shop.put([{"id": 1, "del": 1}])
    options = [*mapping, "--key", "id", "--delete-where"]
    assert "`del`, which is `1`, with a boolean" in shop.preview(*options, "del = true")
    assert 'no sampled row contains "dell"' in shop.preview(*options, "dell = 1")
    assert "warning" not in shop.create(*options, "DEL = 2", "--unmapped", "refuse")
    assert delivered(shop, "id") == [(1,)]


@pytest.mark.parametrize("mapping", [[], ["--map", "id=id"]])
@pytest.mark.parametrize("destination", ["shop", "archive"])
def test_a_record_that_is_not_json_is_refused_with_its_cause(request, cluster, destination, mapping):
    table = request.getfixturevalue(destination)
    causes = {FRAMED_AVRO: "--registry", "2,é": "not JSON", '{"id":1}\ufeff{"id":2}': "byte order mark"}
    cluster.run("put", table.name, given="\n".join(causes))
    assert "--registry" in create(table, "id int", *mapping)
    table.flush()
    refused = table.refused()
    assert all(cause in refused[record] for record, cause in causes.items()), refused


def test_a_wrong_registry_path_is_shown(cluster, archive):
    cluster.run("put", archive.name, given=FRAMED_AVRO)
    with closing(Registry()) as registry:
        succeed(cluster, "connection", "put", archive.name, "--url", f"{registry.url}/wrong")
        said = archive.create("--registry", archive.name)
    assert f"{registry.url}/wrong" in said and "did not respond" not in said and "the table" not in said, said

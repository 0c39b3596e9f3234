"""Tables that lack something, positions, and what all deliveries can do."""

import base64
import json
import re
import socket
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from urllib.parse import quote

from cluster import Cluster, eventually
from database import PASSWORD, Shop, succeed
from ports import free_port


def delivering(shop, ids, *options):
    shop.sql("CREATE TABLE orders (id int)")
    shop.put_ids(ids)
    shop.create(*options)
    shop.flush()


def test_the_printed_statements_make_schema_table_and_rights_for_odd_names(shop):
    schema, table = 'My "Shop".eu', "ä'; DROP/$1?" + "x" * 50
    record = {"Id": 1, "select": 1.5, 'a"b\\': [1], "at": "2026-01-02T12:00:00+00:00", "t": True}
    shop.put([record | {"n" * 70: 1, "xmin": 2}], key="k")
    said = shop.create("--key", "id", table=".".join(quote(name, "").replace(".", "%2E") for name in (schema, table)))
    assert '"at" timestamptz' in said
    shop.problem("does not exist")
    assert '"at" timestamptz' in shop.deliver("preview")
    shop.mend(said)
    shop.flush()
    [(row,)] = shop.admin(f'SELECT to_json(r) FROM "My ""Shop"".eu"."{table}" r')
    assert row.items() >= (record | {"_rest": {"n" * 70: 1, "xmin": 2}, "_key": "k"}).items()


def test_a_missing_column_index_or_right_holds_the_position(shop):
    shop.admin("CREATE UNLOGGED TABLE orders (id int GENERATED ALWAYS AS IDENTITY, own serial, demanded int NOT NULL)")
    shop.put([{"id": 7, "v": 2, "note": "a"}, {"id": 8, "v": 1, "own": 5}])
    said = shop.create("--key", "id", "--newer", "v")
    shop.problem()
    shop.pause()
    # An attempt that is still in flight would find the table half repaired, and rightly refuse the rows.
    sessions = f"SELECT 1 FROM pg_stat_activity WHERE usename = '{shop.name}' AND pid <> pg_backend_pid()"
    eventually(lambda: not shop.describe()["nodes"] and not shop.admin(sessions))
    shop.mend(said)
    shop.mend(shop.deliver("change", "--every", "2s"))
    shop.deliver("resume")
    shop.flush()
    assert (shop.sql("SELECT id, v, note FROM orders ORDER BY id"), shop.refused()) == ([(7, 2, "a"), (8, 1, None)], {})


def test_without_an_error_output_a_bad_row_holds_the_delivery(shop):
    shop.sql("CREATE TABLE orders (id int CONSTRAINT small CHECK (id < 2))")
    shop.put_ids([1, 2])
    shop.deliver("create", *shop.options())
    shop.problem("small")
    assert shop.ids() == []
    shop.deliver("change", "--errors", f"file:///{shop.name}/")
    shop.flush()
    assert (shop.ids(), shop.refused_ids()) == ([1], [2])


def test_deliveries_and_teams_have_their_own_positions(shop, cluster, server):
    delivering(shop, [1])
    with closing(Shop(cluster, server)) as other:
        shop.sql(f"GRANT ALL ON SCHEMA {shop.name} TO {other.name}")
        other.sql(f"CREATE TABLE {shop.name}.excluded (id int)")
        other.put_ids([2])
        other.create(table=f"{shop.name}.excluded")
        other.flush()
        assert other.ids(f"{shop.name}.excluded") == [2]
        other.close()
        other.mend(other.create(table=f"{shop.name}.orders"))
        other.flush()
    assert shop.ids() == [1, 2]


def test_the_positions_of_many_former_deliveries_are_forgotten(shop):
    delivering(shop, [1])
    shop.close()
    shop.sql(
        """INSERT INTO thalweg_positions_orders (writer, part, written)
           SELECT n, 'shardId-0', now() - (n + 30) * interval '1 day' FROM generate_series(1, 300) n"""
    )
    shop.create()
    shop.flush()
    assert (shop.ids(), shop.sql("SELECT count(*) FROM thalweg_positions_orders")) == ([1, 1], [(100,)])


def test_a_seek_writes_rows_again_unless_only_the_missing_are_wanted(shop):
    delivering(shop, [1, 2])
    for options, ids in [(["--only-missing"], [1, 2]), ([], [1, 1, 2, 2])]:
        shop.deliver("seek", "--to", "oldest", "--yes", *options)
        shop.flush()
        assert shop.ids() == ids


def test_a_restored_database_is_noticed_and_gets_what_it_lacks(shop):
    delivering(shop, range(10))
    dump = shop.dump()
    shop.put_ids(range(10, 20))
    shop.flush()
    shop.restore(dump)
    shop.put_ids(range(20, 30))
    shop.problem("--only-missing")
    assert shop.ids() == list(range(10))
    shop.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    shop.flush()
    assert shop.ids() == list(range(30))


def test_a_table_that_is_made_anew_is_noticed_without_new_records(shop):
    delivering(shop, [1, 2])
    shop.sql("DROP TABLE orders; CREATE TABLE orders (id int)")
    shop.problem("--only-missing")
    assert "--only-missing" in json.dumps(shop.describe()["health"])
    shop.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    shop.flush()
    assert shop.ids() == [1, 2]


def test_a_copy_of_the_table_takes_over_its_positions(shop):
    delivering(shop, [1])
    shop.sql(
        """CREATE TABLE copy AS TABLE orders; DROP TABLE orders; ALTER TABLE copy RENAME TO orders;
           UPDATE thalweg_positions_orders SET relation = 'orders'"""
    )
    shop.put_ids([2])
    shop.flush()
    assert shop.ids() == [1, 2]


def test_a_restored_cluster_skips_what_the_table_has_and_delivers_new_records(server, tmp_path_factory):
    backups = str(tmp_path_factory.mktemp("backups"))
    with closing(Cluster(tmp_path_factory.mktemp("first"), 1)) as first:
        shop = Shop(first, server)
        delivering(shop, [1])
        shop.pause()
        shop.put_ids([2])
        succeed(first, "backup", "create", backups, shop.name)
        shop.deliver("resume")
        for number in range(3, 20):
            shop.put_ids([number])
        shop.flush()
    with closing(Cluster(tmp_path_factory.mktemp("second"), 1)) as shop.cluster:
        succeed(shop.cluster, "backup", "restore", backups, "--stream", shop.name, "--with-jobs")
        shop.connect(server.port)
        shop.deliver("resume")
        shop.put_ids([20])
        shop.flush()
        assert shop.ids() == list(range(1, 21))


def test_an_exported_delivery_works_in_another_cluster(server, tmp_path_factory, tmp_path):
    file = tmp_path / "thalweg.yaml"
    with closing(Cluster(tmp_path_factory.mktemp("first"), 1)) as first:
        shop = Shop(first, server)
        shop.sql("CREATE TABLE orders (id int PRIMARY KEY, v int, note text)")
        shop.create("--key", "id", "--newer", "v", "--delete-where", "v = 9", "--fill", "id,v")
        exported = first.attempt("export").stdout
    assert PASSWORD not in exported
    file.write_text(exported)
    with closing(Cluster(tmp_path_factory.mktemp("second"), 1)) as shop.cluster:
        shop.cluster.environment[re.findall(r"env: (\w+)", exported)[-1]] = PASSWORD
        succeed(shop.cluster, "apply", str(file))
        assert shop.cluster.attempt("export").stdout == exported
        shop.put([{"id": 1, "v": 2, "note": "a"}, {"id": 1, "v": 1}, {"id": 2, "v": 9}])
        shop.flush()
        assert shop.sql("TABLE orders") == [(1, 2, None)]


class Tenfold(BaseHTTPRequestHandler):
    """A function that drops the id 0, fails for 1, and multiplies the others."""

    def do_POST(self):
        records = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["records"]
        for record in records:
            number = json.loads(base64.b64decode(record["data"]))["id"]
            record["result"] = {0: "Dropped", 1: "ProcessingFailed"}.get(number, "Ok")
            record["data"] = base64.b64encode(b'{"id": %d}' % (number * 10)).decode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"records": records}).encode())


def test_a_function_changes_each_record_once_also_in_a_retry(shop, request):
    function = HTTPServer(("127.0.0.1", free_port()), Tenfold)
    threading.Thread(target=function.serve_forever, daemon=True).start()
    request.addfinalizer(function.shutdown)
    succeed(shop.cluster, "function", "create", shop.name, "--url", f"http://127.0.0.1:{function.server_port}")
    delivering(shop, [0], "--function", shop.name)
    shop.sql("ALTER TABLE orders ADD CONSTRAINT small CHECK (id < 30)")
    shop.put_ids([1, 2, 3])
    shop.flush()
    assert shop.ids() == [20]
    shop.sql("ALTER TABLE orders DROP CONSTRAINT small")
    shop.cluster.attempt("deliver", "retry", shop.name)
    assert (shop.ids(), shop.refused_ids()) == ([20, 30], [1])


def test_no_type_is_guessed_without_records(shop):
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY)")
    assert 'add "v". ' in shop.preview("--key", "id", "--newer", "v")
    shop.put([{"id": 1, "v": 1}])
    assert 'ADD "v" bigint;' in shop.preview("--key", "id", "--newer", "v")


def test_a_table_that_is_made_anew_right_after_a_change_is_noticed(shop):
    delivering(shop, [1])
    shop.sql("CREATE TABLE other (id int)")
    shop.deliver("change", "--to", f"{shop.url}/postgres/{shop.name}.other")
    shop.put_ids([2])
    shop.flush()
    shop.sql("DROP TABLE other; CREATE TABLE other (id int)")
    shop.put_ids([3])
    shop.problem("--only-missing")
    assert shop.ids("other") == []


def test_a_preview_counts_each_record_once_and_lets_no_version_be_a_text(shop):
    shop.put([{"id": 1, "v": "9"}, {"id": 1.5, "v": "10"}])
    assert '"v" numeric' in shop.preview("--key", "id", "--newer", "v")
    shop.sql("CREATE TABLE orders (id int PRIMARY KEY, v text)")
    said = shop.preview("--key", "id", "--newer", "v")
    assert "1 of 2 recent records" in said
    assert "as text" in said


def test_a_skip_is_undone_without_writing_the_rows_before_it_again(shop):
    delivering(shop, [1])
    shop.pause()
    shop.put_ids([2])
    shop.deliver("seek", "--to", "latest", "--yes")
    shop.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    shop.deliver("resume")
    shop.flush()
    assert shop.ids() == [1, 2]


def test_a_change_does_not_wait_for_a_function_that_hangs(cluster, shop):
    shop.sql("CREATE TABLE orders (id int)")
    with socket.create_server(("127.0.0.1", 0)) as runtime:
        runtime.settimeout(30)
        url = f"http://127.0.0.1:{runtime.getsockname()[1]}"
        succeed(cluster, "function", "create", shop.name, "--url", url, "--call-timeout", "15min")
        shop.create("--function", shop.name)
        shop.put_ids([1])
        with runtime.accept()[0]:
            shop.deliver("change", "--function=")
            shop.deliver("flush")
    assert shop.ids() == [1]

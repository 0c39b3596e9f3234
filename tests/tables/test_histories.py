"""No record is skipped or repeated after the cluster is restored, rolled back, failed over, upgraded or downgraded.

If THALWEG_OLD_BIN names the program of a release whose positions have no times, the tests of legacy positions run that
program. Otherwise they remove the times from the table, as that program does with each commit.
"""

import json
import os
import shutil
import time
from contextlib import closing

import pytest

import cluster as programs
from cluster import Cluster, eventually
from database import Shop, succeed

OLD_PROGRAM = os.environ.get("THALWEG_OLD_BIN")
NEW_PROGRAM = programs.BINARY
ONLY_MISSING = ("seek", "--to", "oldest", "--only-missing", "--yes")
# A legacy position allows for clocks that differ by five seconds, and both times are rounded.
LEGACY_MARGIN_SECONDS = 7


class Site(Cluster):
    """One node. A new cluster replaces the old one in the same folder, so that both reach the same files."""

    def __init__(self, folder, has_bystander):
        """A bystander is a second node that runs no delivery and is never upgraded, so no upgrade becomes final."""
        super().__init__(folder, 2 if has_bystander else 1)
        self.disk = folder / "node-0"
        if has_bystander:
            command = self.commands[1]
            command[command.index("--outgoing-hosts") + 1] = "127.0.0.2"
            self.environment["THALWEG_ENDPOINT"] = self.environment["THALWEG_ENDPOINT"].split(",")[0]
            self.restart(1)

    def restart_after(self, change):
        self.nodes[0].kill()
        self.nodes[0].wait()
        # Positions have whole seconds, and no real restore is faster than that.
        wait_until(int(time.time()) + 1)
        change()
        ready = self.folder / "ready-0"
        ready.unlink(missing_ok=True)
        self.nodes[0] = self.start(*self.commands[0])
        eventually(lambda: ready.exists() or self.nodes[0].poll() is not None)
        assert ready.exists(), (self.folder / "log").read_text()[-2_000:]

    def snapshot(self, name):
        self.restart_after(lambda: shutil.copytree(self.disk, self.folder / name))

    def roll_back(self, name):
        self.restart_after(lambda: (shutil.rmtree(self.disk), shutil.copytree(self.folder / name, self.disk)))

    def back_up(self, name):
        succeed(self, "backup", "create", str(self.delivered / name))

    def restore(self, name):
        self.restart_after(lambda: shutil.rmtree(self.disk))
        succeed(self, "backup", "restore", str(self.delivered / name), "--with-jobs")

    def fail_over(self, name):
        self.restart_after(lambda: shutil.rmtree(self.disk))
        succeed(self, "standby", "follow", f"file:///{name}")
        eventually(lambda: self.attempt("standby", "open").returncode == 0)


class Postgres(Shop):
    def begin(self):
        self.sql("CREATE TABLE orders (id int)")
        self.create()

    def reconnect(self):
        self.connect(self.server.port)

    def allow_text(self):
        self.sql("ALTER TABLE orders ALTER id TYPE text")

    def has_times(self):
        return self.sql("SELECT bool_or(cardinality(coverage) % 3 = 2) FROM thalweg_positions_orders") == [(True,)]

    def remove_times(self):
        self.sql("UPDATE thalweg_positions_orders SET coverage = coverage[:cardinality(coverage) / 3 * 3]")


def iceberg(site, catalog):
    from lakehouse import TOKEN, Lake

    class Iceberg(Lake):
        def begin(self):
            self.create("--columns", "id bigint", "--every", "1s")

        def reconnect(self):
            self.connect(TOKEN)

        def positions(self):
            properties = self.table().properties.items()
            return next((name, json.loads(text)) for name, text in properties if name.startswith("thalweg.positions."))

        def has_times(self):
            return "times" in self.positions()[1]

        def remove_times(self):
            name, positions = self.positions()
            legacy = {field: value for field, value in positions.items() if field not in ("times", "written")}
            self.table().transaction().set_properties({name: json.dumps(legacy)}).commit_transaction()

    return Iceberg(site, catalog)


@pytest.fixture
def site(request, tmp_path, monkeypatch):
    """Tests of legacy positions begin with the old program."""
    monkeypatch.setattr(
        programs, "BINARY", OLD_PROGRAM if OLD_PROGRAM and "legacy" in request.node.name else NEW_PROGRAM
    )
    with closing(Site(tmp_path, has_bystander="upgrade" in request.node.name)) as started:
        yield started


@pytest.fixture(params=["postgres", "iceberg"])
def table(request, site):
    """A delivery that has written the records 0 to 4."""
    if request.param == "postgres":
        made = Postgres(site, request.getfixturevalue("server"))
    else:
        made = iceberg(site, request.getfixturevalue("catalog"))
    with closing(made):
        made.begin()
        deliver(made, range(5))
        yield made


only_postgres = pytest.mark.parametrize("table", ["postgres"], indirect=True)


def wait_until(moment):
    eventually(lambda: time.time() >= moment)


def deliver(table, ids):
    table.put_ids(ids)
    table.flush()


def deliver_far(table, ids):
    """Leaves a position that is above the offsets of a test's later records, because each batch has its own index."""
    for number in ids:
        table.put_ids([number])
    table.flush()


def resume(table):
    table.reconnect()
    table.deliver("resume")


def hold_back(table, ids):
    """Writes records that wait for `resume`."""
    table.pause()
    table.put_ids(ids)


def switch_to(site, program):
    programs.BINARY = program or NEW_PROGRAM
    site.restart_after(lambda: None)


def upgrade(site, table):
    """Leaves the new program with legacy positions."""
    if not OLD_PROGRAM:
        site.restart_after(table.remove_times)
    else:
        switch_to(site, NEW_PROGRAM)
    assert not table.has_times()


def assert_failing(table, remedy):
    assert remedy in table.problem("cannot tell which records")
    eventually(lambda: remedy in (status := table.cluster.attempt("status")).stdout and "failing" in status.stdout)
    assert table.cluster.attempt("status").returncode != 0


def test_a_second_restore_of_one_backup_skips_no_new_record(site, table):
    site.back_up("backup")
    site.restore("backup")
    resume(table)
    deliver_far(table, range(5, 25))
    site.restore("backup")
    resume(table)
    deliver(table, range(25, 35))
    assert table.ids() == list(range(35))


def test_a_rollback_of_all_disks_skips_no_new_record_and_repeats_none(site, table):
    hold_back(table, range(5, 10))
    site.snapshot("snapshot")
    resume(table)
    deliver_far(table, range(10, 30))
    for new in (range(30, 35), range(35, 40)):
        site.roll_back("snapshot")
        table.put_ids(new)
        resume(table)
        table.flush()
        assert table.ids() == list(range(new.stop))


def test_a_drill_a_failover_and_a_failback_skip_no_new_record(site, table):
    hold_back(table, range(5, 10))
    site.back_up("site-a")
    site.fail_over("site-a")
    resume(table)
    deliver_far(table, range(10, 20))
    site.fail_over("site-a")
    resume(table)
    deliver(table, range(20, 25))
    site.back_up("site-b")
    deliver(table, range(25, 30))
    site.fail_over("site-b")
    resume(table)
    deliver(table, range(30, 35))
    assert table.ids() == list(range(35))


def test_a_return_to_an_abandoned_history_stops_the_delivery(site, table):
    site.snapshot("older")
    hold_back(table, [])
    for number in range(5, 25):
        table.put_ids([number])
    site.snapshot("newer")
    site.roll_back("older")
    deliver(table, [25])
    site.roll_back("newer")
    resume(table)
    assert_failing(table, f"thalweg deliver seek {table.name} --to TIME")
    table.deliver("seek", "--to", "oldest", "--yes")
    table.flush()
    assert table.ids() == sorted([*range(5), *range(26)])


@only_postgres
def test_a_return_to_an_abandoned_history_needs_no_seek_if_each_rollback_was_reported(site, table):
    site.snapshot("older")
    hold_back(table, range(5, 10))
    site.snapshot("newer")
    for snapshot, new in [("older", range(10, 15)), ("newer", range(15, 20))]:
        site.roll_back(snapshot)
        succeed(site, "admin", "rolled-back", "--yes")
        resume(table)
        deliver(table, new)
    assert table.ids() == list(range(20))


@only_postgres
def test_an_older_backup_does_not_make_the_table_forget_the_shards_of_a_newer_one(site, table):
    site.back_up("older")
    succeed(site, "stream", "split", table.name, "0")
    deliver(table, range(5, 15))
    site.back_up("newer")
    site.restore("older")
    resume(table)
    deliver(table, range(15, 20))
    site.restore("newer")
    resume(table)
    table.deliver(*ONLY_MISSING)
    deliver(table, range(20, 25))
    assert table.ids() == list(range(25))


@only_postgres
def test_a_retry_writes_refused_records_that_a_rollback_has_removed_from_the_stream(site, table):
    deliver(table, ["kept"])
    site.snapshot("snapshot")
    deliver(table, ["lost"])
    site.roll_back("snapshot")
    for number in range(5, 25):
        table.put_ids([number])
    table.flush()
    table.deliver("pause")
    table.sql("TRUNCATE orders")
    table.allow_text()
    table.deliver("seek", "--to", "oldest", "--yes")
    resume(table)
    table.flush()
    table.deliver("retry")
    assert (sorted(table.ids()), table.refused()) == (sorted([*map(str, range(25)), "kept", "lost"]), {})


def test_legacy_positions_continue_through_an_upgrade_and_its_rollback(site, table):
    for first in (5, 25):
        upgrade(site, table)
        # The delivery reads all records again, so only the table's position keeps duplicates out.
        table.deliver(*ONLY_MISSING)
        deliver(table, range(first, first + 10))
        assert (table.ids(), table.has_times()) == (list(range(first + 10)), True)
        switch_to(site, OLD_PROGRAM)
        table.deliver(*ONLY_MISSING)
        deliver(table, range(first + 10, first + 20))
        assert table.ids() == list(range(first + 20))


def test_a_legacy_position_from_an_abandoned_history_stops_the_delivery_until_a_seek(site, table):
    hold_back(table, range(5, 10))
    site.snapshot("snapshot")
    resume(table)
    deliver_far(table, range(10, 30))
    written = time.time()
    upgrade(site, table)
    site.roll_back("snapshot")
    wait_until(written + LEGACY_MARGIN_SECONDS)
    table.put_ids(range(30, 35))
    resume(table)
    assert_failing(table, f"thalweg deliver seek {table.name} --to oldest --only-missing")
    assert table.ids() == list(range(30))
    table.deliver(*ONLY_MISSING)
    table.flush()
    assert table.ids() == list(range(35))


@pytest.mark.old_release
@pytest.mark.skipif(not OLD_PROGRAM, reason="needs THALWEG_OLD_BIN")
def test_a_shard_id_that_a_legacy_program_gives_out_twice_skips_no_new_record(site, table):
    """The old program restores the backup, because it always gives the new shard the same id."""
    site.back_up("backup")
    for new in (range(5, 25), range(25, 35)):
        programs.BINARY = OLD_PROGRAM
        site.restore("backup")
        switch_to(site, NEW_PROGRAM)
        resume(table)
        deliver_far(table, new)
    assert table.ids() == list(range(35))


@only_postgres
def test_a_restored_delivery_retries_what_it_refused_under_a_later_name(site, table):
    table.sql("ALTER TABLE orders ADD CONSTRAINT small CHECK (id < 5)")
    site.back_up("backup")
    table.close()
    options = (*table.options(), "--errors", f"file:///{table.name}/", "--continue-from", table.name)
    succeed(site, "deliver", "create", "renamed", *options)
    table.put_ids([5])
    succeed(site, "deliver", "flush", "renamed")
    site.restore("backup")
    resume(table)
    table.flush()
    assert f"deliver retry {table.name}" in site.attempt("status").stdout
    table.sql("ALTER TABLE orders DROP CONSTRAINT small")
    table.deliver("retry", "--strict")
    assert table.ids() == list(range(6))

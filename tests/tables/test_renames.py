"""`apply --prune` says what a renamed delivery does not take over, and refuses to skip its backlog."""

import re
import time

import pytest


@pytest.fixture
def rename(cluster, shop):
    """Returns a function that tries the rename of a delivery that has written two records."""

    def attempt(*options, **settings):
        others, entry = cluster.attempt("export").stdout.split(f"\ndeliveries:\n  {shop.name}:\n")
        entry = re.sub(rf"(?m)^    ({'|'.join(['paused', 'from', *settings])}):.*\n", "", entry)
        added = "".join(f"    {name}: {value}\n" for name, value in settings.items())
        text = f"{others}\ndeliveries:\n  renamed:\n{added}{entry}"
        return cluster.attempt("apply", "--prune", *options, "-", given=text)

    shop.sql("CREATE TABLE orders (id int)")
    shop.put_ids([1, 2])
    shop.create()
    shop.flush()
    return attempt


def test_a_relative_start_cannot_skip_the_backlog(shop, rename):
    shop.pause()
    shop.put_ids([3])
    # The record must be older than the start.
    time.sleep(2)
    for option in ("--dry-run", "--yes"):
        ended = rename(option, continue_from=shop.name, **{"from": "-1s"})
        assert ended.returncode == 2 and "would skip records" in ended.stderr
    shop.close()
    assert "are skipped" in shop.create("--continue-from", shop.name, "--from=-1s")
    shop.deliver("seek", "--to", "oldest", "--only-missing", "--yes")
    shop.flush()
    assert shop.ids() == [1, 2, 3]


def test_a_mistyped_table_neither_deletes_the_predecessor_nor_duplicates_rows_silently(cluster, shop, rename):
    right = shop.options()[3]
    for option in ("--dry-run", "--yes"):
        ended = rename(option, continue_from=shop.name, to=f"{right}s")
        assert ended.returncode == 2 and "the table has no positions of" in ended.stderr
    shop.deliver("delete", "--yes")
    assert "has no effect" in shop.create("--continue-from", shop.name, table=f"{shop.name}.orderss")
    refused = cluster.attempt("deliver", "change", shop.name, "--to", right, "--check")
    assert refused.returncode != 0 and f"--continue-from {shop.name}" in refused.stderr
    assert "already has rows" in shop.deliver("change", "--to", right)


def test_a_second_rename_recognizes_its_predecessor_whatever_the_table(cluster, shop, rename):
    assert rename("--yes", continue_from=shop.name).returncode == 0
    exported = cluster.attempt("export").stdout
    text = exported.replace("  renamed:\n", f"  third:\n    continue_from: {shop.name}\n")
    right = shop.options()[3]
    ended = cluster.attempt("apply", "--prune", "--yes", "-", given=text.replace(right, f"{right}s"))
    assert ended.returncode == 2 and "no positions of `renamed`" in ended.stderr
    assert cluster.attempt("apply", "--dry-run", "-", given=exported).returncode == 0
    cluster.run("deliver", "delete", "renamed", "--yes")


def test_a_pause_and_a_seek_are_not_lost_silently(shop, rename):
    def warnings():
        told = rename("--dry-run", continue_from=shop.name).stderr
        return [text for text in ("is paused", "unfinished seek", "may write records") if text in told]

    assert warnings() == []
    shop.pause()
    shop.deliver("seek", "--to", "oldest", "--yes")
    assert warnings() == ["is paused", "unfinished seek"]
    shop.deliver("seek", "--to", "latest", "--yes")
    assert warnings() == ["is paused", "may write records"]
    shop.deliver("resume")
    assert "unless --from is" in shop.deliver("delete", "--yes")


def test_refused_records_are_named_before_the_confirmation(shop, rename):
    assert "deliver retry" not in rename(continue_from=shop.name).stderr
    shop.put_ids(["no number"])
    shop.flush()
    assert "deliver retry renamed" in rename(continue_from=shop.name).stderr
    assert "cannot retry" in rename(continue_from=shop.name, errors="file:///elsewhere/").stderr
    assert "its error output has records" in shop.deliver("delete", "--yes")


def test_renaming_a_delivery_of_files_warns_of_duplicates(shop, rename):
    shop.close()
    shop.deliver("create", "--stream", shop.name, "--to", "file:///archive/")
    assert "writes delivered records again" in rename("--dry-run").stderr
    shop.pause()
    shop.put_ids([3])
    assert "would skip records" in rename("--dry-run", **{"from": "latest"}).stderr
